//! Which renewals of leases wait for others, so that they share the messages between members. Pure.
//!
//! A renewal waits only if its stream shows that neither the client nor the lease is in a hurry. The first renewal of a
//! stream never waits, and neither does a client that renews many leases one after the other.

use std::time::Duration;

use tokio::time::Instant;

use crate::limits;

/// Maximum time for which a renewal of a lease waits for others.
const RENEWAL_GATHERING: Duration = Duration::from_millis(100);
/// Minimum time since the last renewal of a stream, for the next one to wait. So waiting slows no client by more than a tenth.
const GATHERED_RENEWAL_PAUSE: Duration = Duration::from_secs(1);
/// Minimum time that a lease has left, for its renewal to wait: the time that a peer has for an answer.
const GATHERED_RENEWAL_MARGIN: Duration = limits::PEER_ANSWER_TIMEOUT;

/// The last renewal that a stream was granted.
#[derive(Clone, Copy, Debug)]
pub(in crate::api) struct Renewed {
    pub(in crate::api) id: i64,
    /// A moment before the leader started the lease's timer again.
    pub(in crate::api) asked: Instant,
    /// Time to live in seconds; 0 if the lease does not exist.
    pub(in crate::api) ttl: i64,
}

/// Returns until when a renewal of the lease `id` waits. The moments are the same for all streams that count from `start`.
pub(super) fn gathers_until(last: Option<Renewed>, id: i64, now: Instant, start: Instant) -> Option<Instant> {
    let last = last.filter(|last| last.id == id)?;
    let pause = now.saturating_duration_since(last.asked);
    let left = Duration::from_secs(u64::try_from(last.ttl).ok()?).saturating_sub(pause);
    let period = RENEWAL_GATHERING;
    let passed =
        Duration::from_nanos((now.saturating_duration_since(start).as_nanos() % period.as_nanos()) as u64);
    (pause >= GATHERED_RENEWAL_PAUSE && left >= GATHERED_RENEWAL_MARGIN)
        .then(|| now + period.saturating_sub(passed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_regular_renewal_of_a_lease_with_time_left_waits() {
        let start = Instant::now();
        let until = |ttl, id, now| {
            let last = Renewed { id: 7, asked: start, ttl };
            let until = gathers_until(Some(last), id, start + Duration::from_millis(now), start);
            until.map(|until| (until - start).as_millis())
        };
        assert_eq!([3_301, 3_399, 7_000].map(|now| until(10, 7, now)), [3_400, 3_400, 7_100].map(Some));
        assert_eq!(until(10, 7, 999), None, "the client is in a hurry");
        assert_eq!([until(10, 7, 7_001), until(3, 7, 1_000)], [None; 2], "the lease is near its end");
        assert_eq!([until(10, 8, 3_301), until(0, 7, 3_301), until(-1, 7, 3_301)], [None; 3]);
        assert_eq!(gathers_until(None, 7, start, start), None);
    }
}
