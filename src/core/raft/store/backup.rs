//! A snapshot for a client: a file of etcd's format (`backup_file`), cut into pieces, as etcd's clients expect
//! it.
//!
//! The member first writes the snapshot to a file without a name, and then reads it as fast as the client
//! takes it. So a slow client delays neither compaction nor other members, and costs disk space only. It also
//! means that the first piece can tell how much follows.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use crate::core::env::Tasks;
use crate::core::env::tasks::start_blocking;
use crate::core::error::Error;
use crate::core::limits;
use crate::core::mvcc::command::Refusal;
use crate::core::sha256::Sha256;
use crate::core::storage::snapshot::RawSnapshot;

/// Unit of the length without the digest. etcd's clients check it.
const SECTOR: u64 = 512;

/// One piece of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The bytes.
    pub blob: Bytes,
    /// Number of bytes that follow, without the digest.
    pub remaining: u64,
}

/// A snapshot that a client fetches, piece by piece.
pub struct Backup {
    source: Source,
    /// Length of the snapshot in bytes.
    length: u64,
    /// Revision of the store in the snapshot.
    revision: i64,
    /// When the store had that revision.
    pub(crate) taken: tokio::time::Instant,
    /// Number of bytes in the pieces until now, with padding.
    sent: u64,
    /// Bytes that were read, but are not in a piece yet.
    read: Bytes,
    /// The next chunk. It is read and hashed on another thread while the one before it is sent. The lock makes the
    /// type `Sync`.
    ahead: Mutex<Option<BoxFuture<'static, io::Result<Chunk>>>>,
    /// Digest of all that is in `read` or was sent.
    digest: Sha256,
    finished: bool,
    _turn: Option<OwnedSemaphorePermit>,
}

/// Some bytes, and the digest of all up to their end.
type Chunk = (Bytes, Sha256);

/// Pads the bytes that were read to `length`, and adds them to `digest`. All but `padding` bytes must be there.
fn chunk(read: Bytes, length: usize, padding: usize, mut digest: Sha256) -> io::Result<Chunk> {
    if read.len() + padding != length {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the file of a snapshot ends early"));
    }
    let bytes = if padding == 0 { read } else { [&read[..], &vec![0; padding]].concat().into() };
    digest.update(&bytes);
    Ok((bytes, digest))
}

enum Source {
    File(RawSnapshot, Arc<dyn Tasks>),
    Bytes(Bytes),
}

impl std::fmt::Debug for Backup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backup")
            .field("length", &self.length)
            .field("sent", &self.sent)
            .finish_non_exhaustive()
    }
}

impl Backup {
    fn new(source: Source, length: u64, revision: i64, turn: Option<OwnedSemaphorePermit>) -> Self {
        Self {
            source,
            length,
            revision,
            taken: tokio::time::Instant::now(),
            sent: 0,
            read: Bytes::new(),
            ahead: Mutex::new(None),
            digest: Sha256::new(),
            finished: false,
            _turn: turn,
        }
    }

    /// Makes a backup of a snapshot file. `turn` is dropped with it, and lets the next client fetch one.
    pub(in crate::core::raft) fn of_file(
        file: RawSnapshot,
        tasks: Arc<dyn Tasks>,
        revision: i64,
        turn: impl Into<Option<OwnedSemaphorePermit>>,
    ) -> Self {
        let length = file.length();
        Self::new(Source::File(file, tasks), length, revision, turn.into())
    }

    /// Makes a backup of these bytes, for stores without a disk.
    pub fn of_bytes(bytes: Bytes, revision: i64) -> Self {
        let length = bytes.len() as u64;
        Self::new(Source::Bytes(bytes), length, revision, None)
    }

    /// Revision of the store in the snapshot.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Number of bytes in all pieces, without the digest.
    pub fn padded(&self) -> u64 {
        self.length.next_multiple_of(SECTOR)
    }

    /// Returns the next piece. The last one is the SHA-256 digest of all pieces before; `None` after it.
    ///
    /// # Errors
    /// [`Error::Storage`] if the file cannot be read; [`Refusal::NoSpace`] if the member has discarded it, because
    /// writes needed its room.
    pub async fn next(&mut self) -> Result<Option<Piece>, Error> {
        if self.finished {
            return Ok(None);
        }
        let left = self.padded() - self.sent;
        if left == 0 {
            self.finished = true;
            let digest = self.digest.clone().finalize();
            return Ok(Some(Piece { blob: Bytes::copy_from_slice(&digest), remaining: 0 }));
        }
        if self.read.is_empty() {
            let failed = |error: io::Error| match error.kind() {
                io::ErrorKind::StorageFull => Refusal::NoSpace.into(),
                _ => Error::Storage(error.to_string()),
            };
            let next = self.ahead.get_mut().take().unwrap_or_else(|| self.read_chunk(self.sent));
            (self.read, self.digest) = next.await.map_err(failed)?;
            let end = self.sent + self.read.len() as u64;
            *self.ahead.get_mut() = (end < self.padded()).then(|| self.read_chunk(end));
        }
        let blob = self.read.split_to(self.read.len().min(limits::SNAPSHOT_PIECE_BYTES));
        self.sent += blob.len() as u64;
        Ok(Some(Piece { blob, remaining: self.padded() - self.sent }))
    }

    /// Begins to read the chunk at `offset`, up to which `self.digest` reaches.
    fn read_chunk(&self, offset: u64) -> BoxFuture<'static, io::Result<Chunk>> {
        let end = self.padded().min(offset + limits::SNAPSHOT_CHUNK_BYTES as u64);
        let (length, padding) = ((end - offset) as usize, end.saturating_sub(self.length) as usize);
        let digest = self.digest.clone();
        match &self.source {
            Source::Bytes(bytes) => {
                let read = bytes.slice(offset as usize..end as usize - padding);
                Box::pin(std::future::ready(chunk(read, length, padding, digest)))
            }
            Source::File(file, tasks) => {
                let file = file.clone();
                let job = move || chunk(file.read(offset, length)?, length, padding, digest);
                Box::pin(start_blocking(&**tasks, job).map(Result::flatten))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn pieces(bytes: Bytes) -> Vec<Piece> {
        let mut backup = Backup::of_bytes(bytes, 1);
        let mut pieces = Vec::new();
        while let Some(piece) = backup.next().await.unwrap() {
            pieces.push(piece);
        }
        pieces
    }

    #[tokio::test]
    async fn pieces_are_what_etcds_clients_accept() {
        for length in
            [0, 1, 511, 512, 513, limits::SNAPSHOT_PIECE_BYTES, 3 * limits::SNAPSHOT_CHUNK_BYTES + 77]
        {
            let bytes: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let pieces = pieces(bytes.clone().into()).await;
            let (digest, content) = pieces.split_last().unwrap();
            let whole: Vec<u8> = content.iter().flat_map(|piece| piece.blob.to_vec()).collect();
            assert_eq!(whole.len() % 512, 0, "{length}");
            assert!(whole.len() - length < 512);
            assert_eq!(whole[..length], bytes[..]);
            assert!(whole[length..].iter().all(|byte| *byte == 0));
            let expected = Sha256::digest(&whole);
            assert_eq!((&digest.blob[..], digest.remaining), (&expected[..], 0));
            let mut left = whole.len() as u64;
            for piece in content {
                left -= piece.blob.len() as u64;
                assert_eq!(piece.remaining, left);
                assert!(piece.blob.len() <= limits::SNAPSHOT_PIECE_BYTES);
            }
        }
    }
}
