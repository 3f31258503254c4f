//! TLS on rustls with ring: certificates, and handshakes of the client side. The only module that names rustls.
//!
//! No session is resumed: each connection checks the certificates, so an expired or revoked one cannot open another
//! connection.
//!
//! * `settings`: the configuration
//! * `ecdsa`: the signatures that ring lacks
//! * `certificate`, `x509`: names in certificates, and their other fields
//! * `pem`: certificates, keys and revocation lists in files
//! * `revocation`: which certificates the revocation lists revoke
//! * `roots`: the operating system's authorities
//! * `trust`, `verifiers`: which certificates are trusted, and the same for rustls
//! * `any_certificate`, `any_name`: verifiers that accept every certificate, or every name
//! * `keyring`: rustls configurations, made from files and replaced when these change
//! * `connect`: handshakes; `alerts`: a refusal that comes after one
//! * `http`: configuration for HTTP clients that make their own connections

mod alerts;
mod any_certificate;
mod any_name;
pub(crate) mod certificate;
mod connect;
#[cfg(feature = "p521")]
mod ecdsa;
pub(crate) mod http;
pub(crate) mod keyring;
pub(crate) mod pem;
mod revocation;
mod roots;
mod settings;
mod trust;
pub(crate) mod verifiers;
mod x509;

pub use crate::error::reason::says_certificate_is_refused;
pub use certificate::Certificate;
pub use connect::{Connector, is_name_mismatch};
#[cfg(feature = "p521")]
pub use ecdsa::provider;
pub use keyring::TlsError;
pub use settings::{Allowed, ClientTls, KeyPair};

/// Returns the cryptography of all TLS connections.
#[cfg(not(feature = "p521"))]
pub fn provider() -> rustls::crypto::CryptoProvider {
    of_ring()
}

// rustls 0.23.49 deprecates this call. Its default, aws-lc, would make every program that uses us build a C library.
#[allow(deprecated)]
fn of_ring() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
