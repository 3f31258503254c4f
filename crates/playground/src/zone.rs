//! DNS records of the playground. Pure: returns the answer for a name and a record type.
//!
//! A zone is replaced as a whole. `resolution` adds the cache and the faults. Invariants: the zone answers
//! only for [`CLUSTER_DOMAIN`]. A name is absent only if neither the name nor a name below it exists (RFC
//! 8020). Every existing pod is listed, ready or not (`publishNotReadyAddresses`). Called by `resolution` and
//! `driver`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::naming::{CLUSTER_DOMAIN, Naming};
use crate::identity::Ordinal;

/// TTL of the records in seconds, as in `CoreDNS` when kubeadm configures it. The server's own cache is
/// configured separately.
pub const TTL_SECONDS: u32 = 30;

/// Record types that the zone distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// IPv4 addresses.
    A,
    /// Start of authority.
    Soa,
    /// Any other type. There are no such records, which includes IPv6 addresses.
    Other,
}

/// Answer of the zone for a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The addresses of the name, at least one.
    Addresses(Vec<Ipv4Addr>),
    /// The zone's SOA record, for a query of this type.
    Authority,
    /// The name exists, but has no record of this type (NOERROR, with the SOA record).
    NoData,
    /// The name does not exist (NXDOMAIN, with the SOA record).
    NoSuchName,
    /// The name belongs to another zone (REFUSED).
    OtherZone,
}

/// Names with their addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zone {
    /// Names in lower case, without a trailing dot.
    names: BTreeMap<String, Vec<Ipv4Addr>>,
    serial: u32,
}

impl Zone {
    /// Returns the zone of a StatefulSet: its pods, its headless service with all pods, and its client
    /// service.
    pub fn of(
        naming: &Naming,
        serial: u32,
        service: Ipv4Addr,
        pods: impl IntoIterator<Item = (Ordinal, Ipv4Addr)>,
    ) -> Self {
        let mut names = BTreeMap::from([(naming.client_fqdn(), vec![service])]);
        let mut all = Vec::new();
        for (ordinal, address) in pods {
            all.push(address);
            names.insert(naming.pod_fqdn(ordinal), vec![address]);
        }
        names.insert(naming.headless_fqdn(), all);
        Self { names, serial }
    }

    /// Returns the serial number, which increases with every change.
    pub fn serial(&self) -> u32 {
        self.serial
    }

    /// Returns the answer for a name. The name may be in any case, with or without a trailing dot.
    pub fn answer(&self, name: &str, kind: Kind) -> Answer {
        let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
        if name == CLUSTER_DOMAIN {
            return if kind == Kind::Soa { Answer::Authority } else { Answer::NoData };
        }
        let below = format!(".{name}");
        if !name.strip_suffix(CLUSTER_DOMAIN).is_some_and(|rest| rest.ends_with('.')) {
            return Answer::OtherZone;
        }
        match self.names.get(&name) {
            Some(addresses) if kind == Kind::A && !addresses.is_empty() => {
                Answer::Addresses(addresses.clone())
            }
            Some(_) => Answer::NoData,
            None if self.names.keys().any(|known| known.ends_with(&below)) => Answer::NoData,
            None => Answer::NoSuchName,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn every_kind_of_question_has_its_answer() {
        let naming = Naming::new("setstone", "default").unwrap();
        let (a, b, service) =
            (Ipv4Addr::new(127, 70, 80, 10), Ipv4Addr::new(127, 70, 80, 11), Ipv4Addr::new(127, 70, 80, 2));
        let zone = Zone::of(&naming, 7, service, [(0, a), (2, b)]);
        let table: &[(&str, Kind, Answer)] = &[
            ("setstone-0.setstone-peers.default.svc.playground.local", Kind::A, Answer::Addresses(vec![a])),
            ("Setstone-2.SETSTONE-peers.default.svc.playground.local.", Kind::A, Answer::Addresses(vec![b])),
            ("setstone-peers.default.svc.playground.local", Kind::A, Answer::Addresses(vec![a, b])),
            ("setstone.default.svc.playground.local", Kind::A, Answer::Addresses(vec![service])),
            ("setstone-0.setstone-peers.default.svc.playground.local", Kind::Other, Answer::NoData),
            ("setstone-1.setstone-peers.default.svc.playground.local", Kind::A, Answer::NoSuchName),
            ("setstone-1.setstone-peers.default.svc.playground.local", Kind::Other, Answer::NoSuchName),
            ("x.setstone-0.setstone-peers.default.svc.playground.local", Kind::A, Answer::NoSuchName),
            ("svc.playground.local", Kind::A, Answer::NoData),
            ("default.svc.playground.local", Kind::Other, Answer::NoData),
            ("tone.default.svc.playground.local", Kind::A, Answer::NoSuchName),
            ("playground.local", Kind::Soa, Answer::Authority),
            ("playground.local", Kind::A, Answer::NoData),
            ("xplayground.local", Kind::A, Answer::OtherZone),
            ("example.com.", Kind::A, Answer::OtherZone),
            ("local", Kind::A, Answer::OtherZone),
            (".", Kind::Soa, Answer::OtherZone),
            ("", Kind::A, Answer::OtherZone),
        ];
        for (name, kind, expected) in table {
            assert_eq!(&zone.answer(name, *kind), expected, "{name} {kind:?}");
        }
    }

    #[test]
    fn a_headless_service_without_pods_exists() {
        let naming = Naming::new("setstone", "default").unwrap();
        let zone = Zone::of(&naming, 1, Ipv4Addr::new(127, 70, 80, 2), []);
        assert_eq!(zone.answer("setstone-peers.default.svc.playground.local", Kind::A), Answer::NoData);
    }
}
