//! Responses of the name server: the records of the zone, with a cache and faults. Pure.
//!
//! The cache works like that of CoreDNS as kubeadm configures it (`cache 30`). All clients share it. It
//! stores positive and negative responses alike, by name and type. So a recreated pod keeps its old address
//! in DNS for a while if a client has queried its name. A client that queries a name too early makes it
//! absent for all clients.
//!
//! Invariants: faults are never cached; a response is never cached for longer than its TTL; there are at most
//! `PLAYGROUND_DNS_ANSWERS` cached responses. Called by `dns`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::status::DnsMode;
use super::zone::{Answer, Kind, TTL_SECONDS, Zone};

/// Maximum number of answers that a playground's name server caches: a few for each name. Further ones are
/// not cached.
const PLAYGROUND_DNS_ANSWERS: usize = 1_024;

/// Response to a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No response.
    Silence,
    /// SERVFAIL.
    Failure,
    /// Answer of the zone.
    Answer {
        /// The content.
        answer: Answer,
        /// Time for which clients may cache the response, in seconds.
        ttl: u32,
        /// Serial number of the zone that the response is from.
        serial: u32,
    },
}

/// Cached response.
#[derive(Clone, Debug)]
struct Kept {
    answer: Answer,
    serial: u32,
    until: Duration,
}

/// Zone with its cache and its faults.
#[derive(Debug)]
pub struct Resolution {
    zone: Zone,
    keep: Duration,
    kept: BTreeMap<(String, Kind), Kept>,
    mode: DnsMode,
    /// Names that resolve to the address of another name.
    stale: BTreeMap<String, String>,
}

impl Resolution {
    /// Creates a resolution for `zone` that caches responses for `keep`. Zero disables the cache.
    pub fn new(zone: Zone, keep: Duration) -> Self {
        Self { zone, keep, kept: BTreeMap::new(), mode: DnsMode::default(), stale: BTreeMap::new() }
    }

    /// Replaces the zone. Cached responses remain valid.
    pub fn publish(&mut self, zone: Zone) {
        self.zone = zone;
    }

    /// Returns the mode of the name server.
    pub fn mode(&self) -> DnsMode {
        self.mode
    }

    /// Sets the mode of the name server. [`DnsMode::Up`] also reverts every [`Resolution::set_stale`].
    pub fn set_mode(&mut self, mode: DnsMode) {
        self.mode = mode;
        if mode == DnsMode::Up {
            self.stale.clear();
        }
    }

    /// Resolves `name` to the address of `other`. Both are in lower case, without a trailing dot.
    pub fn set_stale(&mut self, name: &str, other: &str) {
        self.stale.insert(name.to_owned(), other.to_owned());
    }

    /// Returns the response to a query. `now` is a monotonic time with an arbitrary start.
    pub fn answer(&mut self, name: &str, kind: Kind, now: Duration) -> Outcome {
        match self.mode {
            DnsMode::Silent => return Outcome::Silence,
            DnsMode::Down => return Outcome::Failure,
            DnsMode::Up => {}
        }
        let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
        let fresh = |answer| Outcome::Answer { answer, ttl: TTL_SECONDS, serial: self.zone.serial() };
        if let Some(other) = self.stale.get(&name) {
            return fresh(self.zone.answer(other, kind));
        }
        if self.keep.is_zero() {
            return fresh(self.zone.answer(&name, kind));
        }
        self.kept.retain(|_, kept| kept.until > now);
        let key = (name, kind);
        if let Some(kept) = self.kept.get(&key) {
            return cached_outcome(kept, now);
        }
        let answer = self.zone.answer(&key.0, kind);
        let kept = Kept { answer, serial: self.zone.serial(), until: now.saturating_add(self.keep) };
        let outcome = cached_outcome(&kept, now);
        if self.kept.len() < PLAYGROUND_DNS_ANSWERS {
            self.kept.insert(key, kept);
        }
        outcome
    }
}

/// Returns a cached response with its remaining TTL, rounded down, so that no client caches it for longer
/// than the server.
fn cached_outcome(kept: &Kept, now: Duration) -> Outcome {
    let left = kept.until.saturating_sub(now).as_secs();
    let ttl = u32::try_from(left).unwrap_or(u32::MAX);
    Outcome::Answer { answer: kept.answer.clone(), ttl, serial: kept.serial }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::Ipv4Addr;

    use super::*;
    use crate::identity::Ordinal;
    use crate::naming::Naming;

    const KEEP: Duration = Duration::from_secs(30);

    fn pod(host: u8) -> Ipv4Addr {
        Ipv4Addr::new(127, 70, 80, host)
    }

    fn zone(serial: u32, pods: &[(Ordinal, Ipv4Addr)]) -> Zone {
        Zone::of(&naming(), serial, pod(2), pods.iter().copied())
    }

    fn naming() -> Naming {
        Naming::new("setstone", "default").unwrap()
    }

    /// Returns the answer and its time to live.
    fn ask(resolution: &mut Resolution, name: &str, seconds: u64) -> (Answer, u32) {
        match resolution.answer(name, Kind::A, Duration::from_secs(seconds)) {
            Outcome::Answer { answer, ttl, .. } => (answer, ttl),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn what_was_asked_stays_as_it_was_for_all_and_for_a_while() {
        let names = naming();
        let (zero, one, service) = (names.pod_fqdn(0), names.pod_fqdn(1), names.headless_fqdn());
        let at = |addresses: &[u8]| Answer::Addresses(addresses.iter().map(|host| pod(*host)).collect());
        let mut resolution = Resolution::new(zone(1, &[(0, pod(10))]), KEEP);
        assert_eq!(ask(&mut resolution, &zero, 0), (at(&[10]), 30));
        assert_eq!(ask(&mut resolution, &one, 5), (Answer::NoSuchName, 30), "asked too early");
        assert_eq!(ask(&mut resolution, &service, 5), (at(&[10]), 30));
        resolution.publish(zone(2, &[(0, pod(11)), (1, pod(12))]));
        assert_eq!(ask(&mut resolution, &format!("{}.", zero.to_uppercase()), 29), (at(&[10]), 1));
        assert_eq!(ask(&mut resolution, &zero, 30), (at(&[11]), 30));
        assert_eq!(ask(&mut resolution, &one, 34), (Answer::NoSuchName, 1));
        assert_eq!(ask(&mut resolution, &service, 34), (at(&[10]), 1));
        assert_eq!(ask(&mut resolution, &one, 35), (at(&[12]), 30));
        assert_eq!(ask(&mut resolution, &service, 35), (at(&[11, 12]), 30));
    }

    #[test]
    fn without_a_cache_every_change_shows_at_once() {
        let name = naming().pod_fqdn(0);
        let mut resolution = Resolution::new(zone(1, &[]), Duration::ZERO);
        assert_eq!(ask(&mut resolution, &name, 0), (Answer::NoSuchName, TTL_SECONDS));
        resolution.publish(zone(2, &[(0, pod(11))]));
        assert_eq!(ask(&mut resolution, &name, 0), (Answer::Addresses(vec![pod(11)]), TTL_SECONDS));
    }

    #[test]
    fn faults_hide_what_is_kept_and_are_not_kept() {
        let names = naming();
        let (zero, one) = (names.pod_fqdn(0), names.pod_fqdn(1));
        let mut resolution = Resolution::new(zone(1, &[(0, pod(10)), (1, pod(11))]), KEEP);
        for (mode, expected) in [(DnsMode::Down, Outcome::Failure), (DnsMode::Silent, Outcome::Silence)] {
            resolution.set_mode(mode);
            assert_eq!(resolution.answer(&zero, Kind::A, Duration::ZERO), expected);
            assert_eq!(resolution.mode(), mode);
        }
        resolution.set_mode(DnsMode::Up);
        assert_eq!(ask(&mut resolution, &zero, 0).0, Answer::Addresses(vec![pod(10)]));
        resolution.set_stale(&zero, &one);
        assert_eq!(ask(&mut resolution, &zero, 1).0, Answer::Addresses(vec![pod(11)]));
        assert_eq!(ask(&mut resolution, &one, 1).0, Answer::Addresses(vec![pod(11)]));
        resolution.set_mode(DnsMode::Up);
        assert_eq!(ask(&mut resolution, &zero, 1).0, Answer::Addresses(vec![pod(10)]));
    }

    #[test]
    fn no_more_is_kept_than_fits() {
        let mut resolution = Resolution::new(zone(1, &[]), KEEP);
        for number in 0..2 * PLAYGROUND_DNS_ANSWERS {
            ask(&mut resolution, &format!("{number}.playground.local"), 0);
        }
        assert_eq!(resolution.kept.len(), PLAYGROUND_DNS_ANSWERS);
    }
}
