//! `endpoint health`, `endpoint status` and `endpoint hashkv`: ask each member by itself.

use std::io::Write;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use futures::future::join_all;
use setstone::Error;
use setstone::client::{
    Answer, Client, Connection, Consistency, Endpoint, EndpointError, Range, Remote, Status, StoreHash,
};

use crate::cluster::status::report_different_clusters;
use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::write_out::Format;
use crate::printing::write_out::answers::{Shown, with_header};
use crate::printing::write_out::document::{Field, Value, field, gap, kept};
use crate::{Global, advice};

/// Ask each member at the endpoints for its health, its status or the hash of its keys, as etcdctl does
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone endpoint health --cluster
  setstone endpoint status --write-out table
  setstone endpoint hashkv --rev 12

Exits with 1 if a member is not healthy or does not respond.")]
pub(crate) struct Arguments {
    /// Ask all members of the cluster, not only those at --endpoints
    #[arg(long, global = true)]
    cluster: bool,
    /// Print ids as hexadecimal digits
    #[arg(long, global = true)]
    hex: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Copy, Debug, Subcommand)]
enum Command {
    /// Check whether each member can serve a linearizable read, and has no alarm
    Health,
    /// Show the status of each member
    Status,
    /// Show a hash of each member's keys
    #[command(name = "hashkv")]
    HashKv {
        /// Revision to compute the hash at; 0 means the latest
        #[arg(long, value_name = "REVISION", default_value_t = 0)]
        rev: i64,
    },
}

/// A member and the text that names it.
type NamedConnection = (String, Connection);

/// Runs the command.
pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let places = places(arguments.cluster, global).await?;
    let format = global.format();
    let (table, is_well) = match arguments.command {
        Command::Health => health(&places).await,
        Command::Status => status(&places).await,
        Command::HashKv { rev } => hashes(&places, rev).await,
    };
    if format == Format::Table {
        output::print_etcdctl_table(out, global, &table.drawn())?;
    } else {
        let mut simple = String::new();
        for row in &table.rows {
            match &row.simple {
                Ok(line) => simple.extend([line.as_str(), "\n"]),
                Err(line) if format == Format::Simple => eprintln!("{line}"),
                Err(_) => {}
            }
        }
        let documents = table.rows.into_iter().map(|row| Value::Object(row.fields)).collect();
        let shown = Shown { simple: simple.into(), document: Value::List(documents), hex: arguments.hex };
        shown.print(format, out)?;
    }
    if is_well {
        return Ok(Exit::Ok);
    }
    let reason = if matches!(arguments.command, Command::Health) { "unhealthy cluster" } else { "" };
    Err(Failure::new(Exit::Failed, reason))
}

/// Returns the members to ask.
async fn places(cluster: bool, global: &Global) -> Result<Vec<NamedConnection>, Failure> {
    let options = global.options()?;
    let texts: Vec<String> = if cluster {
        let members =
            crate::cluster::members::for_cluster_option(&Remote::new(&global.endpoints, &options)?).await?;
        members.into_iter().flat_map(|member| member.client_urls).collect()
    } else {
        global
            .endpoints
            .split(',')
            .map(|text| text.trim().to_owned())
            .filter(|text| !text.is_empty())
            .collect()
    };
    let connect = |text: String| -> Result<NamedConnection, Failure> {
        let endpoint: Endpoint =
            text.parse().map_err(|error: EndpointError| Failure::usage(error.to_string()))?;
        Ok((text, Connection::new(endpoint, &options)))
    };
    texts.into_iter().map(connect).collect()
}

/// Answers of the members.
struct Answers {
    head: Vec<&'static str>,
    rows: Vec<Row>,
}

/// Answer of one member.
struct Row {
    cells: Vec<String>,
    /// Line for `-w simple`. An error goes to standard error.
    simple: Result<String, String>,
    fields: Vec<Field>,
}

impl Answers {
    fn drawn(&self) -> comfy_table::Table {
        let mut table = output::table(&self.head);
        for row in &self.rows {
            table.add_row(&row.cells);
        }
        table
    }
}

async fn health(places: &[NamedConnection]) -> (Answers, bool) {
    let check = async |(place, connection): &NamedConnection| {
        let started = Instant::now();
        let read = Range { key: "health".into(), ..Range::default() };
        let answer = connection.get(read, Consistency::Linearizable).await;
        let took = started.elapsed();
        let header = match &answer {
            Ok(answer) => Some(answer.header),
            Err(error) if is_denied(error) => connection.members().await.ok().map(|answer| answer.header),
            Err(_) => None,
        };
        let problem = match answer {
            Err(error) if !is_denied(&error) => Some(advice::explain(&error)),
            _ => alarms(connection).await,
        };
        (place.clone(), took, problem, header)
    };
    let checked = join_all(places.iter().map(check)).await;
    report_different_clusters(
        checked.iter().filter_map(|(place, .., header)| Some((&**place, header.as_ref()?.cluster))),
    );
    let is_well = checked.iter().all(|(_, _, problem, _)| problem.is_none());
    let rows = checked.into_iter().map(|(place, took, problem, _)| health_row(place, took, problem));
    (Answers { head: vec!["ENDPOINT", "HEALTH", "TOOK", "ERROR"], rows: rows.collect() }, is_well)
}

fn health_row(place: String, took: Duration, problem: Option<String>) -> Row {
    let is_healthy = problem.is_none();
    let took = format!("{took:?}");
    let simple = match &problem {
        None => Ok(format!("{place} is healthy: successfully committed proposal: took = {took}")),
        Some(problem) => Err(format!("{place} is unhealthy: failed to commit proposal: {problem}")),
    };
    let problem = problem.unwrap_or_default();
    Row {
        cells: vec![place.clone(), is_healthy.to_string(), took.clone(), problem.clone()],
        simple,
        fields: vec![
            kept("endpoint", "Endpoint", Value::Text(place)),
            kept("health", "Health", Value::Flag(is_healthy)),
            kept("took", "Took", Value::Word(took)),
            field("error", "Error", Value::Word(problem)),
            gap(),
        ],
    }
}

/// Whether the member served the request, but the user may not see the answer.
fn is_denied(error: &Error) -> bool {
    error.is_remote_refusal(setstone::client::Refusal::PermissionDenied)
}

/// Returns the alarms of the cluster as a text.
async fn alarms(connection: &Connection) -> Option<String> {
    match connection.alarms().await {
        Ok(answer) if answer.value.is_empty() => None,
        Ok(answer) => {
            let names: Vec<_> = answer.value.iter().map(|alarm| alarm.kind.name()).collect();
            Some(format!("Active Alarm(s): {}", names.join(" ")))
        }
        // Only the user root may read the alarms.
        Err(error) if is_denied(&error) => None,
        Err(_) => Some("Unable to fetch the alarm list".to_owned()),
    }
}

/// Returns the answers that came, and whether all came. Reports the other members on standard error.
fn answered<T>(asked: Vec<(String, Result<T, Error>)>, what: &str) -> (Vec<(String, T)>, bool) {
    let count = asked.len();
    let answers: Vec<_> = asked
        .into_iter()
        .filter_map(|(place, answer)| match answer {
            Ok(answer) => Some((place, answer)),
            Err(error) => {
                eprintln!("Failed to get the {what} of endpoint {place} ({})", advice::explain(&error));
                None
            }
        })
        .collect();
    let is_well = answers.len() == count;
    (answers, is_well)
}

async fn status(places: &[NamedConnection]) -> (Answers, bool) {
    let ask =
        async |(place, connection): &NamedConnection| (place.clone(), connection.status_and_quota().await);
    let (answers, is_well) = answered(join_all(places.iter().map(ask)).await, "status");
    report_different_clusters(answers.iter().map(|(place, (answer, _))| (&**place, answer.header.cluster)));
    let head = vec![
        "ENDPOINT",
        "ID",
        "VERSION",
        "STORAGE VERSION",
        "DB SIZE",
        "IN USE",
        "PERCENTAGE NOT IN USE",
        "QUOTA",
        "IS LEADER",
        "IS LEARNER",
        "RAFT TERM",
        "RAFT INDEX",
        "RAFT APPLIED INDEX",
        "ERRORS",
        "DOWNGRADE TARGET VERSION",
        "DOWNGRADE ENABLED",
    ];
    let rows = answers.into_iter().map(|(place, (answer, quota))| status_row(place, &answer, quota));
    (Answers { head, rows: rows.collect() }, is_well)
}

fn status_row(place: String, answer: &Answer<Status>, quota: i64) -> Row {
    let Answer { header, value: status } = answer;
    let unused = 100 - status.db_size_in_use.saturating_mul(100).checked_div(status.db_size).unwrap_or(100);
    let cells = vec![
        place.clone(),
        output::id(header.member.0),
        status.version.clone(),
        status.storage_version.clone(),
        decimal_bytes(status.db_size),
        decimal_bytes(status.db_size_in_use),
        format!("{unused}%"),
        decimal_bytes(quota),
        (status.leader == Some(header.member)).to_string(),
        status.is_learner.to_string(),
        status.term.to_string(),
        status.index.to_string(),
        status.applied_index.to_string(),
        status.errors.join(", "),
        String::new(),
        "false".to_owned(),
    ];
    let leader = status.leader.map_or(0, |leader| leader.0);
    let errors = status.errors.iter().cloned().map(Value::Text).collect();
    let document = with_header(
        header,
        vec![
            field("version", "Version", Value::Text(status.version.clone())),
            field("storageVersion", "StorageVersion", Value::Text(status.storage_version.clone())),
            field("dbSize", "DBSize", Value::Number(status.db_size)),
            field("dbSizeInUse", "DBSizeInUse", Value::Number(status.db_size_in_use)),
            field("dbSizeQuota", "DBSizeQuota", Value::Number(quota)),
            field("leader", "Leader", Value::Id(leader)),
            field("isLearner", "IsLearner", Value::Flag(status.is_learner)),
            field("raftTerm", "", Value::Number(status.term.try_into().unwrap_or(i64::MAX))),
            field("raftIndex", "RaftIndex", Value::Number(status.index.try_into().unwrap_or(i64::MAX))),
            field(
                "raftAppliedIndex",
                "RaftAppliedIndex",
                Value::Number(status.applied_index.try_into().unwrap_or(i64::MAX)),
            ),
            field("errors", "", Value::List(errors)),
            field("", "Errors", Value::Word(format!("[{}]", status.errors.join(" ")))),
            field("downgradeInfo", "", Value::Object(Vec::new())),
        ],
    );
    let fields = vec![
        field("Endpoint", "", Value::Text(place.clone())),
        field("Status", "", document),
        field("", "Endpoint", Value::Text(place)),
        field("", "DowngradeTargetVersion", Value::Text(String::new())),
        field("", "DowngradeEnabled", Value::Flag(false)),
        gap(),
    ];
    Row { simple: Ok(cells.join(", ")), cells, fields }
}

async fn hashes(places: &[NamedConnection], revision: i64) -> (Answers, bool) {
    let ask = async |(place, connection): &NamedConnection| (place.clone(), connection.hash(revision).await);
    let (answers, is_well) = answered(join_all(places.iter().map(ask)).await, "hash");
    let rows = answers.into_iter().map(|(place, answer)| hash_row(place, &answer));
    (Answers { head: vec!["ENDPOINT", "HASH", "HASH REVISION"], rows: rows.collect() }, is_well)
}

fn hash_row(place: String, answer: &Answer<StoreHash>) -> Row {
    let StoreHash { hash, compact_revision, hash_revision } = answer.value;
    let cells = vec![place.clone(), hash.to_string(), hash_revision.to_string()];
    let document = with_header(
        &answer.header,
        vec![
            field("", "Endpoint", Value::Text(place.clone())),
            field("hash", "Hash", Value::Number(hash.into())),
            field("compact_revision", "", Value::Number(compact_revision)),
            field("hash_revision", "HashRevision", Value::Number(hash_revision)),
        ],
    );
    let fields = vec![field("Endpoint", "", Value::Text(place)), field("HashKV", "", document), gap()];
    Row { simple: Ok(cells.join(", ")), cells, fields }
}

/// Formats a number of bytes with a decimal unit, as etcdctl does: 29 kB, 2.1 GB.
pub(crate) fn decimal_bytes(bytes: i64) -> String {
    let mut value = bytes.max(0) as f64;
    if value < 10.0 {
        return format!("{value} B");
    }
    let mut unit = "B";
    for next in ["kB", "MB", "GB", "TB", "PB"] {
        if value < 1_000.0 {
            break;
        }
        (value, unit) = (value / 1_000.0, next);
    }
    let rounded = (value * 10.0).round() / 10.0;
    if rounded < 10.0 { format!("{rounded:.1} {unit}") } else { format!("{rounded:.0} {unit}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_decimal_units() {
        for (bytes, shown) in [
            (0, "0 B"),
            (276, "276 B"),
            (28_672, "29 kB"),
            (1_540, "1.5 kB"),
            (2_147_483_648, "2.1 GB"),
            (-1, "0 B"),
        ] {
            assert_eq!(decimal_bytes(bytes), shown);
        }
    }
}
