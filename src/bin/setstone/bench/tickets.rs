//! Pace and length of a load: the number of requests, their rate, and the duration.
//!
//! All threads share one [`Tickets`]: one counter to take requests from, and one to count responses.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;

use super::options::Plan;

/// Permission to send one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ticket {
    /// Number of the request, counted from 0.
    pub number: u64,
    /// Time at which to send the request. `None` means at once.
    pub due: Option<Instant>,
}

/// Hands out the tickets of a load.
#[derive(Debug)]
pub(super) struct Tickets {
    start: Instant,
    warmup: Duration,
    duration: Option<Duration>,
    total: Option<u64>,
    seconds_per_request: Option<f64>,
    taken: AtomicU64,
    done: AtomicU64,
    stopped: CancellationToken,
}

impl Tickets {
    /// Returns the tickets of a plan. The time of the load starts now.
    pub fn new(plan: &Plan) -> Self {
        Self {
            start: Instant::now(),
            warmup: plan.warmup,
            duration: plan.duration,
            total: plan.total,
            seconds_per_request: plan.rate.map(|rate| 1.0 / rate),
            taken: AtomicU64::new(0),
            done: AtomicU64::new(0),
            stopped: CancellationToken::new(),
        }
    }

    /// Returns the next ticket, or `None` when the load has ended. `now` is the caller's current time.
    pub fn take(&self, now: Instant) -> Option<Ticket> {
        if self.stopped.is_cancelled() || self.end().is_some_and(|end| now >= end) {
            return None;
        }
        let number = self.taken.fetch_add(1, Ordering::Relaxed);
        if self.total.is_some_and(|total| number >= total) {
            return None;
        }
        let due = self.seconds_per_request.map(|seconds| {
            self.start + Duration::try_from_secs_f64(seconds * number as f64).unwrap_or(Duration::MAX / 4)
        });
        match (due, self.end()) {
            (Some(due), Some(end)) if due >= end => None,
            _ => Some(Ticket { number, due }),
        }
    }

    /// Returns the start of the measurement, after the warm-up.
    pub fn measure_from(&self) -> Instant {
        self.start + self.warmup
    }

    /// Returns the end of the measurement, if the load has a fixed duration.
    pub fn end(&self) -> Option<Instant> {
        self.duration.map(|duration| self.start + self.warmup + duration)
    }

    /// Counts a completed request for the progress bar.
    pub fn count(&self) {
        self.done.fetch_add(1, Ordering::Relaxed);
    }

    /// Ends the load early.
    pub fn stop(&self) {
        self.stopped.cancel();
    }

    /// Returns whether the load was ended early.
    pub fn is_stopped(&self) -> bool {
        self.stopped.is_cancelled()
    }

    /// Waits until the load is ended early.
    pub async fn stopped(&self) {
        self.stopped.cancelled().await;
    }

    /// Returns the progress, in requests or milliseconds depending on the plan, and the requests per second
    /// so far.
    pub fn progress(&self) -> (u64, f64) {
        let elapsed = self.start.elapsed();
        let done = self.done.load(Ordering::Relaxed);
        let rate = done as f64 / elapsed.as_secs_f64().max(1e-9);
        match self.total {
            Some(_) => (done, rate),
            None => (elapsed.saturating_sub(self.warmup).as_millis() as u64, rate),
        }
    }
}
