//! Finds the clients that still renew leases at the etcd.
//!
//! A blocked etcd goes on renewing leases, and the cluster does not learn of it. So the client would keep its lock at
//! the etcd, while the lease expires in the cluster and another client takes the same lock. Only a write could end the
//! lease at the etcd, so the cut-over refuses.
//!
//! A lease of up to 60 s is watched for half of its time plus 2 s. A longer one with a lock or election key is an
//! obstacle until that time has passed without a renewal, or until it is revoked.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::client::{Answer, LeaseLife};
use crate::error::Error;
use crate::limits;
use crate::standby::sides::progress::Progress;
use crate::standby::sides::source_cluster::SourceCluster;

/// Interval between two looks at the leases. etcd reports whole seconds.
const LOOK: Duration = Duration::from_millis(250);
/// Seconds by which a renewal may be late, with the rounding of etcd's answer.
const SLACK: i64 = 2;
/// Number of leases that a message names.
const SHOWN: usize = 10;

/// What is known about the client of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Holder {
    /// It has missed a renewal, or the lease has ended.
    Gone,
    /// It renews the lease.
    Alive,
    /// Its next renewal is not due yet.
    Unknown,
}

/// A lease with keys, whose client may be alive.
#[derive(Debug)]
struct Suspect {
    /// A key for messages: that of a lock, if there is one.
    key: String,
    is_lock: bool,
    granted: i64,
    /// Seconds that were left at the last look.
    left: i64,
    /// Term of the etcd at that look, and when it was first seen.
    term: (u64, Instant),
}

/// Returns whether a lease has run down further than any client lets it. They renew after a third or half of the time.
fn is_abandoned(life: &LeaseLife) -> bool {
    life.granted <= 0 || life.granted.saturating_sub(life.ttl) >= life.granted / 2 + SLACK
}

impl Suspect {
    fn new(id: i64, life: &LeaseLife, term: u64, now: Instant) -> Option<Self> {
        // Locks and elections end the key of their owner with its lease.
        let suffix = format!("/{id:x}");
        let lock = life.keys.iter().find(|key| key.ends_with(suffix.as_bytes()));
        let key = lock.or(life.keys.first()).filter(|_| !is_abandoned(life))?.escape_ascii().to_string();
        Some(Self { key, is_lock: lock.is_some(), granted: life.granted, left: life.ttl, term: (term, now) })
    }

    fn is_watched(&self) -> bool {
        self.granted <= limits::MIGRATE_WATCHED_TTL
    }

    /// Judges by another look.
    fn look(&mut self, life: &LeaseLife, term: u64, now: Instant) -> Holder {
        let before = std::mem::replace(&mut self.left, life.ttl);
        if term > self.term.0 {
            // A new leader gives every lease its full time.
            self.term = (term, now);
            return Holder::Unknown;
        }
        // A short lease may be renewed between any two looks, and always show the same time.
        let watched = i64::try_from((now - self.term.1).as_secs()).unwrap_or(i64::MAX);
        if is_abandoned(life) {
            Holder::Gone
        } else if life.ttl > before || watched > self.granted.saturating_add(2 * SLACK) {
            Holder::Alive
        } else {
            Holder::Unknown
        }
    }
}

/// Refuses an etcd at which clients renew leases with keys, or may hold locks. Returns the number of leases that last
/// too long to tell.
pub(super) async fn check(old: &SourceCluster, progress: &Progress) -> Result<usize, Error> {
    let lives = old.lives(old.leases().await?, true).await?;
    let suspect = |(id, life): (i64, Answer<LeaseLife>)| {
        Some((id, Suspect::new(id, &life.value, life.header.term, Instant::now())?))
    };
    let (mut watched, long): (BTreeMap<_, _>, BTreeMap<_, _>) =
        lives.into_iter().filter_map(suspect).partition(|(_, suspect)| suspect.is_watched());
    let unknown = long.len();
    let mut alive: BTreeMap<_, _> = long.into_iter().filter(|(_, suspect)| suspect.is_lock).collect();
    if !watched.is_empty() {
        progress.tell(&format!(
            "watching whether clients renew leases at the source: {} in question",
            watched.len()
        ));
    }
    // Goes on after the first client that is alive, so that the message names all of them.
    while !watched.is_empty() {
        sleep(LOOK).await;
        for (id, life) in old.lives(watched.keys().copied(), false).await? {
            let Some(mut suspect) = watched.remove(&id) else { continue };
            match suspect.look(&life.value, life.header.term, Instant::now()) {
                Holder::Gone => None,
                Holder::Alive => alive.insert(id, suspect),
                Holder::Unknown => watched.insert(id, suspect),
            };
        }
    }
    if alive.is_empty() { Ok(unknown) } else { Err(refusal(&alive)) }
}

fn refusal(alive: &BTreeMap<i64, Suspect>) -> Error {
    let name = |(id, suspect): (&i64, &Suspect)| {
        let why = if suspect.is_watched() { "is renewed" } else { "holds a lock, and may be renewed" };
        format!("lease {id:x} with the key {} {why}", suspect.key)
    };
    let mut names: Vec<String> = alive.iter().take(SHOWN).map(name).collect();
    names.extend((alive.len() > SHOWN).then(|| format!("{} more", alive.len() - SHOWN)));
    Error::Invalid(format!(
        "clients still hold leases at the source: {}. The source would go on renewing them while they expire in the \
         cluster, so a lock could have two holders. Stop these clients first, or accept that with --ignore-leases",
        names.join("; ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn life(granted: i64, ttl: i64, key: &'static str) -> LeaseLife {
        LeaseLife { ttl, granted, keys: Vec::from_iter((!key.is_empty()).then(|| key.into())) }
    }

    /// Watches a lease whose client renews it at an interval, in milliseconds. Returns the verdict and its time.
    fn watch(granted: i64, interval: i64, phase: i64) -> (Holder, i64) {
        let start = Instant::now();
        let at = |time: i64| life(granted, (granted * 1_000 - (time + phase) % interval) / 1_000, "k");
        let Some(mut suspect) = Suspect::new(1, &at(0), 1, start) else { return (Holder::Gone, 0) };
        let look = |time: i64| {
            (suspect.look(&at(time), 1, start + Duration::from_millis(time.unsigned_abs())), time)
        };
        (1..1_000).map(|look| look * 250).map(look).find(|(holder, _)| *holder != Holder::Unknown).unwrap()
    }

    #[test]
    fn a_client_that_renews_is_found_and_one_that_has_stopped_is_not() {
        for granted in 2..=limits::MIGRATE_WATCHED_TTL {
            for phase in [1, 333, 999] {
                for interval in [250, granted * 1_000 / 3 + 500, granted * 500] {
                    assert_eq!(watch(granted, interval, phase).0, Holder::Alive, "{granted} {interval}");
                }
                let (holder, time) = watch(granted, i64::MAX, phase);
                assert_eq!(holder, Holder::Gone, "{granted}");
                assert!(time <= (granted / 2 + SLACK) * 1_000, "{granted} {time}");
            }
        }
    }

    #[test]
    fn a_new_leader_is_no_renewal() {
        let now = Instant::now();
        let mut suspect = Suspect::new(1, &life(30, 20, "k"), 1, now).unwrap();
        assert_eq!(suspect.look(&life(30, 31, ""), 2, now), Holder::Unknown);
        assert_eq!(suspect.look(&life(30, 30, ""), 2, now), Holder::Unknown);
        assert_eq!(suspect.look(&life(0, -1, ""), 2, now), Holder::Gone);
    }

    #[test]
    fn only_a_lease_with_keys_counts_and_a_lock_is_known_by_its_key() {
        let is_lock = |life| Suspect::new(0xab, &life, 1, Instant::now()).map(|suspect| suspect.is_lock);
        assert_eq!(is_lock(life(600, 590, "")), None);
        assert_eq!(is_lock(life(600, 590, "job/ab")), Some(true));
        assert_eq!(is_lock(life(600, 590, "job/cab")), Some(false));
        assert_eq!(is_lock(life(600, 200, "job/ab")), None);
    }
}
