//! Execution of commands: the write path.
//!
//! The commands of one call see each other's changes, although these are not in the history yet. The index
//! contains them at once, and their entries wait in `pending` until all of them are encoded as records. A
//! command is checked as a whole before it changes anything, so a refused command leaves no trace.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::entry_run::EntryRun;
use super::staged::Restored;
use super::treatment::{Answering, Deferred, Treatment};
use crate::auth::{AuthCommand, AuthEvent, TouchedAuth};
use crate::cluster_state::cluster::{ClusterCommand, ClusterEvent, Touched};
use crate::cluster_state::role::Role;
use crate::command::{Command, LogPosition, Request};
use crate::identity::NodeId;
use crate::key_index::prefix_limits::TouchedLimits;
use crate::lease::{Granted, LeaseCommand, TouchedLeases};
use crate::limits::Threshold;
use crate::persistence::small;
use crate::records::frames::Frames;
use crate::records::history::History;
use crate::records::layout;
use crate::records::record;
use crate::records::tally::Tally;
use crate::refusal::Refusal;
use crate::reply::{Outcome, Rejection, Reply};
use crate::restore::RestoreCommand;
use crate::rules::net_effect::NetEffect;
use crate::{Changes, Event, State};

/// Result of one log entry.
#[derive(Debug, Default)]
pub struct EntryResult {
    /// One reply per request, in the same order.
    pub replies: Vec<Result<Reply, Rejection>>,
    /// Pairs that the replies lack.
    pub deferred: Vec<Deferred>,
    /// Changes to write to the engine. Empty if any reply is [`Refusal::Unreadable`].
    pub changes: Changes,
    /// One event per changed key, in order of revisions. Keys and values are slices of the records in
    /// `changes`, unless these hold them compressed.
    pub events: Vec<Event>,
    /// Events for the holders of tokens, in order.
    pub auth: Vec<AuthEvent>,
}

impl EntryResult {
    /// Returns whether the engine could not be read. The state is lost then, and this member must stop.
    pub fn is_unreadable(&self) -> bool {
        self.replies.iter().any(|reply| matches!(reply, Err(Rejection::Refused(Refusal::Unreadable))))
    }
}

impl State {
    /// Applies the commands of the log entry `at`. `history` must contain the changes that all earlier calls
    /// returned. A request without a treatment gets [`Treatment::Whole`]. The values that are in `frames` are stored
    /// compressed.
    pub fn apply_entry(
        &mut self,
        history: &dyn History,
        at: LogPosition,
        requests: &[Request],
        treatments: &[Treatment],
        frames: &Frames,
    ) -> EntryResult {
        let allowance = Threshold::ApplyReadBytes.get();
        let mut batch = EntryRun {
            engine: history,
            frames,
            history: self.area.of(history),
            pending: Vec::with_capacity(requests.len()),
            subs: 0,
            at,
            position: 0,
            compacted: self.compacted,
            following: self.following,
            touched: Touched::default(),
            leases: TouchedLeases::new(),
            limits: TouchedLimits::new(),
            auth: TouchedAuth::default(),
            auth_events: Vec::new(),
            restored: Restored::new(self),
            answering: Answering { treatment: Treatment::Whole, place: 0, allowance, deferred: Vec::new() },
            state: self,
        };
        let mut applied =
            EntryResult { replies: Vec::with_capacity(requests.len()), ..EntryResult::default() };
        for (position, request) in requests.iter().enumerate() {
            batch.answering.treatment = treatments.get(position).copied().unwrap_or(Treatment::Whole);
            let reply = batch.run(request);
            applied.replies.push(reply);
            batch.position = batch.position.saturating_add(1);
        }
        applied.deferred = std::mem::take(&mut batch.answering.deferred);
        applied.auth = std::mem::take(&mut batch.auth_events);
        let EntryRun { pending, compacted, following, touched, leases, limits, auth, restored, .. } = batch;
        if applied.is_unreadable() {
            return applied;
        }
        let saved = record::encode(&pending, frames, &mut applied.changes.puts, &mut applied.events);
        self.history_bytes += applied.changes.size() + saved;
        self.saved_bytes += saved;
        self.uncopied.changes += pending.len() as u64;
        self.uncopied.bytes += applied.changes.size();
        self.history_tally += pending.iter().map(Tally::of_change).sum();
        self.auth_tally += self.auth.tally_change(&auth);
        if self.compacted != compacted {
            applied.changes.puts.push(small::compacted(self.compacted));
        }
        match self.following {
            now if now == following => {}
            Some(source) => applied.changes.puts.push(small::following(source)),
            None => applied.changes.deletes.push(layout::FOLLOWING.into()),
        }
        self.write_leases(&leases, &mut applied.changes);
        self.write_limits(&limits, &mut applied.changes);
        self.auth.write(&auth, &mut applied.changes);
        self.area.place(&mut applied.changes);
        self.write_cluster(&touched, &mut applied.changes);
        restored.write(self, &mut applied.changes);
        self.keep_digest(at.index, &touched);
        applied
    }

    /// Applies a membership and returns the changes to write to the engine. `members` maps each member to
    /// whether it votes.
    pub fn apply_membership(&mut self, members: &BTreeMap<NodeId, bool>) -> Changes {
        let (mut touched, mut changes) = (Touched::default(), Changes::default());
        self.cluster.note_membership(members, &mut touched);
        self.write_cluster(&touched, &mut changes);
        changes
    }
}

impl EntryRun<'_> {
    fn run(&mut self, request: &Request) -> Result<Reply, Rejection> {
        (self.subs, self.answering.place) = (0, 0);
        if self.answering.treatment == Treatment::Void {
            return Err(Rejection::Unanswered);
        }
        // Checked again: permissions may have changed since the request was accepted.
        self.state.may_apply(request.by(), &request.command)?;
        if let Some(refusal) = self.state.forbids(&request.command) {
            return Err(refusal.into());
        }
        let outcome = match &request.command {
            Command::Put(put) => {
                self.view().check_put(put)?;
                let mut effect = NetEffect::new(&self.state.index);
                effect.put(put);
                effect.check()?;
                Outcome::Put(self.put(put)?)
            }
            Command::DeleteRange(delete) => Outcome::DeleteRange(self.delete_range(delete)?),
            Command::Txn(txn) => Outcome::Txn(self.txn(txn)?),
            Command::Compact(compact) => {
                self.state.compact(compact.revision)?;
                Outcome::Compact
            }
            Command::Lease(command) => self.lease(command)?,
            Command::Auth(command) => self.auth(command)?,
            Command::Restore(command) => self.restore(command)?,
            Command::Limit(command) => self.limit(command).map_err(Rejection::Invalid)?,
            Command::Cluster(ClusterCommand::RaiseRevision(by)) => {
                // The revisions of a recovered standby remain those of its source.
                if self.state.following.is_none() || !self.state.records_conditions() {
                    self.state.revision = self.state.revision.saturating_add(i64::from(*by));
                    self.state.compacted = self.state.revision;
                }
                let raise = ClusterCommand::RaiseRevision(*by);
                self.state.cluster.run(&raise, self.at.index, &mut self.touched)
            }
            Command::Cluster(ClusterCommand::Alarm(command)) => {
                Outcome::Alarms(self.state.cluster.alarms.apply(*command, &mut self.touched.alarms)?)
            }
            Command::Cluster(ClusterCommand::SetMemberIds(ids)) => {
                (self.state.member_ids, self.touched.member_ids) = (*ids, true);
                Outcome::Cluster
            }
            Command::Cluster(ClusterCommand::BeginTimeline(timeline)) => {
                self.state.begin_timeline(*timeline, &mut self.touched);
                Outcome::Cluster
            }
            Command::Cluster(ClusterCommand::Condition(change, event)) => {
                self.change_condition(change, event.as_ref())?;
                Outcome::Cluster
            }
            Command::Cluster(raise @ ClusterCommand::RaiseLevel { .. }) => {
                self.edit_conditions(|conditions| conditions.held_level = None);
                self.state.cluster.run(raise, self.at.index, &mut self.touched)
            }
            Command::Cluster(command) => self.state.cluster.run(command, self.at.index, &mut self.touched),
        };
        self.state.revision = self.newest();
        Ok(Reply { revision: self.state.revision, outcome })
    }

    /// Applies a lease command. Ended leases and their keys share one main revision. If no key is deleted,
    /// the revision does not change.
    fn lease(&mut self, command: &LeaseCommand) -> Result<Outcome, Refusal> {
        let granted = Granted { index: self.at.index, position: self.position };
        let done = self.state.leases.apply(command, self.at.term, granted, &mut self.leases)?;
        for key in done.keys {
            self.delete_key(Bytes::copy_from_slice(&key));
        }
        Ok(done.outcome)
    }

    fn auth(&mut self, command: &AuthCommand) -> Result<Outcome, Refusal> {
        let done = self.state.auth.apply(command, self.at.index, &mut self.auth)?;
        self.auth_events.extend(done.event);
        Ok(done.outcome)
    }

    fn restore(&mut self, command: &RestoreCommand) -> Result<Outcome, Refusal> {
        match command {
            RestoreCommand::Repeat(repeat) => self.repeat(repeat)?,
            RestoreCommand::Portion(portion) => self.take_portion(portion)?,
            RestoreCommand::Role { turn, change, event } => {
                if self.change_role(*turn, change)
                    && let Some(event) = event
                {
                    self.note(event);
                }
            }
            RestoreCommand::Open { revision, event } => match self.state.role() {
                Role::Primary => {}
                Role::Standby | Role::Halted if [0, self.state.revision].contains(revision) => {
                    self.promote(self.state.revision, *revision != 0);
                    self.note(event);
                }
                Role::Standby | Role::Halted | Role::Demoted => return Err(Refusal::NotContinued),
            },
            RestoreCommand::Begin { .. }
            | RestoreCommand::Piece { .. }
            | RestoreCommand::End { .. }
            | RestoreCommand::Abandon { .. } => self.stage(command)?,
        }
        Ok(Outcome::Cluster)
    }

    fn note(&mut self, event: &ClusterEvent) {
        self.state.cluster.run(&ClusterCommand::Note(event.clone()), self.at.index, &mut self.touched);
    }

    /// Applies a step that builds another content.
    fn stage(&mut self, command: &RestoreCommand) -> Result<(), Refusal> {
        let (followed, revision) = (self.state.following, self.state.revision);
        if self.state.restore(command, self.frames, self.at.index, &mut self.restored, &mut self.touched)? {
            // Drop what earlier commands of this entry did to the former content. No reader will see it.
            self.pending.clear();
            self.leases.clear();
            self.limits.clear();
            self.auth = TouchedAuth::of_status();
            self.auth_events = vec![AuthEvent::ForgetAll];
            self.compacted = self.state.compacted;
            self.following = self.state.following;
            self.history = self.state.area.of(self.engine);
            self.note_replaced(followed, revision);
        }
        Ok(())
    }
}
