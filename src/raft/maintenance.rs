//! Maintenance of this member's store at a client's request: hashes and defragmentation.

use std::time::Duration;

use tokio::time::Instant;

use super::handle::Consensus;
use super::store::StoreHash;
use crate::env::run_blocking;
use crate::error::Error;
use crate::identity::NodeId;
use crate::mvcc::command::Refusal;
use crate::mvcc::{HashForm, layout};
use crate::storage::engine::EngineError;

/// Longest time for which a defragmentation waits for compaction. etcdctl gives the whole call 5 s by default.
const COMPACTION_PATIENCE: Duration = Duration::from_secs(2);

impl Consensus {
    /// Returns a checksum of everything that clients have stored in the local state, and its revision.
    pub(super) async fn hash_all(&self) -> Result<(u32, i64), Error> {
        let pin = self.inner.machine.pin_for_backup()?;
        let hash = move || {
            let mut crc = 0;
            let visited = pin.visit_verified(&mut |key, value| {
                if layout::is_content(key) {
                    crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, key), value);
                }
                Ok(())
            });
            visited.map(|()| (crc, pin.revision)).map_err(|error| error.of_whole_read())
        };
        let started = Instant::now();
        let hash = self.blocking(hash).await?;
        self.inner.metrics.store.hash_seconds.observe(started.elapsed().as_secs_f64());
        hash
    }

    /// Hashes the local state at a revision, in the form that members compare; 0 means the newest.
    pub(crate) async fn hash_for_members(&self, revision: i64) -> Result<StoreHash, Error> {
        self.inner.machine.hash(revision, HashForm::Members).await
    }

    /// Returns the time of day of another member, in milliseconds since the Unix epoch; `None` if it does not tell.
    pub(crate) async fn time_of(&self, member: NodeId) -> Option<u64> {
        self.inner.peers.time_of(member).await
    }

    /// Asks another member for the hash of its store, as [`Self::hash_for_members`].
    pub(crate) async fn hash_of(&self, member: NodeId, revision: i64) -> Result<StoreHash, Error> {
        let limit = crate::limits::CORRUPT_CHECK_TIMEOUT + self.slowest_pass();
        let hash = tokio::time::timeout(limit, self.inner.peers.hash(member, revision, limit)).await;
        hash.unwrap_or(Err(Error::TimedOut))
    }

    /// Defragments the engine. Clients compact first, so a compaction that has paused for writes may catch up.
    pub(crate) async fn defragment(&self) -> Result<(), Error> {
        let machine = &self.inner.machine;
        let compacted = machine.figures().compacted;
        machine.hurry_compaction(compacted);
        let _ = tokio::time::timeout(COMPACTION_PATIENCE, machine.wait_compacted_on_disk(compacted)).await;
        self.defragment_engine().await
    }

    /// Rewrites the engine's files without dead data. Reads and writes continue.
    pub(super) async fn defragment_engine(&self) -> Result<(), Error> {
        // Before the engine writes its buffered changes, for which it would take from the reserve.
        self.snapshots().files().check_room(0).map_err(|_| Refusal::NoSpace)?;
        let (engine, metrics) = (self.inner.machine.engine().clone(), self.inner.metrics.store.clone());
        let defragment = move || {
            metrics.defragmenting.inc();
            let started = Instant::now();
            let done = engine.defragment();
            metrics.defragment_seconds.observe(started.elapsed().as_secs_f64());
            metrics.defragmenting.dec();
            done
        };
        let done = self.blocking(defragment).await?;
        self.inner.room.forget_size();
        // Also after an error: some of the files may have been rewritten.
        self.inner.snapshots.note_defragmentation();
        done.map_err(|error| match error {
            EngineError::Closed => Error::Stopped,
            EngineError::Io(error) if error.kind() == std::io::ErrorKind::StorageFull => {
                Refusal::NoSpace.into()
            }
            error => Error::Storage(error.to_string()),
        })
    }

    /// Runs a job that may block.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let tasks = self.inner.snapshots.tasks().clone();
        run_blocking(&*tasks, job).await.map_err(|error| Error::Storage(error.to_string()))
    }
}
