//! Files of the operating system, through rustix. The only module that uses `std::fs`.
//!
//! Calls block. A call that a signal interrupts is repeated. `set_length`, `allocate` and `sync_data` are
//! ftruncate, fallocate and fdatasync. If the file system does not support fallocate, `allocate` only sets
//! the length and reserves nothing, so that a full disk shows up at the write instead.
//!
//! On macOS, fsync leaves the bytes in the drive's cache. So files and directories are synced through the standard
//! library, which uses `F_FULLFSYNC` there. A file system without it fails the sync.
//!
//! New files and directories are their owner's alone, as in etcd: they hold secrets and the hashes of passwords.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // The one place that uses the real file system.

use std::fs;
use std::io;
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::UNIX_EPOCH;

use rustix::fs::{FallocateFlags, FlockOperation};
use rustix::io::Errno;

use super::files::{About, File, Files, Kind, Lock, Open, Space};
pub use super::inputs::{read_input, shown_key_path, shown_password_path};
use super::workers;

/// The file system of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealFiles;

#[derive(Debug)]
struct RealFile(fs::File);

const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;

/// Number of [`RealFile`]s. It is the process's, as the limit on descriptors is.
static OPEN_FILES: AtomicUsize = AtomicUsize::new(0);

impl RealFile {
    fn new(file: fs::File) -> Self {
        OPEN_FILES.fetch_add(1, Ordering::Relaxed);
        Self(file)
    }
}

impl Drop for RealFile {
    fn drop(&mut self) {
        OPEN_FILES.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns the number of files that this process has open through [`RealFiles`].
pub fn open_files() -> usize {
    OPEN_FILES.load(Ordering::Relaxed)
}

/// Takes the access to an existing directory from all but its owner. The group keeps its access if the directory has
/// the set-group-ID bit, which the kubelet sets for `fsGroup`. A directory that is meant for all users, as `/tmp` is,
/// has the sticky bit and stays as it is.
pub fn restrict_directory(directory: &Path) -> io::Result<()> {
    const SET_GROUP_ID: u32 = 0o2000;
    const STICKY: u32 = 0o1000;

    let mode = fs::metadata(directory)?.permissions().mode() & 0o7777;
    let unwanted = if mode & SET_GROUP_ID == 0 { 0o077 } else { 0o007 };
    if mode & unwanted == 0 || mode & STICKY != 0 {
        return Ok(());
    }
    fs::set_permissions(directory, fs::Permissions::from_mode(mode & !unwanted))
}

/// Adds to "Permission denied" who owns `path`, or the nearest directory above it that this process can see.
fn with_owner(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| {
        if Errno::from_io_error(&error) != Some(Errno::ACCESS) {
            return error;
        }
        let path = std::path::absolute(path).unwrap_or_default();
        let Some((path, found)) = path.ancestors().find_map(|path| Some((path, fs::metadata(path).ok()?)))
        else {
            return error;
        };
        let (owner, user, mode) = (found.uid(), rustix::process::geteuid().as_raw(), found.mode() & 0o7777);
        let cure = if owner == user {
            "Check the mode, and any policy of SELinux or AppArmor"
        } else {
            "Run it as the owner, or give it access with chown or the pod's fsGroup"
        };
        let path = path.display();
        io::Error::new(
            error.kind(),
            format!(
                "{error}; {path} belongs to user {owner} with mode {mode:o}, and this process runs as user {user}. {cure}"
            ),
        )
    }
}

/// Removes a directory, and fails unless it is empty.
pub fn remove_empty_directory(directory: &Path) -> io::Result<()> {
    fs::remove_dir(directory)
}

#[derive(Debug)]
struct RealLock(fs::File);

impl RealLock {
    fn take(file: fs::File, kind: FlockOperation) -> io::Result<Box<dyn Lock>> {
        uninterrupted(|| rustix::fs::flock(&file, kind))?;
        Ok(Box::new(Self(file)))
    }
}

impl Lock for RealLock {}

impl Drop for RealLock {
    /// Closing the file is not enough. A process that another thread is starting has a copy of each descriptor until its
    /// `exec`, and the lock lasts while any copy is open (`flock(2)`).
    fn drop(&mut self) {
        let _ = uninterrupted(|| rustix::fs::flock(&self.0, FlockOperation::Unlock));
    }
}

/// Repeats a system call for as long as signals interrupt it.
fn uninterrupted<T>(mut call: impl FnMut() -> rustix::io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(Errno::INTR) => {}
            other => return other.map_err(io::Error::from),
        }
    }
}

/// Opens a device or a pipe for writing. Blocks until a pipe has a reader.
pub fn write_stream(path: &Path) -> io::Result<Box<dyn io::Write + Send>> {
    Ok(Box::new(fs::OpenOptions::new().write(true).open(path)?))
}

/// Opens a device or a pipe for reading. Blocks until a pipe has a writer.
pub fn read_stream(path: &Path) -> io::Result<Box<dyn io::Read + Send>> {
    Ok(Box::new(fs::File::open(path)?))
}

/// Replaces a leading `~` by the home directory, as a shell does. A path that exists as it is stays: version 0.2 made a
/// folder of that name, and the data is there.
pub fn in_home(path: &str) -> String {
    let rest = path.strip_prefix('~').filter(|rest| rest.is_empty() || rest.starts_with('/'));
    match rest.filter(|_| matches!(fs::exists(path), Ok(false))).zip(std::env::home_dir()) {
        Some((rest, home)) => format!("{}{rest}", home.display()),
        None => path.to_owned(),
    }
}

/// Takes a lock that keeps out [`Files::lock`], and neither creates nor writes the file. Returns `None` if the file does
/// not exist, and fails with `WouldBlock` if a process holds that lock.
pub fn lock_for_reading(path: &Path) -> io::Result<Option<Box<dyn Lock>>> {
    let file = match fs::File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(with_owner(path))?,
    };
    RealLock::take(file, FlockOperation::NonBlockingLockShared).map(Some)
}

impl RealFile {
    /// Reads once. A worker of the runtime passes its tasks on before it waits for the disk.
    fn read_once(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        #[cfg(target_os = "linux")]
        if workers::is_own() {
            let (into, cached) = (&mut [io::IoSliceMut::new(buffer)], rustix::io::ReadWriteFlags::NOWAIT);
            match rustix::io::preadv2(&self.0, into, offset, cached) {
                // Linux 5.9 and 5.10 may return 0 before the end of the file (readv(2), "BUGS").
                Ok(0) | Err(Errno::AGAIN) => return workers::may_block(|| self.0.read_at(buffer, offset)),
                Ok(count) => return Ok(count),
                // Not every file system knows the flag.
                Err(_) => {}
            }
        }
        self.0.read_at(buffer, offset)
    }
}

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut done = 0;
        while let Some(rest) = buffer.get_mut(done..).filter(|rest| !rest.is_empty()) {
            match self.read_once(rest, offset + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        workers::may_block(|| self.0.write_all_at(bytes, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        workers::may_block(|| self.0.sync_data())
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.allocate_at(0, length)
    }

    fn allocate_at(&self, offset: u64, length: u64) -> io::Result<()> {
        // Both are one number on Linux, and two on macOS.
        const UNSUPPORTED: [Option<Errno>; 2] = [Some(Errno::OPNOTSUPP), Some(Errno::NOTSUP)];

        let end = offset + length;
        // On macOS, rustix's fallocate would truncate a longer file.
        if length == 0 || (cfg!(target_os = "macos") && self.length()? >= end) {
            return Ok(());
        }
        let reserved =
            uninterrupted(|| rustix::fs::fallocate(&self.0, FallocateFlags::empty(), offset, length));
        match reserved {
            Err(error) if UNSUPPORTED.contains(&Errno::from_io_error(&error)) => {
                if self.length()? < end {
                    self.set_length(end)
                } else {
                    Ok(())
                }
            }
            other => other,
        }
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    #[cfg(target_os = "linux")]
    fn discard(&self, length: u64) {
        // Where this fails, the space returns with the file.
        let _ =
            rustix::fs::fallocate(&self.0, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 0, length);
    }

    #[cfg(target_os = "linux")]
    #[allow(unsafe_code)] // Neither the standard library nor rustix has this system call.
    fn write_back(&self, offset: u64, length: u64) {
        let (Ok(offset), Ok(length)) = (offset.try_into(), length.try_into()) else { return };
        let file = std::os::fd::AsRawFd::as_raw_fd(&self.0);
        // The flags that wait would take the report of an error away from the next sync (`fs/sync.c` of Linux).
        // SAFETY: the call takes no pointer, and the file is open.
        workers::may_block(|| unsafe {
            libc::sync_file_range(file, offset, length, libc::SYNC_FILE_RANGE_WRITE)
        });
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn allocated(&self) -> io::Result<u64> {
        // The unit of `st_blocks` is the same on every file system (`inode(7)`).
        Ok(self.0.metadata()?.blocks() * 512)
    }
}

impl Files for RealFiles {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match how {
            Open::Read => {}
            Open::Write => {
                options.write(true);
            }
            Open::Create => {
                options.write(true).create_new(true).mode(FILE_MODE);
            }
        }
        Ok(Box::new(RealFile::new(options.open(path).map_err(with_owner(path))?)))
    }

    fn about(&self, path: &Path) -> io::Result<About> {
        let found = fs::metadata(path)?;
        let kind = match found.file_type() {
            kind if kind.is_file() => Kind::Regular,
            kind if kind.is_dir() => Kind::Directory,
            _ => Kind::Stream,
        };
        let modified = found.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let modified_millis = modified.map_or(0, |since| since.as_millis() as u64);
        Ok(About { kind, bytes: found.len(), modified_millis })
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(directory).map_err(with_owner(directory))? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists().map_err(with_owner(path))
    }

    fn create_dir_all(&self, directory: &Path) -> io::Result<()> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(DIRECTORY_MODE)
            .create(directory)
            .map_err(with_owner(directory))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn hard_link(&self, file: &Path, link: &Path) -> io::Result<()> {
        fs::hard_link(file, link)
    }

    fn is_linked(&self, file: &Path) -> io::Result<bool> {
        Ok(fs::metadata(file)?.nlink() > 1)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path).map_err(with_owner(path.parent().unwrap_or(path)))
    }

    fn remove_dir_all(&self, directory: &Path) -> io::Result<()> {
        fs::remove_dir_all(directory)
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        fs::File::open(directory).map_err(with_owner(directory))?.sync_all()
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let volume = uninterrupted(|| rustix::fs::statvfs(path));
        let Some(volume) = volume.ok().filter(|volume| volume.f_blocks > 0) else {
            return Ok(Space::UNKNOWN);
        };
        Ok(Space {
            total: volume.f_blocks.saturating_mul(volume.f_frsize),
            free: volume.f_bavail.saturating_mul(volume.f_frsize),
            // Btrfs and others make inodes as they need them, and report none.
            free_inodes: if volume.f_files == 0 { u64::MAX } else { volume.f_favail },
        })
    }

    fn machine_start(&self) -> Option<String> {
        // Linux chooses this number at each start of the kernel. Containers see that of their node.
        fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(path)
            .map_err(with_owner(path))?;
        RealLock::take(file, FlockOperation::NonBlockingLockExclusive)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_lock_is_free_although_a_copy_of_its_descriptor_is_open() {
        for kind in [FlockOperation::NonBlockingLockExclusive, FlockOperation::NonBlockingLockShared] {
            let (inherited, path) = tempfile::NamedTempFile::new().unwrap().into_parts();
            let lock = RealLock::take(inherited.try_clone().unwrap(), kind).unwrap();
            assert_eq!(RealFiles.lock(&path).unwrap_err().kind(), io::ErrorKind::WouldBlock);
            drop(lock);
            RealFiles.lock(&path).unwrap();
        }
    }
}
