//! The sender's side of a transfer, which outlasts its connections: the held snapshot, and how far the peer has come.

use std::sync::Arc;

use futures::Stream;
use parking_lot::Mutex;
use tonic::Status;

use super::holding::{HeldReader, Hold};
use super::{Store, is_unusable, name, unavailable};
use crate::env::run_blocking;
use crate::limits::Threshold;
use crate::proto::peer::SnapshotChunk;
use crate::storage::snapshot::{Outgoing, SnapshotError};

/// Offsets in a transfer, in bytes. Only a higher one is progress, so a peer that gets the same bytes again and again
/// loses its snapshot.
#[derive(Clone, Copy, Debug, Default)]
struct Reached {
    /// The most that the peer has said that it has.
    confirmed: u64,
    /// The most that was sent since then.
    sent: u64,
}

impl Reached {
    /// Notes where the peer continues, and returns whether that is progress.
    fn confirm(&mut self, offset: u64) -> bool {
        let is_further = offset > self.confirmed;
        if is_further {
            *self = Self { confirmed: offset, sent: offset };
        }
        is_further
    }

    /// Notes the end of a chunk, and returns whether that is progress.
    fn send(&mut self, end: u64) -> bool {
        let is_further = end > self.sent;
        self.sent = self.sent.max(end);
        is_further
    }
}

/// The transfer of one snapshot to one peer. Clones are the same transfer.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    pub(super) hold: Hold,
    reached: Arc<Mutex<Reached>>,
}

/// The snapshot of a transfer, opened for one connection.
pub(super) struct Opened {
    /// Its name between members.
    pub(super) name: String,
    /// Length of the transfer in bytes.
    pub(super) length: u64,
    outgoing: HeldReader<Outgoing>,
}

impl Transfer {
    pub(super) fn new(hold: Hold) -> Self {
        Self { hold, reached: Arc::default() }
    }

    /// Returns whether the peer has got anything.
    pub(super) fn has_begun(&self) -> bool {
        self.reached.lock().sent > 0
    }

    /// Opens the snapshot as it is stored. `sender` is this member.
    pub(super) async fn open(&self, store: &Store, sender: u64) -> Result<Opened, Status> {
        let (snapshots, hold, is_first) = (store.snapshots.clone(), self.hold.clone(), !self.has_begun());
        let open = move || {
            let file = hold.file();
            let open = || snapshots.send(file);
            if is_first { hold.step(open) } else { hold.check().map(|()| open()) }
        };
        let outgoing = self.noting_damage(store, blocking(store, open).await?.map_err(unavailable)?)?;
        let (name, length) = (name::of(sender, self.hold.file(), &outgoing), outgoing.length());
        Ok(Opened { name, length, outgoing: self.hold.attach(outgoing) })
    }

    /// Reads all of the snapshot. `turn` is dropped afterwards.
    pub(super) async fn verify(&self, store: &Store, turn: impl Send + 'static) -> Result<(), Status> {
        let (snapshots, hold) = (store.snapshots.clone(), self.hold.clone());
        let verify = move || {
            let _turn = turn;
            hold.step(|| snapshots.verify(hold.file()))
        };
        self.noting_damage(store, blocking(store, verify).await?.map_err(unavailable)?).map(drop)
    }

    fn noting_damage<T>(&self, store: &Store, read: Result<T, SnapshotError>) -> Result<T, Status> {
        if let Err(error) = &read
            && is_unusable(error)
        {
            store.note_damage(self.hold.file(), error);
        }
        read.map_err(unavailable)
    }

    /// Returns the bytes from `offset` on, up to which the peer has them. If the snapshot cannot be read or the hold ends,
    /// the stream ends early, and the peer notices. Dropping the future stops the work.
    pub(super) async fn chunks(
        &self,
        store: &Store,
        Opened { mut outgoing, .. }: Opened,
        offset: u64,
    ) -> Result<impl Stream<Item = SnapshotChunk> + use<>, Status> {
        let is_further = self.reached.lock().confirm(offset);
        let mut is_behind = offset > 0;
        while is_behind {
            if is_further {
                self.hold.renew();
            }
            let skipped;
            let skip = move || (outgoing.read(|outgoing| outgoing.skip_towards(offset)), outgoing);
            (skipped, outgoing) = blocking(store, skip).await?;
            is_behind = self.noting_damage(store, skipped.map_err(unavailable)?)?;
        }
        let state = (store.tasks.clone(), self.clone(), outgoing);
        Ok(futures::stream::unfold(state, |(tasks, transfer, mut outgoing)| async move {
            let read = move || (outgoing.read(next_chunk), outgoing);
            let (chunk, outgoing) = run_blocking(&*tasks, read).await.ok()?;
            let chunk = chunk.map_err(|ended| ended.to_string()).flatten();
            let chunk =
                chunk.inspect_err(|error| tracing::warn!(error, "a snapshot was not sent to its end"));
            let chunk = chunk.ok().filter(|chunk| !chunk.data.is_empty())?;
            if transfer.reached.lock().send(chunk.offset + chunk.data.len() as u64) {
                transfer.hold.renew();
            }
            Some((chunk, (tasks, transfer, outgoing)))
        }))
    }
}

async fn blocking<T: Send + 'static>(
    store: &Store,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    run_blocking(&*store.tasks, job).await.map_err(unavailable)
}

/// Reads the next chunk; one without data at the end. Blocks.
fn next_chunk(outgoing: &mut Outgoing) -> Result<SnapshotChunk, String> {
    let offset = outgoing.offset();
    let data = outgoing.read(Threshold::SnapshotChunkBytes.get()).map_err(|error| error.to_string())?;
    Threshold::SnapshotChunkBytes.note_crossed_if(|| data.len() == Threshold::SnapshotChunkBytes.get());
    Ok(SnapshotChunk { head: None, offset, data, last: outgoing.offset() >= outgoing.length() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_sent_again_are_progress_only_after_the_peer_has_advanced() {
        let mut reached = Reached::default();
        assert!(!reached.confirm(0) && reached.send(10) && reached.send(20));
        assert!(!reached.confirm(0) && !reached.send(10) && !reached.send(20) && reached.send(30));
        assert!(reached.confirm(10) && reached.send(20));
        assert!(!reached.confirm(10) && !reached.send(20));
    }
}
