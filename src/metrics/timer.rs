//! A histogram of durations without a lock, for the path of every request.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A histogram of durations. An observation costs two atomic additions.
#[derive(Debug)]
pub struct Timer {
    /// Upper bounds of the buckets, in ascending order.
    bounds: &'static [Duration],
    /// Number of observations in each bucket. The last one holds those above all bounds.
    counts: Box<[AtomicU64]>,
    nanoseconds: AtomicU64,
}

impl Timer {
    /// Creates a histogram with these upper bounds, which must be in ascending order.
    pub fn new(bounds: &'static [Duration]) -> Self {
        let counts = std::iter::repeat_with(AtomicU64::default).take(bounds.len() + 1).collect();
        Self { bounds, counts, nanoseconds: AtomicU64::default() }
    }

    /// Adds an observation.
    pub fn observe(&self, duration: Duration) {
        let bucket = self.bounds.partition_point(|bound| *bound < duration);
        if let Some(count) = self.counts.get(bucket) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        self.nanoseconds.fetch_add(duration.as_nanos() as u64, Ordering::Relaxed);
    }
}

/// The values of one or more timers, as the histogram of a metric.
#[derive(Debug, PartialEq)]
pub(super) struct TimerValues {
    /// Sum of the durations in seconds.
    pub(super) sum: f64,
    /// Number of observations.
    pub(super) count: u64,
    /// Upper bound in seconds and number of observations of each bucket.
    pub(super) buckets: Vec<(f64, u64)>,
}

impl TimerValues {
    /// Adds up `timers`. `bounds` are the bounds of the metric; each must also be a bound of every timer.
    pub(super) fn of(timers: &[&Timer], bounds: &[Duration]) -> Self {
        let mut buckets: Vec<(f64, u64)> = bounds.iter().map(|bound| (bound.as_secs_f64(), 0)).collect();
        buckets.push((f64::INFINITY, 0));
        let mut nanoseconds = 0;
        for timer in timers {
            nanoseconds += timer.nanoseconds.load(Ordering::Relaxed);
            let finer = timer.bounds.iter().copied().chain([Duration::MAX]);
            for (upper, count) in finer.zip(&timer.counts) {
                let bucket = bounds.partition_point(|bound| *bound < upper);
                if let Some((_, sum)) = buckets.get_mut(bucket) {
                    *sum += count.load(Ordering::Relaxed);
                }
            }
        }
        let count = buckets.iter().map(|(_, count)| count).sum();
        Self { sum: Duration::from_nanos(nanoseconds).as_secs_f64(), count, buckets }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FINE: [Duration; 4] = [
        Duration::from_millis(1),
        Duration::from_millis(2),
        Duration::from_millis(5),
        Duration::from_secs(1),
    ];
    const COARSE: [Duration; 2] = [Duration::from_millis(2), Duration::from_secs(1)];

    #[test]
    fn observations_are_in_the_buckets_of_the_metric() {
        let (one, other) = (Timer::new(&FINE), Timer::new(&FINE));
        for millis in [0, 1, 2, 3, 1000] {
            one.observe(Duration::from_millis(millis));
        }
        other.observe(Duration::from_secs(3));
        let reading = TimerValues::of(&[&one, &other], &COARSE);
        assert_eq!(reading.buckets, [(0.002, 3), (1.0, 2), (f64::INFINITY, 1)], "a bound is in its bucket");
        assert_eq!((reading.count, reading.sum), (6, 4.006));
    }
}
