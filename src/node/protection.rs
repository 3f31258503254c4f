//! What a member's settings say about its protection. Users guard only the client port: a process that reaches an open
//! peer port can act as a member. Pure.

use std::net::SocketAddr;

use super::ports;
use crate::config::{Cluster, Config};
use crate::membership::Objection;
use crate::status::Protection;

/// Returns the part of the protection that follows from the settings.
pub(super) fn of(config: &Config) -> Protection {
    // With self-signed certificates, a member accepts every peer.
    let checks_peers = config.peer_tls.as_ref().is_some_and(|peer| peer.tls.demands_certificates);
    let is_local = |address: &SocketAddr| address.ip().to_canonical().is_loopback();
    let stays_local = matches!(config.cluster, Cluster::Single)
        || is_local(&ports::peer_address(config)) && config.also_listen.peer.iter().all(is_local);
    Protection {
        has_root_password: config.root_password_file.is_some(),
        peer_port_open: !(checks_peers || stays_local || config.internal.peer_network_protected),
        users: None,
    }
}

/// Refuses a new cluster whose root password would protect nothing. A member still joins an existing one, so that a
/// lost volume heals.
pub(super) fn against_founding(protection: Protection) -> Option<Objection> {
    (protection.has_root_password && protection.peer_port_open).then(|| Objection {
        waiting_for: "a protected peer port: the root password would not protect the data, because the peer port asks \
                      for no certificate"
            .into(),
        hint: "set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file. If a firewall or a NetworkPolicy lets \
               only members reach the peer port, set SETSTONE_PEER_NETWORK_PROTECTED=true instead"
            .into(),
    })
}
