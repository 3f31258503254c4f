//! `setstone top`: load and state of each member, live.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use clap::Args;
use comfy_table::ContentArrangement;
use futures::future::join_all;
use rustix::process::Signal;
use serde_json::{Value, json};
use setstone::client::{Client, Connection, Consistency, Endpoint, MemberInfo, Options, Remote};
use setstone::config::duration;
use setstone_client::internal;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::members::Names;
use crate::exit::{Exit, Failure};
use crate::printing::screen::{self, Keyboard, Screen};
use crate::printing::write_out::Format;
use crate::printing::{output, text};
use crate::signals::Signals;
use crate::{Global, advice};

#[path = "top/load.rs"]
mod load;
#[path = "top/sample.rs"]
mod sample;

use sample::{Sample, Scrape};

/// Show the load and the state of each member, live
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
With one endpoint, shows all members of its cluster. With several, shows those.

REQ/S counts requests and messages of streams. P50 and P99 are latencies of requests, FLUSH is the time within
which 99 % of the writes to the log reach the disk, LAG the number of log entries that the member has yet to apply.

Examples:
  setstone top --endpoints a:2379
  setstone top --json | jq '.[] | {name, lag}'       one sample
  setstone top --by user                             who has loaded the cluster; needs the role root

q or Ctrl-C quits. Without a terminal, prints one sample, and exits with 1 if a member does not respond.

--by adds up the counts of all members, and fails if one does not answer. A member loses its counts when it restarts.
With --by prefix, a call counts for the first two segments of its first key. The time of watches, locks and campaigns
is not counted. Beyond the 128 heaviest names of each 10 seconds, a member counts calls as (others).")]
pub(crate) struct Arguments {
    /// Time between two samples, at least 100ms
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = interval)]
    interval: Duration,
    /// Print once who has made the calls of the last minute, and of the last 15
    #[arg(long, value_enum, value_name = "WHAT", conflicts_with = "interval")]
    by: Option<load::By>,
}

fn interval(text: &str) -> Result<Duration, String> {
    let least = Duration::from_millis(100);
    duration::parse(text)
        .and_then(|time| if time < least { Err("use at least 100ms".into()) } else { Ok(time) })
}

/// A member that is watched.
struct Member {
    /// Its name in JSON, which is the endpoint if the user listed several.
    name: String,
    /// Its name in the table, or the endpoint if that is not known.
    label: String,
    connection: Connection,
    /// The latest scrape, and when it was made.
    last: Option<(Instant, Scrape)>,
}

/// What is shown of a member: a sample, or why there is none.
struct Row {
    name: String,
    label: String,
    endpoint: String,
    sample: Result<Sample, String>,
}

/// The terminal during the live view. Dropping it restores the terminal.
struct Terminal {
    screen: Screen,
    keyboard: Option<Keyboard>,
    /// Signals that would end or suspend the process before it has restored the terminal.
    signals: [unix::Signal; 3],
}

impl Terminal {
    fn take() -> std::io::Result<Self> {
        let listen = |signal: Signal| unix::signal(SignalKind::from_raw(signal.as_raw()));
        let signals = [listen(Signal::HUP)?, listen(Signal::QUIT)?, listen(Signal::TSTP)?];
        let terminal = Self { signals, keyboard: Keyboard::take(), screen: Screen::take()? };
        terminal.screen.draw(&screen::frame(&["Asking the members; q quits".into()]))?;
        Ok(terminal)
    }

    /// Shows each sample until the user quits.
    async fn show(mut self, samples: &mut Samples<'_>) -> std::io::Result<()> {
        let [hangup, quit, suspend] = &mut self.signals;
        let (screen, keyboard) = (&self.screen, &self.keyboard);
        let showing = async {
            loop {
                let rows = samples.next().await;
                let (height, width) = screen::size();
                if let Err(error) = screen.draw(&screen::frame(&lines(&rows, height, width))) {
                    return error;
                }
            }
        };
        let key = async {
            match keyboard {
                Some(keyboard) => keyboard.pressed(b'q').await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            error = showing => Err(error),
            () = key => Ok(()),
            _ = hangup.recv() => Ok(()),
            _ = quit.recv() => Ok(()),
            _ = suspend.recv() => Ok(()),
        }
    }
}

/// Source of a sample of all members at each interval.
struct Samples<'a> {
    global: &'a Global,
    options: Options,
    remote: Remote,
    interval: Duration,
    /// The members, and the times of their scrapes; `None` before the first sample.
    watched: Option<(Vec<Member>, Interval)>,
}

impl Samples<'_> {
    async fn next(&mut self) -> Vec<Row> {
        let limit = self.global.timeout.min(self.interval.max(Duration::from_secs(1)));
        let watched = match self.watched.take() {
            Some(watched) => watched,
            None => self.begin(limit).await,
        };
        let (members, ticks) = self.watched.insert(watched);
        ticks.tick().await;
        sample(members, limit).await
    }

    async fn begin(&self, limit: Duration) -> (Vec<Member>, Interval) {
        let mut members = members(&self.remote, &self.options).await;
        // The list of a single endpoint has the names already.
        if members.iter().any(|member| member.name == member.connection.endpoint().to_string()) {
            label(&mut members, &self.global.endpoints, &self.options, limit).await;
        }
        // The first scrape has nothing to be compared with.
        sample(&mut members, self.global.timeout).await;
        let mut ticks = interval_at(Instant::now() + self.interval, self.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        (members, ticks)
    }
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let mut signals = Signals::new(false)?;
    let is_json = global.json || global.etcdctl_format() == Some(Format::Json);
    // This may ask for a password, so it comes before the live view takes the keyboard.
    let options = global.options()?;
    let remote = Remote::new(&global.endpoints, &options)?;
    if let Some(by) = arguments.by {
        let listed = async {
            let members = members_for_load(&remote, &options).await?;
            load::run(&members, by, is_json, out).await
        };
        return tokio::select! {
            exit = listed => exit,
            _ = signals.next() => Ok(Exit::Ok),
        };
    }
    let mut samples = Samples { global, options, remote, interval: arguments.interval, watched: None };
    if !is_json && std::io::stdout().is_terminal() {
        tokio::select! {
            shown = Terminal::take()?.show(&mut samples) => shown?,
            _ = signals.next() => {}
        }
        return Ok(Exit::Ok);
    }
    let rows = tokio::select! {
        rows = samples.next() => rows,
        _ = signals.next() => return Ok(Exit::Ok),
    };
    if is_json {
        output::print_json(out, &document(&rows))?;
    } else {
        output::print_fitted(out, table(&rows), output::report_width())?;
        if follows(&rows) {
            writeln!(out, "\n{FOLLOWS}")?;
        }
    }
    Ok(if rows.iter().all(|row| row.sample.is_ok()) { Exit::Ok } else { Exit::Failed })
}

/// Returns the members to watch: those at the endpoints, or the whole cluster of a single endpoint.
async fn members(remote: &Remote, options: &Options) -> Vec<Member> {
    let new = |name: String, connection| Member { label: text::name(&name), name, connection, last: None };
    if let [only] = remote.connections() {
        // The member's own list needs no quorum.
        let known =
            remote.members_with(Consistency::Serializable).await.map_or_default(|answer| answer.value);
        let members: Vec<Member> = known
            .into_iter()
            .filter_map(|member| Some(new(member.name, connect(member.client_urls.first()?, options)?)))
            .collect();
        if !members.is_empty() {
            return members;
        }
        return vec![new(only.endpoint().to_string(), only.clone())];
    }
    let of = |connection: &Connection| new(connection.endpoint().to_string(), connection.clone());
    remote.connections().iter().map(of).collect()
}

/// Returns the members whose calls are added up: all of the cluster, each once.
async fn members_for_load(remote: &Remote, options: &Options) -> Result<Vec<(String, Connection)>, Failure> {
    let listed = remote.members_with(Consistency::Serializable).await?.value;
    // The caller's endpoints work where the advertised ones may not, as through a forwarded port.
    let ids =
        join_all(remote.connections().iter().map(async |own| Some(own.status().await.ok()?.header.member)))
            .await;
    let reach = |member: MemberInfo| {
        let own = remote.connections().iter().zip(&ids).find(|(_, id)| **id == Some(member.id));
        let connection =
            own.map(|(own, _)| own.clone()).or_else(|| connect(member.client_urls.first()?, options));
        Some((text::name(&member.name), connection?))
    };
    Ok(listed.into_iter().filter_map(reach).collect())
}

/// Gives the members the names that they have in all tables. Waits at most `limit` for the id of each.
async fn label(members: &mut [Member], endpoints: &str, options: &Options, limit: Duration) {
    let ids = join_all(members.iter().map(|member| async move {
        let status = member.connection.clone().with_timeout(limit).status().await;
        status.ok().map(|answer| answer.header.member)
    }))
    .await;
    if ids.iter().any(Option::is_some) {
        let names = Names::ask(endpoints, options).await;
        for (member, id) in members.iter_mut().zip(ids) {
            member.label = names.of(id, &member.connection.endpoint().to_string());
        }
    }
}

fn connect(url: &str, options: &Options) -> Option<Connection> {
    Some(Connection::new(url.parse::<Endpoint>().ok()?, options))
}

/// Scrapes all members at once.
async fn sample(members: &mut [Member], limit: Duration) -> Vec<Row> {
    join_all(members.iter_mut().map(|member| async move {
        Row {
            name: member.name.clone(),
            label: member.label.clone(),
            endpoint: member.connection.endpoint().to_string(),
            sample: member.sample(limit).await,
        }
    }))
    .await
}

impl Member {
    async fn sample(&mut self, limit: Duration) -> Result<Sample, String> {
        let before = self.last.take();
        let metrics =
            internal::metrics(&self.connection, limit).await.map_err(|error| advice::explain(&error))?;
        let now = Instant::now();
        let scrape = Scrape::parse(&metrics).ok_or("its metrics are not those of a member")?;
        let (since, before) = before.unwrap_or_else(|| (now, scrape.clone()));
        let sample = scrape.since(&before, now.saturating_duration_since(since));
        self.last = Some((now, scrape));
        Ok(sample)
    }
}

const HEAD: [&str; 8] = ["MEMBER", "ROLE", "REQ/S", "P50", "P99", "FLUSH", "DB SIZE", "LAG"];

/// Returns how many log entries a member has yet to apply, of those that any member knows to be committed.
fn lag(rows: &[Row], sample: &Sample) -> u64 {
    let committed =
        rows.iter().filter_map(|row| row.sample.as_ref().ok()).map(|sample| sample.committed).max();
    committed.unwrap_or(0).saturating_sub(sample.applied)
}

/// Text for a cluster that follows another store.
const FOLLOWS: &str = "The cluster follows another store, and clients can only read from it.";

fn follows(rows: &[Row]) -> bool {
    rows.iter().filter_map(|row| row.sample.as_ref().ok()).any(|sample| sample.follows)
}

fn table(rows: &[Row]) -> comfy_table::Table {
    let mut table = output::table(&HEAD);
    for row in rows {
        match &row.sample {
            Ok(sample) => table.add_row([
                row.label.clone(),
                sample.role.to_owned(),
                format!("{:.0}", sample.requests_per_second),
                millis(sample.p50),
                millis(sample.p99),
                millis(sample.flush),
                output::bytes(sample.db_bytes),
                lag(rows, sample).to_string(),
            ]),
            Err(_) => table.add_row([row.label.as_str(), "down", "-", "-", "-", "-", "-", "-"]),
        };
    }
    output::right_align(&mut table, &[2, 3, 4, 5, 6, 7]);
    table
}

fn millis(time: Option<Duration>) -> String {
    time.map_or_else(|| "-".into(), |time| format!("{:.1} ms", time.as_secs_f64() * 1e3))
}

/// Returns the lines of the live view, for a terminal of this size: the members, and why some are down.
fn lines(rows: &[Row], height: usize, width: u16) -> Vec<String> {
    let up = rows.iter().filter(|row| row.sample.is_ok()).count();
    let mut lines = vec![format!("{up} of {} members respond; q quits", rows.len()), String::new()];
    let mut table = table(rows);
    table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width);
    table.row_iter_mut().for_each(|row| {
        row.max_height(1);
    });
    lines.extend(table.to_string().lines().map(|line| line.trim_end().to_owned()));
    lines.push(String::new());
    if follows(rows) {
        lines.push(FOLLOWS.into());
    }
    for row in rows {
        if let Err(reason) = &row.sample {
            lines.push(format!("{}: {reason}", row.label));
        }
    }
    lines.truncate(height);
    for line in &mut lines {
        *line = line.chars().take(width.into()).collect();
    }
    lines
}

/// Returns the JSON document: a list with an object for each member.
fn document(rows: &[Row]) -> Value {
    rows.iter().map(|row| row_json(rows, row)).collect()
}

fn row_json(rows: &[Row], Row { name, endpoint, sample, .. }: &Row) -> Value {
    let seconds = |time: Option<Duration>| time.map(|time| time.as_secs_f64());
    match sample {
        Ok(sample) => json!({
            "name": name,
            "endpoint": endpoint,
            "role": sample.role,
            "requests_per_second": sample.requests_per_second,
            "p50_seconds": seconds(sample.p50),
            "p99_seconds": seconds(sample.p99),
            "flush_seconds": seconds(sample.flush),
            "db_size": sample.db_bytes,
            "lag": lag(rows, sample),
            "follows": sample.follows,
        }),
        Err(error) => json!({ "name": name, "endpoint": endpoint, "error": error }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, sample: Result<u64, &str>) -> Row {
        let sample = sample.map(|applied| Sample {
            role: "follower",
            requests_per_second: 12_345.6,
            p50: Some(Duration::from_micros(640)),
            p99: None,
            flush: Some(Duration::from_millis(1_234)),
            db_bytes: 3 << 30,
            follows: applied < 100,
            committed: 100,
            applied,
        });
        Row {
            name: name.into(),
            label: name.into(),
            endpoint: format!("{name}:2379"),
            sample: sample.map_err(Into::into),
        }
    }

    #[test]
    fn a_terminal_of_80_columns_shows_all_columns_and_who_is_down() {
        let rows = [row("setstone-0", Ok(100)), row("setstone-1", Ok(93)), row("setstone-2", Err("refused"))];
        insta::assert_snapshot!(lines(&rows, 24, 80).join("\n"), @r"
        2 of 3 members respond; q quits

        MEMBER       ROLE       REQ/S      P50   P99       FLUSH   DB SIZE   LAG
        setstone-0   follower   12346   0.6 ms     -   1234.0 ms   3.0 GiB     0
        setstone-1   follower   12346   0.6 ms     -   1234.0 ms   3.0 GiB     7
        setstone-2   down           -        -     -           -         -     -

        The cluster follows another store, and clients can only read from it.
        setstone-2: refused
        ");
    }

    #[test]
    fn many_members_and_long_names_fit_too() {
        let name = "setstone-0.setstone.default.svc.cluster.local:2379".repeat(2);
        let rows: Vec<Row> = (0..40).map(|_| row(&name, Err("refused"))).collect();
        let lines = lines(&rows, 24, 80);
        assert_eq!(lines.len(), 24);
        assert!(lines.iter().all(|line| line.chars().count() <= 80), "{lines:#?}");
    }

    #[test]
    fn programs_get_numbers() {
        let rows = [row("a", Ok(93)), row("b", Err("refused"))];
        let expected = json!([
            {
                "name": "a", "endpoint": "a:2379", "role": "follower", "requests_per_second": 12_345.6,
                "p50_seconds": 0.000_64, "p99_seconds": null, "flush_seconds": 1.234, "db_size": 3_221_225_472_i64,
                "lag": 7, "follows": true,
            },
            { "name": "b", "endpoint": "b:2379", "error": "refused" },
        ]);
        assert_eq!(document(&rows), expected);
    }
}
