//! The status of a member before 0.5.0, put together from what it serves: events, metrics, and texts.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cli::cluster::admin;
use crate::client::{Client as _, Connection, Status, Version};
use crate::core::env::Clock as _;
use crate::core::env::clock::SystemClock;
use crate::core::metrics::certificates::{EXPIRY, START, Validity};
use crate::core::metrics::standby::{HALTED, REVISIONS, SECONDS};
use crate::core::mvcc::old_conditions::of_events;
use crate::core::problems;
use crate::core::status::{Certificate, Lag, MemberStatus, RaisedAlarm};

/// Asks the client port. What the member does not tell is missing, and the problem `incomplete` says so.
pub(super) async fn of_member(
    member: &Connection,
    etcd: &Status,
    version: &Version,
    limit: Duration,
) -> MemberStatus {
    let (events, metrics) =
        futures::join!(member.events(), setstone_client::internal::metrics(member, limit));
    let events = events.map(|answer| answer.value).unwrap_or_default();
    let conditions = of_events(events.iter().map(|event| (0, &*event.source, &*event.text)));
    let mut status = MemberStatus {
        name: member.endpoint().to_string(),
        serving: etcd.leader.is_some(),
        follows: version.follows.map(|cluster| format!("{cluster:x}")),
        failing_uploads: conditions.failing_uploads(),
        level_held_back: etcd.leader.and(conditions.level_held_back(etcd.term)).map(Into::into),
        ..MemberStatus::default()
    };
    status.consensus.applied_index = etcd.applied_index;
    with_metrics(status, &metrics.unwrap_or_default())
}

/// Completes the status from an admin port.
pub(super) async fn of_admin(mut status: MemberStatus, address: &str, limit: Duration) -> MemberStatus {
    let conditions = of_events(status.backup_failures.iter().map(|text| (0, "", &**text)));
    status.failing_uploads = conditions.failing_uploads();
    status.folder_note = status.backup_failures.get(conditions.failures.len()).cloned();
    for text in &status.alarms {
        let kind = text.split(' ').next().unwrap_or_default().into();
        status.raised_alarms.push(RaisedAlarm { kind, text: text.clone(), ..RaisedAlarm::default() });
    }
    let metrics = async { admin::get(&admin::endpoint(address)?, "/metrics", limit).await };
    with_metrics(status, &metrics.await.unwrap_or_default().1)
}

fn with_metrics(status: MemberStatus, metrics: &str) -> MemberStatus {
    let lag = status.follows.as_ref().and_then(|_| lag(metrics));
    let certificates = certificates(metrics, SystemClock.unix_millis() / 1_000);
    problems::added_to(MemberStatus { lag, certificates, ..status })
}

fn lag(metrics: &str) -> Option<Lag> {
    let value = |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    let number = |text: &str| text.trim_end_matches(".0").parse().ok();
    Some(Lag {
        seconds: number(value(SECONDS)?),
        revisions: number(value(REVISIONS)?),
        halted: value(HALTED)? != "0",
    })
}

fn certificates(metrics: &str, now: u64) -> Vec<Certificate> {
    let [starts, expiries] = [START, EXPIRY].map(|name| {
        let series = metrics.lines().filter_map(|line| {
            let (port, rest) = line.strip_prefix(name)?.strip_prefix("{port=\"")?.split_once("\",use=\"")?;
            let (usage, time) = rest.split_once("\"} ")?;
            Some(((port, usage), time.parse::<u64>().ok()?))
        });
        series.collect::<BTreeMap<_, _>>()
    });
    let dated = expiries.into_iter().filter_map(|((port, usage), expiry)| {
        Some(Validity { start: *starts.get(&(port, usage))?, expiry }.status(port, usage, now))
    });
    dated.collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::core::metrics::Metrics;

    #[test]
    fn the_lag_and_the_certificates_are_read_back_from_the_metrics() {
        let metrics = Metrics::new();
        for (seconds, revisions, halted) in [(Some(100), Some(9_000_000_000), false), (None, None, true)] {
            metrics.standby.set(Some(Lag { seconds, revisions, halted }));
            assert_eq!(lag(&metrics.encode()), Some(Lag { seconds, revisions, halted }));
        }
        assert_eq!(lag("setstone_follows 1\n"), None);
        let dates = Validity { start: 5, expiry: 90 };
        metrics.certificates.report("peer", Arc::new(vec![("server", dates)].into()));
        assert_eq!(certificates(&metrics.encode(), 7), [dates.status("peer", "server", 7)]);
    }
}
