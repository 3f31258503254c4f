//! How this pod presents itself to its peers. Values only.

use std::net::SocketAddr;

use crate::discovery::Directory;
use crate::identity::{Member, NodeId, Ordinal};

/// This pod as its peers see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Own {
    /// Ordinal of this pod.
    pub ordinal: Ordinal,
    /// Name under which peers ask for this pod (see `Directory::name_of`).
    pub name: String,
    /// Name of this pod as a member.
    pub member_name: String,
    /// Host name and port of the peer service.
    pub peer_address: String,
    /// URLs at which clients reach this pod.
    pub client_urls: Vec<String>,
    /// Current address of the peer service. Peers use it until this pod's name resolves to it.
    pub reachable_at: Option<SocketAddr>,
    /// Token that separates independent first bootstraps (`--initial-cluster-token`); empty in a
    /// `StatefulSet`.
    pub token: String,
    /// Whether this pod's settings have a root password.
    pub has_root_password: bool,
    /// Whether they have a folder for backups.
    pub has_backup_folder: bool,
}

impl Own {
    /// Returns this pod's name and addresses as a member, without a node id.
    pub(in crate::membership) fn member(&self) -> Member {
        Member {
            node_id: NodeId::default(),
            name: self.member_name.clone(),
            peer_address: self.peer_address.clone(),
            client_urls: self.client_urls.clone(),
        }
    }

    /// Describes this node of a directory. If the environment states the pod's address, the pod gives that to
    /// its peers.
    pub fn new(directory: &Directory, client_urls: Vec<String>) -> Self {
        let own = directory.own();
        let ip = match directory {
            Directory::Pods(facts) => facts.pod_ip,
            Directory::Fixed { .. } | Directory::Members { .. } => None,
        };
        Self {
            ordinal: own.ordinal,
            name: directory.name_of(&own),
            member_name: directory.own_name(),
            peer_address: own.to_string(),
            client_urls,
            reachable_at: ip.map(|ip| SocketAddr::new(ip, own.port)),
            token: String::new(),
            has_root_password: false,
            has_backup_folder: false,
        }
    }
}
