//! TLS: certificates and handshakes, on rustls with ring. The only module that names rustls.
//!
//! Every connection to a port with TLS must use TLS; a port without TLS refuses it. No session is resumed:
//! each connection checks the certificates, so an expired or revoked one cannot open another connection.
//!
//! * `settings`: the configuration
//! * `protocol`: versions and cipher suites, by etcd's names
//! * `post_quantum`: the key exchange that ring lacks
//! * `self_signed`: self-signed certificates, for tests and trials
//! * `material`: rustls configurations of ports
//! * `expiry`: the dates of the certificates in use
//! * `refusal`: the reason behind a failed handshake
//! * `accept`: handshakes of servers
//!
//! `crates/client/src/transport/tls` reads certificates, decides which are trusted, and does the handshakes of clients.

mod accept;
mod expiry;
#[cfg(test)]
mod expiry_tests;
mod material;
mod post_quantum;
mod protocol;
mod refusal;
#[cfg(test)]
mod revocation_tests;
mod self_signed;
mod settings;
#[cfg(test)]
pub(crate) mod tests;
#[cfg(test)]
mod trust_tests;

pub use accept::{Acceptor, Secured};
pub use material::Material;
pub(crate) use protocol::is_supported_suite;
pub use protocol::{Protocol, Version};
pub(crate) use rustls::pki_types::pem::SectionKind;
pub use setstone_client::client::{Connector, TlsError};
pub(crate) use setstone_client::internal::tls::sections;
pub use setstone_client::internal::tls::{Certificate, is_name_mismatch, says_certificate_is_refused};
pub use settings::{Allowed, ClientTls, Identity, KeyPair, Tls};
