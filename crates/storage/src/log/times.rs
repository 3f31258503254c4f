//! How long the disk takes for the writes of the log.

use std::time::Duration;

use tokio::time::Instant;

use crate::limits;

/// Rate at which a disk may write a large entry without counting as slow, in bytes per second. At this rate the
/// largest entry takes about as long as a client waits.
const PEER_BYTES_PER_SECOND: u64 = 12 << 20;

/// Durations of the running write and of the last ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskTimes {
    /// Time for which the running write has waited; zero if there is none.
    pub pending: Duration,
    /// Durations of the last writes with their syncs, the newest first.
    pub recent: [Duration; limits::SYNCS_JUDGED],
    /// Whether a write has ended since the start. Until then, `recent` says nothing.
    pub is_measured: bool,
}

/// Measures the writer.
#[derive(Debug, Default)]
pub(super) struct Stopwatch {
    /// When the writer last made progress; `None` while it has nothing to do.
    since: Option<Instant>,
    recent: [Duration; limits::SYNCS_JUDGED],
    is_measured: bool,
}

impl Stopwatch {
    /// Notes that the writer begins an operation on the disk, with this many bytes in its queue. A sound disk needs time
    /// for a large entry, and that time does not count.
    pub(super) fn start(&mut self, queued_bytes: usize) {
        let large = queued_bytes.saturating_sub(limits::LOG_WRITE_BYTES) as u64;
        self.since = Some(Instant::now() + Duration::from_millis(large * 1_000 / PEER_BYTES_PER_SECOND));
    }

    /// Notes that a write was synced.
    pub(super) fn synced(&mut self) {
        self.recent.rotate_right(1);
        self.recent[0] = self.times().pending;
        self.is_measured = true;
    }

    /// Notes that the writer has nothing to do.
    pub(super) fn stop(&mut self) {
        self.since = None;
    }

    pub(super) fn times(&self) -> DiskTimes {
        DiskTimes {
            pending: self.since.map_or_default(|since| since.elapsed()),
            recent: self.recent,
            is_measured: self.is_measured,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_large_entry_has_time_for_its_size() {
        let mut watch = Stopwatch::default();
        assert!(!watch.times().is_measured);
        for (bytes, counted) in [(100, Duration::from_secs(2)), (64 << 20, Duration::ZERO)] {
            watch.start(bytes);
            tokio::time::advance(Duration::from_secs(2)).await;
            assert_eq!(watch.times().pending, counted);
            watch.synced();
            watch.stop();
            assert_eq!((watch.times().pending, watch.times().recent[0]), (Duration::ZERO, counted));
            assert!(watch.times().is_measured);
        }
    }
}
