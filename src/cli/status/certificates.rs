//! The certificates that a member uses, from its metrics. A member serves those also while it has no leader.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use chrono::{DateTime, SecondsFormat};
use serde_json::{Value, json};

use crate::cli::{admin, output, text};
use crate::client::Connection;
use crate::core::env::Clock as _;
use crate::core::env::clock::SystemClock;
use crate::core::metrics::certificates::{EXPIRY, START, Validity};

/// The certificates of one member, by port and use.
#[derive(Debug, Default)]
pub(super) struct Certificates(BTreeMap<(String, String), Validity>);

impl Certificates {
    /// Asks the admin port. A member without TLS, or of an older version, reports none.
    pub(super) async fn of_admin(address: &str, limit: Duration) -> Self {
        let Ok(endpoint) = admin::endpoint(address) else { return Self::default() };
        admin::get(&endpoint, "/metrics", limit).await.map(|(_, text)| Self::parse(&text)).unwrap_or_default()
    }

    /// Asks the client port, unless the member has not answered as Setstone before.
    pub(super) async fn of_member(member: &Connection, is_setstone: bool, limit: Duration) -> Self {
        if !is_setstone {
            return Self::default();
        }
        setstone_client::internal::metrics(member, limit)
            .await
            .map(|text| Self::parse(&text))
            .unwrap_or_default()
    }

    fn parse(metrics: &str) -> Self {
        let series = |name: &'static str| {
            metrics.lines().filter_map(move |line| {
                let (port, rest) =
                    line.strip_prefix(name)?.strip_prefix("{port=\"")?.split_once("\",use=\"")?;
                let (usage, time) = rest.split_once("\"} ")?;
                Some(((port.to_owned(), usage.to_owned()), time.parse::<u64>().ok()?))
            })
        };
        let starts: BTreeMap<_, _> = series(START).collect();
        let dated = series(EXPIRY).filter_map(|(labels, expiry)| {
            let start = *starts.get(&labels)?;
            Some((labels, Validity { start, expiry }))
        });
        Self(dated.collect())
    }

    /// Prints the certificates whose renewal is overdue, or else the one that is due next, each after `title`.
    pub(super) fn print(&self, title: &str, out: &mut dyn Write) -> io::Result<()> {
        let lines = self.lines(SystemClock.unix_millis() / 1_000);
        lines.iter().try_for_each(|line| writeln!(out, "{title} {}", text::name(line)))
    }

    fn lines(&self, now: u64) -> Vec<String> {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_by_key(|(_, dates)| dates.due());
        all.truncate(all.partition_point(|(_, dates)| dates.due() < now).max(1));
        let line = |((port, usage), dates): (&(String, String), &Validity)| {
            let what = match usage.as_str() {
                "server" => "the certificate",
                "client" => "the client certificate",
                "server_chain" | "client_chain" => "a CA in the chain",
                _ => "a trusted certificate",
            };
            let when = match dates.expiry.checked_sub(now) {
                Some(left) => format!("expires in {}, at", roughly(left)),
                None => "expired at".into(),
            };
            let advice = if dates.due() < now { "; replace it" } else { "" };
            format!("{what} of the {port} port {when} {}{advice}", date(dates.expiry))
        };
        all.into_iter().map(line).collect()
    }

    /// Adds all certificates to the JSON object of their member, if it has any.
    pub(super) fn add_to(&self, member: Option<&mut Value>) {
        let Some(member) = member.and_then(Value::as_object_mut).filter(|_| !self.0.is_empty()) else {
            return;
        };
        let all = self.0.iter().map(|((port, usage), dates)| {
            json!({ "port": port, "use": usage, "start": date(dates.start), "expiry": date(dates.expiry) })
        });
        member.insert("certificates".into(), all.collect());
    }
}

fn date(seconds: u64) -> String {
    let date = i64::try_from(seconds).ok().and_then(|seconds| DateTime::from_timestamp(seconds, 0));
    date.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Secs, true)
}

fn roughly(seconds: u64) -> String {
    let larger = [(86_400, "day"), (3_600, "hour")].into_iter().find(|(unit, _)| seconds >= 2 * unit);
    let (unit, name) = larger.unwrap_or((60, "minute"));
    output::counted((seconds / unit) as i64, name)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::core::metrics::Metrics;

    const DAY: u64 = 86_400;

    #[test]
    fn the_next_certificate_is_shown_until_some_are_overdue() {
        let days = |start, expiry| Validity { start: start * DAY, expiry: expiry * DAY };
        let metrics = Metrics::new();
        assert_eq!(Certificates::parse(&metrics.encode()).lines(0), [""; 0]);
        metrics.certificates.report("client", Arc::new(vec![("server", days(0, 100))].into()));
        metrics.certificates.report("peer", Arc::new(vec![("trusted", days(90, 95))].into()));
        let lines = |now| Certificates::parse(&metrics.encode()).lines(now).join("\n");
        let client = "the certificate of the client port";
        assert_eq!(lines(86 * DAY), format!("{client} expires in 14 days, at 1970-04-11T00:00:00Z"));
        assert_eq!(
            lines(94 * DAY),
            format!("{client} expires in 6 days, at 1970-04-11T00:00:00Z; replace it")
        );
        assert!(lines(86 * DAY + 1).ends_with("replace it"));
        let peer = "\na trusted certificate of the peer port";
        assert!(lines(94 * DAY + 1).contains(&format!("{peer} expires in 23 hours")));
        assert!(lines(96 * DAY).ends_with(&format!("{peer} expired at 1970-04-06T00:00:00Z; replace it")));
    }
}
