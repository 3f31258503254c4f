//! Adapter between openraft and the applied state. It waits for the local disk before it applies an entry,
//! because openraft hands over an entry as soon as a majority has it, which may be before this member has
//! synced it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftStateMachine};
use tokio::sync::watch;

use super::stop_switch::StopSwitch;
use crate::env::tasks::OneThread;
use crate::env::workers;
use crate::error::Error;
use crate::metrics::Metrics;
use crate::raft::entry_times::EntryTimes;
use crate::raft::machine::Machine;
use crate::raft::snapshot::{self, Builder, SnapshotFile};
use crate::raft::types::{Entry, LogId, Replies, SnapshotMeta, StoredMembership, TypeConfig};
use crate::storage::Log;

/// Time between two checks for a failed log, while an entry waits to become durable.
const FAILURE_INTERVAL: Duration = Duration::from_millis(500);

/// Time above which the application of an entry counts as slow: the default of etcd's flag
/// `--warning-apply-duration`.
const SLOW_APPLY: Duration = Duration::from_millis(100);

/// The applied state, with the interfaces that openraft needs.
#[derive(Clone)]
pub struct StateMachine {
    pub(crate) machine: Arc<Machine>,
    pub(crate) snapshots: Arc<snapshot::Store>,
    pub(crate) switch: StopSwitch,
    log: Log,
    /// Index of the last entry that the local log has on disk.
    durable: watch::Receiver<u64>,
    metrics: Metrics,
    times: EntryTimes,
    /// The thread on which an embedded member applies requests, so that the key index lies in one arena of glibc. A
    /// worker changes its thread whenever it blocks, and would leave each arena with as many gaps as the index has bytes.
    home: Option<OneThread>,
}

impl StateMachine {
    /// `log` must be the log that openraft writes to.
    pub fn new(machine: Arc<Machine>, snapshots: Arc<snapshot::Store>, log: &Log, metrics: Metrics) -> Self {
        Self {
            home: workers::is_embedded().then(|| OneThread::start(&**snapshots.tasks())),
            machine,
            snapshots,
            switch: StopSwitch::default(),
            log: log.clone(),
            durable: log.durable(),
            metrics,
            times: EntryTimes::default(),
        }
    }

    /// Notes in `times` when entries are applied.
    pub(crate) fn noting(mut self, times: EntryTimes) -> Self {
        self.times = times;
        self
    }

    /// Lets `switch` end the changes to the state.
    pub(crate) fn stopped_by(mut self, switch: StopSwitch) -> Self {
        self.switch = switch;
        self
    }

    /// Replaces the durable index of the log.
    #[cfg(test)]
    pub(crate) fn with_durable(mut self, durable: watch::Receiver<u64>) -> Self {
        self.durable = durable;
        self
    }

    /// Applies one entry, after this member has it on disk. The replies have a meaning if it `has_proposed` the entry.
    pub(crate) async fn apply_entry(&mut self, entry: &Entry, has_proposed: bool) -> io::Result<Replies> {
        self.wait_durable(entry.log_id.index).await?;
        let started = tokio::time::Instant::now();
        let (tasks, home) = (&**self.snapshots.tasks(), self.home.as_ref());
        let replies = self.machine.apply_in_task(entry, has_proposed, tasks, home).await?;
        let applied = tokio::time::Instant::now();
        self.times.applied(entry.log_id.index, started, applied);
        let took = applied.saturating_duration_since(started);
        self.metrics.apply_seconds.observe(took.as_secs_f64());
        if took > SLOW_APPLY {
            self.metrics.store.slow_applies.inc();
        }
        Ok(replies)
    }

    async fn wait_durable(&mut self, index: u64) -> io::Result<()> {
        loop {
            let durable = self.durable.wait_for(|durable| *durable >= index);
            match tokio::time::timeout(FAILURE_INTERVAL, durable).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(_)) => {
                    return Err(io::Error::other("the log was closed before the entry was durable"));
                }
                // A failed log does not notify this channel.
                Err(_) => {
                    if let Some(reason) = self.log.failed() {
                        return Err(io::Error::other(reason));
                    }
                }
            }
        }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.machine.applied(), self.machine.applied_membership()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((item, _applying)) = self.switch.next(&mut entries).await {
            let (entry, responder) = item?;
            let replies = self.apply_entry(&entry, responder.is_some()).await?;
            if let Some(responder) = responder {
                responder.send(replies);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Builder> {
        // The stop may have ended an installation in its middle.
        if self.switch.is_stopped() { None } else { Some(self.get_snapshot_builder().await) }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder::new(self.machine.pin(), self.snapshots.clone())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        let installed = self.snapshots.install(&self.machine, meta, snapshot).await;
        // A stop does not wait for it. The close of the engine ends it, and the next start repeats it.
        if self.switch.is_stopped() { Ok(()) } else { installed }
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>>> {
        Ok(self.snapshots.newest())
    }
}

/// Waits until this member has applied the entry `index`.
pub(crate) async fn wait_applied(machine: &Machine, index: u64) -> Result<(), Error> {
    machine
        .watch_applied()
        .wait_for(|applied| applied.as_ref().is_some_and(|id| id.index >= index))
        .await
        .map(|_| ())
        .map_err(|_| Error::Storage("the state machine is gone".into()))
}
