//! Where a member stands among its peers, by its configuration.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::config::{Cluster, Config, reachable};
use crate::discovery::{AddressBook, Directory, Peer, PeerChannels};
use crate::env::Env;
use crate::error::{Error, StartError};
use crate::identity::Ordinal;
use crate::membership::{Local, Own};
use crate::transport::tls::Connector;

/// The position of this node among its peers, and its connections to them.
pub(super) struct Neighbourhood {
    pub(super) ordinal: Ordinal,
    pub(super) own: Own,
    pub(super) expected: u16,
    /// Ordinals of the peers in this process's configuration.
    pub(super) named: BTreeSet<Ordinal>,
    pub(super) channels: Option<PeerChannels>,
}

/// Returns the position of a member that does not start from an initial cluster.
pub(super) fn place(
    config: &Config,
    env: &Env,
    tls: Option<Connector>,
    client: SocketAddr,
) -> Result<Neighbourhood, Error> {
    let client_urls = config.client_urls(client);
    let directory = match &config.cluster {
        Cluster::Single => {
            let own = Own {
                ordinal: 0,
                name: config.name.clone(),
                member_name: config.name.clone(),
                peer_address: reachable(config.listen_peer),
                client_urls,
                ..Own::default()
            };
            return Ok(Neighbourhood {
                ordinal: 0,
                own,
                expected: 1,
                named: BTreeSet::new(),
                channels: None,
            });
        }
        Cluster::Initial(_) => {
            return Err(Error::Start("the place in an initial cluster is determined elsewhere".into()));
        }
        Cluster::StatefulSet { pod, .. } => Directory::Pods(pod.clone()),
        Cluster::Fixed { ordinal, peers } => {
            Directory::fixed(*ordinal, peers).map_err(|error| Error::Start(error.to_string()))?
        }
    };
    let expected = match &config.cluster {
        Cluster::StatefulSet { expected, .. } => *expected,
        Cluster::Fixed { peers, .. } => peers.len() as u16,
        Cluster::Single | Cluster::Initial(_) => 1,
    };
    let peer = directory.own();
    let reachable_at = match &config.cluster {
        Cluster::StatefulSet { pod, .. } => pod.pod_ip.map(|ip| SocketAddr::new(ip, peer.port)),
        _ => None,
    };
    let own = Own {
        ordinal: peer.ordinal,
        name: directory.name_of(&peer),
        member_name: config.name.clone(),
        peer_address: peer.to_string(),
        client_urls,
        reachable_at,
        ..Own::default()
    };
    let channels = PeerChannels::new(AddressBook::over(env, directory, tls));
    Ok(Neighbourhood {
        ordinal: peer.ordinal,
        own,
        expected,
        named: BTreeSet::new(),
        channels: Some(channels),
    })
}

/// Refuses settings with which a loaded disk would found a cluster of one, or take part in the cluster that it was copied from.
pub(super) fn check(config: &Config, local: &dyn Local) -> Result<(), StartError> {
    let disk = local.disk();
    if let Some(mistake) = &config.internal.alone_by_mistake {
        if disk.is_fresh() {
            return Err(StartError::Setting(format!(
                "this member would bootstrap a cluster of its own: {mistake}"
            )));
        }
        tracing::warn!(
            "this member runs alone, and other pods may hold separate stores; save a backup of each before you correct \
             the settings: {mistake}"
        );
    }
    let Cluster::Fixed { ordinal, peers } = &config.cluster else { return Ok(()) };
    let present = peers.get(usize::from(*ordinal)).and_then(|own| Peer::parse(*ordinal, own).ok());
    let recorded = disk.membership.member(disk.node_id).filter(|_| !disk.is_fresh());
    let has_moved =
        recorded.zip(present).is_some_and(|(own, present)| own.peer_address != present.to_string());
    // A member beyond the list is asked at its recorded address, so that the list can grow member by member.
    let mut members = disk.membership.members.iter();
    match members.rfind(|member| has_moved && usize::from(member.node_id.ordinal()) >= peers.len()) {
        Some(unlisted) => Err(StartError::Setting(format!(
            "this member would talk to {}, which may be the original of this copy: its own address has changed, and --peers \
             lacks ordinal {}. Give every member an address there, also one that does not run",
            unlisted.peer_address,
            unlisted.node_id.ordinal()
        ))),
        None => Ok(()),
    }
}
