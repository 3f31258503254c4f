//! Certificates, and the Secrets that hold them.

use harness::certificates::{Authority, Wanted};
use serde_json::{Value, json};

/// A certificate and its key in PEM format.
pub struct Signed {
    pub certificate: String,
    pub key: String,
}

impl Signed {
    /// Returns a certificate for these names and addresses. It is valid for so long that no member warns of its end.
    pub fn by(authority: &Authority, common_name: &str, hosts: &[&str]) -> Self {
        let (certificate, key) =
            authority.sign(&Wanted { common_name, hosts, days: (-1, 3_650), ..Wanted::default() });
        Self { certificate, key }
    }

    /// Returns a Secret with this certificate and the trusted authorities.
    pub fn secret(&self, name: &str, authorities: &str) -> Value {
        let named = |file: &str| file.to_owned();
        files(
            name,
            &[
                (named("ca.crt"), authorities),
                (named("tls.crt"), &self.certificate),
                (named("tls.key"), &self.key),
            ],
        )
    }
}

/// Returns a Secret with these files.
pub fn files(name: &str, files: &[(String, &str)]) -> Value {
    let data: serde_json::Map<_, _> =
        files.iter().map(|(file, content)| (file.clone(), json!(content))).collect();
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": data })
}
