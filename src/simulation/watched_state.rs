//! Wrapper of openraft's state machine that reports what is applied, and plants the bugs that concern it.

use std::io;

use futures::Stream;
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use prost::Message as _;
use setstone_types::hash;

use super::lease_ends::Before;
use crate::env::observer::{self, Seen};
use crate::identity::NodeId;
use crate::mvcc::alarm::AlarmKind;
use crate::mvcc::auth::{Access, AuthCommand, Principal};
use crate::mvcc::command::{Command, LogPosition, Request};
use crate::mvcc::lease::LeaseCommand;
use crate::mvcc::restore::RestoreCommand;
use crate::mvcc::{State, layout};
use crate::proto::log::Applied;
use crate::raft::adapters::state_machine::StateMachine;
use crate::raft::codec;
use crate::raft::machine::{APPLIED_KEY, EngineHistory, Machine};
use crate::raft::snapshot::{Builder, Snapshot, SnapshotFile};
use crate::raft::types::{
    self, Entry, EntryPayload, LogId, Replies, SnapshotMeta, StoredMembership, TypeConfig,
};
use crate::simulation::Bug;
use crate::simulation::run;
use crate::storage::Log;

/// Number of entries between two digests of the whole state.
const DIGEST_INTERVAL: u64 = 8;
/// Bugs that concern some entries affect each entry whose index is a multiple of this.
const SOME: u64 = 16;

/// State machine that reports its operations.
#[derive(Clone)]
pub struct WatchedState {
    node: NodeId,
    log: Log,
    inner: StateMachine,
}

impl WatchedState {
    /// Wraps the state of a member.
    pub(super) fn new(node: NodeId, log: Log, inner: StateMachine) -> Self {
        Self { node, log, inner }
    }

    fn machine(&self) -> &Machine {
        &self.inner.machine
    }

    /// Returns the entry before this one, if the log knows it.
    fn before(&self, id: &LogId) -> Option<LogId> {
        let index = id.index.checked_sub(1)?;
        let purged = self.log.purged().filter(|purged| purged.index == index);
        let term = self.log.term_at(index).or(purged.map(|purged| purged.term))?;
        Some(types::log_id(crate::storage::LogId { term, index }))
    }

    /// Applies an entry, or what a planted bug makes of it. Returns `None` if the bug skips the entry.
    async fn apply_entry(&mut self, mut entry: Entry, has_proposed: bool) -> io::Result<Option<Replies>> {
        let index = entry.log_id.index;
        let some = index.is_multiple_of(SOME);
        let deviates = some && self.node.ordinal() == 0;
        if deviates && run::planted(Bug::SkipApply) {
            return Ok(None);
        }
        if deviates && run::planted(Bug::UnequalApply) {
            entry.payload = EntryPayload::Blank;
        }
        if some && run::planted(Bug::ApplyTwice) {
            self.inner.apply_entry(&entry, has_proposed).await?;
        }
        if run::is_spoiled(self.node.ordinal()) {
            let replies = self.inner.apply_entry(&rewritten(&entry, spoil), has_proposed).await?;
            self.tell_applied(&entry);
            return Ok(Some(replies));
        }
        let run = if self.node.ordinal() == 0 && run::planted(Bug::MissRestore) {
            rewritten(&entry, keep_content)
        } else if run::planted(Bug::ExpireOfDeposedLeader) {
            rewritten(&entry, |request| expire_in(entry.log_id.leader_id.term, request))
        } else if changes_requests() {
            rewritten(&entry, mistake)
        } else {
            entry.clone()
        };
        let before = self.machine().with_state(Before::of);
        let replies = if run::planted(Bug::ApplyBeforeSync) {
            self.machine().apply_whole(&run)?
        } else {
            self.inner.apply_entry(&run, has_proposed).await?
        };
        if let EntryPayload::Normal(batch) = &run.payload {
            let requests = codec::decode_batch(batch).unwrap_or_default().requests;
            let at = LogPosition { term: entry.log_id.leader_id.term, index };
            self.machine().with_state(|state| before.tell_ended(state, at, &requests, &replies));
        }
        observer::tell(|| stored(self.machine(), index));
        self.tell_applied(&entry);
        Ok(Some(replies))
    }

    fn tell_applied(&self, entry: &Entry) {
        let (node, index) = (self.node.0, entry.log_id.index);
        let digest = || hash::digest(&codec::encode_payload(&entry.payload));
        let id = (entry.log_id.leader_id.term, index);
        observer::tell(|| Seen::Applied { node, id, digest: digest() });
        // The state cannot be read while the disk has no power.
        if index.is_multiple_of(DIGEST_INTERVAL)
            && let Some(digest) = digest_of(self.machine())
        {
            observer::tell(|| Seen::State { node, index, digest });
        }
    }
}

impl RaftStateMachine<TypeConfig> for WatchedState {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = WatchedBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let (applied, membership) = self.inner.applied_state().await?;
        if run::planted(Bug::InstallHalf)
            && let Some(newest) = self.inner.snapshots.newest()
            && newest.meta.last_log_id == applied
        {
            // The state was just rebuilt from this snapshot.
            self.install_half(&newest.snapshot)?;
        }
        let is_normal = applied.is_some() && membership.log_id().as_ref() != applied.as_ref();
        let stale = applied.as_ref().filter(|_| is_normal && run::planted(Bug::LoseApplied));
        let stale = stale.and_then(|id| self.before(id));
        Ok((stale.or(applied), membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((item, _applying)) = self.inner.switch.next(&mut entries).await {
            let (entry, responder) = item?;
            let replies = self.apply_entry(entry, responder.is_some()).await?;
            if let (Some(responder), Some(replies)) = (responder, replies) {
                responder.send(replies);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<WatchedBuilder> {
        Some(WatchedBuilder {
            node: self.node.0,
            inner: self.inner.try_create_snapshot_builder(force).await?,
        })
    }

    async fn get_snapshot_builder(&mut self) -> WatchedBuilder {
        WatchedBuilder { node: self.node.0, inner: self.inner.get_snapshot_builder().await }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        self.inner.install_snapshot(meta, snapshot.clone()).await?;
        if self.inner.switch.is_stopped() {
            return Ok(());
        }
        if run::planted(Bug::InstallHalf) {
            self.install_half(&snapshot)?;
        }
        observer::tell(|| Seen::Installed {
            node: self.node.0,
            id: meta.last_log_id.as_ref().map_or((0, 0), |id| (id.leader_id.term, id.index)),
        });
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.inner.get_current_snapshot().await
    }
}

impl WatchedState {
    /// Installs a snapshot again, without every second record up to the compacted revision. The member would refuse a gap
    /// in newer revisions, and a content that contradicts its digest. So the digest is left out, as older versions do.
    fn install_half(&self, snapshot: &SnapshotFile) -> io::Result<()> {
        let Some(file) = &snapshot.0 else { return Ok(()) };
        let mut reader = self.inner.snapshots.files().read(file).map_err(io::Error::other)?;
        let (from, to) = layout::history_span(self.machine().with_state(State::compacted));
        let (mut half, mut is_skipped) = (Vec::new(), false);
        while let Some((key, mut value)) = reader.next_pair().map_err(io::Error::other)? {
            if key == APPLIED_KEY {
                value = Applied { digest: Vec::new(), ..Applied::decode(value)? }.encode_to_vec().into();
            }
            is_skipped = !is_skipped && key >= from && key < to;
            half.extend((!is_skipped).then_some((key, value)));
        }
        Ok(self.machine().install(&mut half.into_iter().map(Ok))?)
    }
}

/// Snapshot builder that reports its snapshots.
pub struct WatchedBuilder {
    node: u64,
    inner: Builder,
}

impl RaftSnapshotBuilder<TypeConfig> for WatchedBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let snapshot = self.inner.build_snapshot().await?;
        if let Some(last) = &snapshot.meta.last_log_id {
            observer::tell(|| Seen::Kept { node: self.node, index: last.index });
        }
        Ok(snapshot)
    }
}

/// Returns whether the planted bug changes requests.
fn changes_requests() -> bool {
    [Bug::IgnoreCompare, Bug::AskOnlyAtTheDoor, Bug::ReadersWrite].into_iter().any(run::planted)
}

/// Makes the mistake of a planted bug.
fn mistake(request: &mut Request) {
    if run::planted(Bug::AskOnlyAtTheDoor) {
        // A request in the member's own name needs no permission.
        *request = Request::of(Principal::member(), request.command.clone());
    }
    match &mut request.command {
        Command::Txn(txn) if run::planted(Bug::IgnoreCompare) => txn.compares.clear(),
        Command::Auth(AuthCommand::RoleGrantPermission { permission, .. })
            if run::planted(Bug::ReadersWrite) && permission.access == Access::Read =>
        {
            permission.access = Access::ReadWrite;
        }
        _ => {}
    }
}

/// Gives an expiry the term of its entry, so that the decision of a deposed leader takes effect.
fn expire_in(term: u64, request: &mut Request) {
    if let Command::Lease(LeaseCommand::Expire { term: decided, .. }) = &mut request.command {
        *decided = term;
    }
}

/// Replaces the written value.
fn spoil(request: &mut Request) {
    if let Command::Put(put) = &mut request.command {
        put.value = "spoiled".into();
    }
}

/// Abandons a restore that ends.
fn keep_content(request: &mut Request) {
    if let Command::Restore(restore) = &mut request.command
        && let RestoreCommand::End { id, pieces, .. } = *restore
    {
        *restore = RestoreCommand::Abandon { id, pieces };
    }
}

/// Returns the entry with changed requests.
fn rewritten(entry: &Entry, change: impl Fn(&mut Request)) -> Entry {
    let mut rewritten = entry.clone();
    if let EntryPayload::Normal(batch) = &entry.payload
        && let Ok(codec::Decoded { mut requests, stamps, millis, .. }) = codec::decode_batch(batch)
    {
        requests.iter_mut().for_each(change);
        let stamped = |(request, stamp): (Request, codec::Stamp)| {
            stamp.put_on(codec::encode_request(request), usize::MAX)
        };
        let requests: Vec<_> = requests.into_iter().zip(stamps).map(stamped).collect();
        rewritten.payload = EntryPayload::Normal(codec::encode_dated_batch(&requests, millis));
    }
    rewritten
}

fn stored(machine: &Machine, index: u64) -> Seen {
    machine.with_state(|state| Seen::Stored {
        index,
        revision: state.revision(),
        no_space: state.cluster().alarms.is_raised(AlarmKind::NoSpace),
    })
}

/// Returns the digest of the whole state. Members that have applied the same entries have the same digest.
fn digest_of(machine: &Machine) -> Option<u64> {
    let membership = machine.applied_membership();
    machine.with_state(|state| {
        let hash = state.hash(&EngineHistory(machine.engine().clone()), 0).ok()?;
        assert_eq!(super::recount::miscounted(state, &EngineHistory(machine.engine().clone())), None);
        let rest = (state.cluster(), state.leases(), state.auth(), &membership);
        Some(hash::digest(format!("{hash:?} {rest:?}").as_bytes()))
    })
}
