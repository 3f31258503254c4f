//! A snapshot for a client: a file of etcd's format (`backup_file`), cut into pieces, as etcd's clients expect
//! it.
//!
//! The file is encoded as fast as the client takes it. While a chunk is sent, one thread hashes it, and another one
//! encodes the next.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use crate::env::Tasks;
use crate::env::tasks::start_blocking;
use crate::error::Error;
use crate::limits;
use crate::sha256::Sha256;

/// Unit of the length without the digest. etcd's clients check it.
#[cfg(test)]
const SECTOR: usize = 512;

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
    /// The chunks of the file, and then its digest. The lock makes the type `Sync`.
    chunks: Mutex<BoxStream<'static, Result<Bytes, Error>>>,
    /// Length of the file in bytes, with padding.
    length: u64,
    /// Revision of the store in the snapshot.
    revision: i64,
    /// A time at which the store had that revision, or shortly after it.
    pub(crate) taken: tokio::time::Instant,
    /// Number of bytes in the pieces until now.
    sent: u64,
    /// Bytes of a chunk that are not in a piece yet.
    read: Bytes,
    /// Why no further piece comes.
    failure: Option<Error>,
    _turn: Option<OwnedSemaphorePermit>,
}

/// Returns the next bytes of a file; `None` at its end. Blocks.
pub(in crate::raft) type Chunks = Box<dyn FnMut() -> Result<Option<Bytes>, Error> + Send>;

/// A job that runs on another thread.
type Job<T> = BoxFuture<'static, Result<T, Error>>;

fn start<T: Send + 'static>(tasks: &dyn Tasks, job: impl FnOnce() -> T + Send + 'static) -> Job<T> {
    start_blocking(tasks, job).map(|done| done.map_err(|_| Error::Stopped)).boxed()
}

/// Returns the chunks of a file, and then their digest.
fn with_digest(chunks: Chunks, tasks: Arc<dyn Tasks>) -> BoxStream<'static, Result<Bytes, Error>> {
    let encode = |tasks: &dyn Tasks, mut chunks: Chunks| start(tasks, move || (chunks(), chunks));
    let hashing: Job<Sha256> = std::future::ready(Ok(Sha256::new())).boxed();
    let first = Some((encode(&*tasks, chunks), hashing, tasks));
    let stream = futures::stream::try_unfold(first, move |jobs| async move {
        let Some((encoding, hashing, tasks)) = jobs else { return Ok(None) };
        let (chunk, chunks) = encoding.await?;
        let Some(chunk) = chunk? else {
            return Ok(Some((Bytes::copy_from_slice(&hashing.await?.finalize()), None)));
        };
        let encoding = encode(&*tasks, chunks);
        let (mut digest, hashed) = (hashing.await?, chunk.clone());
        let hashing = start(&*tasks, move || {
            digest.update(hashed);
            digest
        });
        Ok(Some((chunk, Some((encoding, hashing, tasks)))))
    });
    stream.boxed()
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
    fn new(
        chunks: BoxStream<'static, Result<Bytes, Error>>,
        length: u64,
        revision: i64,
        turn: Option<OwnedSemaphorePermit>,
    ) -> Self {
        Self {
            chunks: Mutex::new(chunks.fuse().boxed()),
            length,
            revision,
            taken: tokio::time::Instant::now(),
            sent: 0,
            read: Bytes::new(),
            failure: None,
            _turn: turn,
        }
    }

    /// Makes a backup of a file of `length` bytes, which are whole sectors. `turn` is dropped with it, and lets the next
    /// client fetch one.
    pub(in crate::raft) fn of_chunks(
        chunks: Chunks,
        length: u64,
        tasks: Arc<dyn Tasks>,
        revision: i64,
        turn: Option<OwnedSemaphorePermit>,
    ) -> Self {
        Self::new(with_digest(chunks, tasks), length, revision, turn)
    }

    /// Makes a backup of these bytes.
    #[cfg(test)]
    pub(crate) fn of_bytes(bytes: Bytes, revision: i64) -> Self {
        let mut padded = Vec::from(bytes);
        padded.resize(padded.len().next_multiple_of(SECTOR), 0);
        let (length, digest) = (padded.len() as u64, Sha256::digest(&padded).to_vec());
        Self::new(
            futures::stream::iter([Ok(padded.into()), Ok(digest.into())]).boxed(),
            length,
            revision,
            None,
        )
    }

    /// Revision of the store in the snapshot.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Number of bytes in all pieces, without the digest.
    pub fn padded(&self) -> u64 {
        self.length
    }

    /// Returns the next piece. The last one is the SHA-256 digest of all pieces before; `None` after it.
    ///
    /// # Errors
    /// If the store cannot be read, or if the member has taken the snapshot back: for lack of room, or because the caller
    /// has paused for too long. Every later call returns the same error.
    pub async fn next(&mut self) -> Result<Option<Piece>, Error> {
        while self.read.is_empty() {
            self.failure.clone().map_or(Ok(()), Err)?;
            match self.chunks.get_mut().next().await {
                Some(Ok(chunk)) => self.read = chunk,
                Some(Err(error)) => self.failure = Some(error),
                None => return Ok(None),
            }
        }
        let blob = self.read.split_to(self.read.len().min(limits::SNAPSHOT_PIECE_BYTES));
        self.sent += blob.len() as u64;
        Ok(Some(Piece { blob, remaining: self.length.saturating_sub(self.sent) }))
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
    async fn a_file_that_fails_gets_no_digest_and_never_looks_complete() {
        let mut results = [Ok(Some(Bytes::from(vec![1; 512]))), Err(Error::TimedOut)].into_iter();
        let chunks = Box::new(move || results.next().unwrap_or(Ok(None)));
        let mut backup = Backup::of_chunks(chunks, 512, Arc::new(crate::env::tasks::Threads), 1, None);
        assert_eq!(backup.next().await.unwrap().unwrap().remaining, 0);
        assert_eq!([backup.next().await, backup.next().await], [Err(Error::TimedOut), Err(Error::TimedOut)]);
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
