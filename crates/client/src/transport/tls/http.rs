//! The TLS of HTTP clients that make their own connections.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;

use super::trust::{Trust, Trusted};
use super::{pem, provider, roots, verifiers};

/// Authorities that a client trusts beside those of the operating system.
#[derive(Debug, Default)]
pub struct CaBundle(Vec<CertificateDer<'static>>);

impl CaBundle {
    /// Reads a file of PEM or DER. It may be a copy of a system's list, so unusable certificates are skipped.
    ///
    /// # Errors
    /// If the file has no usable certificate.
    pub fn parse(file: &[u8]) -> Result<Self, String> {
        let bundle = Self(pem::certificates(file)?);
        if bundle.usable().next().is_none() {
            return Err("none of its certificates can be used as a CA".into());
        }
        Ok(bundle)
    }

    fn usable(&self) -> impl Iterator<Item = Trusted> {
        self.0.iter().filter_map(|der| Trusted::new(der.clone()).ok())
    }
}

/// Returns a configuration for HTTP/1.1 that trusts the authorities of the operating system and of a bundle. Blocks while
/// it reads them. A client that may also speak plain HTTP does not need any.
///
/// # Errors
/// If authorities are needed, and neither the operating system nor the bundle has any.
pub fn http_client_with(needs_authorities: bool, bundle: &CaBundle) -> Result<ClientConfig, String> {
    let mut authorities = match roots::system() {
        Err(reason) if needs_authorities && bundle.0.is_empty() => return Err(reason),
        found => found.unwrap_or_default(),
    };
    authorities.extend(bundle.usable());
    let provider = Arc::new(provider());
    let trust = Trust::new(authorities, Vec::new(), provider.signature_verification_algorithms);
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(rustls::ALL_VERSIONS)
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifiers::Servers(Arc::new(trust))))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}
