//! The one rule of ownership for snapshots: a reader holds the snapshot that it reads (`docs/design/disk.md`).
//!
//! The newest snapshot always stays. One that a newer one has replaced stays, under its name, while it has a [`Hold`].
//! A hold ends when its last clone is dropped, and in the cases of [`HoldEnded`].
//!
//! A reader calls [`Store::hold_newest`], opens [`Hold::file`] within [`Hold::step`], gives what it has opened to
//! [`Hold::attach`], and reads on with [`HeldReader::step`]. Each step is progress. The end of a hold closes the attached
//! readers, so a caller that never returns keeps no space.
//!
//! Bytes that a peer gets again without advancing are no progress. A short volume ends a hold only if that
//! frees more than a segment of the log, or an eighth of one in a round of reclaiming.

use std::any::Any;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Store;
use crate::env::run_blocking;
use crate::identity::NodeId;
use crate::limits;
use crate::storage::snapshot::{SnapshotError, SnapshotFile};

/// Slowest expected pass of a reader over a snapshot, in bytes per second. It extends the deadlines of large
/// snapshots, because a receiver reads its part before it resumes a transfer, and the whole before it answers.
const SLOWEST_PASS: u64 = 16 << 20;

/// Returns the time in which a slow receiver reads a snapshot of `length` bytes.
pub(crate) fn slowest_pass(length: u64) -> Duration {
    Duration::from_secs(length / SLOWEST_PASS)
}

/// Why a reader has lost its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HoldEnded {
    /// The snapshot is replaced, and the reader has made no progress for its patience and a [`slowest_pass`].
    #[error("a newer snapshot has replaced the one that was being read, because its reader made no progress")]
    Idle,
    /// The snapshot is replaced, and the volume needs the space that it keeps.
    #[error("a newer snapshot has replaced the one that was being read, because the volume is short of room")]
    NoRoom,
    /// The snapshot is damaged.
    #[error("the snapshot that was being read is damaged")]
    Damaged,
}

/// Keeps a snapshot on disk for a reader. Clones are the same hold.
#[derive(Clone, Debug)]
pub(crate) struct Hold(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    file: SnapshotFile,
    /// The peer that needs the log after the snapshot, too.
    peer: Option<NodeId>,
    patience: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    progressed: Instant,
    /// Number of steps that are running. A slow disk is no idle reader.
    steps: usize,
    ended: Option<HoldEnded>,
    readers: Vec<Weak<dyn Slot>>,
}

/// The place of an attached reader.
trait Slot: Send + Sync {
    fn take(&self) -> Option<Box<dyn Any>>;
}

impl<R: Send + 'static> Slot for Mutex<Option<R>> {
    fn take(&self) -> Option<Box<dyn Any>> {
        Some(Box::new(self.lock().take()?))
    }
}

impl Hold {
    /// Returns the snapshot.
    pub(crate) fn file(&self) -> &SnapshotFile {
        &self.0.file
    }

    /// Fails if the hold has ended.
    pub(crate) fn check(&self) -> Result<(), HoldEnded> {
        self.0.state.lock().ended.map_or(Ok(()), Err)
    }

    /// Notes progress of the reader.
    pub(crate) fn renew(&self) {
        self.0.state.lock().progressed = Instant::now();
    }

    /// Runs a job that reads the snapshot, and counts it as progress, however long it takes. Fails if the hold has ended
    /// before the job has, because the job may then have missed files.
    pub(crate) fn step<T>(&self, job: impl FnOnce() -> T) -> Result<T, HoldEnded> {
        self.check()?;
        self.0.state.lock().steps += 1;
        let done = job();
        self.renew();
        self.0.state.lock().steps -= 1;
        self.check().map(|()| done)
    }

    /// Takes something that has files of the snapshot open. It is dropped when the hold ends.
    pub(crate) fn attach<R: Send + 'static>(&self, reader: R) -> HeldReader<R> {
        let mut state = self.0.state.lock();
        let slot = Arc::new(Mutex::new(state.ended.is_none().then_some(reader)));
        let erased: Arc<dyn Slot> = slot.clone();
        state.readers.retain(|reader| reader.strong_count() > 0);
        state.readers.push(Arc::downgrade(&erased));
        HeldReader { hold: self.clone(), slot }
    }

    /// Returns whether the reader has used up its patience.
    pub(super) fn is_idle(&self) -> bool {
        let state = self.0.state.lock();
        state.steps == 0 && state.progressed.elapsed() >= self.0.patience
    }

    fn end(&self, why: HoldEnded) {
        self.0.state.lock().ended.get_or_insert(why);
    }

    /// Closes the files of the readers. Blocks.
    fn close_readers(&self) {
        let readers = std::mem::take(&mut self.0.state.lock().readers);
        readers.iter().filter_map(Weak::upgrade).for_each(|slot| drop(slot.take()));
    }
}

/// A reader that belongs to a [`Hold`], and keeps that alive.
pub(crate) struct HeldReader<R> {
    hold: Hold,
    slot: Arc<Mutex<Option<R>>>,
}

impl<R> HeldReader<R> {
    /// Returns its hold.
    pub(crate) fn hold(&self) -> &Hold {
        &self.hold
    }

    /// Reads on, as a [`Hold::step`].
    pub(crate) fn step<T>(&mut self, job: impl FnOnce(&mut R) -> T) -> Result<T, HoldEnded> {
        self.hold.clone().step(|| self.read(job))?
    }

    /// Reads on, and counts no progress: the caller knows better whether there is any.
    pub(super) fn read<T>(&mut self, job: impl FnOnce(&mut R) -> T) -> Result<T, HoldEnded> {
        let taken = self.slot.lock().take();
        self.hold.check()?;
        let mut reader = taken.ok_or(HoldEnded::Idle)?;
        let done = job(&mut reader);
        // With this lock, the hold either has ended or will find the reader in its slot.
        let mut slot = self.slot.lock();
        self.hold.check()?;
        *slot = Some(reader);
        Ok(done)
    }
}

/// The holds of a member, and the snapshots that stay only for them.
#[derive(Debug, Default)]
pub(super) struct Holds {
    all: Mutex<Vec<Weak<Shared>>>,
    replaced: Mutex<Vec<SnapshotFile>>,
    /// Locked while snapshots are listed for removal or removed.
    pub(super) removing: Mutex<()>,
}

impl Holds {
    /// Sets the snapshots that a newer one has replaced.
    pub(super) fn set_replaced(&self, replaced: Vec<SnapshotFile>) {
        *self.replaced.lock() = replaced;
    }

    /// Ends the holds on a snapshot.
    pub(super) fn end(&self, file: &SnapshotFile, why: HoldEnded) {
        self.on(file).iter().for_each(|hold| hold.end(why));
    }

    fn all(&self) -> Vec<Hold> {
        let mut all = self.all.lock();
        all.retain(|hold| hold.strong_count() > 0);
        all.iter().filter_map(Weak::upgrade).map(Hold).collect()
    }

    fn on(&self, file: &SnapshotFile) -> Vec<Hold> {
        self.all().into_iter().filter(|hold| hold.file() == file).collect()
    }

    /// Ends the idle holds on replaced snapshots, and returns the snapshots that are left without a hold.
    fn unheld(&self) -> Vec<SnapshotFile> {
        let mut replaced = self.replaced.lock().clone();
        replaced.retain(|file| {
            let holds = self.on(file);
            holds.iter().filter(|hold| hold.is_idle()).for_each(|hold| hold.end(HoldEnded::Idle));
            holds.iter().all(|hold| hold.check().is_err())
        });
        replaced
    }
}

impl Store {
    /// Holds the newest snapshot; `None` if there is none, or it is known to be damaged.
    pub(crate) fn hold_newest(&self) -> Option<Hold> {
        self.hold_for(None)
    }

    /// The same for a client, which may pause for longer than a member.
    pub(crate) fn hold_newest_with(&self, patience: Duration) -> Option<Hold> {
        self.hold(None, patience)
    }

    /// The same for a transfer after which `peer` needs the log.
    pub(super) fn hold_for(&self, peer: Option<NodeId>) -> Option<Hold> {
        self.hold(peer, limits::HOLD_PATIENCE)
    }

    fn hold(&self, peer: Option<NodeId>, patience: Duration) -> Option<Hold> {
        // No snapshot is replaced while this is locked.
        let newest = self.newest.lock();
        let (snapshot, lengths) = newest.as_ref().filter(|_| !self.is_damaged())?;
        let state = State { progressed: Instant::now(), steps: 0, ended: None, readers: Vec::new() };
        let (file, patience) = (snapshot.snapshot.0.clone()?, patience + slowest_pass(lengths.all));
        let shared = Arc::new(Shared { file, peer, patience, state: Mutex::new(state) });
        let mut all = self.holds.all.lock();
        all.retain(|hold| hold.strong_count() > 0);
        all.push(Arc::downgrade(&shared));
        Some(Hold(shared))
    }

    /// Returns whether a reader holds any snapshot.
    pub(in crate::raft) fn is_held(&self) -> bool {
        self.holds.all().iter().any(|hold| hold.check().is_ok())
    }

    /// Returns the peers that are receiving a snapshot, each with the index of the first entry after it.
    pub(in crate::raft) fn receivers(&self) -> Vec<(NodeId, u64)> {
        let holds = self.holds.all().into_iter().filter(|hold| hold.check().is_ok());
        holds.filter_map(|hold| Some((hold.0.peer?, hold.file().id.index + 1))).collect()
    }

    /// Returns those of them whose transfer has advanced within `patience`, plus the time to load the snapshot.
    pub(in crate::raft) fn advancing_receivers(&self, patience: Duration) -> Vec<NodeId> {
        let patience = patience + slowest_pass(self.bytes());
        let advances = |hold: &Hold| {
            let state = hold.0.state.lock();
            state.ended.is_none() && (state.steps > 0 || state.progressed.elapsed() < patience)
        };
        self.holds.all().into_iter().filter(advances).filter_map(|hold| hold.0.peer).collect()
    }

    /// Returns the bytes of the replaced snapshots that share no files. Blocks.
    pub(crate) fn replaced_copies_bytes(&self) -> u64 {
        let replaced = self.holds.replaced.lock().clone();
        let copies = replaced.iter().filter(|file| !file.shares_files());
        copies.filter_map(|file| self.snapshots.length(file).ok()).sum()
    }

    /// Ends idle holds, and removes the replaced snapshots that no reader holds.
    pub(in crate::raft) async fn remove_unheld(self: &Arc<Self>) {
        // There seldom is one, and looking needs no thread.
        if !self.holds.unheld().is_empty() {
            self.remove_unheld_after(|_| ()).await;
        }
    }

    /// Takes replaced snapshots from their readers, because the volume is short of room. A snapshot stays if its removal
    /// would free no more than `least` bytes.
    pub(crate) async fn release_for_room(self: &Arc<Self>, least: u64) {
        let release = move |store: &Self| {
            let Some(newest) = store.newest().and_then(|newest| newest.snapshot.0) else { return };
            let replaced = store.holds.replaced.lock().clone();
            for file in replaced.iter().filter(|file| store.snapshots.bytes_beyond(file, &newest) > least) {
                store.holds.end(file, HoldEnded::NoRoom);
            }
        };
        if !self.holds.replaced.lock().is_empty() {
            self.remove_unheld_after(release).await;
        }
    }

    /// Removes a received snapshot, unless it was installed and still is the newest one, or a reader holds it.
    pub(super) async fn remove_unless_newest(self: &Arc<Self>, file: SnapshotFile) {
        let replace = move |store: &Self| {
            let is_newest = store.newest().is_some_and(|newest| newest.snapshot.0.as_ref() == Some(&file));
            // A snapshot of this member may have removed it.
            if !is_newest && store.snapshots.list().is_ok_and(|listed| listed.contains(&file)) {
                let mut replaced = store.holds.replaced.lock();
                replaced.retain(|other| *other != file);
                replaced.push(file);
            }
        };
        self.remove_unheld_after(replace).await;
    }

    async fn remove_unheld_after(self: &Arc<Self>, prepare: impl FnOnce(&Self) + Send + 'static) {
        let store = self.clone();
        let remove = move || {
            let _removing = store.holds.removing.lock();
            prepare(&store);
            store.remove_unheld_now()
        };
        if let Ok(Err(error)) = run_blocking(&*self.tasks, remove).await {
            tracing::warn!(%error, "an old snapshot was not removed; the next snapshot tries again");
        }
    }

    /// Like [`Self::remove_unheld`], for a caller that has locked [`Holds::removing`]. Blocks.
    pub(super) fn remove_unheld_now(&self) -> Result<(), SnapshotError> {
        let unheld = self.holds.unheld();
        self.holds.replaced.lock().retain(|file| !unheld.contains(file));
        self.holds.all().iter().filter(|hold| hold.check().is_err()).for_each(Hold::close_readers);
        self.snapshots.remove(&unheld)
    }
}
