//! A snapshot of a store as the client receives it: parts, followed by a digest of all of them.

use bytes::Bytes;
use ring::digest::{Context, SHA256};
use tonic::Streaming;

use crate::client::Short;
use crate::client::connection::failure::{self, Kind};
use crate::error::Error;
use crate::limits;
use crate::proto::etcdserverpb::SnapshotResponse;

/// The length without the digest is a multiple of this, as etcd's clients require.
const SECTOR: u64 = 512;
/// Size of the digest in bytes.
const DIGEST: usize = 32;

/// A snapshot that is being downloaded. [`Client::snapshot`](crate::client::Client::snapshot) returns one.
///
/// The last 32 bytes are the SHA-256 digest of all bytes before them. Trust the content only after
/// [`Snapshot::next`] has returned `Ok(None)`, which means that the digest is correct. An interrupted
/// download cannot be resumed, because the store has changed since; start a new one.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use std::io::Write;
/// use setstone::client::{Client, Options, Remote};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let store = Remote::new("127.0.0.1:2379", &Options::default())?;
/// let mut snapshot = store.snapshot().await?.value;
/// let mut file = std::fs::File::create("backup.db")?;
/// while let Some(bytes) = snapshot.next().await? {
///     file.write_all(&bytes)?;
/// }
/// file.sync_all()?;
/// # Ok(())
/// # }
/// ```
pub struct Snapshot {
    source: Source,
    /// First message of the stream, until it is delivered.
    first: Option<SnapshotResponse>,
    version: String,
    received: u64,
    remaining: u64,
    digest: Context,
    /// Last part that was delivered. It is not in `digest` yet, because it may be the digest itself.
    last: Bytes,
    ended: bool,
}

enum Source {
    Remote(Box<Streaming<SnapshotResponse>>, String),
    Embedded(Box<dyn SnapshotPieces>),
}

/// Pieces of a snapshot of the store in this process.
pub trait SnapshotPieces: Send + Sync {
    /// Returns the next piece and the number of bytes after it, without the digest. The digest is the last piece.
    fn next_piece(&mut self) -> Short<'_, Option<(Bytes, u64)>>;
}

/// Creates a snapshot of the store in this process. `length` is the number of bytes without the digest.
pub fn embedded_snapshot(pieces: impl SnapshotPieces + 'static, length: u64) -> Snapshot {
    Snapshot::of(Source::Embedded(Box::new(pieces)), String::new(), length)
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot")
            .field("version", &self.version)
            .field("received", &self.received)
            .field("remaining", &self.remaining)
            .finish_non_exhaustive()
    }
}

impl Snapshot {
    /// Creates a snapshot from an open stream. `first` is its first message; `from` is the endpoint for error
    /// messages.
    pub(crate) fn remote(stream: Streaming<SnapshotResponse>, first: SnapshotResponse, from: &str) -> Self {
        let source = Source::Remote(Box::new(stream), from.to_owned());
        let (version, remaining) = (first.version.clone(), first.remaining_bytes + first.blob.len() as u64);
        Self { first: Some(first), ..Self::of(source, version, remaining) }
    }

    fn of(source: Source, version: String, remaining: u64) -> Self {
        Self {
            source,
            first: None,
            version,
            received: 0,
            remaining,
            digest: Context::new(&SHA256),
            last: Bytes::new(),
            ended: false,
        }
    }

    /// Returns the version of the storage format, or an empty string if the member does not report it or is
    /// in this process.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// Returns the number of bytes delivered so far.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Returns the number of bytes still to come, without the digest.
    pub fn remaining(&self) -> u64 {
        self.remaining
    }

    /// Returns the next bytes, or `None` when the snapshot is complete and its digest is correct.
    ///
    /// # Errors
    /// The cause of an interruption, or [`Error::Storage`] if the digest is wrong.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if self.ended {
            return Ok(None);
        }
        let Some((blob, remaining)) = self.piece().await? else {
            self.ended = true;
            return self.check().map(|()| None);
        };
        self.digest.update(&std::mem::replace(&mut self.last, blob.clone()));
        self.received += blob.len() as u64;
        self.remaining = remaining;
        Ok(Some(blob))
    }

    async fn piece(&mut self) -> Result<Option<(Bytes, u64)>, Error> {
        if let Some(first) = self.first.take() {
            return Ok(Some((first.blob, first.remaining_bytes)));
        }
        match &mut self.source {
            Source::Embedded(pieces) => pieces.next_piece().await,
            Source::Remote(stream, from) => {
                let message = tokio::time::timeout(limits::SNAPSHOT_CLIENT_TIMEOUT, stream.message()).await;
                match message {
                    Ok(Ok(message)) => Ok(message.map(|message| (message.blob, message.remaining_bytes))),
                    Ok(Err(status)) => Err(failure::from_status(&status, Kind::Read, from)),
                    Err(_) => Err(failure::timed_out(Kind::Read)),
                }
            }
        }
    }

    fn check(&self) -> Result<(), Error> {
        let digest = self.digest.clone().finish();
        let content = self.received.saturating_sub(DIGEST as u64);
        if self.last != digest.as_ref() || !content.is_multiple_of(SECTOR) {
            let text = format!(
                "the digest does not match the {content} bytes received; download the snapshot again"
            );
            return Err(Error::Storage(text));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Empty;

    impl SnapshotPieces for Empty {
        fn next_piece(&mut self) -> Short<'_, Option<(Bytes, u64)>> {
            Box::pin(std::future::ready(Ok(None)))
        }
    }

    #[test]
    fn another_digest_is_refused() {
        let mut snapshot = embedded_snapshot(Empty, 0);
        assert!(snapshot.check().is_err(), "nothing came");
        snapshot.last = Bytes::copy_from_slice(ring::digest::digest(&SHA256, b"").as_ref());
        snapshot.received = 32;
        assert!(snapshot.check().is_ok());
        snapshot.received = 33;
        assert!(snapshot.check().is_err(), "not a multiple of a sector");
        snapshot.received = 32;
        snapshot.last = Bytes::from_static(&[0; 32]);
        assert!(snapshot.check().is_err());
    }
}
