//! When to resolve a name and which address to dial. Pure: state and time in, decision out.
//!
//! All clients of a name server share its cache, which keeps wrong answers as long as right ones. A query
//! that comes too early therefore hides a new pod from every peer. So this module allows a query only when
//! the answer is likely to be right and to stay right (docs/design/dns.md). The numbers are in `limits`.
//!
//! An address at which another pod has answered is not dialled again until it is learned anew. An absent peer's name is
//! resolved at most every 15 s.

use std::mem::discriminant;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::time::Instant;

use crate::env::Lookup;
use crate::limits;

/// Interval at which a pod resolves its own name until that returns the pod's address.
const DNS_OWN_INTERVAL: Duration = Duration::from_secs(2);
/// Interval at which an absent name is resolved again.
const DNS_ABSENT: Duration = Duration::from_secs(15);
/// Pause before a failed lookup is repeated for the first time. It doubles up to [`DNS_RETRY_MAX`].
const DNS_RETRY: Duration = Duration::from_millis(500);
/// Maximum pause before a failed lookup is repeated. Caches do not store such failures, so a pod that starts
/// in the meantime finds its peers as soon as DNS works again.
const DNS_RETRY_MAX: Duration = Duration::from_secs(1);

/// State of this pod's own name, which is the first to be resolved. Until it resolves to this pod, no absence
/// of a peer and no list of the headless service can be trusted.
#[derive(Clone, Debug)]
pub(super) struct OwnName {
    born: Instant,
    asked: Option<Instant>,
    confirmed: Option<Instant>,
    /// Whether the last answer was that the name does not exist.
    absent: bool,
    reason: String,
}

/// What to do about this pod's own name now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OwnNext {
    /// It resolved to this pod: an absence of a peer can be trusted.
    Confirmed,
    /// Resolve it now.
    Ask,
    /// Do not resolve it before this time.
    NotBefore(Instant),
}

impl OwnName {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            born: now,
            asked: None,
            confirmed: None,
            absent: false,
            reason: "this pod's own name was not asked yet".into(),
        }
    }

    /// Returns what to do now. `fresh` is the maximum age of a confirmation: a short one is needed to trust
    /// an `Absent`.
    pub(super) fn next(&self, now: Instant, fresh: Duration) -> OwnNext {
        if self.confirmed.is_some_and(|at| now.duration_since(at) <= fresh) {
            return OwnNext::Confirmed;
        }
        let quiet = self.born + limits::DNS_QUIET;
        let spaced = self.asked.map_or(quiet, |at| at + DNS_OWN_INTERVAL);
        // A name that was confirmed once is published, so it may be resolved again at once.
        let earliest = if self.confirmed.is_some() { quiet } else { quiet.max(spaced) };
        if now < earliest { OwnNext::NotBefore(earliest) } else { OwnNext::Ask }
    }

    pub(super) fn answered(&mut self, now: Instant, answer: &Lookup, is_own: impl Fn(IpAddr) -> bool) {
        self.asked = Some(now);
        self.confirmed = None;
        self.absent = *answer == Lookup::Absent;
        match answer {
            Lookup::At(addresses) if addresses.iter().any(|address| is_own(*address)) => {
                self.confirmed = Some(now);
            }
            Lookup::At(addresses) => {
                let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
                let addresses = addresses.join(", ");
                self.reason = format!("this pod's own name resolves to {addresses}, which is not this pod");
            }
            Lookup::Absent => self.reason = "this pod's own name is not published yet".into(),
            Lookup::Unknown(reason) => {
                self.reason = format!("this pod's own name cannot be resolved: {reason}");
            }
        }
    }

    /// Returns whether the own name was resolved at all. Only then may other names be resolved.
    pub(super) fn was_asked(&self) -> bool {
        self.asked.is_some()
    }

    /// Returns whether the last answer was that the name does not exist.
    pub(super) fn is_absent(&self) -> bool {
        self.absent
    }

    /// Returns why the name is not confirmed, for people.
    pub(super) fn reason(&self) -> &str {
        &self.reason
    }
}

/// Last answer for a peer's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NameAnswer {
    Never,
    At(Vec<IpAddr>),
    Absent,
    /// The API server lists this pod, but not the peer.
    Unlisted,
    Unknown(String),
}

/// Everything known about the address of one peer.
#[derive(Clone, Debug)]
pub(super) struct Whereabouts {
    /// Last answer for the peer's name. Its addresses remain in `named` when a later query fails.
    last_answer: NameAnswer,
    /// Last addresses that the name resolved to.
    named: Vec<IpAddr>,
    /// Address from a hello of the peer, until the name resolves to it.
    announced: Option<SocketAddr>,
    /// Address at which a third pod is connected to the peer, until a connection to it fails.
    reported: Option<SocketAddr>,
    /// Addresses where another pod answered. Not dialled again until the name or a hello gives them anew.
    rejected: Vec<SocketAddr>,
    /// When the last connection was lost, or the first attempt failed.
    lost: Option<Instant>,
    asked: Option<Instant>,
    /// Number of consecutive answers of the same kind since the last connection.
    alike: u32,
    failed: Option<Instant>,
    /// Number of consecutive connection failures.
    failures: u32,
}

/// What to do now to reach a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Dial these addresses, in this order.
    Dial(Vec<SocketAddr>),
    /// Resolve the peer's name first.
    Ask,
    /// Do nothing before this time.
    NotBefore(Instant),
}

impl Whereabouts {
    pub(super) fn new() -> Self {
        Self {
            last_answer: NameAnswer::Never,
            named: Vec::new(),
            announced: None,
            reported: None,
            rejected: Vec::new(),
            lost: None,
            asked: None,
            alike: 0,
            failed: None,
            failures: 0,
        }
    }

    pub(super) fn next(&self, now: Instant, port: u16) -> Next {
        let addresses = self.addresses(port);
        let ask_at = self.ask_at(now, !addresses.is_empty());
        if ask_at.is_some_and(|at| now >= at) {
            return Next::Ask;
        }
        match (addresses.is_empty(), self.redial(now)) {
            (false, Some(at)) => Next::NotBefore(ask_at.map_or(at, |ask| ask.min(at))),
            (false, _) => Next::Dial(addresses),
            (true, _) => Next::NotBefore(ask_at.unwrap_or(now)),
        }
    }

    /// Returns the addresses that may be dialled now without a query.
    pub(super) fn dialable(&self, now: Instant, port: u16) -> Vec<SocketAddr> {
        if self.redial(now).is_some() { Vec::new() } else { self.addresses(port) }
    }

    /// Returns when the peer may be dialled again; `None` if it may be dialled now.
    pub(super) fn redial(&self, now: Instant) -> Option<Instant> {
        self.failed
            .map(|at| at + backoff(limits::PEER_REDIAL, self.failures, limits::PEER_REDIAL_MAX))
            .filter(|at| now < *at)
    }

    /// Returns the earliest time of the next query; `None` if no query is needed.
    fn ask_at(&self, now: Instant, reachable: bool) -> Option<Instant> {
        let Some(asked) = self.asked else {
            // An address from a hello is quicker, and avoids a query that may come too early.
            return match (reachable, self.lost) {
                (false, _) => Some(now),
                (true, Some(lost)) => Some(lost + limits::DNS_LOST),
                (true, None) => None,
            };
        };
        let spacing = match self.last_answer {
            NameAnswer::Absent | NameAnswer::Unlisted => DNS_ABSENT,
            NameAnswer::At(_) if limits::DNS_LOST * self.alike <= limits::DNS_CACHE => limits::DNS_LOST,
            NameAnswer::At(_) => limits::DNS_CACHE,
            NameAnswer::Unknown(_) | NameAnswer::Never => backoff(DNS_RETRY, self.alike, DNS_RETRY_MAX),
        };
        match (reachable, self.lost) {
            (false, _) => Some(asked + spacing),
            (true, Some(lost)) => Some((lost + limits::DNS_LOST).max(asked + spacing)),
            (true, None) => None,
        }
    }

    fn addresses(&self, port: u16) -> Vec<SocketAddr> {
        let mut addresses: Vec<SocketAddr> = self.announced.into_iter().collect();
        addresses.extend(self.reported.filter(|reported| self.announced != Some(*reported)));
        for ip in &self.named {
            let address = SocketAddr::new(*ip, port);
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses.retain(|address| !self.rejected.contains(address));
        addresses
    }

    pub(super) fn answered(&mut self, now: Instant, answer: Lookup, port: u16) {
        self.asked = Some(now);
        let before = discriminant(&self.last_answer);
        self.last_answer = match answer {
            Lookup::At(addresses) => {
                let addresses: Vec<_> = addresses.into_iter().take(limits::ADDRESSES_PER_NAME).collect();
                // New addresses may be dialled at once.
                if addresses != self.named {
                    self.failed = None;
                    self.failures = 0;
                }
                // The name resolves to the announced address now, so the name takes over.
                if self
                    .announced
                    .is_some_and(|announced| announced.port() == port && addresses.contains(&announced.ip()))
                {
                    self.announced = None;
                }
                self.rejected.clear();
                self.named.clone_from(&addresses);
                NameAnswer::At(addresses)
            }
            Lookup::Absent => {
                self.drop_lost_announcement();
                NameAnswer::Absent
            }
            Lookup::Unknown(reason) => NameAnswer::Unknown(reason),
        };
        self.alike = if discriminant(&self.last_answer) == before { self.alike.saturating_add(1) } else { 1 };
    }

    /// Returns whether the peer's name resolved to an address after `time`.
    pub(super) fn was_found_after(&self, time: Instant) -> bool {
        matches!(self.last_answer, NameAnswer::At(_)) && self.asked.is_some_and(|asked| asked > time)
    }

    /// Stores that the API server lists this pod, but not the peer.
    pub(super) fn unlisted(&mut self, now: Instant) {
        self.drop_lost_announcement();
        self.named.clear();
        self.asked = Some(now);
        self.last_answer = NameAnswer::Unlisted;
        self.alike = 1;
    }

    /// An announced address overrides an absence only while the peer answers there. After a lost connection,
    /// the pod that announced it may be gone.
    fn drop_lost_announcement(&mut self) {
        if self.lost.is_some() {
            self.announced = None;
        }
    }

    /// Stores the address from a hello of this peer. Returns whether it is new.
    pub(super) fn announce(&mut self, address: SocketAddr, port: u16) -> bool {
        self.rejected.retain(|rejected| *rejected != address);
        self.lost = None;
        self.failed = None;
        self.failures = 0;
        if self.announced == Some(address) || (self.announced.is_none() && self.addresses(port) == [address])
        {
            return false;
        }
        self.announced = Some(address);
        true
    }

    /// Stores the address at which a third pod is connected to this peer. It is worth an attempt before the
    /// name, whose answer may come from a cache. It is evidence of nothing. Returns whether it is new.
    pub(super) fn report(&mut self, address: SocketAddr, port: u16) -> bool {
        if self.rejected.contains(&address) || self.addresses(port).contains(&address) {
            return false;
        }
        self.reported = Some(address);
        // The address may be dialled at once.
        self.failed = None;
        self.failures = 0;
        true
    }

    pub(super) fn connected(&mut self) {
        self.lost = None;
        self.alike = 0;
        self.failed = None;
        self.failures = 0;
    }

    pub(super) fn failed(&mut self, now: Instant) {
        self.reported = None;
        self.failed = Some(now);
        self.failures = self.failures.saturating_add(1);
        self.lost.get_or_insert(now);
    }

    pub(super) fn lost(&mut self, now: Instant) {
        self.lost.get_or_insert(now);
    }

    /// Rejects an address where another pod answered.
    pub(super) fn reject(&mut self, now: Instant, address: SocketAddr) {
        if self.announced == Some(address) {
            self.announced = None;
        }
        if self.reported == Some(address) {
            self.reported = None;
        }
        if !self.rejected.contains(&address) && self.rejected.len() < limits::ADDRESSES_PER_NAME {
            self.rejected.push(address);
        }
        self.lost.get_or_insert(now);
    }

    /// Returns whether the last connection was lost or failed, without a new one since.
    pub(super) fn is_lost(&self) -> bool {
        self.lost.is_some()
    }

    pub(super) fn last_answer(&self) -> &NameAnswer {
        &self.last_answer
    }

    /// Returns whether the name last resolved to this address.
    pub(super) fn is_named(&self, address: IpAddr) -> bool {
        self.named.contains(&address)
    }

    pub(super) fn is_announced(&self) -> bool {
        self.announced.is_some()
    }
}

/// Returns `first`, doubled for each attempt after the first, up to `most`.
fn backoff(first: Duration, attempts: u32, most: Duration) -> Duration {
    let doublings = attempts.saturating_sub(1).min(16);
    first.saturating_mul(1 << doublings).min(most)
}

#[cfg(test)]
#[path = "timing_tests.rs"]
mod tests;
