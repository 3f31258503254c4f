//! Damage to the state of a running member, and the repair from another member (`docs/design/repair.md`).
//!
//! Before a member restarts for a repair, it announces its intent, and then asks the others. So of two members that try
//! at once, at least one sees the other and gives way. After five restarts in a row, the process exits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use tonic::Status;

use super::open::Damaged;
use super::rebuild;
use crate::env::run_blocking;
use crate::identity::{Member, NodeId};
use crate::mvcc::alarm::AlarmKind;
use crate::proto::peer::Envelope;
use crate::proto::repairs::repairs_client::RepairsClient;
use crate::proto::repairs::{OfferStateRequest, StateOffer, StaysRequest};
use crate::raft::core::Core;
use crate::raft::log_keeper::LogKeeper;
use crate::raft::messages::boots::Sender;
use crate::raft::peers::Peers;
use crate::raft::peers::connections::{Dial, Lane};
use crate::raft::snapshot;

/// Time for another member to read its snapshot before it offers it: 16 MiB/s for 28 GiB. A member that is gone ends the
/// call earlier, with its connection.
const OFFER_TIMEOUT: Duration = Duration::from_mins(30);
/// Time by which a damaged member tries for its turn later than the member before it. It covers two round trips between
/// regions. With longer ones the members collide more often, and try again.
const REPAIR_STAGGER: Duration = Duration::from_millis(200);

/// Asks a member for a snapshot that holds the entry `at_least`. The member reads all of it first.
async fn ask(
    client: &mut RepairsClient<tonic::transport::Channel>,
    envelope: Envelope,
    at_least: u64,
) -> Result<StateOffer, Status> {
    let late = |_| Status::deadline_exceeded("it did not verify its snapshot in time");
    let asked = client.offer_state(OfferStateRequest { envelope: Some(envelope), at_least });
    Ok(tokio::time::timeout(OFFER_TIMEOUT, asked).await.map_err(late)??.into_inner())
}

impl Damaged {
    /// Asks each other member once, and stores the first snapshot that the log continues. Returns the member that sent it.
    ///
    /// # Errors
    /// The answer of each member, for people.
    pub(crate) async fn fetch(&self, mine: Sender, dial: &dyn Dial) -> Result<NodeId, Vec<String>> {
        let members = self.recovered.membership.iter().flat_map(|membership| &membership.members);
        let mut refusals = Vec::new();
        for Member { node_id, peer_address, .. } in members.filter(|member| member.node_id != mine.node) {
            let mut client = RepairsClient::new(dial.channel(*node_id, peer_address, Lane::Snapshot));
            let envelope = mine.envelope(*node_id);
            let fetched = match ask(&mut client, envelope, self.at_least).await {
                Ok(offer) => snapshot::fetch(&self.store, client, envelope, offer).await,
                Err(status) => Err(status),
            };
            let Err(status) = fetched else { return Ok(*node_id) };
            if let Some(by) = crate::raft::messages::wire::refused_by(&status) {
                dial.refused(*node_id, peer_address, by);
            }
            refusals.push(format!("{node_id}: {}", status.message()));
        }
        Err(refusals)
    }
}

/// A member's part in repairs: its own turn, and the states that it offers.
pub(crate) struct Repairer {
    core: Arc<Core>,
    peers: Arc<Peers>,
    log_keeper: Arc<LogKeeper>,
    /// Whether this member claims the turn to stop for a repair.
    claims_repair: AtomicBool,
}

impl Repairer {
    pub(in crate::raft) fn new(
        core: &Arc<Core>,
        peers: &Arc<Peers>,
        log_keeper: &Arc<LogKeeper>,
    ) -> Arc<Self> {
        Arc::new(Self {
            core: core.clone(),
            peers: peers.clone(),
            log_keeper: log_keeper.clone(),
            claims_repair: false.into(),
        })
    }

    /// Offers a snapshot that holds the entry `at_least` to a damaged member. If the newest one is older, this makes
    /// another, which a later call offers.
    pub(in crate::raft) async fn offer_state(
        &self,
        peer: NodeId,
        at_least: u64,
    ) -> Result<StateOffer, Status> {
        let machine = self.core.machine();
        if machine.is_damaged() {
            return Err(Status::unavailable("its state is damaged, too"));
        }
        if machine
            .alarms()
            .iter()
            .any(|alarm| alarm.kind == AlarmKind::Corrupt && alarm.member == self.core.id())
        {
            return Err(Status::unavailable("its store differs from that of the majority"));
        }
        if machine.applied().is_none_or(|applied| applied.index < at_least) {
            return Err(Status::unavailable(format!("it has not applied entry {at_least}")));
        }
        // The peer continues the snapshot with its own log, which may have the old writes too.
        let at_least = at_least.max(self.log_keeper.last_old_write().await.unwrap_or(0));
        if self.core.snapshots().newest_index() < Some(at_least) {
            self.log_keeper.make_snapshot().await;
            return Err(Status::unavailable("it is making a snapshot"));
        }
        snapshot::offer(self.core.snapshots(), (self.core.id(), peer), at_least).await
    }

    /// Returns whether the next start can replace a damaged state: from this disk, or from another member.
    pub(crate) async fn has_sound_source(&self) -> bool {
        let (store, log) = (self.core.snapshots().clone(), self.core.log().clone());
        let is_here = move || rebuild::find_source(store.files(), &store.lineage(), &log).is_ok();
        if run_blocking(&**self.core.snapshots().tasks(), is_here).await.is_ok_and(|is_here| is_here) {
            return true;
        }
        let at_least = self.core.log().purged().map_or(0, |purged| purged.index);
        for member in self.others() {
            let Ok((channel, envelope)) = self.peers.channels().channel(member) else { continue };
            match ask(&mut RepairsClient::new(channel), envelope, at_least).await {
                Ok(_) => return true,
                Err(status) => tracing::debug!(%member, %status, "no state is offered"),
            }
        }
        false
    }

    /// Returns whether this member may stop for a repair now. From then on, its peers count it as away.
    ///
    /// The member claims the turn before it asks the others. So of two that try at once, at least one sees the claim of
    /// the other.
    pub(crate) async fn take_repair_turn(&self, patience: Duration) -> bool {
        // Two members that see each other's claim both give way. They must not meet again.
        let earlier = self.others().into_iter().filter(|id| *id < self.core.id()).count();
        tokio::time::sleep(REPAIR_STAGGER.saturating_mul(earlier as u32)).await;
        // A claim that is bound to fail would only hold up the others.
        if !self.may_restart(patience).await {
            return false;
        }
        self.claims_repair.store(true, Ordering::SeqCst);
        let has_turn = self.may_restart(patience).await;
        self.claims_repair.store(has_turn, Ordering::SeqCst);
        has_turn
    }

    /// Refuses a peer's question if this member is about to stop for a repair.
    pub(in crate::raft) fn check_staying(&self) -> Result<(), Status> {
        if self.claims_repair.load(Ordering::SeqCst) || self.core.machine().is_lost() {
            return Err(Status::unavailable("it is about to stop for a repair"));
        }
        Ok(())
    }

    /// Returns whether a restart of this member leaves a quorum, or at least no other voter is away.
    async fn may_restart(&self, patience: Duration) -> bool {
        let Some(membership) = self.core.membership() else { return false };
        let ask = async |voter| {
            let stays = tokio::time::timeout(patience, self.stays(voter)).await;
            (stays != Ok(true)).then_some(voter)
        };
        let answers = join_all(membership.voters().filter(|voter| *voter != self.core.id()).map(ask)).await;
        let away: Vec<NodeId> = answers.into_iter().flatten().collect();
        away.is_empty() || membership.has_quorum(|voter| voter != self.core.id() && !away.contains(&voter))
    }

    /// Returns whether another member runs, and is not about to stop for a repair.
    async fn stays(&self, member: NodeId) -> bool {
        let Ok((channel, envelope)) = self.peers.channels().channel_in(member, Lane::Heartbeat) else {
            return false;
        };
        RepairsClient::new(channel).stays(StaysRequest { envelope: Some(envelope) }).await.is_ok()
    }

    fn others(&self) -> Vec<NodeId> {
        let ids = self.core.membership().into_iter().flat_map(|membership| membership.ids());
        ids.filter(|id| *id != self.core.id()).collect()
    }
}
