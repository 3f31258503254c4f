//! Names in a certificate. The handshake has verified the certificate before.

use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, ServerName};

use super::{Allowed, verifiers, x509};

/// The verified certificate of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate(CertificateDer<'static>);

impl Certificate {
    /// Returns the common name of the subject, or an empty text if it has none. As in Go, the last of several
    /// counts.
    pub fn common_name(&self) -> String {
        // Also reads version 1 of X.509, which webpki's `EndEntityCert` does not.
        let anchor = webpki::anchor_from_trusted_cert(&self.0).ok();
        let subject = anchor.and_then(|anchor| x509::name(&anchor.subject).ok());
        subject.and_then(|subject| x509::common_name(&subject)).unwrap_or_default()
    }

    /// Returns whether the certificate is valid for this host, a name or an address. An asterisk as the first
    /// label of a name matches any label.
    pub fn is_for(&self, host: &str) -> bool {
        ServerName::try_from(host).is_ok_and(|name| verifiers::verify_name(&self.0, &name).is_ok())
    }

    /// Returns whether the certificate is valid for this address.
    pub fn is_for_address(&self, address: IpAddr) -> bool {
        self.is_for(&address.to_string())
    }

    /// Returns the DNS names of the certificate.
    pub fn names(&self) -> Vec<String> {
        x509::Fields::of(&self.0).map_or_default(|fields| fields.dns_names().map(str::to_owned).collect())
    }
}

/// Returns the first certificate of a chain.
pub fn first_certificate(chain: Option<&[CertificateDer<'_>]>) -> Option<Certificate> {
    chain?.first().map(|first| Certificate(first.clone().into_owned()))
}

/// Checks a certificate against the allowed names.
pub fn allows(allowed: &Allowed, certificate: Option<&Certificate>) -> Result<(), String> {
    let Some(certificate) = certificate else {
        return match allowed {
            Allowed::Any => Ok(()),
            _ => Err("the peer sent no certificate".into()),
        };
    };
    match allowed {
        Allowed::Any => Ok(()),
        Allowed::CommonNames(names) => {
            let name = certificate.common_name();
            if names.contains(&name) {
                Ok(())
            } else {
                Err(format!("the common name {name:?} is not allowed"))
            }
        }
        Allowed::Hosts(hosts) if hosts.iter().any(|host| certificate.is_for(host)) => Ok(()),
        Allowed::Hosts(hosts) => {
            let names = certificate.names().join(", ");
            Err(format!(
                "the certificate is for {names:?}, and for none of the allowed hosts {}",
                hosts.join(", ")
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, DnValue, KeyPair};

    use super::*;

    fn for_hosts(hosts: &[&str]) -> Certificate {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let params = CertificateParams::new(hosts).unwrap();
        Certificate(params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone())
    }

    fn of_subject(subject: &[(DnType, DnValue)]) -> Certificate {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        for (kind, text) in subject {
            params.distinguished_name.push(kind.clone(), text.clone());
        }
        Certificate(params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone())
    }

    #[test]
    fn it_says_what_its_owner_is_called() {
        let utf8 = |text: &str| DnValue::Utf8String(text.into());
        let organisation = (DnType::OrganizationName, utf8("O"));
        let printable = DnValue::PrintableString("bob".try_into().unwrap());
        let name = |subject: &[_]| of_subject(subject).common_name();
        assert_eq!(name(&[organisation.clone(), (DnType::CommonName, utf8("älice"))]), "älice");
        assert_eq!(name(&[(DnType::CommonName, printable), organisation.clone()]), "bob");
        assert_eq!(name(&[organisation]), "");
        assert_eq!(name(&[]), "");
        assert_eq!(Certificate(vec![1, 2, 3].into()).common_name(), "");
    }

    #[test]
    fn a_wildcard_may_have_a_single_label_after_it() {
        let certificate = for_hosts(&["*.store"]);
        let hosts = ["m0.store", "M0.Store", "store", "a.m0.store", "m0.store.other"];
        assert_eq!(hosts.map(|host| certificate.is_for(host)), [true, true, false, false, false]);
    }

    #[test]
    fn it_is_for_its_hosts_and_no_others() {
        let certificate = for_hosts(&["s-0.p.shop.svc", "*.p.shop.svc", "10.0.0.1", "::1"]);
        for host in ["s-0.p.shop.svc", "S-0.P.shop.svc", "s-7.p.shop.svc", "10.0.0.1", "::1"] {
            assert!(certificate.is_for(host), "{host}");
        }
        for host in ["p.shop.svc", "a.b.p.shop.svc", "s-0.p.shop.svc.evil", "10.0.0.2", "", "a b"] {
            assert!(!certificate.is_for(host), "{host}");
        }
        assert_eq!(certificate.names(), ["s-0.p.shop.svc", "*.p.shop.svc"]);
        assert!(certificate.is_for_address("10.0.0.1".parse().unwrap()));
        assert!(Certificate(vec![0x30].into()).names().is_empty());
    }
}
