//! Keeps this member's entry in the membership equal to its present name and addresses (docs/design/start.md).
//!
//! Until the leader has corrected an entry, members correct the list that they give to clients, so a copy of the
//! volumes does not lead clients to the original. A copy with the original's peer addresses, as in another Kubernetes
//! cluster, cannot be recognized. There, an `--advertise-client-url` stays listed until its member has started.

use std::sync::Arc;

use tokio::time::sleep;

use crate::identity::Member;
use crate::limits;
use crate::membership::ports::local::{Local, is_led};
use crate::membership::ports::wire;
use crate::membership::tasks::operator::Operate;
use crate::membership::values::own::Own;
use crate::membership::values::requested_change::{RequestedChange, Update};

/// Task that publishes this process's name and addresses.
pub(crate) struct Publisher {
    pub(crate) operator: Arc<dyn Operate>,
    pub(crate) local: Arc<dyn Local>,
    pub(crate) own: Own,
    /// Whether only `member update` changes the peer address, as in etcd.
    pub(crate) moves_by_hand: bool,
}

impl Publisher {
    /// Runs until it is dropped. One success is not enough: the entry may be lost with its leader, or that of an earlier
    /// process may arrive later.
    pub(crate) async fn run(self) {
        let listed = self.publish().await.peer_address;
        if listed != self.own.peer_address {
            tracing::warn!(
                listed,
                configured = self.own.peer_address,
                "the cluster lists another peer address for this member than its flags. If the member has moved, run \
                 `member update`. If `member list` lacks its peers, see docs/disasters.md, \"Members that started alone\""
            );
        }
        loop {
            sleep(limits::HELLO_INTERVAL_RUNNING).await;
            self.publish().await;
        }
    }

    /// Returns this member's entry once it is up to date.
    pub(crate) async fn publish(&self) -> Member {
        let mut logged = String::new();
        loop {
            sleep(limits::HELLO_INTERVAL).await;
            let disk = self.local.disk();
            let led = is_led(self.local.as_ref());
            let Some(member) = disk.membership.member(disk.node_id).filter(|_| led) else { continue };
            let Some(update) = self.update_of(member) else { return member.clone() };
            if let Err(reason) = self.request(update).await {
                if logged != reason {
                    tracing::info!(reason, "the name and URLs of this member are not published yet");
                    logged = reason;
                }
                // A refusal may last, and no event announces its end.
                sleep(limits::HELLO_INTERVAL_LEADERLESS).await;
            }
        }
    }

    fn update_of(&self, listed: &Member) -> Option<Update> {
        let Member { name, peer_address, client_urls, .. } = self.own.member();
        let has_moved = !self.moves_by_hand && listed.peer_address != peer_address;
        (has_moved || listed.name != name || listed.client_urls != client_urls).then(|| Update {
            id: listed.node_id,
            peer_urls: has_moved.then_some(peer_address).into_iter().collect(),
            published: Some((name, client_urls)),
        })
    }

    async fn request(&self, update: Update) -> Result<(), String> {
        // The limits of the wire hold for a leader too: its peers would refuse a membership that exceeds them.
        let requested = wire::from_requested(wire::to_requested(&RequestedChange::Update(update)))?;
        self.operator.fulfil(requested).await.map_err(|error| error.to_string())
    }
}
