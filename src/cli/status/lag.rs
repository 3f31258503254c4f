//! The lag of a cluster that follows another one, from the metrics of a member.

use std::io::{self, Write};
use std::time::Duration;

use serde_json::{Value, json};

use crate::cli::{admin, output};
use crate::client::Connection;
use crate::core::metrics::standby::{HALTED, REVISIONS, SECONDS};
use crate::core::mvcc::lag::Lag;

/// Asks the admin port. A member of an older version reports none.
pub(super) async fn of_admin(address: &str, limit: Duration) -> Option<Lag> {
    parse(&admin::get(&admin::endpoint(address).ok()?, "/metrics", limit).await.ok()?.1)
}

/// Asks the client port, if the member follows.
pub(super) async fn of_member(member: &Connection, follows: bool, limit: Duration) -> Option<Lag> {
    if follows { parse(&setstone_client::internal::metrics(member, limit).await.ok()?) } else { None }
}

fn parse(metrics: &str) -> Option<Lag> {
    let value = |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    let number = |text: &str| text.trim_end_matches(".0").parse().ok();
    let (seconds, revisions) = (number(value(SECONDS)?), number(value(REVISIONS)?));
    Some(Lag { seconds, revisions, is_halted: value(HALTED)? != "0" })
}

/// Prints the lag after `title`.
pub(super) fn print(lag: Lag, title: &str, out: &mut dyn Write) -> io::Result<()> {
    let seconds = lag.seconds.map_or("an unknown time".into(), |seconds| format!("{seconds} s"));
    let rest = match lag.revisions {
        _ if lag.is_halted => {
            ". Halted: the source is older or another cluster, so this one keeps its data. `setstone migrate --promote \
             --force` opens it; `setstone migrate --from SOURCE --overwrite` discards the data and follows again"
                .into()
        }
        Some(revisions) => format!(" and {}", output::counted(revisions, "revision")),
        None => "; the source does not answer, a snapshot is loading, or `setstone migrate` does not run".into(),
    };
    writeln!(out, "{title} {seconds}{rest}")
}

/// Adds the lag to the JSON object of its member. What is unknown is null.
pub(super) fn add_to(lag: Option<Lag>, member: Option<&mut Value>) {
    if let (Some(lag), Some(member)) = (lag, member.and_then(Value::as_object_mut)) {
        let lag = json!({ "seconds": lag.seconds, "revisions": lag.revisions, "halted": lag.is_halted });
        member.insert("lag".into(), lag);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::metrics::Metrics;

    #[test]
    fn the_lag_is_read_back_from_the_metrics() {
        let metrics = Metrics::new();
        for (seconds, revisions, is_halted) in [(Some(100), Some(9_000_000_000), false), (None, None, true)] {
            metrics.standby.set(seconds, revisions, is_halted);
            assert_eq!(parse(&metrics.encode()), Some(Lag { seconds, revisions, is_halted }));
        }
        assert_eq!(parse("setstone_follows 1\n"), None);
    }
}
