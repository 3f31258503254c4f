//! Files with certificates, keys and revocation lists.

use std::path::PathBuf;

use harness::certificates::Authority;
use setstone::client::ClientTls;
use setstone::internal::transport::tls;

/// Directory for certificates, keys and lists.
pub struct Shelf(tempfile::TempDir);

impl Shelf {
    pub fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn text(&self, name: &str) -> String {
        self.path(name).to_str().unwrap().to_owned()
    }

    /// Replaces a file atomically, as tools for certificates do.
    pub fn put(&self, name: &str, content: &str) -> PathBuf {
        let (path, beside) = (self.path(name), self.path(&format!("{name}.new")));
        std::fs::write(&beside, content).unwrap();
        std::fs::rename(beside, &path).unwrap();
        path
    }

    /// Writes a certificate and its key to `NAME.crt` and `NAME.key`.
    pub fn keep(&self, name: &str, signed: &(String, String)) -> tls::KeyPair {
        // Write the key first. Until both are written, they do not match.
        let key = self.put(&format!("{name}.key"), &signed.1);
        tls::KeyPair { certificate: self.put(&format!("{name}.crt"), &signed.0), key }
    }

    /// Returns the settings of a client that trusts an authority and presents a certificate.
    pub fn client(&self, name: &str, trusted: &Authority, shown: Option<&(String, String)>) -> ClientTls {
        let ca = self.put(&format!("{name}-ca.crt"), &trusted.pem);
        let identity = shown.map(|signed| self.keep(name, signed));
        ClientTls { trusted_ca: Some(ca), identity, takes_any_server: false }
    }
}
