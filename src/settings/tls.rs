//! The settings about TLS, which make the configuration of a port only together.

use std::path::PathBuf;
use std::time::Duration;

use crate::config::{Config, PeerTls};
use crate::limits;
use crate::transport::tls::{Allowed, Identity, KeyPair, Protocol, Tls};

/// All settings about TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsParts {
    pub client: PortTls,
    pub(super) peer: PortTls,
    /// The certificate and the key that this member shows to others, if they are not those of its peer port.
    pub(super) outgoing: (Option<PathBuf>, Option<PathBuf>),
    pub(super) any_peer_name: bool,
    pub(super) protocol: Protocol,
    /// Lifetime of self-signed certificates.
    pub(super) validity: Option<Duration>,
}

/// The settings about one kind of port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortTls {
    pub(super) certificate: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(super) trusted_ca: Option<PathBuf>,
    pub(super) crl: Option<PathBuf>,
    pub(super) is_self_signed: bool,
    pub cert_auth: bool,
    pub(super) common_names: Vec<String>,
    pub(super) hosts: Vec<String>,
}

/// Returns a certificate and its key. The names of their settings begin with `prefix`.
fn pair(
    certificate: Option<&PathBuf>,
    key: Option<&PathBuf>,
    prefix: &str,
) -> Result<Option<KeyPair>, String> {
    match (certificate.cloned(), key.cloned()) {
        (Some(certificate), Some(key)) => Ok(Some(KeyPair { certificate, key })),
        (None, None) => Ok(None),
        (Some(_), None) => {
            Err(format!("--{prefix}key-file is not set: the certificate is useless without its private key"))
        }
        (None, Some(_)) => {
            Err(format!("--{prefix}cert-file is not set: the private key is useless without its certificate"))
        }
    }
}

impl TlsParts {
    /// Returns the TLS of the client port; `None` without a certificate.
    pub fn for_clients(&self) -> Result<Option<Tls>, String> {
        self.of(&self.client, "")
    }

    /// Returns the TLS between members; `None` without a certificate.
    pub fn for_peers(&self) -> Result<Option<PeerTls>, String> {
        let outgoing = pair(self.outgoing.0.as_ref(), self.outgoing.1.as_ref(), "peer-client-")?;
        Ok(self.of(&self.peer, "peer-")?.map(|tls| PeerTls {
            any_name: self.any_peer_name && tls.demands_certificates,
            tls: Tls { outgoing, ..tls },
        }))
    }

    fn of(&self, port: &PortTls, prefix: &str) -> Result<Option<Tls>, String> {
        let identity = match pair(port.certificate.as_ref(), port.key.as_ref(), prefix)? {
            Some(pair) => Identity::Files(pair),
            None if port.is_self_signed => {
                Identity::SelfSigned { validity: self.validity.unwrap_or(limits::SELF_SIGNED_VALIDITY) }
            }
            None => return Ok(None),
        };
        let allowed = match (port.common_names.is_empty(), port.hosts.is_empty()) {
            (true, true) => Allowed::Any,
            (false, true) => Allowed::CommonNames(port.common_names.clone()),
            (true, false) => Allowed::Hosts(port.hosts.clone()),
            (false, false) => {
                return Err(
                    "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive".into()
                );
            }
        };
        Ok(Some(Tls {
            trusted_ca: port.trusted_ca.clone(),
            // As in etcd, a list of authorities makes certificates mandatory.
            demands_certificates: port.trusted_ca.is_some() || port.cert_auth,
            crl: port.crl.clone(),
            allowed,
            protocol: self.protocol.clone(),
            ..Tls::with(identity)
        }))
    }

    /// Configures the ports. A restriction on a port without a certificate is an error: the port would be open.
    pub(super) fn put_into(&self, config: &mut Config) -> Result<(), String> {
        if *self == Self::default() {
            return Ok(());
        }
        if config.client_tls.is_some() || config.peer_tls.is_some() {
            return Err("TLS is configured twice; use either the fields of `Config` or the settings".into());
        }
        (config.client_tls, config.peer_tls) = (self.for_clients()?, self.for_peers()?);
        config.auth.common_names = self.client.cert_auth;
        let ports = [
            (&self.client, config.client_tls.is_some(), ""),
            (&self.peer, config.peer_tls.is_some(), "peer-"),
        ];
        match ports.iter().find(|(port, has_tls, _)| !has_tls && **port != PortTls::default()) {
            Some((port, _, prefix)) if port.cert_auth => Err(format!(
                "--{prefix}client-cert-auth needs TLS on its port; set --{prefix}cert-file and --{prefix}key-file"
            )),
            Some((_, _, prefix)) => {
                Err(format!("--{prefix}cert-file is not set: TLS needs a certificate for this port"))
            }
            None => Ok(()),
        }
    }
}
