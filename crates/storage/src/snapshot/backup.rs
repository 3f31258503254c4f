//! Backup files, as etcd's clients save a snapshot: the snapshot, zeros up to a multiple of 512 bytes, and
//! the SHA-256 of all of that.

use std::path::Path;

use super::{Damage, Result, SnapshotError, SnapshotReader};
use crate::env::Files;
use crate::env::files::Open;
use crate::limits;
use crate::sha256::Sha256;

/// Size of the digest at the end, in bytes.
const DIGEST: u64 = 32;
/// The content is padded to a multiple of this size, in bytes.
const SECTOR: u64 = 512;

/// Returns the length of a file without the digest at its end; `None` if its length shows that it has none.
pub fn length_without_digest(length: u64) -> Option<u64> {
    length.checked_sub(DIGEST).filter(|content| content.is_multiple_of(SECTOR) && *content > 0)
}

/// Opens a backup and verifies its digest. Returns a reader and the digest. Reads the whole file once.
///
/// # Errors
/// Returns [`SnapshotError::Damaged`] if the file is truncated or was changed.
pub fn open_backup(files: &dyn Files, path: &Path) -> Result<(SnapshotReader, [u8; 32])> {
    let (_, digest) = verify_digest(files, path)?;
    Ok((open_verified(files, path)?, digest))
}

/// Opens a backup whose digest was verified before.
pub fn open_verified(files: &dyn Files, path: &Path) -> Result<SnapshotReader> {
    let io = SnapshotError::io(path);
    let length = files.open(path, Open::Read).and_then(|file| file.length()).map_err(io)?;
    let mut reader = SnapshotReader::open(files, path)?;
    reader.allow_padding(length_without_digest(length).unwrap_or(length));
    Ok(reader)
}

/// Verifies the digest at the end of a file of any format. Returns the length of the rest, and the digest.
///
/// # Errors
/// Returns [`SnapshotError::Damaged`] if the file is truncated or was changed.
pub fn verify_digest(files: &dyn Files, path: &Path) -> Result<(u64, [u8; 32])> {
    let io = SnapshotError::io(path);
    let file = files.open(path, Open::Read).map_err(&io)?;
    let length = file.length().map_err(&io)?;
    let content = length_without_digest(length)
        .ok_or_else(|| Damage::new(path, length, "the backup is incomplete: its digest is missing"))?;
    let mut digest = Sha256::new();
    let mut buffer = vec![0; limits::SNAPSHOT_CHUNK_BYTES];
    let mut offset = 0;
    while offset < content {
        let wanted = (content - offset).min(buffer.len() as u64) as usize;
        let part = buffer.get_mut(..wanted).unwrap_or_default();
        let count = file.read_at(part, offset).map_err(&io)?;
        if count == 0 {
            return Err(Damage::new(path, offset, "the file ends early").into());
        }
        digest.update(part.get(..count).unwrap_or_default());
        offset += count as u64;
    }
    let mut stored = [0; DIGEST as usize];
    let count = file.read_at(&mut stored, content).map_err(&io)?;
    let found = digest.finalize();
    if count < stored.len() || found != stored {
        return Err(Damage::new(path, content, "the digest does not match the content").into());
    }
    Ok((content, found))
}

/// Returns whether the range contains only zeros and is shorter than a sector.
pub(super) fn is_padding(file: &dyn crate::env::files::File, from: u64, to: u64) -> std::io::Result<bool> {
    let Some(count) = to.checked_sub(from).filter(|count| *count < SECTOR) else { return Ok(false) };
    let mut padding = vec![0; count as usize];
    let read = file.read_at(&mut padding, from)?;
    Ok(read as u64 == count && padding.iter().all(|byte| *byte == 0))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use std::sync::Arc;

    use bytes::Bytes;
    use setstone_fakes::simulated_files::SimulatedFiles;

    use super::*;
    use crate::LogId;
    use crate::identity::ClusterId;
    use crate::snapshot::{SnapshotHeader, Snapshots};

    const PATH: &str = "/saved";

    /// Saves a backup file. Returns the length of its snapshot.
    fn saved(files: &SimulatedFiles) -> u64 {
        let world: Arc<dyn Files> = Arc::new(files.clone());
        let snapshots = Snapshots::open(world, Path::new("/snapshots"), Path::new("/incoming")).unwrap();
        let header = SnapshotHeader {
            cluster: ClusterId(7),
            last: LogId { term: 1, index: 3 },
            revision: 9,
            membership: Bytes::new(),
            membership_id: None,
        };
        let mut writer = snapshots.write(&header).unwrap();
        writer.pair(b"a", b"1").unwrap();
        let raw = writer.finish_unnamed().unwrap();
        assert_eq!(files.list(Path::new("/snapshots")).unwrap(), [] as [String; 0], "the file has no name");
        let mut bytes = raw.read(0, raw.length() as usize).unwrap().to_vec();
        assert_eq!(bytes.len() as u64, raw.length());
        bytes.resize(bytes.len().next_multiple_of(512), 0);
        let digest = Sha256::digest(&bytes);
        bytes.extend_from_slice(&digest);
        let file = files.open(Path::new(PATH), Open::Create).unwrap();
        file.write_at(&bytes, 0).unwrap();
        file.sync_data().unwrap();
        files.sync_dir(Path::new("/")).unwrap();
        raw.length()
    }

    fn read(files: &SimulatedFiles) -> Result<usize> {
        let (mut reader, _) = open_backup(files, Path::new(PATH))?;
        let mut pairs = 0;
        while reader.next_pair()?.is_some() {
            pairs += 1;
        }
        assert_eq!(reader.into_verified()?.header.revision, 9);
        Ok(pairs)
    }

    #[test]
    fn what_was_saved_is_read() {
        let files = SimulatedFiles::new(1);
        saved(&files);
        assert_eq!(read(&files).unwrap(), 1);
    }

    #[test]
    fn every_changed_byte_and_every_missing_one_is_noticed() {
        let files = SimulatedFiles::new(1);
        saved(&files);
        let length = files.open(Path::new(PATH), Open::Read).unwrap().length().unwrap();
        for offset in 0..length {
            let damaged = files.copy();
            damaged.corrupt(Path::new(PATH), offset).unwrap();
            assert!(matches!(read(&damaged), Err(SnapshotError::Damaged(_))), "byte {offset}");
        }
        for cut in [0, 1, 31, 32, 33, 511, 512, length - 1] {
            let file = files.open(Path::new(PATH), Open::Write).unwrap();
            file.set_length(cut).unwrap();
            assert!(matches!(read(&files), Err(SnapshotError::Damaged(_))), "{cut} bytes");
        }
    }

    #[test]
    fn what_follows_the_end_is_zeros_and_nothing_else() {
        let files = SimulatedFiles::new(1);
        let content = saved(&files);
        let file = files.open(Path::new(PATH), Open::Write).unwrap();
        let length = file.length().unwrap() - DIGEST;
        // Write a matching digest, so that only the padding is wrong.
        file.write_at(b"x", content).unwrap();
        let mut bytes = vec![0; length as usize];
        file.read_at(&mut bytes, 0).unwrap();
        file.write_at(&Sha256::digest(&bytes), length).unwrap();
        assert!(matches!(read(&files), Err(SnapshotError::Damaged(_))));
    }
}
