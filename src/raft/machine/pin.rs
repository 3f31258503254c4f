//! Pins: the whole applied state at one entry, for snapshots, backups and hashes, while writes continue.
//!
//! Physical compaction waits until all pins are dropped. The installation of a snapshot waits only for the
//! snapshots that this member makes of itself. It does not wait for a hash, which then fails with
//! [`MachineError::Torn`].

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;

use super::{
    LogId, MEMBERSHIP_KEY, Machine, MachineError, PIN_INTERVAL, StoredMembership, Visit, applied_item,
    read_applied, read_membership,
};
use crate::error::Error;
use crate::mvcc::{Area, State, ToLoad};
use crate::raft::codec;
use crate::raft::types::SnapshotMeta;
use crate::storage::engine::Note;

/// Number of records that [`Pin::items`] reads at a time. They have at most 2 MiB.
const STEP_RECORDS: usize = 256;

/// Number of pins of each kind.
#[derive(Debug, Default)]
pub(super) struct Pins {
    /// Held by snapshots that this member makes of itself.
    snapshots: AtomicUsize,
    /// Held by backups and hashes.
    backups: AtomicUsize,
    /// Whether someone has waited for the pins of snapshots since the last copy of the key index began.
    awaited: AtomicBool,
}

impl Pins {
    fn of(&self, kind: Kind) -> &AtomicUsize {
        match kind {
            Kind::Snapshot => &self.snapshots,
            Kind::Backup => &self.backups,
        }
    }

    /// Whether there is a pin.
    pub(super) fn any(&self) -> bool {
        [&self.snapshots, &self.backups].iter().any(|count| count.load(Ordering::Acquire) > 0)
    }
}

/// The purpose of a pin.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Snapshot,
    Backup,
}

/// The state at one applied entry, until it is dropped.
pub struct Pin {
    pub(super) machine: Arc<Machine>,
    kind: Kind,
    /// `Machine::installs` when the pin was taken.
    installs: u64,
    /// Area of the present content.
    pub(super) content: Area,
    /// What the newest copy of the key index lacks.
    pub(super) uncopied: ToLoad,
    /// The entry.
    pub applied: Option<LogId>,
    /// The membership at that entry.
    pub(crate) membership: StoredMembership,
    /// The revision at that entry.
    pub revision: i64,
    /// Size of all items as they are stored, in bytes.
    pub bytes: u64,
    /// Where the records are.
    spans: Vec<(Bytes, Bytes)>,
    /// Area whose prefix the keys of the records lose.
    area: Area,
    small: Vec<(Bytes, Bytes)>,
}

impl Machine {
    /// Pins the state for a snapshot that this member makes of itself. Call it between two applies.
    pub fn pin(self: &Arc<Self>) -> Pin {
        let installs = self.installs.load(Ordering::Acquire);
        let state = self.read_state();
        Pin::new(self, Kind::Snapshot, &state, installs, (self.applied(), self.applied_membership()))
    }

    /// Pins the state for a backup or a hash, at any time.
    ///
    /// # Errors
    /// [`Error::NotServing`] while a snapshot is installed, or if no entry was applied yet.
    pub(crate) fn pin_for_backup(self: &Arc<Self>) -> Result<Pin, Error> {
        self.pin_at_any_time(Kind::Backup)
    }

    /// Pins the state for a copy of its index, at any time. The close of the member waits for it, as for a snapshot.
    pub(super) fn pin_for_index(self: &Arc<Self>) -> Result<Pin, MachineError> {
        self.pins.awaited.store(false, Ordering::Release);
        self.pin_at_any_time(Kind::Snapshot).map_err(|_| MachineError::Torn)
    }

    fn pin_at_any_time(self: &Arc<Self>, kind: Kind) -> Result<Pin, Error> {
        let state = self.read_state();
        let installs = self.readable()?;
        let applied = Some(self.applied_under_lock(&state)?);
        let membership =
            read_membership(&self.history.0).map_err(|error| Error::Storage(error.to_string()))?;
        Ok(Pin::new(self, kind, &state, installs, (applied, membership)))
    }

    /// Returns the index of the last entry whose effect a reader can have seen.
    ///
    /// # Errors
    /// Those of [`Machine::pin_for_backup`].
    pub(in crate::raft) fn last_readable_index(&self) -> Result<u64, Error> {
        let state = self.read_state();
        self.readable()?;
        Ok(self.applied_under_lock(&state)?.index)
    }

    /// Reads the applied id from the engine, which agrees with the state under the lock. `self.applied` is updated after
    /// it.
    fn applied_under_lock(&self, state: &State) -> Result<LogId, Error> {
        let applied =
            read_applied(&self.history.0, state).map_err(|error| Error::Storage(error.to_string()))?;
        applied.ok_or_else(|| Error::NotServing("no entry was applied yet".into()))
    }

    /// Asks a copy of the key index to hurry. Returns whether this member still makes one, or a snapshot of its state.
    pub(crate) fn ask_to_unpin(&self) -> bool {
        self.pins.awaited.store(true, Ordering::Release);
        self.pins.of(Kind::Snapshot).load(Ordering::Acquire) > 0
    }

    /// Whether a caller of [`Self::ask_to_unpin`] or a compaction waits for the pin of a copy of the key index.
    pub(super) fn is_pin_in_the_way(&self) -> bool {
        self.pins.awaited.load(Ordering::Acquire)
            || self
                .with_state(|state| state.physically_compacted() < state.compacted() || state.has_leftovers())
    }

    /// Waits until this member makes no snapshot of its state.
    pub(crate) async fn wait_unpinned(&self) {
        while self.ask_to_unpin() {
            tokio::time::sleep(PIN_INTERVAL).await;
        }
    }
}

impl Pin {
    /// Returns openraft's description of a snapshot of this state.
    pub(in crate::raft) fn snapshot_meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }

    /// Writes what the engine holds at this entry to its files.
    pub fn flush(&self) -> Result<(), MachineError> {
        Ok(self.machine.engine().flush()?)
    }

    fn new(
        machine: &Arc<Machine>,
        kind: Kind,
        state: &State,
        installs: u64,
        (applied, membership): (Option<LogId>, StoredMembership),
    ) -> Self {
        machine.pins.of(kind).fetch_add(1, Ordering::AcqRel);
        let revision = state.revision();
        let mut spans = state.history_spans();
        let (area, mut small, staged, digest) = match kind {
            Kind::Snapshot => {
                (Area::default(), state.small_state(), state.staged_stored_bytes(), state.digest())
            }
            // A backup shows neither an open restore nor an earlier one.
            Kind::Backup => {
                spans.truncate(1);
                (state.area(), state.plain_small_state(), 0, state.digest().without_restore())
            }
        };
        small.push((Bytes::from_static(MEMBERSHIP_KEY), codec::encode_stored_membership(&membership)));
        small.extend(applied.as_ref().map(|applied| applied_item(applied, revision, (0, 0), &digest)));
        // A snapshot needs its keys in order.
        small.sort();
        let bytes = small.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum::<u64>();
        let bytes = bytes + state.stored_bytes() + staged;
        let (machine, content, uncopied) = (machine.clone(), state.area(), state.uncopied());
        Self {
            machine,
            kind,
            installs,
            content,
            uncopied,
            applied,
            membership,
            revision,
            bytes,
            spans,
            area,
            small,
        }
    }

    /// Adds an item beside the history.
    pub(in crate::raft) fn add(&mut self, item: (Bytes, Bytes)) {
        self.bytes += (item.0.len() + item.1.len()) as u64;
        self.small.insert(self.small.partition_point(|other| *other < item), item);
    }

    /// Returns the items beside the history, in the order of their keys.
    pub fn small(&self) -> &[(Bytes, Bytes)] {
        &self.small
    }

    /// Passes every item of the state to `visit`, in the order of the keys. Blocks.
    ///
    /// # Errors
    /// Those of `visit`; [`MachineError::Torn`] if a snapshot was installed in the meantime.
    pub fn visit(&self, visit: &mut Visit<'_>) -> Result<(), MachineError> {
        let visited = self.machine.history.visit(self.area, &self.spans, &self.small, visit);
        if self.is_valid() { visited } else { Err(MachineError::Torn) }
    }

    /// Returns the items that [`Pin::visit`] passes on. Each step may block.
    pub(in crate::raft) fn items(
        self: Arc<Self>,
    ) -> impl Iterator<Item = Result<(Bytes, Bytes), MachineError>> + Send {
        let (small, mut spans) = (self.small.clone(), self.spans.clone());
        spans.reverse();
        let steps = std::iter::from_fn(move || {
            let ((from, to), mut found) = (spans.pop()?, Vec::new());
            let scanned = self.machine.engine().scan(&from, &to, &mut |key, value| {
                if found.len() == STEP_RECORDS {
                    spans.push((key, to.clone()));
                    return ControlFlow::Break(());
                }
                found.push(Ok((self.area.strip(&key).unwrap_or(key), value)));
                ControlFlow::Continue(())
            });
            let scanned = if self.is_valid() { scanned.map_err(Into::into) } else { Err(MachineError::Torn) };
            found.extend(scanned.err().map(Err));
            Some(found)
        });
        steps.flatten().chain(small.into_iter().map(Ok))
    }

    /// Shares the records with a snapshot in `directory`, as [`Engine::share`](crate::storage::Engine::share) does.
    pub(in crate::raft) fn share(&self, directory: &Path, note: &mut Note<'_>) -> Result<bool, MachineError> {
        Ok(self.machine.engine().share(&self.spans, directory, note)?)
    }

    /// The state that is pinned.
    pub(in crate::raft) fn machine(&self) -> &Arc<Machine> {
        &self.machine
    }

    /// Whether no snapshot was installed since.
    pub(super) fn is_valid(&self) -> bool {
        self.machine.installs.load(Ordering::Acquire) == self.installs
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.machine.pins.of(self.kind).fetch_sub(1, Ordering::AcqRel);
    }
}
