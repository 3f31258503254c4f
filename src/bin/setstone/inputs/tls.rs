//! TLS options of client commands. They are those of etcdctl: `--cacert`, `--cert`, `--key` and
//! `--insecure-skip-tls-verify`.

use std::path::PathBuf;

use clap::Args;
use setstone::client::{ClientTls, Connector, KeyPair};

use crate::exit::Failure;

/// TLS options of a client.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct TlsOptions {
    /// CAs of the members' certificates, in PEM or DER (default: the system's). With this
    /// option, endpoints without a scheme use TLS
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "SETSTONE_CACERT",
        help_heading = "Client options"
    )]
    pub cacert: Option<PathBuf>,
    /// Client certificate, in PEM or DER. Requires --key
    #[arg(long, global = true, value_name = "FILE", env = "SETSTONE_CERT", help_heading = "Client options")]
    pub cert: Option<PathBuf>,
    /// Private key of --cert, in PEM or DER
    // The id `key` is taken: it is the key that a command reads or writes.
    #[arg(
        id = "tls_key",
        long = "key",
        global = true,
        value_name = "FILE",
        env = "SETSTONE_KEY",
        help_heading = "Client options"
    )]
    pub key: Option<PathBuf>,
    /// Accept any certificate from a member. For testing only
    #[arg(long, global = true, env = "SETSTONE_INSECURE_SKIP_TLS_VERIFY", help_heading = "Client options")]
    pub insecure_skip_tls_verify: bool,
}

impl TlsOptions {
    /// Returns the TLS configuration, or `None` if no TLS option is set.
    pub(crate) fn connector(&self) -> Result<Option<Connector>, Failure> {
        let identity = match (&self.cert, &self.key) {
            (Some(certificate), Some(key)) => {
                Some(KeyPair { certificate: certificate.clone(), key: key.clone() })
            }
            (None, None) => None,
            (Some(_), None) => return Err(Failure::usage("--cert cannot be used without --key")),
            (None, Some(_)) => return Err(Failure::usage("--key cannot be used without --cert")),
        };
        if identity.is_none() && self.cacert.is_none() && !self.insecure_skip_tls_verify {
            return Ok(None);
        }
        let tls = ClientTls {
            trusted_ca: self.cacert.clone(),
            identity,
            takes_any_server: self.insecure_skip_tls_verify,
        };
        Connector::new(tls).map(Some).map_err(|error| Failure::usage(format!("TLS: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_has_a_key() {
        let none = TlsOptions::default();
        assert!(none.connector().unwrap().is_none());
        for (cert, key, said) in [(Some("c"), None, "without --key"), (None, Some("k"), "without --cert")] {
            let one = TlsOptions { cert: cert.map(Into::into), key: key.map(Into::into), ..none.clone() };
            assert!(one.connector().unwrap_err().text.contains(said));
        }
        let absent = TlsOptions { cacert: Some("/nowhere/ca.pem".into()), ..none.clone() };
        assert!(absent.connector().unwrap_err().text.starts_with("TLS: /nowhere/ca.pem: "));
        assert!(TlsOptions { insecure_skip_tls_verify: true, ..none }.connector().unwrap().is_some());
    }
}
