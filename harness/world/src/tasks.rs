//! Blocking work on virtual time: the speed of a disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use setstone_env::files::FULL_VOLUME_PAUSE;
use setstone_env::{Tasks, Work};
use setstone_fakes::simulated_files::SimulatedFiles;

use super::dice::Dice;

/// Maximum duration of one operation on a healthy disk, in microseconds.
pub const STEP_MICROS: u64 = 500;

/// Maximum number of flushes that a step waits for on slow ground. Simulated files are so small that a step syncs many
/// where production syncs one.
const STEP_FLUSHES: u64 = 3;

/// Blocking work, run as tasks. Each step first takes simulated time, as on a disk, so that a crash can
/// happen before it.
#[derive(Clone, Debug)]
pub struct SimulatedTasks {
    /// Maximum duration of a step, in microseconds. The driver changes it.
    pub latency: Arc<AtomicU64>,
    /// Blocks all work.
    pub stuck: Arc<AtomicBool>,
    /// Blocks only the writer of the log.
    pub log_stuck: Arc<AtomicBool>,
    /// Longest time of a flush on this pod's ground, in milliseconds.
    pub flush: u64,
    /// Number of syncs so far.
    pub syncs: Arc<AtomicU64>,
    /// The volume. A step that has written beyond its free space waits until that is paid back.
    pub files: SimulatedFiles,
    pub dice: Dice,
}

impl SimulatedTasks {
    /// Returns the tasks of one pod.
    pub fn new(files: SimulatedFiles, dice: Dice) -> Self {
        let latency = Arc::new(AtomicU64::new(STEP_MICROS));
        Self {
            latency,
            stuck: Arc::default(),
            log_stuck: Arc::default(),
            flush: 0,
            syncs: Arc::default(),
            files,
            dice,
        }
    }

    async fn wait_for_flushes(&self, count: u64) {
        let longest = self.flush * count.min(STEP_FLUSHES);
        if longest > 0 {
            // The virtual time that the flushes take.
            tokio::time::sleep(Duration::from_millis(self.dice.within(longest * 3 / 4, longest))).await;
        }
    }

    /// Runs a step, and then waits for what it has synced. A step cannot wait in its middle.
    async fn run(&self, step: impl FnOnce()) {
        self.take_time().await;
        let before = self.syncs.load(Ordering::Relaxed);
        self.run_with_space(step).await;
        self.wait_for_flushes(self.syncs.load(Ordering::Relaxed) - before).await;
    }

    /// Runs a step, and then waits for the space that it has lacked.
    async fn run_with_space(&self, step: impl FnOnce()) {
        let before = self.files.debt();
        step();
        let has_lacked_space = self.files.debt() > before;
        while has_lacked_space && self.files.debt() > 0 {
            tokio::time::sleep(FULL_VOLUME_PAUSE).await; // Virtual time. Free space wakes no task.
        }
    }

    async fn take_time(&self) {
        let latency = self.latency.load(Ordering::Relaxed);
        // The virtual time that the step takes.
        tokio::time::sleep(Duration::from_micros(self.dice.within(latency / 2, latency))).await;
        wait_while(&self.stuck).await;
    }
}

impl Tasks for SimulatedTasks {
    fn drive(&self, name: &'static str, mut work: Box<dyn Work>) -> BoxFuture<'static, ()> {
        let pace = self.clone();
        let task = tokio::spawn(async move {
            while work.wait().await {
                if name == "log" {
                    // The log acknowledges within its step, so its flush comes first.
                    pace.wait_for_flushes(1).await;
                    pace.take_time().await;
                    wait_while(&pace.log_stuck).await;
                    pace.run_with_space(|| work.step()).await;
                } else {
                    pace.run(|| work.step()).await;
                }
            }
        });
        Box::pin(async move {
            // The task cannot fail on its own, and a crash also drops this waiting future.
            let _ = task.await;
        })
    }

    fn blocking(&self, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let pace = self.clone();
        let task = tokio::spawn(async move { pace.run(job).await });
        Box::pin(async move {
            let _ = task.await;
        })
    }

    fn has_threads(&self) -> bool {
        false
    }
}

async fn wait_while(stuck: &AtomicBool) {
    while stuck.load(Ordering::Relaxed) {
        tokio::time::sleep(Duration::from_millis(5)).await; // Virtual time. The flag wakes no task.
    }
}
