//! Addresses from the API server. It lists the pods behind the headless service, as DNS does, but without a
//! cache: after all pods were replaced, DNS has their old addresses for half a minute (docs/design/dns.md).
//!
//! A pod that seeks a peer lists them every second in its first half minute, and then every 5 s.

use std::net::IpAddr;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::AddressBook;
use crate::discovery::Directory;
use crate::env::Lookup;
use crate::env::kubernetes::Kubernetes;
use crate::env::owner::ListedPod;
use crate::limits;

/// Interval at which a young pod lists the pods of its set while it seeks a peer. It is one small request.
const PODS_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a list of the pods replaces DNS. It covers a request that fails between two lists.
const PODS_FRESH: Duration = Duration::from_secs(10);

impl AddressBook {
    /// Lists the pods whenever a peer needs a connection, until `cancel`. Without the permission for it, DNS
    /// remains the only source.
    pub(crate) async fn follow_pods(&self, kubernetes: &dyn Kubernetes, cancel: CancellationToken) {
        let listing = async {
            let (born, mut is_refused) = (Instant::now(), false);
            loop {
                self.seeking.notified().await;
                let asked = Instant::now();
                let listed = timeout(limits::OWNER_PATIENCE, kubernetes.pods()).await;
                match listed.unwrap_or_else(|_| Err("no answer in time".into())) {
                    Ok(pods) => self.learn(&pods.addresses, asked),
                    Err(reason) if !is_refused => {
                        is_refused = true;
                        tracing::info!(
                            reason,
                            "the pods cannot be listed; until they can, DNS alone leads to them"
                        );
                    }
                    Err(_) => {}
                }
                // After that time, DNS has the new addresses as well.
                let is_young = born.elapsed() < limits::DNS_CACHE;
                sleep(if is_young { PODS_INTERVAL } else { limits::DNS_LOST }).await;
            }
        };
        tokio::select! {
            () = listing => {}
            () = cancel.cancelled() => {}
        }
    }

    /// Stores the addresses of the peers. A peer that is not listed does not run, but only if this pod is
    /// listed: the list lags behind a pod that has just started. The list may be as old as its request,
    /// which began at `asked`, so it does not deny a pod that DNS has found since.
    fn learn(&self, pods: &[ListedPod], asked: Instant) {
        let Directory::Pods(facts) = &self.directory else { return };
        // A service may publish only the second family of its pods.
        let own = facts.pod_ip.filter(|own| pods.iter().any(|pod| pod.address.is_ipv4() == own.is_ipv4()));
        let is_own =
            |pod: &ListedPod| pod.name == facts.pod_name && own.is_none_or(|address| address == pod.address);
        let (now, is_complete) = (Instant::now(), pods.iter().any(is_own));
        let mut state = self.state.lock();
        if is_complete {
            state.listed = Some(asked);
        }
        for entry in state.peers.values_mut() {
            // Before a first bootstrap, pods are also asked by their address alone.
            let Some(peer) = self.directory.find(&entry.fqdn) else { continue };
            let name = facts.pod_of(peer.ordinal);
            let of_peer = pods.iter().filter(|pod| pod.name == name);
            let addresses: Vec<IpAddr> = of_peer.map(|pod| pod.address).collect();
            if !addresses.is_empty() {
                entry.whereabouts.answered(now, Lookup::At(addresses), peer.port);
            } else if is_complete && !entry.whereabouts.was_found_after(asked) {
                entry.whereabouts.unlisted(now);
            }
        }
    }

    /// Returns whether the API server answers, so that DNS need not be asked for pods.
    pub(super) fn is_listed(&self) -> bool {
        self.state.lock().listed.is_some_and(|at| at.elapsed() < PODS_FRESH)
    }
}

#[cfg(test)]
#[path = "listing_tests.rs"]
mod tests;
