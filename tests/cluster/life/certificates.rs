//! The certificates of both sites, in a folder that changes at once, as a mounted Secret does.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use harness::certificates::{Authority, Wanted};
use setstone::client::{ClientTls, Connector, KeyPair};

use super::site::point;
use super::{SECOND, pass};

/// The authorities of the client ports and of the peer ports.
type Authorities = [Authority; 2];

pub struct Certificates {
    root: PathBuf,
    hosts: Vec<String>,
    authorities: RefCell<Authorities>,
}

fn authorities() -> Authorities {
    ["client-ca", "peer-ca"].map(Authority::new)
}

/// Returns the TLS settings of the user `root` or `app`.
pub fn connector(folder: &Path, user: &str) -> Connector {
    let [certificate, key] = ["crt", "key"].map(|kind| folder.join(format!("{user}.{kind}")));
    let (trusted_ca, identity) = (Some(folder.join("client-ca.crt")), Some(KeyPair { certificate, key }));
    Connector::new(ClientTls { trusted_ca, identity, takes_any_server: false }).unwrap()
}

impl Certificates {
    pub fn new(root: &Path, hosts: Vec<String>) -> Self {
        let certificates = Self { root: root.into(), hosts, authorities: RefCell::new(authorities()) };
        certificates.publish(None);
        certificates
    }

    /// Replaces the authorities: trusts both, signs with the new ones, and drops the old ones.
    pub async fn rotate(&self) {
        let new = authorities();
        self.publish(Some(&new));
        pass(5 * SECOND).await;
        self.publish(Some(&self.authorities.replace(new)));
        pass(5 * SECOND).await;
        self.publish(None);
    }

    fn publish(&self, also_trusted: Option<&Authorities>) {
        let folder = tempfile::tempdir_in(&self.root).unwrap().keep();
        let write = |name: String, text: String| std::fs::write(folder.join(name), text).unwrap();
        let (signers, hosts) =
            (self.authorities.borrow(), Vec::from_iter(self.hosts.iter().map(String::as_str)));
        for (at, port) in ["client", "peer"].into_iter().enumerate() {
            let other = also_trusted.map_or("", |others| &others[at].pem);
            write(format!("{port}-ca.crt"), signers[at].pem.clone() + other);
        }
        for (name, at) in [("server", 0), ("root", 0), ("app", 0), ("peer", 1)] {
            let (certificate, key) =
                signers[at].sign(&Wanted { common_name: name, hosts: &hosts, ..Wanted::default() });
            write(format!("{name}.crt"), certificate);
            write(format!("{name}.key"), key);
        }
        point(&self.root.join("tls"), &folder);
    }
}
