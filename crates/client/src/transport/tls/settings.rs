//! The configuration of TLS for outgoing connections.

use std::path::PathBuf;

/// PEM files of a certificate and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPair {
    /// The certificate, followed by the intermediate certificates.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// Names that a certificate must have, besides the signature of a trusted authority. One match in the list is
/// enough.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Allowed {
    /// Any name.
    #[default]
    Any,
    /// One of these common names.
    CommonNames(Vec<String>),
    /// Valid for one of these hosts.
    Hosts(Vec<String>),
}

/// TLS settings of a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientTls {
    /// CA file in PEM for the server's certificate. Without it, the operating system's authorities are
    /// trusted.
    pub trusted_ca: Option<PathBuf>,
    /// Certificate for servers that require one.
    pub identity: Option<KeyPair>,
    /// Accepts any server certificate. The client then cannot know which server answers.
    pub takes_any_server: bool,
}
