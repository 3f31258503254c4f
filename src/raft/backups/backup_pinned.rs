//! A backup that writes nothing to the volume, because it is read from the pinned state.
//!
//! Compaction waits for a pin, and a full volume needs compaction. So a backup that delays it for long loses its pin.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Backups;
use super::backup_file::BackupFile;
use crate::error::Error;
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::command::Refusal;
use crate::raft::machine::{Machine, MachineError};
use crate::raft::snapshot::slowest_pass;
use crate::raft::store::backup::Backup;
use crate::supervisor::Task;

/// Time between two checks whether compaction waits.
const INTERVAL: Duration = Duration::from_secs(1);

impl Backups {
    /// Makes a backup of the present state. `turn` is dropped with it.
    pub(super) async fn make_pinned_backup(&self, turn: OwnedSemaphorePermit) -> Result<Backup, Error> {
        let (machine, cluster) = (self.core.machine().clone(), self.core.mine().cluster);
        let (pin, taken) = (machine.pin_for_backup()?, Instant::now());
        let file = self.core.blocking(move || BackupFile::pinned(cluster, pin)).await?;
        let file = file.map_err(|error| failure(&machine, &error))?;
        let (revision, file, done) = (file.revision(), Arc::new(Mutex::new(file)), CancellationToken::new());
        let reader = Arc::new(Reader {
            member: self.core.stopping().clone(),
            machine: machine.clone(),
            file: Arc::downgrade(&file),
            _done: done.clone().drop_guard(),
        });
        self.core.spawn(Task::Job, async move {
            done.run_until_cancelled(wait_until_in_the_way(&machine)).await;
            drop(file);
        });
        // In steps, so that the work ends if the client gives up.
        let length = loop {
            let reader = reader.clone();
            if let Some(length) = self.core.blocking(move || reader.step(BackupFile::measure)).await?? {
                break length;
            }
        };
        let chunks = Box::new(move || reader.step(BackupFile::next_chunk));
        let mut backup =
            Backup::of_chunks(chunks, length, self.core.snapshots().tasks().clone(), revision, Some(turn));
        backup.taken = taken;
        Ok(backup)
    }
}

/// Returns when the removal of records has waited for as long as a slow backup takes.
async fn wait_until_in_the_way(machine: &Machine) {
    while !machine.figures().is_compacting() && !machine.with_state(State::has_leftovers) {
        sleep(INTERVAL).await;
    }
    sleep(limits::HOLD_PATIENCE + slowest_pass(machine.figures().history_bytes)).await;
}

/// Reads a file that a task of the member owns.
struct Reader {
    /// Cancelled when the member stops.
    member: CancellationToken,
    machine: Arc<Machine>,
    file: Weak<Mutex<BackupFile>>,
    /// Ends that task.
    _done: DropGuard,
}

impl Reader {
    fn step<T>(&self, job: fn(&mut BackupFile) -> Result<T, MachineError>) -> Result<T, Error> {
        let ended = || if self.member.is_cancelled() { Error::Stopped } else { Refusal::NoSpace.into() };
        let file = self.file.upgrade().ok_or_else(ended)?;
        job(&mut file.lock()).map_err(|error| failure(&self.machine, &error))
    }
}

/// Returns the error for the client. The scrub takes over after damage.
fn failure(machine: &Machine, error: &MachineError) -> Error {
    if error.is_damage() {
        tracing::error!(%error, "a backup has found damage");
        machine.suspect_damage();
    }
    error.of_whole_read()
}
