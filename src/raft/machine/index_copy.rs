//! Copies of the key index on disk, in `state/index/`. A start reads the newest one, and then only the history after
//! it. They have the format of snapshots. Small stores have none.
//!
//! A member saves one when it stops, if a start would read 100,000 changes or 64 MiB. While it serves, that history
//! must also be large compared with the copy.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::{EngineHistory, Machine, MachineError, Pin, applied_record};
use crate::env::{Files, Tasks, run_blocking};
use crate::identity::ClusterId;
use crate::limits::Threshold;
use crate::mvcc::{Area, IndexCopy, State, ToLoad};
use crate::storage::Snapshots;
use crate::storage::engine::EngineError;
use crate::storage::snapshot::{SnapshotError, SnapshotHeader, SnapshotReader, SnapshotWriter};

/// The stored bytes that take a start as long as [`Threshold::IndexCopyChanges`].
const LEAST_BYTES: u64 = 64 << 20;
/// While a member serves, the history between two copies is at least this many times as large as a copy, or has as many
/// changes as the copy has keys.
const HISTORY_PER_COPY: u64 = 4;
/// Time between two steps while the member serves. A step takes about half a millisecond.
const STEP_PAUSE: Duration = Duration::from_millis(2);
/// Usual size of a copy for each key, in bytes.
const KEY_BYTES: u64 = 64;

/// The copies of a member's index.
#[derive(Debug)]
pub struct IndexCopies {
    files: Snapshots,
    cluster: ClusterId,
    /// Area and revision of the newest copy.
    newest: Mutex<Option<(Area, i64)>>,
    /// Sizes of the state that is installed next, if the newest copy belongs to it. Its snapshot lacks them.
    next_sizes: Mutex<Option<Sizes>>,
}

/// [`State::history_bytes`] and [`State::saved_bytes`].
type Sizes = (u64, u64);

/// A copy that is not complete yet. Dropping it removes its file, and then its pin.
struct Copying {
    writer: SnapshotWriter,
    pin: Pin,
    /// The key with which it continues.
    from: Bytes,
    /// Number of keys that the last step has copied. It skips those that are newer than the pin.
    copied: usize,
}

/// When a copy is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// While the member serves: when the history since the last copy is worth the cost of another.
    Serving,
    /// At a stop: when the next start would read much of the history.
    Stopping,
}

impl IndexCopies {
    /// Opens the directory, which is created if necessary.
    pub fn open(files: Arc<dyn Files>, directory: &Path, cluster: ClusterId) -> Result<Self, SnapshotError> {
        let files = Snapshots::open_local(files, directory)?;
        Ok(Self { files, cluster, newest: Mutex::default(), next_sizes: Mutex::default() })
    }

    /// Loads the state with the newest copy. Returns `None` if there is none that can be used.
    pub(super) fn load(&self, history: &EngineHistory) -> Option<State> {
        let file = self.files.newest().ok()??;
        let loaded = self.files.read(&file).map_err(MachineError::from).and_then(|reader| {
            let revision = reader.header().revision;
            Ok((self.load_from(reader, history)?, revision))
        });
        match loaded {
            Ok((state, revision)) => {
                *self.newest.lock() = Some((state.area(), revision));
                Some(state)
            }
            Err(error) => {
                tracing::info!(%error, "the copy of the key index is not used; the whole history is read");
                None
            }
        }
    }

    fn load_from(&self, mut reader: SnapshotReader, history: &EngineHistory) -> Result<State, MachineError> {
        let header = reader.header().clone();
        let mut applied = applied_record(&history.0)?;
        if let (Some(applied), Some(sizes)) = (&mut applied, *self.next_sizes.lock()) {
            (applied.history_bytes, applied.saved_bytes) = sizes;
        }
        let fits = |applied: &crate::proto::log::Applied| {
            applied.history_bytes != 0
                && header.cluster == self.cluster
                && header.last.index <= applied.index
                && header.revision <= applied.revision
        };
        let Some(applied) = applied.filter(fits) else {
            return Err(SnapshotError::Invalid("it does not belong to this state".into()).into());
        };
        let Some(digest) = super::digest::stored(&*history.0)? else {
            return Err(SnapshotError::Invalid("the state has no digest yet".into()).into());
        };
        let mut failed = None;
        let mut items = std::iter::from_fn(|| {
            reader.next_pair().unwrap_or_else(|error| {
                failed = Some(error);
                None
            })
        });
        let copy =
            IndexCopy { revision: header.revision, history_bytes: applied.history_bytes, items: &mut items };
        let state = State::load_after(history, copy);
        if let Some(error) = failed {
            return Err(error.into());
        }
        reader.into_verified()?;
        let mut state = state?;
        state.resume_digest(&digest);
        state.resume_saved_bytes(applied.saved_bytes);
        // The copy may be what is wrong. The whole history is read then.
        super::digest::check_loaded(&*history.0, &state)?;
        super::read_applied(&history.0, &state)?;
        Ok(state)
    }

    fn is_due(&self, state: &State, when: When) -> bool {
        let keys = if when == When::Serving { state.keys() as u64 } else { 0 };
        let ToLoad { changes, bytes } = state.to_load(*self.newest.lock());
        changes >= keys && Threshold::IndexCopyChanges.is_reached_by(changes as usize)
            || bytes >= LEAST_BYTES.max(HISTORY_PER_COPY * KEY_BYTES * keys)
    }

    fn begin(&self, pin: Pin) -> Result<Option<Copying>, MachineError> {
        let Some(applied) = &pin.applied else { return Ok(None) };
        let header = SnapshotHeader {
            cluster: self.cluster,
            last: super::types::stored_log_id(applied),
            revision: pin.revision,
            membership: Bytes::new(),
            membership_id: None,
        };
        self.step(Copying { writer: self.files.write(&header)?, pin, from: Bytes::new(), copied: 0 })
    }

    /// Copies the next keys. Returns `None` when the copy is complete.
    fn step(&self, copying: Copying) -> Result<Option<Copying>, MachineError> {
        let Copying { mut writer, pin, from, .. } = copying;
        let is_same = |state: &State| state.area() == pin.content && pin.is_valid();
        let keys = Threshold::IndexCopyStepKeys.get();
        let copy = |state: &State| is_same(state).then(|| state.copy_index(&from, pin.revision, keys));
        let copied = pin.machine.with_state(copy).ok_or(MachineError::Torn)?;
        for (key, value) in &copied.items {
            writer.pair(key, value)?;
        }
        if let Some(from) = copied.next {
            Threshold::IndexCopyStepKeys.note_crossed_if(|| copied.items.len() >= keys);
            return Ok(Some(Copying { writer, pin, from, copied: copied.items.len() }));
        }
        // The copy names leases as they are now, so the engine must not be found again as it was before.
        pin.flush()?;
        let (file, _) = writer.finish()?;
        *self.newest.lock() = Some((pin.content, pin.revision));
        self.files.remove_before(&file)?;
        let mut state = pin.machine.write_state();
        if is_same(&state) {
            state.note_copied(pin.uncopied);
        }
        Ok(None)
    }

    fn save(&self, pin: Pin) -> Result<(), MachineError> {
        let mut next = self.begin(pin)?;
        while let Some(copying) = next {
            next = self.step(copying)?;
        }
        Ok(())
    }
}

impl Machine {
    /// Returns whether a copy of the key index would save the next start much time.
    pub fn is_index_copy_due(&self, when: When) -> bool {
        self.copies.as_ref().is_some_and(|copies| self.with_state(|state| copies.is_due(state, when)))
    }

    /// Copies the key index to a file if that saves the next start much time. Blocks.
    pub fn copy_index(self: &Arc<Self>, when: When) -> Result<(), MachineError> {
        match &self.copies {
            Some(copies) if self.is_index_copy_due(when) => copies.save(self.pin_for_index()?),
            _ => Ok(()),
        }
    }

    /// Removes the copy of the key index if no start can use it any more. Blocks.
    pub(in crate::raft) fn remove_outdated_index_copy(&self) -> Result<(), MachineError> {
        let Some(copies) = &self.copies else { return Ok(()) };
        // In this order, because a new copy has its name before it is the newest one, and its pin until then.
        let files = copies.files.list()?;
        let is_copying = self.pins.any();
        let newest = *copies.newest.lock();
        if is_copying || newest.is_some_and(|copy| self.with_state(|state| state.can_use_copy(copy))) {
            return Ok(());
        }
        Ok(copies.files.remove(&files)?)
    }

    /// Copies the key index beside the writes. It pauses between its steps, unless other work waits for its pin. It
    /// removes its file and fails as soon as `has_room` returns false.
    pub(in crate::raft) async fn copy_index_slowly(
        self: &Arc<Self>,
        tasks: &dyn Tasks,
        has_room: impl Fn() -> bool,
    ) -> Result<(), MachineError> {
        let mut next = None;
        loop {
            let (machine, has_room) = (self.clone(), has_room());
            let step = move || match (&machine.copies, next) {
                (None, _) => Ok(None),
                _ if !has_room => Err(EngineError::Io(ErrorKind::StorageFull.into()).into()),
                (Some(copies), None) => copies.begin(machine.pin_for_index()?),
                (Some(copies), Some(copying)) => copies.step(copying),
            };
            // Fails only if the member stops.
            next = run_blocking(tasks, step).await.unwrap_or(Ok(None))?;
            let Some(Copying { copied, .. }) = next else { return Ok(()) };
            // With pauses among new keys, the copy might never catch up with their writers.
            if copied > Threshold::IndexCopyStepKeys.get() / 2 && !self.is_pin_in_the_way() {
                // Leaves the lock of the state and the processor to the writes.
                tokio::time::sleep(STEP_PAUSE).await;
            }
        }
    }

    /// Copies the key index of `built` for this machine, if that saves much time. This machine must hold nothing, and
    /// install the snapshot of `built` next. Blocks.
    pub(in crate::raft) fn copy_index_of(&self, built: &Arc<Self>) -> Result<(), MachineError> {
        match &self.copies {
            Some(copies) if built.with_state(|state| copies.is_due(state, When::Stopping)) => {
                copies.save(built.pin_for_index()?)?;
                let sizes = built.with_state(|state| (state.history_bytes(), state.saved_bytes()));
                *copies.next_sizes.lock() = Some(sizes);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Loads the state that was just installed, with the copy from [`Self::copy_index_of`] if there is one. Any other
    /// copy belongs to the replaced state.
    pub(super) fn load_installed(&self) -> Result<State, MachineError> {
        let copies = self.copies.as_ref().filter(|copies| copies.next_sizes.lock().is_some());
        let loaded = copies.and_then(|copies| {
            let loaded = copies.load(&self.history);
            *copies.next_sizes.lock() = None;
            loaded
        });
        loaded.map_or_else(|| super::digest::load(&self.history), Ok)
    }
}
