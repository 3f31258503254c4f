//! The space that a member owns on its volume: one allocated file, which shrinks when a write finds the volume full
//! (docs/design/space.md).
//!
//! | Writer | Uses | On a full volume |
//! |---|---|---|
//! | the log, the pages, the start | [`Reserve::waiting_files`] | shrinks the file and repeats; waits if the file is empty |
//! | a linked snapshot, the identity | [`Reserve::files`] | shrinks the file and repeats; fails if the file is empty |
//! | sled, which cannot repeat | [`Reserve::with_room`] | gets free space before it writes |
//! | a peer's snapshot | [`Reserve::check_loan`] | shrinks the file down to what a round needs |
//! | other copies | [`check_spare_room`] | fail before they need the file |
//!
//! * `files`: the file system that repeats
//!
//! A member allocates the file after its start, from the free space beyond 32 MiB. It still exits if a sync fails, or
//! possibly if another program takes the last free byte. The next start then uses the reserve.

mod files;

#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::time::Instant;

use self::files::RepeatingFiles;
use crate::env::files::{File, Open, Space};
use crate::env::{Files, workers};
use crate::limits;

/// Name of the file. Release 0.7.0 removes a file of this name at each start, so a rollback returns the space.
pub const RESERVE_FILE: &str = "probe.tmp";
/// Name of a file that exists for a moment, to prove that the volume has room.
const TRIAL_FILE: &str = "room.tmp";
/// Smallest step by which the file shrinks, in bytes: a block of most file systems.
const BLOCK_BYTES: u64 = 4 << 10;

/// Returns whether an error says that the volume, or the user's quota on it, is full.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Returns the free bytes that a copy must leave.
fn spare(space: Space) -> u64 {
    limits::SPARE_BYTES.min(space.total / 16)
}

/// Checks that `bytes` leave the spare bytes, and the `kept` ones among or beyond them.
fn check_fit(space: Space, kept: u64, bytes: u64) -> io::Result<()> {
    let fits = space.free >= bytes.saturating_add(kept.max(spare(space)));
    if fits { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
}

/// Checks that the next `bytes` of a copy leave enough free space that no other write needs the reserve.
///
/// # Errors
/// Returns `StorageFull` if they do not.
pub fn check_spare_room(files: &dyn Files, directory: &Path, bytes: u64) -> io::Result<()> {
    check_fit(files.space(directory)?, 0, bytes)
}

/// What a write does when the volume is full and the reserve is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WhenEmpty {
    Fail,
    Wait,
}

/// The reserve of a data directory. Clones are the same one. Calls that change or measure the volume block.
#[derive(Clone, Debug)]
pub struct Reserve(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    files: Arc<dyn Files>,
    root: PathBuf,
    /// `None` while there is no file.
    file: Mutex<Option<Box<dyn File>>>,
    /// Length of the file. Changes only under the lock of `file`.
    length: AtomicU64,
    /// The part of the file that a peer's snapshot must leave.
    kept: AtomicU64,
    /// Held while free space is promised to a writer that cannot repeat, so that the file does not take it back.
    promise: Mutex<()>,
    /// Shared by all changes through this reserve. A promise of the last free space holds it alone.
    changes: RwLock<()>,
    is_enabled: AtomicBool,
    is_drawn: AtomicBool,
    measurement: Notify,
    /// Number of writes that wait for space, and since when any has.
    waits: Mutex<(usize, Option<Instant>)>,
    has_ended_waits: AtomicBool,
}

/// A write that waits for space.
struct Waiting<'a>(&'a Shared);

impl<'a> Waiting<'a> {
    fn begin(shared: &'a Shared) -> Self {
        let (count, since) = &mut *shared.waits.lock();
        if *count == 0 {
            let directory = shared.root.display();
            tracing::error!(%directory, "the volume lacks bytes or inodes, and no reserve is left; this member waits until you make room");
            *since = Some(Instant::now());
        }
        *count += 1;
        Self(shared)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let (count, since) = &mut *self.0.waits.lock();
        *count -= 1;
        if *count == 0 {
            tracing::info!("no write waits for space any more");
            *since = None;
        }
    }
}

impl Reserve {
    /// Returns an empty reserve in `root`. It gets a file only after [`Self::enable`].
    pub fn new(files: Arc<dyn Files>, root: &Path) -> Self {
        Self(Arc::new(Shared {
            files,
            root: root.to_owned(),
            file: Mutex::default(),
            length: AtomicU64::new(0),
            // The most that the default settings keep, for a transfer that begins before the first measurement.
            kept: AtomicU64::new(limits::DISK_RESERVE_BYTES + 2 * limits::LOG_SEGMENT_BYTES),
            promise: Mutex::default(),
            changes: RwLock::default(),
            is_enabled: AtomicBool::new(false),
            is_drawn: AtomicBool::new(false),
            measurement: Notify::new(),
            waits: Mutex::default(),
            has_ended_waits: AtomicBool::new(false),
        }))
    }

    /// Takes over the file that an earlier process has left, if there is one.
    pub(crate) fn resume(&self) -> io::Result<()> {
        let path = self.0.root.join(RESERVE_FILE);
        if self.0.files.exists(&path)? {
            let file = self.0.files.open(&path, Open::Write)?;
            // Tools such as `rsync -S` copy it as a hole, which would free nothing.
            if file.allocated()? < file.length()? {
                file.set_length(0)?;
            }
            self.0.length.store(file.length()?, Ordering::Relaxed);
            *self.0.file.lock() = Some(file);
        }
        Ok(())
    }

    /// Lets [`Self::resize`] allocate the file. Without this call, it removes the file.
    pub fn enable(&self) {
        self.0.is_enabled.store(true, Ordering::Relaxed);
    }

    /// Returns a file system whose changes take from the reserve, and fail when it is empty.
    pub fn files(&self) -> Arc<dyn Files> {
        Arc::new(RepeatingFiles { reserve: self.clone(), when_empty: WhenEmpty::Fail })
    }

    /// Returns a file system whose changes take from the reserve, and wait for space when it is empty.
    pub fn waiting_files(&self) -> Arc<dyn Files> {
        Arc::new(RepeatingFiles { reserve: self.clone(), when_empty: WhenEmpty::Wait })
    }

    /// Returns the bytes that the file holds.
    pub fn length(&self) -> u64 {
        self.0.length.load(Ordering::Relaxed)
    }

    /// Returns whether a write has taken from the reserve since it was last whole.
    pub fn is_drawn(&self) -> bool {
        self.0.is_drawn.load(Ordering::Relaxed)
    }

    /// Asks the owner of the volume to measure it at once. A write that takes from the reserve does.
    pub fn request_measurement(&self) {
        self.0.measurement.notify_one();
    }

    /// Waits for [`Self::request_measurement`].
    pub async fn measurement_requested(&self) {
        self.0.measurement.notified().await;
    }

    /// Returns for how long writes have waited for space; `None` if none does.
    pub fn waited(&self) -> Option<Duration> {
        self.0.waits.lock().1.map(|since| since.elapsed())
    }

    /// Fails the writes that wait for space, and all that would later.
    pub fn end_waits(&self) {
        self.0.has_ended_waits.store(true, Ordering::Relaxed);
    }

    /// Returns the size of the volume, and its free space with that of the reserve.
    pub fn space(&self) -> io::Result<Space> {
        // With the lock, bytes on their way between the two count once.
        let _file = workers::lock(&self.0.file);
        let space = self.0.files.space(&self.0.root)?;
        Ok(Space { free: space.free.saturating_add(self.length()), ..space })
    }

    /// Returns whether `bytes` can be written without a wait. The volume's figure lacks the blocks that only root may use,
    /// so a trial decides if the figure is too low.
    pub fn has_room(&self, bytes: u64) -> bool {
        self.space().is_ok_and(|space| space.free >= bytes)
            || self.0.promise.try_lock().is_some_and(|_promise| self.try_out(&*self.files(), bytes).is_ok())
    }

    /// Checks that the next `bytes` of a peer's snapshot fit, if need be into the part of the file that it may use.
    ///
    /// # Errors
    /// Returns `StorageFull` if they do not.
    pub fn check_loan(&self, bytes: u64) -> io::Result<()> {
        let space = self.space()?;
        check_fit(space, self.0.kept.load(Ordering::Relaxed).min(self.length() + spare(space)), bytes)
    }

    /// Runs `job` when `bytes` are free. Takes them from the reserve, or waits for them. If little else is free, all other
    /// changes wait for `job`, so it must make none through this reserve.
    pub fn with_room<T>(&self, bytes: u64, job: impl FnOnce() -> T) -> io::Result<T> {
        let _promise = self.0.promise.lock();
        if check_spare_room(&*self.0.files, &self.0.root, bytes).is_ok() {
            return Ok(job());
        }
        // Other changes go on between the attempts, because they may free the space.
        let _alone = self.repeat(bytes, WhenEmpty::Wait, || {
            let alone = self.0.changes.write();
            self.try_out(&*self.0.files, bytes).map(|()| alone)
        })?;
        Ok(job())
    }

    /// Allocates `bytes`, and frees them again. The caller holds `promise`.
    fn try_out(&self, files: &dyn Files, bytes: u64) -> io::Result<()> {
        let path = self.0.root.join(TRIAL_FILE);
        let file = files.open(&path, if files.exists(&path)? { Open::Write } else { Open::Create })?;
        let allocated = file.allocate(bytes);
        // XFS frees the blocks of a removed file later.
        file.set_length(0)?;
        files.remove_file(&path)?;
        allocated
    }

    /// Sets the length of the whole reserve, and brings the file as near to it as the volume allows. The file takes the
    /// last free space only to get back what writes have drawn. A peer's snapshot may use all of it but `kept` bytes.
    pub fn resize(&self, size: u64, kept: u64) -> io::Result<()> {
        let Shared { files, root, length, .. } = &*self.0;
        self.0.kept.store(kept, Ordering::Relaxed);
        let Some(_promise) = self.0.promise.try_lock() else { return Ok(()) };
        let size = if self.0.is_enabled.load(Ordering::Relaxed) { size } else { 0 };
        let mut file = self.0.file.lock();
        if let Some(longer) = file.as_ref().filter(|_| size < self.length()) {
            longer.set_length(size)?;
            length.store(size, Ordering::Relaxed);
        }
        if size == 0 && file.take().is_some() {
            files.remove_file(&root.join(RESERVE_FILE))?;
        }
        if size > self.length() {
            let space = files.space(root)?;
            let offered = match (self.is_drawn(), space.free) {
                // The figure lacks the blocks that only root may use, so the allocation decides.
                (true, 0) => size,
                (true, free) => free,
                (false, _) => space.free.saturating_sub(spare(space)),
            };
            let more = offered.min(size - self.length());
            if more > 0 && file.is_none() {
                *file = Some(files.open(&root.join(RESERVE_FILE), Open::Create)?);
            }
            if let Some(file) = file.as_ref().filter(|_| more > 0) {
                length.fetch_add(grow(&**file, self.length(), more)?, Ordering::Relaxed);
            }
        }
        self.0.is_drawn.fetch_and(self.length() < size, Ordering::Relaxed);
        Ok(())
    }

    /// Gives up to `bytes` back to the volume. Returns false if the reserve is empty.
    fn draw(&self, bytes: u64) -> io::Result<bool> {
        let file = self.0.file.lock();
        let Some(file) = file.as_ref().filter(|_| self.length() > 0) else { return Ok(false) };
        let rest = self.length().saturating_sub(bytes);
        file.set_length(rest)?;
        self.0.length.store(rest, Ordering::Relaxed);
        if !self.0.is_drawn.swap(true, Ordering::Relaxed) {
            tracing::warn!("the volume lacks bytes or inodes; this member uses its reserve");
        }
        self.request_measurement();
        Ok(true)
    }

    /// Makes a change of about `bytes`, and repeats it while the volume is full. The reserve shrinks by little at first,
    /// because another program may take what the change leaves.
    fn repeat<T>(
        &self,
        bytes: u64,
        when_empty: WhenEmpty,
        mut change: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let (mut step, mut waiting) = (bytes.max(BLOCK_BYTES), None);
        loop {
            let error = match change() {
                Err(error) if is_full(&error) => error,
                done => return done,
            };
            if self.draw(step)? {
                step = step.saturating_mul(2);
            } else if when_empty == WhenEmpty::Fail || self.0.has_ended_waits.load(Ordering::Relaxed) {
                return Err(error);
            } else {
                waiting.get_or_insert_with(|| Waiting::begin(&self.0));
                self.0.files.wait_for_space();
            }
        }
    }
}

/// Extends a file of `length` bytes by `more`, or by the first of its halves that fits. Returns by how much.
fn grow(file: &dyn File, length: u64, mut more: u64) -> io::Result<u64> {
    loop {
        let Err(error) = file.allocate_at(length, more) else { return Ok(more) };
        // The file may have kept a part.
        file.set_length(length)?;
        if !is_full(&error) {
            return Err(error);
        }
        more /= 2;
        if more < BLOCK_BYTES {
            return Ok(0);
        }
    }
}
