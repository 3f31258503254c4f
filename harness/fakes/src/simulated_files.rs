//! A file system in memory that loses what was not synced.
//!
//! It models the effects of a power failure with the weakest guarantees that POSIX allows. Data that survives
//! here survives on every disk:
//!
//! * Bytes are durable after `sync_data`. At a [`crash`](SimulatedFiles::crash), every 512-byte sector that
//!   was written since then keeps any one of its versions, so writes are torn and reordered. The length
//!   becomes any one of those that the file had.
//! * Names (create, rename, remove) are durable after `sync_dir` on their directory. At a crash, any subset
//!   of the changes since then survives; a rename is one change.
//! * A failed `sync_data` leaves each sector that it covered old or new on the disk, and *clean* in the
//!   cache, as Linux does. A later `sync_data` succeeds without making any of these sectors durable.
//!
//! [`kill`](SimulatedFiles::kill) ends only the process: nothing is lost, and nothing more becomes durable.
//! Handles and locks from before a crash or kill are invalid. Everything is deterministic: randomness comes
//! from the seed given at construction and the one given to `crash`. Tests and the simulation use this file
//! system; it touches no real file.

mod disk;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use disk::{Change, Data, Directory, Disk, Node, ROOT, SECTOR, ZEROS, names, not_found};
use setstone_env::files::{File, Files, Lock, Open, Space};

thread_local! {
    /// Whether the clocks of this thread show virtual time.
    pub static ON_VIRTUAL_TIME: Cell<bool> = const { Cell::new(false) };
}

/// A simulated file system; clones are handles to the same one.
#[derive(Clone, Debug)]
pub struct SimulatedFiles {
    disk: Arc<Mutex<Disk>>,
}

/// Fate of unsynced changes at a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// All are lost.
    LoseAll,
    /// All survive: the power failed, but the disk had written everything.
    KeepAll,
    /// A subset survives, chosen by this seed.
    Seeded(u64),
}

impl SimulatedFiles {
    /// Creates a disk of 1 TiB with an empty, durable root directory.
    pub fn new(seed: u64) -> Self {
        let root = Node::Directory(Directory::default());
        let disk = Disk {
            nodes: BTreeMap::from([(ROOT, root)]),
            next_node: ROOT + 1,
            changes: Vec::new(),
            locks: BTreeSet::new(),
            handles: BTreeMap::new(),
            epoch: 0,
            start: disk::next_start(),
            random: seed,
            operations: 0,
            reads: 0,
            operations_left: None,
            syncs_before_failure: None,
            total: 1 << 40,
            free: 1 << 40,
            free_inodes: u64::MAX,
            reserved_for_root: 0,
            debt: 0,
            may_overdraw: false,
            fills_at_rename: None,
            read_only: false,
            has_hard_links: true,
        };
        Self { disk: Arc::new(Mutex::new(disk)) }
    }

    /// Simulates a power failure and a restart. Durable data survives; `keep` decides about the rest.
    pub fn crash(&self, keep: Crash) {
        self.disk.lock().crash(keep);
    }

    /// Ends the process that uses the files, and restores the power if it had failed. Nothing is lost.
    pub fn kill(&self) {
        let mut disk = self.disk.lock();
        disk.epoch += 1;
        disk.locks.clear();
        disk.handles.clear();
        disk.operations_left = None;
    }

    /// Returns a separate volume that contains what is durable on this one.
    #[must_use]
    pub fn copy(&self) -> Self {
        let mut disk = self.disk.lock().clone();
        disk.crash(Crash::LoseAll);
        Self { disk: Arc::new(Mutex::new(disk)) }
    }

    /// Replaces the content of this volume with that of another. As after a crash, handles and locks from
    /// before are invalid. The free space does not change, whatever it was when the other volume was copied.
    pub fn replace(&self, with: &Self) {
        let mut content = with.copy().disk.lock().clone();
        let mut disk = self.disk.lock();
        content.epoch = disk.epoch + 1;
        content.free = disk.free;
        *disk = content;
    }

    /// Returns the number of open files, to find those that a stopped process left open.
    pub fn open_files(&self) -> usize {
        self.disk.lock().handles.len()
    }

    /// Returns the number of writes, syncs and other changes so far.
    pub fn operations(&self) -> u64 {
        self.disk.lock().operations
    }

    /// Returns the number of reads of open files so far.
    pub fn reads(&self) -> u64 {
        self.disk.lock().reads
    }

    /// Simulates a power failure after `count` more writes, syncs and other changes: every later operation
    /// fails, until [`crash`](Self::crash).
    pub fn stop_after(&self, count: u64) {
        self.disk.lock().operations_left = Some(count);
    }

    /// Returns whether the power has failed.
    pub fn stopped(&self) -> bool {
        self.disk.lock().operations_left == Some(0)
    }

    /// Lets the next `count` file syncs succeed and the one after them fail.
    pub fn fail_sync_after(&self, count: u64) {
        self.disk.lock().syncs_before_failure = Some(count);
    }

    /// Sets the size of an empty volume, in bytes.
    pub fn set_size(&self, bytes: u64) {
        let mut disk = self.disk.lock();
        (disk.total, disk.free) = (bytes, bytes);
    }

    /// Returns how many bytes of all files a sync would have to write.
    pub fn unsynced_bytes(&self) -> usize {
        let sectors = |node: &Node| if let Node::File(data) = node { data.dirty.len() } else { 0 };
        self.disk.lock().nodes.values().map(sectors).sum::<usize>() * SECTOR as usize
    }

    /// Sets the free space, in bytes.
    pub fn set_free(&self, bytes: u64) {
        let mut disk = self.disk.lock();
        disk.free = 0;
        disk.give_back(bytes);
    }

    /// Sets the number of free inodes that the volume reports. Files do not change it.
    pub fn set_free_inodes(&self, count: u64) {
        self.disk.lock().free_inodes = count;
    }

    /// Leaves this many bytes out of the reported free space, as ext4 does. Writes can use them, as those of root can.
    pub fn reserve_for_root(&self, bytes: u64) {
        self.disk.lock().reserved_for_root = bytes;
    }

    /// Returns the bytes that writes on virtual time have taken instead of waiting for space. Their task must wait until
    /// this is 0.
    pub fn debt(&self) -> u64 {
        self.disk.lock().debt
    }

    /// Makes this a file system without hard links.
    pub fn refuse_hard_links(&self) {
        self.disk.lock().has_hard_links = false;
    }

    /// Takes all free space, as another process would, when the next file in `directory` is renamed.
    pub fn fill_at_rename_in(&self, directory: &Path) {
        let mut disk = self.disk.lock();
        disk.fills_at_rename = disk.find(directory).ok();
    }

    /// Makes the volume read-only, or writable again.
    pub fn set_read_only(&self, read_only: bool) {
        self.disk.lock().read_only = read_only;
    }

    /// Flips one bit of the byte at `offset` of a file, both on the disk and in the cache.
    pub fn corrupt(&self, path: &Path, offset: u64) -> io::Result<()> {
        let mut disk = self.disk.lock();
        let node = disk.find(path)?;
        let bit = 1 << (disk.next_random() % 8);
        let data = disk.data(node)?;
        if offset >= data.length {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "beyond the end of the file"));
        }
        let (sector, at) = (offset / SECTOR, (offset % SECTOR) as usize);
        let dirty = data.dirty.get_mut(&sector).and_then(|versions| versions.last_mut());
        let places = [data.sectors.entry(sector).or_insert_with(|| Box::new(ZEROS)).as_mut_slice()];
        let durable = data.durable.entry(sector).or_insert_with(|| Box::new(ZEROS)).as_mut_slice();
        for place in places.into_iter().chain([durable]).chain(dirty.map(<[u8; 512]>::as_mut_slice)) {
            if let Some(byte) = place.get_mut(at) {
                *byte ^= bit;
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
struct SimulatedFile {
    disk: Arc<Mutex<Disk>>,
    node: u64,
    epoch: u64,
    writable: bool,
}

impl SimulatedFile {
    fn reading<T>(&self, read: impl FnOnce(&mut Data) -> T) -> io::Result<T> {
        let mut disk = self.disk.lock();
        if disk.epoch != self.epoch {
            return Err(io::Error::other("the process that opened this file is gone"));
        }
        disk.reading()?;
        disk.reads += 1;
        disk.data(self.node).map(read)
    }

    fn changing<T>(&self, change: impl FnOnce(&mut Disk) -> io::Result<T>) -> io::Result<T> {
        let mut disk = self.disk.lock();
        if disk.epoch != self.epoch {
            return Err(io::Error::other("the process that opened this file is gone"));
        }
        if !self.writable {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "opened for reading"));
        }
        disk.changing()?;
        change(&mut disk)
    }
}

impl Drop for SimulatedFile {
    fn drop(&mut self) {
        let mut disk = self.disk.lock();
        if disk.epoch == self.epoch
            && let Some(count) = disk.handles.get_mut(&self.node)
        {
            *count -= 1;
            if *count == 0 {
                disk.handles.remove(&self.node);
            }
        }
    }
}

impl File for SimulatedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.reading(|data| data.read(buffer, offset))
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.changing(|disk| {
            disk.reserve(self.node, offset + bytes.len() as u64)?;
            disk.data(self.node)?.write(bytes, offset);
            Ok(())
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.changing(|disk| {
            if let Some(left) = disk.syncs_before_failure {
                disk.syncs_before_failure = left.checked_sub(1);
                if left == 0 {
                    let dirty = std::mem::take(&mut disk.data(self.node)?.dirty);
                    for (sector, versions) in dirty {
                        if let (Some(version), 1) = (versions.last(), disk.next_random() % 2) {
                            disk.data(self.node)?.durable.insert(sector, Box::new(*version));
                        }
                    }
                    return Err(io::Error::from_raw_os_error(rustix::io::Errno::IO.raw_os_error()));
                }
            }
            disk.data(self.node)?.sync();
            Ok(())
        })
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.changing(|disk| {
            disk.reserve(self.node, length)?;
            let data = disk.data(self.node)?;
            data.change_length(data.length.max(length));
            Ok(())
        })
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.changing(|disk| {
            let data = disk.data(self.node)?;
            data.change_length(length);
            let back = data.reserved.saturating_sub(length);
            data.reserved -= back;
            disk.give_back(back);
            Ok(())
        })
    }

    fn length(&self) -> io::Result<u64> {
        self.reading(|data| data.length)
    }

    fn allocated(&self) -> io::Result<u64> {
        self.reading(|data| data.reserved)
    }
}

#[derive(Debug)]
struct SimulatedLock {
    disk: Arc<Mutex<Disk>>,
    node: u64,
    epoch: u64,
}

impl Lock for SimulatedLock {}

impl Drop for SimulatedLock {
    fn drop(&mut self) {
        let mut disk = self.disk.lock();
        if disk.epoch == self.epoch {
            disk.locks.remove(&self.node);
        }
    }
}

impl Files for SimulatedFiles {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let mut disk = self.disk.lock();
        disk.reading()?;
        let node = if how == Open::Create {
            let (directory, name) = disk.parent(path)?;
            if disk.directory(directory)?.names.contains_key(&name) {
                return Err(io::Error::from(io::ErrorKind::AlreadyExists));
            }
            disk.changing()?;
            disk.link(directory, name, Node::File(Data::default()))?
        } else {
            disk.find(path)?
        };
        let writable = how != Open::Read;
        if writable && disk.read_only {
            return Err(io::Error::from(io::ErrorKind::ReadOnlyFilesystem));
        }
        disk.data(node)?;
        *disk.handles.entry(node).or_default() += 1;
        Ok(Box::new(SimulatedFile { disk: self.disk.clone(), node, epoch: disk.epoch, writable }))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        let disk = self.disk.lock();
        disk.reading()?;
        Ok(disk.directory(disk.find(directory)?)?.names.keys().cloned().collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let disk = self.disk.lock();
        disk.reading()?;
        match disk.find(path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn create_dir_all(&self, directory: &Path) -> io::Result<()> {
        let mut disk = self.disk.lock();
        let mut node = ROOT;
        for name in names(directory)? {
            let child = disk.directory(node)?.names.get(name).copied();
            node = if let Some(child) = child {
                child
            } else {
                disk.changing()?;
                disk.link(node, name.to_owned(), Node::Directory(Directory::default()))?
            };
        }
        disk.directory(node).map(|_| ())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut disk = self.disk.lock();
        let (from, to) = (disk.parent(from)?, disk.parent(to)?);
        let node = *disk.directory(from.0)?.names.get(&from.1).ok_or_else(not_found)?;
        disk.changing()?;
        if from == to {
            return Ok(());
        }
        let replaced = disk.directory_mut(to.0)?.names.insert(to.1.clone(), node);
        disk.directory_mut(from.0)?.names.remove(&from.1);
        if let Some(replaced) = replaced {
            disk.release(replaced);
        }
        if disk.fills_at_rename.take_if(|directory| *directory == to.0).is_some() {
            disk.free = 0;
        }
        disk.changes.push(Change::Rename { from, to, node });
        Ok(())
    }

    fn is_linked(&self, file: &Path) -> io::Result<bool> {
        let disk = self.disk.lock();
        Ok(disk.count_names(disk.find(file)?, ROOT) > 1)
    }

    fn hard_link(&self, file: &Path, link: &Path) -> io::Result<()> {
        let mut disk = self.disk.lock();
        if !disk.has_hard_links {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let node = disk.find(file)?;
        disk.data(node)?;
        let (directory, name) = disk.parent(link)?;
        if disk.directory(directory)?.names.contains_key(&name) {
            return Err(io::Error::from(io::ErrorKind::AlreadyExists));
        }
        disk.changing()?;
        disk.name(directory, name, node)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.disk.lock();
        let node = disk.find(path)?;
        disk.data(node)?;
        let (directory, name) = disk.parent(path)?;
        disk.changing()?;
        disk.unlink(directory, name)
    }

    fn remove_dir_all(&self, directory: &Path) -> io::Result<()> {
        let children = self.list(directory)?;
        for name in children {
            let path = directory.join(name);
            let node = self.disk.lock().find(&path)?;
            let is_file = self.disk.lock().data(node).is_ok();
            if is_file { self.remove_file(&path)? } else { self.remove_dir_all(&path)? }
        }
        let mut disk = self.disk.lock();
        let (parent, name) = disk.parent(directory)?;
        disk.changing()?;
        disk.unlink(parent, name)
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        let mut disk = self.disk.lock();
        let node = disk.find(directory)?;
        disk.directory(node)?;
        disk.changing()?;
        disk.sync_names(node);
        Ok(())
    }

    fn space(&self, _path: &Path) -> io::Result<Space> {
        let disk = self.disk.lock();
        disk.reading()?;
        Ok(Space {
            total: disk.total,
            free: disk.free.saturating_sub(disk.reserved_for_root),
            free_inodes: disk.free_inodes,
        })
    }

    /// On virtual time no call can block, so the next write runs into [debt](Self::debt).
    fn wait_for_space(&self) {
        if ON_VIRTUAL_TIME.get() {
            self.disk.lock().may_overdraw = true;
        } else {
            // As on a real volume, nothing announces free space.
            std::thread::sleep(setstone_env::files::FULL_VOLUME_PAUSE);
        }
    }

    fn machine_start(&self) -> Option<String> {
        Some(format!("{:016x}", self.disk.lock().start))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        if !self.exists(path)? {
            self.open(path, Open::Create)?;
        }
        let mut disk = self.disk.lock();
        if disk.read_only {
            return Err(io::Error::from(io::ErrorKind::ReadOnlyFilesystem));
        }
        let node = disk.find(path)?;
        if !disk.locks.insert(node) {
            return Err(io::Error::from(io::ErrorKind::WouldBlock));
        }
        Ok(Box::new(SimulatedLock { disk: self.disk.clone(), node, epoch: disk.epoch }))
    }
}
