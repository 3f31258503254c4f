//! Application of one log entry: the state, the engine, the watchers, and the callers that wait on this member.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::long_read::LongRead;
use super::own_writes::Fate;
use super::{MEMBERSHIP_KEY, Machine, MachineError, Published};
use crate::env::observer::withheld;
use crate::env::steps::Exclusive as _;
use crate::env::tasks::OneThread;
use crate::env::{Tasks, run_blocking};
use crate::limits::Threshold;
use crate::mvcc::command::{Command, Compact, LogPosition, Rejection, Request};
use crate::mvcc::{Deferred, Frames, Treatment};
use crate::raft::codec::{self, Decoded, Stamp};
use crate::raft::machine::operations;
use crate::raft::types::{
    self, Entry, EntryPayload, LogId, Membership, Replies, RequestBatch, StoredMembership,
};
use crate::storage;

/// The requests of an entry, with what this member does about each.
struct Prepared {
    id: LogId,
    requests: Vec<Request>,
    frames: Frames,
    /// See [`Decoded::millis`].
    millis: u64,
    treatments: Vec<Treatment>,
    /// Position and id of the requests whose callers wait on this member.
    own: Vec<(usize, u64)>,
    /// Whether this member has proposed the entry, and passes the replies on.
    has_proposed: bool,
}

/// Returns how a member treats a request in an entry of `term`.
fn treatment(stamp: Stamp, term: u64, is_own: bool, has_proposed: bool) -> Treatment {
    match stamp.term {
        0 if has_proposed => Treatment::Whole,
        0 => Treatment::Silent,
        other if other != term => Treatment::Void,
        _ if is_own || has_proposed => Treatment::Bounded,
        _ => Treatment::Silent,
    }
}

/// Marks the state as busy until it is dropped.
struct Busy(Arc<Machine>);

impl Busy {
    fn begin(machine: &Arc<Machine>) -> Self {
        machine.is_busy.send_replace(true);
        Self(machine.clone())
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.is_busy.send_replace(false);
    }
}

impl Machine {
    /// Applies one entry, and returns whole replies. After an error, this member must stop.
    pub(crate) fn apply_whole(&self, entry: &Entry) -> Result<Replies, MachineError> {
        match &entry.payload {
            EntryPayload::Normal(batch) => self.apply_requests(&self.prepare(entry.log_id, batch, true)?),
            EntryPayload::Blank => self.apply_membership(entry.log_id, None),
            EntryPayload::Membership(membership) => self.apply_membership(entry.log_id, Some(membership)),
        }
    }

    /// Applies an entry with one request that was never encoded, on a disk where consensus does not run. `frames` are
    /// the compressed forms of its values.
    pub(in crate::raft) fn apply_decoded(
        &self,
        id: LogId,
        request: Request,
        frames: Frames,
    ) -> Result<Replies, MachineError> {
        let (requests, treatments) = (vec![request], vec![Treatment::Whole]);
        self.apply_requests(&Prepared {
            id,
            requests,
            frames,
            millis: 0,
            treatments,
            own: Vec::new(),
            has_proposed: true,
        })
    }

    /// Applies one entry without stopping other tasks: on the thread `home` if there is one, and otherwise a long one on
    /// a thread of `tasks`. The replies have a meaning only if this member `has_proposed` it.
    pub(in crate::raft) async fn apply_in_task(
        self: &Arc<Self>,
        entry: &Entry,
        has_proposed: bool,
        tasks: &dyn Tasks,
        home: Option<&OneThread>,
    ) -> std::io::Result<Replies> {
        self.wait_for_engine().await;
        let EntryPayload::Normal(batch) = &entry.payload else { return Ok(self.apply_whole(entry)?) };
        let prepared = self.prepare(entry.log_id, batch, has_proposed)?;
        let raw_bytes = batch.encoded.len() + prepared.frames.saved_bytes();
        let is_long = Threshold::LongApplyBytes.is_reached_by(raw_bytes) || self.visits_many_keys(&prepared);
        let (machine, busy) = (self.clone(), is_long.then(|| Busy::begin(self)));
        let apply = move || {
            let _busy = busy;
            machine.apply_requests(&prepared)
        };
        Ok(match home {
            Some(home) => home.run(apply).await?,
            None if is_long => run_blocking(tasks, apply).await?,
            None => apply(),
        }?)
    }

    /// Waits while a long entry is applied. A task that takes the lock of the state afterwards seldom has to block.
    pub(crate) async fn wait_idle(&self) {
        if self.is_busy() {
            // Boxed, because it would enlarge the future of every read. Fails only if `self` is gone.
            let _ =
                Box::pin(async { self.is_busy.subscribe().wait_for(|is_busy| !is_busy).await.is_ok() }).await;
        }
    }

    /// Returns how many bytes compression has saved in the entries that this process has applied.
    pub(in crate::raft) fn saved_in_log(&self) -> u64 {
        self.saved_in_log.load(Ordering::Relaxed)
    }

    /// Whether a long entry is being applied.
    pub(in crate::raft) fn is_busy(&self) -> bool {
        *self.is_busy.borrow()
    }

    /// Waits until the engine takes a batch at once, so that no commit waits for the disk under the lock of the state.
    async fn wait_for_engine(&self) {
        if !self.engine().has_room() {
            *self.engine_wait.lock() = Some(Instant::now());
            self.engine().wait_for_room().await;
            *self.engine_wait.lock() = None;
        }
    }

    /// Returns for how long the next entry has waited for the engine's writer.
    pub(in crate::raft) fn engine_delay(&self) -> Duration {
        self.engine_wait.lock().map(|since| since.elapsed()).unwrap_or_default()
    }

    fn prepare(&self, id: LogId, batch: &RequestBatch, has_proposed: bool) -> Result<Prepared, MachineError> {
        let Decoded { requests, stamps, frames, millis } = codec::decode_batch(batch).map_err(|error| {
            // The member restarts. That start finds the entry too, and gives up the disk.
            tracing::warn!(entry = id.index, %error, "an entry of the log cannot be decoded");
            self.mark_damaged();
            MachineError::Record("log entry", error)
        })?;
        let term = id.leader_id.term;
        let are_own = self.own_writes.begin_entry(term, &stamps);
        let stamps = || stamps.iter().zip(&are_own);
        let treatments =
            stamps().map(|(stamp, is_own)| treatment(*stamp, term, *is_own, has_proposed)).collect();
        let own =
            stamps().enumerate().filter(|(_, (_, is_own))| **is_own).map(|(at, (stamp, _))| (at, stamp.id));
        Ok(Prepared { id, requests, frames, millis, treatments, own: own.collect(), has_proposed })
    }

    fn visits_many_keys(&self, prepared: &Prepared) -> bool {
        let all = prepared.requests.iter().zip(&prepared.treatments);
        let mut spans = all.filter(|(request, _)| request.command.may_visit_many()).peekable();
        if spans.peek().is_none() {
            return false;
        }
        let (state, mut left) = (self.read_state(), Threshold::LongApplyKeys.get());
        spans.any(|(request, treatment)| {
            left -= state.keys_visited(&request.command, *treatment == Treatment::Whole, left);
            Threshold::LongApplyKeys.note_crossed_if(|| left == 0);
            left == 0
        })
    }

    /// Applies an entry without requests, which may have a membership.
    fn apply_membership(&self, id: LogId, membership: Option<&Membership>) -> Result<Replies, MachineError> {
        self.own_writes.begin_entry(id.leader_id.term, &[]);
        let stored = membership.map(|membership| StoredMembership::new(Some(id), membership.clone()));
        let (mut state, mut batch) = (self.write_state(), storage::Batch::default());
        if let Some(stored) = &stored {
            let changes = state.apply_membership(&types::voting(stored.membership()));
            batch = storage::Batch { puts: changes.puts, deletes: changes.deletes };
            batch.puts.push((Bytes::from_static(MEMBERSHIP_KEY), codec::encode_stored_membership(stored)));
        }
        Self::seal(&mut batch, &id, &state);
        self.commit(batch)?;
        if let Some(stored) = stored {
            self.summary.update_all(&state);
            *self.membership.write() = stored;
        } else {
            *self.summary.term_start.lock() = Some((id.leader_id.term, state.revision()));
        }
        drop(state);
        self.applied.send_replace(Some(id));
        Ok(Vec::new())
    }

    fn apply_requests(&self, prepared: &Prepared) -> Result<Replies, MachineError> {
        let Prepared { id, requests, frames, treatments, .. } = prepared;
        self.saved_in_log.fetch_add(frames.saved_bytes() as u64, Ordering::Relaxed);
        let mut state = self.write_state();
        let (before, compacted, area) = (state.revision(), state.compacted(), state.area());
        let at = LogPosition { term: id.leader_id.term, index: id.index };
        let (granted, leases) = (state.leases().newest(), state.leases().len());
        let undated = state.before_dating();
        let mut applied = state.apply_entry(&self.history, at, requests, treatments, frames);
        if applied.is_unreadable() {
            self.mark_damaged();
            return Err(MachineError::Unreadable);
        }
        state.date_entry(undated, prepared.millis, &mut applied.changes);
        let mut batch = storage::Batch { puts: applied.changes.puts, deletes: applied.changes.deletes };
        Self::seal(&mut batch, id, &state);
        self.commit(batch)?;
        // Before a restore in this entry is counted, so that it ends these views.
        let readings = self.readings(applied.deferred);
        let is_replaced = state.area() != area;
        if requests.iter().any(|request| request.command.is_of_cluster()) {
            self.summary.update_all(&state);
        } else {
            self.summary.update(&state);
        }
        // Only one member answers a physical compaction, but its client goes on to defragment all.
        let is_physical =
            |request: &Request| matches!(request.command, Command::Compact(Compact { physical: true, .. }));
        if state.compacted() > compacted && requests.iter().any(is_physical) {
            self.hurry_compaction(state.compacted());
        }
        if state.compacted() > compacted || state.has_leftovers() {
            self.to_compact.notify_one();
        }
        let revision = state.revision();
        self.access.follow(state.auth(), &applied.auth, id.index);
        if state.leases().newest() != granted || is_replaced {
            self.leases_granted.notify_one();
        }
        // The leases that a restore replaces were not revoked.
        let left = if is_replaced { leases } else { state.leases().len() };
        let former = state.take_former();
        if is_replaced {
            self.restores.fetch_add(1, Ordering::AcqRel);
            self.publish_compacted(&state);
        }
        // The next entry may follow at once, and must not overtake readers that wait.
        state.pass_on();
        if let Some(metrics) = self.metrics() {
            operations::count(&metrics.store, requests, &applied.replies, leases, left);
            let refused =
                applied.replies.iter().filter(|reply| matches!(reply, Err(Rejection::OverLimit(_))));
            refused.for_each(|_| {
                metrics.sharing.limit_refusals.inc();
            });
        }
        // A recovery and a forced promotion raise the revision without an event.
        let has_jumped = revision > before
            && applied.events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision).count() as i64
                != revision - before;
        self.publish(if is_replaced || has_jumped {
            Published::Jumped(revision)
        } else {
            Published::Events(&applied.events, revision)
        });
        self.applied.send_replace(Some(*id));
        self.answer(prepared, &mut applied.replies, readings);
        // Takes long for many keys, so no reader waits for it.
        drop(former);
        Ok(applied.replies)
    }

    /// Opens a view for each request whose reply lacks pairs. Returns them with the positions of the requests.
    fn readings(&self, deferred: Vec<Deferred>) -> Vec<(usize, Box<LongRead>)> {
        let (mut deferred, mut readings) = (deferred.into_iter().peekable(), Vec::new());
        while let Some(request) = deferred.peek().map(|first| first.request) {
            let of_request = std::iter::from_fn(|| deferred.next_if(|next| next.request == request));
            let scans: Vec<_> = of_request.map(|one| (one.place, one.scan)).collect();
            let oldest = scans.iter().map(|(_, scan)| scan.revision()).min().unwrap_or(0);
            readings.push((request, Box::new(LongRead::new(self.open_view(oldest), scans))));
        }
        readings
    }

    /// Gives the callers on this member their replies. Leaves in `replies` only those that are complete.
    fn answer(&self, prepared: &Prepared, replies: &mut Replies, mut readings: Vec<(usize, Box<LongRead>)>) {
        let at = LogPosition { term: prepared.id.leader_id.term, index: prepared.id.index };
        let incomplete: Vec<usize> = readings.iter().map(|(position, _)| *position).collect();
        for (position, id) in &prepared.own {
            let found = readings.iter().position(|(of, _)| of == position);
            let reading = found.map(|found| readings.swap_remove(found).1);
            let fate = match replies.get(*position) {
                Some(reply) if reading.is_some() || !prepared.has_proposed => {
                    Fate::Applied(at, reply.clone(), reading)
                }
                // The proposer answers, and adds the times of the entry.
                _ => Fate::Unknown,
            };
            self.own_writes.settle(*id, fate);
        }
        for position in incomplete {
            if let Some(reply) = replies.get_mut(position)
                && let Ok(lacking) = std::mem::replace(reply, Err(Rejection::Unanswered))
            {
                withheld::note((at.term, at.index), position, lacking.revision);
            }
        }
    }
}
