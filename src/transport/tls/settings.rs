//! The configuration of TLS. [`super::Material`] reads the files.

use std::path::PathBuf;
use std::time::Duration;

pub use setstone_client::client::{ClientTls, KeyPair};
pub use setstone_client::internal::tls::Allowed;

use super::Protocol;

/// The certificate of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// From files, which are checked for changes.
    Files(KeyPair),
    /// Self-signed at each start, for trials. Clients cannot verify whose it is.
    SelfSigned {
        /// Validity. The certificate is replaced before it expires.
        validity: Duration,
    },
}

/// TLS of one kind of port, and of connections to such ports on other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The certificate of this process.
    pub identity: Identity,
    /// Another certificate for the connections that this process makes.
    pub outgoing: Option<KeyPair>,
    /// CA file in PEM. Without it, outgoing connections trust the operating system's authorities.
    pub trusted_ca: Option<PathBuf>,
    /// Whether clients must have a certificate from a trusted authority.
    pub demands_certificates: bool,
    /// File of revoked certificates, in PEM or DER.
    pub crl: Option<PathBuf>,
    /// Names that the certificates of clients and servers must have.
    pub allowed: Allowed,
    /// Enabled versions and cipher suites.
    pub protocol: Protocol,
}

impl Tls {
    /// Creates settings with this certificate that do not require certificates of clients.
    pub fn with(identity: Identity) -> Self {
        Self {
            identity,
            outgoing: None,
            trusted_ca: None,
            demands_certificates: false,
            crl: None,
            allowed: Allowed::Any,
            protocol: Protocol::default(),
        }
    }

    /// Checks that the settings fit together.
    ///
    /// # Errors
    /// With a sentence for the operator.
    pub fn validate(&self) -> Result<(), String> {
        if self.demands_certificates && self.trusted_ca.is_none() {
            return Err("certificates are required, but no CA file says which CAs are trusted".into());
        }
        if self.crl.is_some() && !self.demands_certificates {
            return Err("a revocation list has no effect unless certificates are required".into());
        }
        if self.allowed != Allowed::Any && !self.demands_certificates {
            return Err(
                "only some certificates are allowed, which has no effect unless certificates are required"
                    .into(),
            );
        }
        match self.identity {
            Identity::SelfSigned { validity } if validity < Duration::from_hours(1) => Err(format!(
                "a self-signed certificate that is valid for {validity:?} expires too soon; use at least 1h"
            )),
            _ => self.protocol.validate(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_go_together_is_said() {
        let files = KeyPair { certificate: "c".into(), key: "k".into() };
        let plain = Tls::with(Identity::Files(files));
        assert_eq!(plain.validate(), Ok(()));
        let mutual = Tls { trusted_ca: Some("ca".into()), demands_certificates: true, ..plain.clone() };
        assert_eq!(mutual.validate(), Ok(()));
        for (wrong, said) in [
            (Tls { trusted_ca: None, ..mutual.clone() }, "which CAs"),
            (Tls { crl: Some("x".into()), ..plain.clone() }, "revocation list"),
            (Tls { allowed: Allowed::Hosts(vec!["a".into()]), ..plain.clone() }, "only some"),
            (Tls::with(Identity::SelfSigned { validity: Duration::from_secs(1) }), "valid for 1s"),
        ] {
            assert!(wrong.validate().is_err_and(|text| text.contains(said)), "{said}");
        }
    }
}
