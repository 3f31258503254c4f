//! `setstone events`: lists recent decisions of the members.

use std::io::Write;
use std::time::Duration;

use chrono::{DateTime, SecondsFormat};
use clap::Args;
use serde_json::{Value, json};
use setstone::Error;
use setstone::client::{Answer, Client, EventInfo, Header};
use setstone::internal::error::Reason;

use super::{admin, status};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output::{self, header_json};

/// List recent decisions of the members: starts, joins, membership changes, stops
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone events
  setstone events --last 5
  setstone events --json | jq -r '.events[].text'

The cluster keeps the newest 256 events. Times are in UTC, by the clock of the pod that reported the
event.")]
pub(crate) struct Arguments {
    /// Show only the newest N events
    #[arg(long, value_name = "N")]
    last: Option<usize>,
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let own_admin = (global.endpoints == crate::DEFAULT_ENDPOINTS).then(status::own_admin);
    let mut answer = fetch(&global.client()?, own_admin.as_deref(), global.timeout).await?;
    answer.value = newest(answer.value, arguments.last);
    print(&answer, global.json, out)?;
    Ok(Exit::Ok)
}

/// Returns the events. A member that is starting refuses clients, because it does not know its users yet. Then they come
/// from its admin port, if the address of that is known.
async fn fetch(
    client: &impl Client,
    admin: Option<&str>,
    limit: Duration,
) -> Result<Answer<Vec<EventInfo>>, Error> {
    match (client.events().await, admin) {
        (Err(error), Some(admin)) if Reason::of(&error) == Reason::Starting => {
            from_admin_port(admin, limit).await.ok_or(error)
        }
        (answer, _) => answer,
    }
}

/// Returns the events that a member shows at its admin port; `None` if it does not answer there.
async fn from_admin_port(address: &str, limit: Duration) -> Option<Answer<Vec<EventInfo>>> {
    let (_, text) = admin::get(&admin::endpoint(address).ok()?, "/events", limit).await.ok()?;
    let document: Value = serde_json::from_str(&text).ok()?;
    let event = |event: &Value| {
        let at = DateTime::parse_from_rfc3339(event.get("at")?.as_str()?).ok()?;
        Some(EventInfo {
            number: event.get("number")?.as_u64()?,
            at_millis: at.timestamp_millis().try_into().ok()?,
            source: event.get("source")?.as_str()?.to_owned(),
            text: event.get("text")?.as_str()?.to_owned(),
        })
    };
    let value = document.get("events")?.as_array()?.iter().map(event).collect::<Option<_>>()?;
    Some(Answer { header: Header::default(), value })
}

/// Returns the newest events in the order of their times. The cluster keeps them in the order in which they reached
/// the leader.
fn newest(mut events: Vec<EventInfo>, last: Option<usize>) -> Vec<EventInfo> {
    events.sort_by_key(|event| (event.at_millis, event.number));
    let surplus = last.map_or(0, |last| events.len().saturating_sub(last));
    events.split_off(surplus)
}

pub(crate) fn print(
    answer: &Answer<Vec<EventInfo>>,
    as_json: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if as_json {
        let events: Vec<_> = answer
            .value
            .iter()
            .map(|event| {
                json!({
                    "number": event.number,
                    "at": time(event.at_millis),
                    "source": event.source,
                    "text": event.text,
                })
            })
            .collect();
        return output::print_json(out, &json!({ "header": header_json(&answer.header), "events": events }));
    }
    let mut table = output::table(&["TIME", "MEMBER", "EVENT"]);
    for event in &answer.value {
        table.add_row([time(event.at_millis), event.source.clone(), event.text.clone()]);
    }
    output::print_wrapped(out, &table, output::list_width())?;
    Ok(())
}

/// Formats a time as RFC 3339. Returns the number itself if it is out of range.
fn time(unix_millis: u64) -> String {
    let stamp = i64::try_from(unix_millis).ok().and_then(DateTime::from_timestamp_millis);
    stamp.map_or_else(|| unix_millis.to_string(), |stamp| stamp.to_rfc3339_opts(SecondsFormat::Millis, true))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use setstone::Node;
    use setstone::client::{Options, Remote};
    use setstone::config::{Cluster, Config};

    use super::*;

    #[tokio::test]
    #[ignore = "slow"]
    async fn a_member_that_is_starting_shows_its_events_at_the_admin_port() {
        // The second founder never comes.
        let peers = harness::ports::free_addresses::<2>().map(|address| address.to_string()).to_vec();
        let cluster = Cluster::Fixed { ordinal: 0, peers };
        let listen_admin = Some(([127, 0, 0, 1], 0).into());
        let node = Node::start(Config { cluster, listen_admin, ..Config::in_memory("m") }).await.unwrap();
        let (addresses, limit) = (node.addresses(), Duration::from_mins(1));
        let client = Remote::new(&addresses.client.to_string(), &Options::default()).unwrap();
        let admin = addresses.admin.unwrap().to_string();
        let (refused, shown) = tokio::join!(fetch(&client, None, limit), fetch(&client, Some(&admin), limit));
        assert_eq!(Reason::of(&refused.unwrap_err()), Reason::Starting);
        shown.unwrap();
        node.shutdown().await;
    }

    #[test]
    fn events_are_in_the_order_of_their_times() {
        let event = |number, at_millis| EventInfo { number, at_millis, source: "p".into(), text: "t".into() };
        let numbers = |last| {
            let events = newest(vec![event(1, 30), event(2, 10), event(3, 20), event(4, 30)], last);
            events.iter().map(|event| event.number).collect::<Vec<_>>()
        };
        assert_eq!(numbers(None), [2, 3, 1, 4]);
        assert_eq!(numbers(Some(2)), [1, 4]);
        assert_eq!(numbers(Some(9)).len(), 4);
    }

    #[test]
    fn times_are_read_by_people() {
        assert_eq!(time(1_795_708_800_123), "2026-11-26T16:00:00.123Z");
        assert_eq!(time(u64::MAX), u64::MAX.to_string());
    }
}
