//! The probe that notices a sick disk. `sickness` decides.
//!
//! It does not rely on openraft. Its core waits in `save_vote` as long as the disk hangs; its metrics then stand still,
//! and calls to it never return.
//!
//! A sick disk is published on a channel, so that `Reads` and `Writes` follow it without depending on this part.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, MissedTickBehavior};

use super::Leadership;
use crate::identity::NodeId;
use crate::proto::disks::disks_client::DisksClient;
use crate::proto::disks::{ConditionRequest, ConditionResponse};
use crate::raft::peers::connections::{Lane, with_deadline};
use crate::raft::sickness::{self, DiskMonitor, PeerDisks, Sickness, Symptom};
use crate::storage::log::DiskTimes;

/// Number of checks of the disk in an election time-out.
const CHECKS: u32 = 4;
/// Number of election time-outs for which a peer's answer counts. A busy machine loses single answers.
const ANSWER_ELECTIONS: u32 = 2;
/// Number of election time-outs without a leader after which a member cannot stand in for a sick one.
const LEADERLESS_ELECTIONS: u32 = 4;

/// Judges this member's disk, again and again.
pub(super) async fn run(leadership: Arc<Leadership>) {
    let election_max = leadership.peers.liveness().election_max;
    let mut ticks = tokio::time::interval(election_max / CHECKS);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut answers: BTreeMap<NodeId, (Instant, ConditionResponse)> = BTreeMap::new();
    let mut monitor = DiskMonitor::default();
    loop {
        ticks.tick().await;
        let symptom = || Symptom::of(&leadership.disk_times(), election_max);
        let before = *leadership.sickness.borrow();
        if before.is_none() && symptom().is_none() {
            answers.clear();
            continue;
        }
        let voters =
            leadership.core.raft().metrics().borrow_watched().membership_config.get_joint_config().clone();
        let others = voters.iter().flatten().copied().filter(|id| *id != leadership.core.id());
        let member = &leadership;
        let asked =
            others.map(|id| async move { Some((id, (Instant::now(), member.ask_condition(id).await?))) });
        answers.extend(join_all(asked).await.into_iter().flatten());
        answers.retain(|_, (at, _)| at.elapsed() < election_max * ANSWER_ELECTIONS);
        let able = answers.iter().filter(|(_, (_, answer))| answer.is_able);
        // A member that is out is not needed back because single writes of a peer are late.
        let delay = |of: &ConditionResponse| before.and(of.lasting_delay_micros).unwrap_or(of.delay_micros);
        let delays = able.map(|(id, (_, answer))| (*id, Duration::from_micros(delay(answer)))).collect();
        // The symptom is taken after the answers: a process that was paused finds its write done by now.
        let verdict = monitor.next(symptom(), &PeerDisks { voters, delays }, Instant::now());
        leadership.note_verdict(before, verdict);
        if verdict.is_some() {
            leadership.probe_idle_disk();
        }
    }
}

impl Leadership {
    /// Returns the times of the log. A write of the state that holds up apply, or waits for space, counts as pending too.
    fn disk_times(&self) -> DiskTimes {
        let times = self.core.log().disk_times();
        let of_state =
            self.core.machine().engine_delay().max(self.free_space.reserve.waited().unwrap_or_default());
        DiskTimes { pending: times.pending.max(of_state), ..times }
    }

    /// Returns the answer to a member that suspects its own disk.
    pub(in crate::raft) fn condition(&self) -> ConditionResponse {
        let liveness = self.peers.liveness();
        let is_led = self.peers.leader_is_alive()
            || liveness.last_contact.within(liveness.election_max * LEADERLESS_ELECTIONS);
        let times = self.disk_times();
        let lasting = Symptom::of(&times, liveness.election_max).map(Symptom::delay);
        let delay = sickness::reported_delay(&times);
        if delay.is_none() {
            self.probe_idle_disk();
        }
        ConditionResponse {
            delay_micros: delay.unwrap_or_default().as_micros() as u64,
            lasting_delay_micros: Some(lasting.unwrap_or_default().as_micros() as u64),
            is_able: delay.is_some() && is_led && !self.shuns_lead() && self.core.log().failed().is_none(),
        }
    }

    /// Measures the disk with a write, unless one is running. An idle cluster writes nothing by itself.
    fn probe_idle_disk(&self) {
        if self.disk_times().pending.is_zero() {
            self.core.log().probe();
        }
    }

    /// Returns `None` if the member does not answer in time, or runs a version that does not know the call.
    pub(in crate::raft) async fn ask_condition(&self, member: NodeId) -> Option<ConditionResponse> {
        let (channel, envelope) = self.peers.channels().channel_in(member, Lane::Heartbeat).ok()?;
        let (mut client, limit) = (DisksClient::new(channel), self.peers.liveness().election_max);
        let request = ConditionRequest { envelope: Some(envelope), is_short: self.free_space.is_short() };
        let request = with_deadline(request, limit);
        Some(tokio::time::timeout(limit, client.condition(request)).await.ok()?.ok()?.into_inner())
    }

    fn note_verdict(&self, before: Option<Sickness>, verdict: Option<Sickness>) {
        match (before, verdict) {
            (None, Some(sickness)) => {
                tracing::warn!("this member's disk {sickness}; the member does not lead");
            }
            (Some(_), None) => {
                tracing::info!("this member's disk is well again, or the other members cannot do without it");
            }
            (None, None) => return,
            (Some(_), Some(_)) => {}
        }
        self.core.metrics().isolation.disk_sick.set(verdict.is_some().into());
        self.sickness.send_replace(verdict);
    }
}
