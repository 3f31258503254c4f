//! The file system, reduced to what storage needs. Calls block, so make them only where blocking is allowed.
//!
//! Nothing is durable until it is synced: a file's bytes by [`File::sync_data`], a file's name by
//! [`Files::sync_dir`] on its directory.

use std::fmt::Debug;
use std::io;
use std::path::Path;

/// Time between two attempts to write to a full volume.
pub const FULL_VOLUME_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for reading and writing.
    Write,
    /// Creates a new file for reading and writing; fails if it exists.
    Create,
}

/// An open file. Reads and writes take an explicit offset, so a file can be shared.
pub trait File: Debug + Send + Sync {
    /// Reads up to `buffer.len()` bytes at `offset`; fewer only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes all of `bytes` at `offset`.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes every completed write durable (fdatasync; `F_FULLFSYNC` on macOS).
    fn sync_data(&self) -> io::Result<()>;
    /// Reserves space up to `length` bytes and extends the file to that length; the new part reads as zeros.
    fn allocate(&self, length: u64) -> io::Result<()>;
    /// Like [`Self::allocate`], for the `length` bytes at `offset`. XFS demands free space also for what a file has.
    fn allocate_at(&self, offset: u64, length: u64) -> io::Result<()> {
        self.allocate(offset + length)
    }
    /// Truncates the file to `length` bytes, or extends it with zeros.
    fn set_length(&self, length: u64) -> io::Result<()>;
    /// Gives the space of the first `length` bytes back to the volume, if the file system can. They may read as zeros
    /// afterwards.
    fn discard(&self, _length: u64) {}
    /// Begins to write `length` bytes at `offset` to the disk, if the system can. It makes nothing durable, and leaves
    /// errors to the next sync.
    fn write_back(&self, _offset: u64, _length: u64) {}
    /// Returns the length in bytes.
    fn length(&self) -> io::Result<u64>;
    /// Returns the bytes that the file occupies on the volume. A file with holes occupies less than its length.
    fn allocated(&self) -> io::Result<u64> {
        self.length()
    }
}

/// Reads a whole file that another program writes, such as a TLS key.
///
/// # Errors
/// Returns an error if the file cannot be read or is larger than `limit` bytes.
pub fn read_small(files: &dyn Files, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let file = files.open(path, Open::Read)?;
    let length = within_limit(file.length()?, limit)?;
    let mut content = vec![0; length as usize];
    let read = file.read_at(&mut content, 0)?;
    // The file may have become shorter while it was read.
    content.truncate(read);
    Ok(content)
}

fn within_limit(length: u64, limit: u64) -> io::Result<u64> {
    if length > limit {
        let text = format!("the file has {length} bytes; the limit is {limit}");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(length)
}

/// An exclusive lock on a directory; released when dropped.
pub trait Lock: Debug + Send + Sync {}

/// Size of the volume that holds a path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// Total size in bytes.
    pub total: u64,
    /// Bytes that an unprivileged process can still use.
    pub free: u64,
    /// Files and directories that it can still create; `u64::MAX` if the file system has no limit on them.
    pub free_inodes: u64,
}

impl Space {
    /// Stands for a volume that cannot be measured, or has no size, as ramfs. Only a write then shows that it is full.
    pub const UNKNOWN: Self = Self { total: u64::MAX, free: u64::MAX, free_inodes: u64::MAX };
}

/// Kind of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A regular file.
    Regular,
    /// A directory.
    Directory,
    /// A device, a pipe or a socket. Opening a pipe may block until another process opens it, too.
    Stream,
}

/// Properties of a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct About {
    /// Its kind. A symbolic link has that of its target.
    pub kind: Kind,
    /// Length in bytes.
    pub bytes: u64,
    /// Time of the last change, in milliseconds since the Unix epoch; 0 if it is unknown.
    pub modified_millis: u64,
}

/// A file system.
pub trait Files: Debug + Send + Sync {
    /// Opens a file.
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>>;
    /// Returns the properties of a file or directory. File systems in memory know only the length of files.
    fn about(&self, path: &Path) -> io::Result<About> {
        let bytes = self.open(path, Open::Read)?.length()?;
        Ok(About { kind: Kind::Regular, bytes, modified_millis: 0 })
    }
    /// Returns the names in a directory, sorted.
    fn list(&self, directory: &Path) -> io::Result<Vec<String>>;
    /// Returns whether a file or directory of this name exists.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Creates a directory and its missing parents.
    fn create_dir_all(&self, directory: &Path) -> io::Result<()>;
    /// Renames a file or directory. A file that already has the new name is replaced.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Gives a file a second name. The file stays until both are removed. Not every file system can do that.
    fn hard_link(&self, _file: &Path, _link: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Returns whether a file has a second name.
    fn is_linked(&self, _file: &Path) -> io::Result<bool> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory with everything in it.
    fn remove_dir_all(&self, directory: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable (fsync of the directory).
    fn sync_dir(&self, directory: &Path) -> io::Result<()>;
    /// Returns the total and the free size of the volume.
    fn space(&self, path: &Path) -> io::Result<Space>;
    /// Pauses before a write that has found the volume full is repeated. No event announces free space.
    #[allow(clippy::disallowed_methods)] // A file system on virtual time replaces it.
    fn wait_for_space(&self) {
        std::thread::sleep(FULL_VOLUME_PAUSE);
    }
    /// Identifies the time since the machine has started; `None` if that is unknown. What a process has written since
    /// then can be read by the next one, synced or not.
    fn machine_start(&self) -> Option<String> {
        None
    }
    /// Takes an exclusive lock on this file and creates it if necessary. Fails with `WouldBlock` if another
    /// process holds the lock.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;
}
