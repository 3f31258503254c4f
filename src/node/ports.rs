//! The ports that a member listens on.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use super::Addresses;
use crate::config::{Cluster, Config};
use crate::env::{Env, Listener, real_files};
use crate::error::Error;
use crate::metrics::Metrics;
use crate::transport::descriptors::DescriptorLimit;

/// Bound ports. The first one of each kind is the one in [`Addresses`].
pub(super) struct Ports {
    pub(super) client: Vec<Box<dyn Listener>>,
    pub(super) peer: Vec<Box<dyn Listener>>,
    pub(super) admin: Vec<Box<dyn Listener>>,
    /// For each client port, whether it uses the member's certificate, if there is one.
    pub(super) client_has_tls: Vec<bool>,
    /// The same for each admin port.
    pub(super) admin_has_tls: Vec<bool>,
}

impl Ports {
    pub(super) async fn bind(config: &Config, env: &Env) -> Result<Self, Error> {
        let bind = async |name: &str, first: Option<SocketAddr>, also: &[SocketAddr], sockets: &[PathBuf]| {
            // With each port, whether its TLS differs from what is usual for its kind.
            let (mut bound, mut differs) = (Vec::new(), Vec::new());
            let others =
                if name == "admin" { &config.internal.secure_admins } else { &config.internal.plain_clients };
            let first = first.filter(|first| first.port() != 0 || sockets.is_empty());
            let given: Vec<SocketAddr> = first.iter().chain(also).copied().collect();
            for wanted in &given {
                for at in on_both_families(*wanted, &config.internal.pod_ips, &given) {
                    differs.push(others.contains(wanted));
                    bound.push(env.network.bind(at).await.map_err(|error| {
                        Error::Start(format!("cannot bind the {name} port to {at}: {error}"))
                    })?);
                }
            }
            for path in sockets {
                differs.push(config.internal.plain_sockets.contains(path));
                bound.push(env.network.bind_socket(path).await.map_err(|error| {
                    Error::Start(format!("cannot bind the {name} port to {}: {error}", path.display()))
                })?);
            }
            Ok::<_, Error>((bound, differs))
        };
        let (also, sockets) = (&config.also_listen, &config.unix_sockets);
        let has_peers = !matches!(config.cluster, Cluster::Single);
        let peer = has_peers.then(|| peer_address(config));
        let (peer, _) = bind("peer", peer, &also.peer, &sockets.peer).await?;
        let (admin, admin_has_tls) = bind("admin", config.listen_admin, &also.admin, &[]).await?;
        let client = config.serve_clients.then_some(config.listen_client);
        let (client, are_plain) = bind("client", client, &also.client, &sockets.client).await?;
        let client_has_tls = are_plain.into_iter().map(|is_plain| !is_plain).collect();
        Ok(Self { client, peer, admin, client_has_tls, admin_has_tls })
    }

    /// Limits the connections, so that they and the member's files take at most this number of descriptors.
    pub(super) fn within(mut self, descriptors: Option<usize>, metrics: &Metrics) -> Self {
        if let Some(budget) = descriptors.map(DescriptorLimit) {
            budget.limit_clients(&mut self.client, real_files::open_files, metrics);
            budget.limit_peers(&mut self.peer, metrics);
            budget.limit_admin(&mut self.admin, metrics);
        }
        self
    }

    pub(super) fn addresses(&self) -> Result<Addresses, Error> {
        let of = |listeners: &[Box<dyn Listener>]| {
            let first = listeners.first().map(|listener| listener.local_address());
            first
                .transpose()
                .map_err(|error| Error::Start(format!("cannot read the address of a port: {error}")))
        };
        Ok(Addresses {
            client: of(&self.client)?.unwrap_or_else(|| ([0, 0, 0, 0], 0).into()),
            peer: of(&self.peer)?,
            admin: of(&self.admin)?,
        })
    }
}

/// Returns `wanted`. If that is an address of the pod, also returns the port at its other address, unless that is `given` too.
fn on_both_families(wanted: SocketAddr, pod_ips: &[IpAddr], given: &[SocketAddr]) -> Vec<SocketAddr> {
    let twins = pod_ips.iter().map(|ip| SocketAddr::new(*ip, wanted.port()));
    let twins = twins.filter(|twin| pod_ips.contains(&wanted.ip()) && !given.contains(twin));
    [wanted].into_iter().chain(twins).collect()
}

/// Returns the address of the peer port. The other members of a fixed list would never find a random port.
pub(super) fn peer_address(config: &Config) -> SocketAddr {
    let wanted = config.listen_peer;
    let is_random = wanted.port() == 0 && config.unix_sockets.peer.is_empty();
    // The loopback address is only the default of `Config`.
    let any = if wanted.ip().is_loopback() { Ipv4Addr::UNSPECIFIED.into() } else { wanted.ip() };
    config.cluster.own_peer_address(any).filter(|_| is_random).unwrap_or(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_at_the_pods_address_is_opened_once_at_its_other_one() {
        let pod: [IpAddr; 2] = [[10, 0, 0, 1].into(), [0xfd00, 0, 0, 0, 0, 0, 0, 1].into()];
        let [first, second, local] =
            [pod[0], pod[1], Ipv4Addr::LOCALHOST.into()].map(|ip| SocketAddr::new(ip, 9));
        assert_eq!(on_both_families(first, &pod, &[first]), [first, second]);
        assert_eq!(on_both_families(first, &pod, &[first, second]), [first]);
        assert_eq!(on_both_families(local, &pod, &[local]), [local]);
    }
}
