//! Files, devices, pipes, and standard input and output. All calls block.

use std::fmt;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::partial::{self, Claim};
use super::{Found, Listing};
use crate::env::Files;
use crate::env::files::{About, File, Kind, Open};
use crate::env::random::SystemRandom;
use crate::env::{Random as _, real_files};
use crate::limits;

/// Number of bytes of a backup between two fsyncs. A log on the same disk waits for each: 28 ms at 150 MB/s.
const BACKUP_SYNC_BYTES: u64 = limits::SNAPSHOT_SYNC_BYTES as u64;

/// Returns the directory that contains this file.
fn parent_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// Destination of a backup.
pub(super) enum Output {
    /// Standard output, a device or a pipe.
    Stream(Box<dyn Write + Send>),
    File(PartialFile),
}

impl Output {
    pub(super) fn standard() -> Self {
        Self::Stream(Box::new(io::stdout()))
    }

    pub(super) fn create(files: &Arc<dyn Files>, path: &Path) -> io::Result<Self> {
        match files.about(path).map(|about| about.kind) {
            Ok(Kind::Stream) => Ok(Self::Stream(real_files::write_stream(path)?)),
            Ok(Kind::Directory) => Err(io::Error::new(
                io::ErrorKind::IsADirectory,
                "this is a directory; add the name of a file",
            )),
            Ok(Kind::Regular) | Err(_) => PartialFile::create(files, path).map(Self::File),
        }
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Stream(stream) => stream.write_all(bytes),
            Self::File(file) => file.write(bytes),
        }
    }

    pub(super) fn finish(self) -> io::Result<()> {
        match self {
            Self::Stream(mut stream) => stream.flush(),
            Self::File(file) => file.finish(),
        }
    }
}

/// File that does not have its final name yet. Dropping it removes the file.
pub(super) struct PartialFile {
    files: Arc<dyn Files>,
    path: PathBuf,
    partial: PathBuf,
    file: Box<dyn File>,
    written: u64,
    synced: u64,
    is_finished: bool,
    /// Released after the file was renamed or removed. A file with a unique name needs none.
    _claim: Option<Claim>,
}

impl fmt::Debug for PartialFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartialFile").field("path", &self.path).finish_non_exhaustive()
    }
}

impl PartialFile {
    fn create(files: &Arc<dyn Files>, path: &Path) -> io::Result<Self> {
        let claim = Claim::take(files, path)?;
        let file = Self::create_as(files, path, partial::of(path), Some(claim))?;
        if let Some(name) = path.file_name().and_then(|name| name.to_str())
            && let Err(error) = partial::sweep(files, parent_of(path), name)
        {
            tracing::debug!(%error, "cannot look for the incomplete files of killed writers");
        }
        Ok(file)
    }

    fn create_as(
        files: &Arc<dyn Files>,
        path: &Path,
        partial: PathBuf,
        claim: Option<Claim>,
    ) -> io::Result<Self> {
        let file = files.open(&partial, Open::Create)?;
        let files = files.clone();
        Ok(Self {
            files,
            path: path.to_owned(),
            partial,
            file,
            written: 0,
            synced: 0,
            is_finished: false,
            _claim: claim,
        })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(bytes, self.written)?;
        self.written += bytes.len() as u64;
        if self.written - self.synced >= BACKUP_SYNC_BYTES {
            self.file.sync_data()?;
            self.synced = self.written;
        }
        Ok(())
    }

    /// Syncs the file, and renames it durably.
    fn finish(mut self) -> io::Result<()> {
        self.file.sync_data()?;
        self.files.rename(&self.partial, &self.path)?;
        self.is_finished = true;
        self.files.sync_dir(parent_of(&self.path))
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        if !self.is_finished {
            // If this fails, the next backup of the same name removes the file.
            let _ = self.files.remove_file(&self.partial);
        }
    }
}

/// Writes a whole file durably, and creates missing directories.
pub(super) fn put(files: &Arc<dyn Files>, path: &Path, bytes: &[u8]) -> io::Result<()> {
    create_directory(&**files, parent_of(path))?;
    let mut file = PartialFile::create_as(files, path, partial::unique(path), None)?;
    file.write(bytes)?;
    file.finish()
}

/// Creates a directory and its missing parents durably.
fn create_directory(files: &dyn Files, directory: &Path) -> io::Result<()> {
    let mut missing = Vec::new();
    for above in directory.ancestors().filter(|above| !above.as_os_str().is_empty()) {
        if files.exists(above)? {
            break;
        }
        missing.push(above);
    }
    for directory in missing.into_iter().rev() {
        files.create_dir_all(directory)?;
        files.sync_dir(parent_of(directory))?;
    }
    Ok(())
}

/// Source of a backup.
pub(super) enum Input {
    /// Standard input, a device or a pipe.
    Stream(Box<dyn Read + Send>),
    File {
        file: Box<dyn File>,
        offset: u64,
    },
}

impl Input {
    pub(super) fn standard() -> Self {
        Self::Stream(Box::new(io::stdin()))
    }

    pub(super) fn open(files: &dyn Files, path: &Path) -> io::Result<Self> {
        match open_regular(files, path)? {
            Some(file) => Ok(Self::File { file, offset: 0 }),
            None => Ok(Self::Stream(real_files::read_stream(path)?)),
        }
    }

    /// Returns the next bytes; none at the end.
    pub(super) fn next(&mut self) -> io::Result<Bytes> {
        let mut buffer = vec![0; limits::BACKUP_WRITE_BYTES];
        let count = match self {
            Self::Stream(stream) => loop {
                match stream.read(&mut buffer) {
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    read => break read?,
                }
            },
            Self::File { file, offset } => {
                let count = file.read_at(&mut buffer, *offset)?;
                *offset += count as u64;
                count
            }
        };
        buffer.truncate(count);
        Ok(buffer.into())
    }
}

/// Opens a regular file for reading; `None` for a device or a pipe.
pub(super) fn open_regular(files: &dyn Files, path: &Path) -> io::Result<Option<Box<dyn File>>> {
    match files.about(path)?.kind {
        Kind::Regular => files.open(path, Open::Read).map(Some),
        Kind::Stream => Ok(None),
        Kind::Directory => {
            let text = "this is a directory; `setstone snapshot list` shows its backups";
            Err(io::Error::new(io::ErrorKind::IsADirectory, text))
        }
    }
}

/// Creates a file in `directory` that has no name, and disappears when it is closed.
pub(super) fn unnamed(files: &dyn Files, directory: &Path) -> io::Result<Box<dyn File>> {
    let path = directory.join(format!("setstone-{:016x}.tmp", SystemRandom.next_u64()));
    let file = files.open(&path, Open::Create)?;
    files.remove_file(&path)?;
    Ok(file)
}

/// Turns the error that a file does not exist into the default value.
pub(super) fn or_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        other => other,
    }
}

/// Like [`Files::about`], also for the directories of a file system in memory.
fn about(files: &dyn Files, path: &Path) -> io::Result<About> {
    match files.about(path) {
        Err(error) if error.kind() == io::ErrorKind::IsADirectory => {
            Ok(About { kind: Kind::Directory, bytes: 0, modified_millis: 0 })
        }
        other => other,
    }
}

pub(super) fn is_directory(files: &dyn Files, path: &Path) -> io::Result<bool> {
    Ok(about(files, path)?.kind == Kind::Directory)
}

/// Returns the complete regular files and the subdirectories whose names sort after `after`.
pub(super) fn list(files: &dyn Files, directory: &Path, after: &str) -> io::Result<Listing> {
    let mut listing = Listing::default();
    let is_wanted = |name: &String| name.as_str() > after && !name.ends_with(partial::SUFFIX);
    for name in files.list(directory)?.into_iter().filter(is_wanted) {
        match about(files, &directory.join(&name)) {
            Ok(About { kind: Kind::Regular, bytes, modified_millis }) => {
                listing.files.push(Found { name, bytes, modified_millis });
            }
            Ok(About { kind: Kind::Directory, .. }) => listing.folders.push(name),
            Ok(About { kind: Kind::Stream, .. }) => {}
            // It was removed meanwhile, or is a link to nothing.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(io::Error::new(error.kind(), format!("{name}: {error}"))),
        }
    }
    Ok(listing)
}

/// Removes the files of a directory from the last name to the first, and then the directory if it has no others.
pub(super) fn remove_folder(files: &dyn Files, directory: &Path) -> io::Result<()> {
    let listing = list(files, directory, "")?;
    for found in listing.files.iter().rev() {
        or_missing(files.remove_file(&directory.join(&found.name)))?;
    }
    if listing.folders.is_empty() { files.remove_dir_all(directory) } else { Ok(()) }
}
