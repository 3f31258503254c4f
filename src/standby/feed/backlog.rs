//! The portions of a feed that the cluster has not taken yet. The source keeps its history only for seconds, so they wait
//! here while a snapshot is loaded: in memory, and then in temporary files.
//!
//! The limits are 8 MiB in memory, and 8 GiB or a million messages in all.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;

use crate::backups::folder::read_exactly;
use crate::env::files::File;
use crate::error::Error;
use crate::limits::{self, Threshold};
use crate::mvcc::restore::Portion;
use crate::proto::standby::FeedResponse;
use crate::raft::codec;
use crate::standby::sides::local::Local;

/// An encoded message of the feed.
enum Stored {
    Memory(Bytes),
    File(Arc<dyn File>, Range<u64>),
}

/// A message, and its bytes of the limit.
type Waiting = (Stored, OwnedSemaphorePermit);

/// The end that takes messages.
pub(super) struct Writer {
    queue: mpsc::Sender<Waiting>,
    room: Arc<Semaphore>,
    /// The newest file, and its length.
    file: Option<(Arc<dyn File>, u64)>,
    local: Local,
}

/// The end that returns them.
pub(super) struct Reader {
    queue: mpsc::Receiver<Waiting>,
    local: Local,
}

/// What the backlog has for the cluster.
pub(super) enum Next {
    /// Some messages as one portion, and the log index of the source up to which they have everything; 0 for none.
    Portion(Box<Portion>, u64),
    /// Nothing has come for [`limits::STANDBY_LOOK`].
    Idle,
    Ended,
}

pub(super) fn new(local: &Local) -> (Writer, Reader) {
    let (sender, queue) = mpsc::channel(limits::STANDBY_QUEUE_PORTIONS);
    let room = Arc::new(Semaphore::new(limits::STANDBY_QUEUE_BYTES as usize));
    (Writer { queue: sender, room, file: None, local: local.clone() }, Reader { queue, local: local.clone() })
}

fn unusable(error: impl std::fmt::Display) -> Error {
    Error::Invalid(format!("cannot keep the changes of the source: {error}"))
}

impl Writer {
    /// Adds a message. Waits while the backlog is full.
    pub(super) async fn push(&mut self, message: &FeedResponse) -> Result<(), Error> {
        let bytes = message.encode_to_vec();
        let waiting = limits::STANDBY_QUEUE_BYTES - self.room.available_permits() as u64;
        let room = self.room.clone().acquire_many_owned(bytes.len() as u32).await.map_err(unusable)?;
        let stored = if Threshold::StandbyQueueMemory.is_reached_by(waiting as usize) {
            self.append(bytes).await?
        } else {
            self.file = None;
            Stored::Memory(bytes.into())
        };
        self.queue.send((stored, room)).await.map_err(unusable)
    }

    async fn append(&mut self, bytes: Vec<u8>) -> Result<Stored, Error> {
        let (open, spool) = (self.file.take(), self.local.spool.clone());
        let write = move || {
            let (file, start) = match open {
                Some(open) => open,
                None => (Arc::<dyn File>::from(spool.unnamed().map_err(unusable)?), 0),
            };
            file.write_at(&bytes, start).map_err(unusable)?;
            Ok((file, start..start + bytes.len() as u64))
        };
        let (file, place) = self.local.blocking(write).await?;
        let is_full = Threshold::StandbyQueueFile.is_reached_by(place.end as usize);
        self.file = (!is_full).then(|| (file.clone(), place.end));
        Ok(Stored::File(file, place))
    }
}

impl Reader {
    /// Returns whether the feed has ended. Messages may still wait.
    pub(super) fn has_ended(&self) -> bool {
        self.queue.is_closed()
    }

    pub(super) async fn next(&mut self) -> Result<Next, Error> {
        let Ok(mut next) = timeout(limits::STANDBY_LOOK, self.queue.recv()).await else {
            return Ok(Next::Idle);
        };
        if next.is_none() {
            return Ok(Next::Ended);
        }
        let (mut all, mut ended, mut index, mut bytes) = (Portion::default(), BTreeSet::new(), 0, 0);
        while let Some((stored, room)) = next {
            let message = FeedResponse::decode(self.read(stored).await?).map_err(unusable)?;
            (index, bytes) = (message.index.max(index), bytes + room.num_permits());
            add(
                &mut all,
                &mut ended,
                codec::portion_from_wire(message.portion.unwrap_or_default()).map_err(unusable)?,
            );
            let has_room = bytes < limits::RESTORE_PIECE_BYTES
                && all.repeat.changes.len() < Threshold::RestorePieceItems.get();
            next = has_room.then(|| self.queue.try_recv().ok()).flatten();
        }
        all.repeat.ended_leases = ended.into_iter().collect();
        Ok(Next::Portion(all.into(), index))
    }

    async fn read(&self, stored: Stored) -> Result<Bytes, Error> {
        let (file, place) = match stored {
            Stored::Memory(bytes) => return Ok(bytes),
            Stored::File(file, place) => (file, place),
        };
        let read =
            move || read_exactly(&*file, place.start, (place.end - place.start) as usize).map_err(unusable);
        self.local.blocking(read).await
    }
}

/// Adds the next portion of a feed to the earlier ones, whose ended leases are in `ended`.
fn add(all: &mut Portion, ended: &mut BTreeSet<i64>, next: Portion) {
    all.repeat.changes.extend(next.repeat.changes);
    all.repeat.leases.extend(next.repeat.leases);
    for (id, ttl) in next.granted {
        all.granted.insert(id, ttl);
        ended.remove(&id);
    }
    for id in next.repeat.ended_leases {
        all.granted.remove(&id);
        ended.insert(id);
    }
    // Only the first look of a feed has all leases, so no other grant precedes it.
    all.has_all_leases |= next.has_all_leases;
    all.accounts = next.accounts.or(all.accounts.take());
    all.limits = next.limits.or(all.limits.take());
    (all.repeat.compacted, all.handover) = (next.repeat.compacted.max(all.repeat.compacted), next.handover);
}
