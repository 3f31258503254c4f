//! A backup of a running member. It is read from a held snapshot, so a slow client delays neither compaction nor other
//! members, and keeps only the space that the state has given up since.

use std::sync::Arc;

use tokio::time::{Instant, timeout};

use super::Backups;
use super::backup_file::{BackupFile, Pairs, Source};
use crate::error::Error;
use crate::identity::ClusterId;
use crate::limits;
use crate::mvcc::command::Refusal;
use crate::raft::adapters::state_machine::wait_applied;
use crate::raft::machine::{Machine, MachineError, damaged_store};
use crate::raft::snapshot::{Hold, HoldEnded, Store};
use crate::raft::store::backup::Backup;
use crate::storage::Snapshots;
use crate::storage::engine::SMALL_STATE;
use crate::storage::snapshot::SnapshotFile;

impl Backups {
    /// Makes a backup of the local state for a client.
    pub(crate) async fn backup(&self) -> Result<Backup, Error> {
        let held = timeout(limits::SNAPSHOT_TURN, async {
            let turn = self.turns.clone().acquire_owned().await.map_err(|_| Error::Stopped)?;
            self.catch_up_for_backup().await?;
            Ok::<_, Error>((turn, self.hold_present_state().await?))
        });
        let held = self.core.stopping().run_until_cancelled(held).await.ok_or(Error::Stopped)?;
        let (turn, hold) = held.map_err(|_| Error::TooManyRequests)??;
        let Some(hold) = hold else { return self.make_pinned_backup(turn).await };
        let (taken, cluster) = (Instant::now(), self.core.mine().cluster);
        let (store, machine) = (self.core.snapshots().clone(), self.core.machine().clone());
        let reader = Reader { store, machine, hold };
        let open = move || {
            let file = reader
                .checked(reader.hold.step(|| open(reader.store.files(), reader.hold.file(), cluster)))?;
            Ok::<_, Error>((file.revision(), reader.hold.attach(file), reader))
        };
        let (revision, mut file, mut reader) = self.core.blocking(open).await??;
        // In steps, so that the work ends if the client gives up.
        let length = loop {
            let measured;
            let step = move || (reader.checked(file.step(BackupFile::measure)), file, reader);
            (measured, file, reader) = self.core.blocking(step).await?;
            if let Some(length) = measured? {
                break length;
            }
        };
        let chunks = Box::new(move || reader.checked(file.step(BackupFile::next_chunk)));
        let mut backup =
            Backup::of_chunks(chunks, length, self.core.snapshots().tasks().clone(), revision, Some(turn));
        backup.taken = taken;
        Ok(backup)
    }

    /// Waits until this member has every write that was acknowledged. Without a quorum it cannot know them, and its
    /// state may be the last copy. Fails if it knows them, and does not get them in time.
    async fn catch_up_for_backup(&self) -> Result<(), Error> {
        let index = if self.peers.leader_is_alive() {
            self.reads.read_index_until(Instant::now() + limits::REQUEST_TIMEOUT).await
        } else {
            Err(Error::NoLeader)
        };
        match index {
            Ok(index) => {
                let applied =
                    timeout(limits::REQUEST_TIMEOUT, wait_applied(self.core.machine(), index)).await;
                applied.map_err(|_| Error::TimedOut)?
            }
            Err(error) => {
                tracing::warn!(%error, "a backup has the state of this member, which may lack the newest writes");
                Ok(())
            }
        }
    }

    /// Holds a snapshot with every entry that this member has applied, and has one made if there is none. Returns
    /// `None` if the volume has no room for it.
    async fn hold_present_state(&self) -> Result<Option<Hold>, Error> {
        // A reader may have seen an entry that `Machine::applied` does not show yet.
        let applied = self.core.machine().last_readable_index()?;
        let newest = || self.core.snapshots().hold_newest_with(limits::SNAPSHOT_STALL);
        self.log_keeper.make_snapshot_until(|| newest().filter(|hold| hold.file().id.index >= applied)).await
    }
}

/// What a backup needs to report why it cannot read on.
struct Reader {
    store: Arc<Store>,
    machine: Arc<Machine>,
    hold: Hold,
}

impl Reader {
    /// Returns the result of a step, or the error for the client. The scrub takes over after damage.
    fn checked<T>(&self, step: Result<Result<T, MachineError>, HoldEnded>) -> Result<T, Error> {
        let error = match step {
            Ok(Ok(done)) => return Ok(done),
            Ok(Err(error)) => error,
            Err(HoldEnded::NoRoom) => return Err(Refusal::NoSpace.into()),
            Err(HoldEnded::Idle) => return Err(Error::TimedOut),
            Err(ended @ HoldEnded::Damaged) => return Err(damaged_store(ended)),
        };
        if error.is_damage() {
            tracing::error!(%error, "a backup has found damage");
            if let MachineError::Snapshot(error) = &error {
                self.store.note_damage(self.hold.file(), error);
            }
            self.machine.suspect_damage();
        }
        Err(error.of_whole_read())
    }
}

/// Opens a snapshot as the file of a backup. Blocks.
fn open(snapshots: &Snapshots, file: &SnapshotFile, cluster: ClusterId) -> Result<BackupFile, MachineError> {
    // The small state is at the end. In a linked snapshot, only the list of pages precedes it.
    let mut reader = if file.shares_files() { snapshots.read_linked(file)? } else { snapshots.read(file)? };
    let mut small = Vec::new();
    while let Some(pair) = reader.next_pair()? {
        small.extend(Some(pair).filter(|(key, _)| &key[..] >= SMALL_STATE));
    }
    let (last, revision, snapshots, file) =
        (file.id, reader.header().revision, snapshots.clone(), file.clone());
    let open = move || {
        let mut reader = snapshots.read(&file)?;
        Ok(Box::new(std::iter::from_fn(move || reader.next_pair().map_err(Into::into).transpose())) as Pairs)
    };
    BackupFile::new(Source { cluster, last, revision, small, open: Box::new(open) })
}
