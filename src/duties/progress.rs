//! The progress of periodic duties, which must outlast restarts (docs/design/time.md).
//!
//! Periods count the time for which the member has run, by the monotonic clock. Whatever is lost or unknown makes a duty
//! late, and never early.
//!
//! The file `timers` has the past revisions for periodic compaction, which a restore or a recovery discards, and the
//! last runs of compaction by revision and of `--corrupt-check-time`. The scrub keeps its position in the file `scrub`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use setstone_types::crc;
use tokio::time::{Instant, sleep};

use super::volume::Volume;
use crate::env::run_blocking;
use crate::limits;
use crate::proto::disks::Timers;
use crate::raft::{Core, Peers, Reads};
use crate::storage::{read_small_file, replace_file};
use crate::supervisor::{Duty, Task};

/// It also waits this many times as long as the failed round took, which may have read the whole store.
const DUTY_RETRY_REST: u32 = 8;
/// Minimum time between two saves of the timers of duties.
const PROGRESS_SAVE_MIN: Duration = Duration::from_secs(1);
/// Maximum time between two such saves, and so the most that a restart loses.
const PROGRESS_SAVE_MAX: Duration = Duration::from_mins(1);
const FILE: &str = "timers";

impl Volume {
    /// Returns what [`Volume::save`] has written; `None` if that is missing or damaged.
    pub(super) async fn load(&self, name: &str) -> Option<Vec<u8>> {
        let (files, path) = (self.files.clone(), self.directory.join(name));
        let read =
            run_blocking(&*self.tasks, move || read_small_file(&*files, &path, limits::PROGRESS_FILE_BYTES));
        let bytes = read.await.ok()?.ok()?;
        let (body, sum) = bytes.split_last_chunk()?;
        (crc::crc32c(body).to_le_bytes() == *sum).then(|| body.to_vec())
    }

    /// Replaces a file in the data directory.
    pub(super) async fn save(&self, name: &str, body: &[u8]) -> std::io::Result<()> {
        let (files, path) = (self.files.clone(), self.directory.join(name));
        let bytes = [body, &crc::crc32c(body).to_le_bytes()].concat();
        run_blocking(&*self.tasks, move || replace_file(&*files, &path, &bytes)).await?
    }
}

/// Returns the time that has passed between two times of [`Timers`].
pub(super) fn between(earlier: u64, later: u64) -> Duration {
    Duration::from_nanos(later.saturating_sub(earlier))
}

/// The running timers of a member. Clones share them.
#[derive(Clone)]
pub(super) struct Progress {
    timers: Arc<Mutex<Timers>>,
    /// When they were resumed, and their time then.
    resumed: (Instant, u64),
}

impl Progress {
    /// Resumes the timers of this volume, or else those of a peer.
    pub(super) async fn resume(core: &Core, peers: &Peers, reads: &Reads, volume: &Volume) -> Self {
        // An old state would make the samples look like those of another content.
        while reads.barrier().await.is_err() {
            core.duty(Task::Timers).rests(limits::HEARTBEAT);
            sleep(limits::HEARTBEAT).await;
        }
        let cluster_id = core.mine().cluster.0;
        let is_ours = |timers: &Timers| timers.cluster_id == cluster_id;
        let mut found =
            volume.load(FILE).await.and_then(|bytes| Timers::decode(&*bytes).ok()).filter(is_ours);
        if found.is_none() {
            let mut others = core.membership().unwrap_or_default().ids();
            others.remove(&core.id());
            let offered = join_all(others.into_iter().map(|peer| peers.timers_of(peer))).await;
            found = offered.into_iter().flatten().filter(is_ours).max_by_key(|timers| timers.now);
        }
        let timers = found.unwrap_or(Timers { cluster_id, ..Timers::default() });
        Self { resumed: (Instant::now(), timers.now), timers: Arc::new(Mutex::new(timers)) }
    }

    /// Saves the timers until consensus ends.
    pub(super) async fn keep_saving(self, core: &Core, peers: &Peers, volume: Volume) {
        let duty = core.duty(Task::Timers);
        loop {
            let timers = self.timers().clone();
            peers.offer_timers(timers.clone());
            let saved = volume.save(FILE, &timers.encode_to_vec()).await;
            // A short run loses only a small part of its time, too.
            let pause = (self.resumed.0.elapsed() / 16).clamp(PROGRESS_SAVE_MIN, PROGRESS_SAVE_MAX);
            duty.ended(&saved, pause);
            sleep(pause).await;
        }
    }

    /// Returns the timers, with the present time.
    pub(super) fn timers(&self) -> MutexGuard<'_, Timers> {
        let (mut timers, (since, before)) = (self.timers.lock(), self.resumed);
        timers.now = before.saturating_add(since.elapsed().as_nanos() as u64);
        timers
    }

    /// Runs `round` whenever `interval` has passed since the time in the field `last`. A round that has failed, or that a
    /// restart has interrupted, is repeated sooner. A round returns whether it had work.
    pub(super) async fn every<F: Future<Output = Result<bool, String>>>(
        &self,
        interval: Duration,
        last: fn(&mut Timers) -> &mut u64,
        duty: &Duty,
        round: impl Fn() -> F,
    ) {
        let before = *last(&mut self.timers());
        let mut pause = interval.saturating_sub(between(before, self.timers().now));
        duty.rests(pause);
        loop {
            sleep(pause).await;
            let started = Instant::now();
            match round().await {
                Ok(true) => duty.succeeded(interval),
                Ok(false) => duty.rests(interval),
                Err(error) => {
                    duty.failed(&error);
                    let rest = started.elapsed() * DUTY_RETRY_REST;
                    pause = rest.max(limits::DUTY_RETRY).min(interval);
                    // One failure is no problem, however long the pause.
                    duty.begins_step(pause);
                    continue;
                }
            }
            let now = self.timers().now;
            (*last(&mut self.timers()), pause) = (now, interval);
        }
    }
}
