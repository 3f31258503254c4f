//! A snapshot that a peer sends. Its blocks have checksums, so after a crash the valid part is found without
//! further records.

use std::path::{Path, PathBuf};

use super::{
    Result, SnapshotError, SnapshotFile, SnapshotHeader, SnapshotReader, Snapshots, Verified, linked, reader,
};
use crate::engine::received;
use crate::env::files::{File, Open};
use crate::limits;
use crate::sha256::Sha256;

const SUFFIX: &str = ".part";

/// A snapshot that is being received. If it is dropped before `finish_as`, the received part
/// stays on disk, and the transfer can be resumed.
#[derive(Debug)]
pub struct Incoming {
    pub(super) snapshots: Snapshots,
    path: PathBuf,
    file: Box<dyn File>,
    offset: u64,
    length: u64,
    unsynced: usize,
}

/// Returns the file name for a transfer. The peer's id may contain any characters, so it is hashed.
fn name_of(id: &str, length: u64) -> String {
    let digest = Sha256::digest(id.as_bytes());
    format!("{:x}-{length:016x}{SUFFIX}", base16ct::HexDisplay(&digest[..16]))
}

pub(super) fn remove_all_but(snapshots: &Snapshots, kept: Option<&str>) -> Result<()> {
    let directory = &snapshots.incoming;
    let names = snapshots.files.list(directory).map_err(SnapshotError::io(directory))?;
    if !names.iter().any(|name| Some(&**name) == kept) {
        let removed = received::remove_files(&*snapshots.files, directory, 0);
        removed.map_err(|error| linked::unreadable(directory, error))?;
    }
    for name in names {
        if Some(&*name) != kept && name.ends_with(SUFFIX) {
            let path = directory.join(name);
            snapshots.files.remove_file(&path).map_err(SnapshotError::io(&path))?;
        }
    }
    Ok(())
}

/// Fails unless `bytes` at `offset` continue a transfer that has `received` of its `length` bytes.
pub(super) fn check_next(offset: u64, bytes: &[u8], received: u64, length: u64) -> Result<()> {
    if offset == received && offset.checked_add(bytes.len() as u64).is_some_and(|end| end <= length) {
        return Ok(());
    }
    let text = format!("{} bytes at offset {offset}, after {received} of {length} bytes", bytes.len());
    Err(SnapshotError::Invalid(text))
}

pub(super) fn incomplete(received: u64, length: u64) -> SnapshotError {
    SnapshotError::Invalid(format!("only {received} of {length} bytes were received"))
}

/// Syncs the received data. If that fails, the file is removed: the kernel then considers its pages clean, so
/// neither reading them back nor another sync proves anything about the disk.
fn sync(snapshots: &Snapshots, path: &Path, file: &dyn File) -> Result<()> {
    file.sync_data().map_err(|error| {
        // If the file cannot be removed, it cannot be renamed to a snapshot either: both change a directory.
        let removed = snapshots.files.remove_file(path);
        SnapshotError::io(path)(removed.err().unwrap_or(error))
    })
}

impl Incoming {
    pub(super) fn begin(snapshots: Snapshots, id: &str, length: u64) -> Result<Self> {
        let name = name_of(id, length);
        remove_all_but(&snapshots, Some(&name))?;
        let path = snapshots.incoming.join(name);
        let io = SnapshotError::io(&path);
        let files = &snapshots.files;
        let (file, offset) = if files.exists(&path).map_err(&io)? {
            let offset = reader::sound_bytes(files.open(&path, Open::Read).map_err(&io)?).map_err(&io)?;
            let file = files.open(&path, Open::Write).map_err(&io)?;
            file.set_length(offset).map_err(&io)?;
            sync(&snapshots, &path, &*file)?;
            (file, offset.min(length))
        } else {
            let file = files.open(&path, Open::Create).map_err(&io)?;
            files.sync_dir(&snapshots.incoming).map_err(&io)?;
            (file, 0)
        };
        snapshots.check_room_to_receive(length - offset)?;
        Ok(Self { snapshots, path, file, offset, length, unsynced: 0 })
    }

    /// Returns the number of bytes received, which is the offset at which the sender continues.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the total length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Writes bytes at [`offset`](Self::offset). Blocks.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Invalid`] for another offset or data beyond the length; nothing was written
    /// then.
    pub fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        check_next(offset, bytes, self.offset, self.length)?;
        let io = SnapshotError::io(&self.path);
        self.file.write_at(bytes, offset).map_err(&io)?;
        self.offset += bytes.len() as u64;
        self.unsynced += bytes.len();
        if self.unsynced >= limits::SNAPSHOT_SYNC_BYTES {
            sync(&self.snapshots, &self.path, &*self.file)?;
            self.unsynced = 0;
        }
        Ok(())
    }

    /// Verifies the received file, and makes it a durable snapshot like a local one. A damaged file is
    /// removed, so that the peer sends it again from the start. Blocks.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Invalid`] if the transfer is not complete; the received part is kept. If `check` refuses
    /// the header, the file is removed and never becomes a snapshot.
    pub fn finish_as(
        self,
        is_linked: bool,
        check: impl FnOnce(&SnapshotHeader) -> Result<()>,
    ) -> Result<(SnapshotFile, Verified)> {
        if self.offset != self.length {
            return Err(incomplete(self.offset, self.length));
        }
        sync(&self.snapshots, &self.path, &*self.file)?;
        let checked = SnapshotReader::open(&*self.snapshots.files, &self.path)
            .and_then(|reader| check(reader.header()));
        let adopted = checked.and_then(|()| {
            if is_linked {
                self.snapshots.unpack(&self.path, &*self.file)
            } else {
                self.snapshots.adopt(&self.path)
            }
        });
        let is_spent = match &adopted {
            Ok(_) => is_linked,
            Err(error) => !matches!(error, SnapshotError::Io { .. }),
        };
        if is_spent {
            let removed = self.snapshots.files.remove_file(&self.path);
            removed.map_err(SnapshotError::io(&self.path))?;
        }
        adopted
    }
}
