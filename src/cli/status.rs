//! `setstone status`: shows the state of members.

mod certificates;
mod lag;

use std::collections::BTreeMap;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};

use clap::Args;
use futures::future::join_all;
use serde_json::{Value, json};

use self::certificates::Certificates;
use super::admin::Report;
use super::exit::{Exit, Failure};
use super::members::Names;
use super::output::{self, header_json};
use super::{Global, admin, advice, text};
use crate::client::{Answer, Client, Connection, Remote, Status, Version};
use crate::core::backups::folder::Uploads;
use crate::core::error::Error;
use crate::core::identity::ClusterId;
use crate::core::raft::level_held_back;
use crate::core::settings::ADMIN_PORT;

/// Show the state of each member at the endpoints
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone status --endpoints a:2379,b:2379,c:2379
  setstone status --admin 127.0.0.1:2381        whether this member is ready, and if not, what it waits for
  kubectl exec setstone-0 -- setstone status    the same for the pod's own member
  setstone status --json | jq -r '.[].setstone.version'

With --json, also shows the endpoint, the id and the last log index of each member.

Exits with 1 if a member does not respond, or if the endpoints belong to different clusters. With
--admin, or in a pod, exits with 1 if the member is not ready.")]
pub(super) struct Arguments {
    /// Admin address (host:port) of one member. Shows that member's own report
    #[arg(long, value_name = "ADDRESS", env = "SETSTONE_ADMIN")]
    pub admin: Option<String>,
}

/// Returns the admin address of this pod's member.
pub(super) fn own_admin() -> String {
    own_admin_of(std::env::var("SETSTONE_LISTEN_ADMIN").ok().as_deref())
}

/// Returns the admin address of this pod's member, given the value of `SETSTONE_LISTEN_ADMIN`.
fn own_admin_of(listen: Option<&str>) -> String {
    let at = listen.and_then(|listen| listen.parse::<SocketAddr>().ok());
    let mut at = at.unwrap_or(SocketAddr::from((Ipv4Addr::UNSPECIFIED, ADMIN_PORT)));
    if at.ip().is_unspecified() {
        at.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    at.to_string()
}

/// Response of one endpoint.
pub(super) struct Row {
    pub(super) endpoint: String,
    pub(super) status: Result<Answer<Status>, Error>,
    /// `None` if the member did not report its version, or is not Setstone.
    pub(super) version: Option<Version>,
}

async fn ask(connection: &Connection) -> Row {
    let (status, version) = futures::join!(connection.status(), connection.version());
    Row { endpoint: connection.endpoint().to_string(), status, version: version.ok() }
}

pub(super) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    if let Some(address) = &arguments.admin {
        return report(address, global, out).await;
    }
    if global.endpoints == super::DEFAULT_ENDPOINTS {
        let own = own_admin();
        if admin::is_listening(&own).await {
            return report(&own, global, out).await;
        }
    }
    let options = global.options()?;
    let remote = Remote::new(&global.endpoints, &options)?;
    let rows = join_all(remote.connections().iter().map(ask)).await;
    let members = remote.connections().iter().zip(&rows);
    let used = join_all(
        members.map(|(member, row)| Certificates::of_member(member, row.version.is_some(), global.timeout)),
    )
    .await;
    let follows = |row: &Row| row.version.as_ref().is_some_and(|version| version.follows.is_some());
    let members = remote.connections().iter().zip(&rows);
    let lags =
        join_all(members.map(|(member, row)| lag::of_member(member, follows(row), global.timeout))).await;
    if global.json {
        let mut document = document(&rows, None);
        lags.iter().enumerate().for_each(|(index, lag)| lag::add_to(*lag, document.get_mut(index)));
        used.iter().enumerate().for_each(|(index, used)| used.add_to(document.get_mut(index)));
        output::print_json(out, &document)?;
    } else {
        let responds = rows.iter().any(|row| row.status.is_ok());
        let names = if responds { Names::ask(&global.endpoints, &options).await } else { Names::default() };
        print(&rows, &names, out)?;
        // A member that is cut off has old notes.
        if let Some(lag) = lags.into_iter().flatten().min_by_key(|lag| lag.seconds.unwrap_or(i64::MAX)) {
            lag::print(lag, "Lag:", out)?;
        }
        rows.iter().zip(&used).try_for_each(|(row, used)| used.print(&format!("{}:", row.endpoint), out))?;
        print_open_events(&remote, &rows, out).await?;
    }
    let clusters =
        rows.iter().filter_map(|row| Some((&*row.endpoint, row.status.as_ref().ok()?.header.cluster)));
    let is_split = report_different_clusters(clusters);
    Ok(if !is_split && rows.iter().all(|row| row.status.is_ok()) { Exit::Ok } else { Exit::Failed })
}

/// Returns whether the endpoints belong to different clusters, and says so on standard error.
pub(super) fn report_different_clusters<'a>(endpoints: impl Iterator<Item = (&'a str, ClusterId)>) -> bool {
    let mut clusters: BTreeMap<ClusterId, Vec<String>> = BTreeMap::new();
    // A member that is starting has no cluster yet.
    for (endpoint, cluster) in endpoints.filter(|(_, cluster)| cluster.0 != 0) {
        clusters.entry(cluster).or_default().push(text::name(endpoint));
    }
    if clusters.len() < 2 {
        return false;
    }
    eprintln!("The endpoints belong to different clusters, which do not share their data:");
    for (cluster, endpoints) in clusters {
        eprintln!("  cluster {cluster}: {}", endpoints.join(", "));
    }
    true
}

/// Prints why automatic backups fail, and why the level does not rise. Neither is among a member's errors, which
/// operators take for an unhealthy member.
async fn print_open_events(remote: &Remote, rows: &[Row], out: &mut dyn Write) -> Result<(), Failure> {
    let members = remote.connections().iter().zip(rows).filter(|(_, row)| row.version.is_some());
    let members =
        members.filter_map(|(connection, row)| Some((connection, &row.status.as_ref().ok()?.value)));
    let Some((connection, status)) = members.max_by_key(|(_, status)| status.applied_index) else {
        return Ok(());
    };
    // The user may lack the permission.
    let Ok(events) = connection.events().await else { return Ok(()) };
    let texts = events.value.iter().map(|event| &*event.text);
    let held = status.leader.and_then(|_| level_held_back(texts.clone(), status.term));
    let held = held.map(|reason| format!("The level is held back: {reason}"));
    for line in Uploads::failures(&texts).into_iter().chain(held.as_deref()) {
        writeln!(out, "\n{}", output::wrap(&text::name(line), output::report_width()))?;
    }
    Ok(())
}

/// Prints the report of one member from its admin port. The exit code is 1 if the member is not ready.
async fn report(address: &str, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let report = admin::report(address, global.timeout).await?;
    let used = Certificates::of_admin(address, global.timeout).await;
    let follows = report.status.get("follows").is_some_and(Value::is_string);
    let lag = if follows { lag::of_admin(address, global.timeout).await } else { None };
    if global.json {
        let row = match report.client_url().map(|url| url.parse()) {
            Some(Ok(endpoint)) => ask(&Connection::new(endpoint, &global.options()?)).await,
            // The member is not part of a cluster yet.
            _ => Row {
                endpoint: address.to_owned(),
                status: Err(Error::NotServing("it has no client address yet".into())),
                version: None,
            },
        };
        let mut document = document(&[row], Some(&report));
        used.add_to(document.get_mut(0));
        lag::add_to(lag, document.get_mut(0));
        output::print_json(out, &document)?;
    } else {
        report.print(out)?;
        lag.map_or(Ok(()), |lag| lag::print(lag, "lag       ", out))?;
        used.print("expiry    ", out)?;
    }
    Ok(if report.is_ready { Exit::Ok } else { Exit::Failed })
}

/// Returns the JSON document of every call: a list with an object for each member. The object of a member that
/// was asked at its admin port also has that report.
pub(super) fn document(rows: &[Row], report: Option<&Report>) -> Value {
    let mut members: Vec<Value> = rows.iter().map(row_json).collect();
    if let (Some(report), Some(member)) = (report, members.first_mut().and_then(Value::as_object_mut)) {
        member.insert("ready".into(), report.is_ready.into());
        member.insert("checks".into(), report.checks.clone().into());
        member.insert("status".into(), report.status.clone());
    }
    members.into()
}

pub(super) fn print(rows: &[Row], names: &Names, out: &mut dyn Write) -> Result<(), Failure> {
    // Scripts take the endpoint from the first column.
    let order =
        |endpoint, name| if output::terminal_width().is_some() { (name, endpoint) } else { (endpoint, name) };
    let (first, second) = order("ENDPOINT".to_owned(), "MEMBER".to_owned());
    let mut table =
        output::table(&[&first, &second, "VERSION", "LEVEL", "ROLE", "TERM", "REVISION", "DB SIZE"]);
    let mut errors = output::table(&["MEMBER", "ERROR"]);
    for Row { endpoint, status, version } in rows {
        let name = names.of(status.as_ref().ok().map(|answer| answer.header.member), endpoint);
        let (first, second) = order(endpoint.clone(), name.clone());
        match status {
            Ok(answer) => {
                let status = &answer.value;
                table.add_row([
                    first,
                    second,
                    version.as_ref().map_or(&status.version, |version| &version.version).clone(),
                    version.as_ref().map_or_else(|| "-".into(), level),
                    role(answer).to_owned(),
                    status.term.to_string(),
                    answer.header.revision.to_string(),
                    output::bytes(status.db_size),
                ]);
                errors.add_rows(status.errors.iter().map(|error| [name.as_str(), error.as_str()]));
            }
            Err(error) => {
                table.add_row([first.as_str(), second.as_str(), "-", "-", "-", "-", "-", "-"]);
                errors.add_row([name, advice::explain(error)]);
            }
        }
    }
    let width = output::report_width();
    output::right_align(&mut table, &[5, 6, 7]);
    output::print_report(out, table)?;
    if !errors.is_empty() {
        writeln!(out)?;
        output::print_wrapped(out, &errors, width)?;
    }
    if let Some(source) = rows.iter().find_map(|row| row.version.as_ref()?.follows) {
        let source = output::id(source);
        let text = format!(
            "The cluster follows the cluster {source}, and clients can only read from it. `setstone migrate` ends \
             this with --cut-over, --promote or --abort."
        );
        writeln!(out, "\n{}", output::wrap(&text, width))?;
    }
    Ok(())
}

/// Formats the level of the cluster, followed by the level that the member supports if that differs.
fn level(version: &Version) -> String {
    match version {
        Version { level, newest_level, .. } if level == newest_level => level.0.to_string(),
        Version { level, newest_level, .. } => format!("{} (reads {})", level.0, newest_level.0),
    }
}

fn role(answer: &Answer<Status>) -> &'static str {
    match answer.value.leader {
        Some(leader) if leader == answer.header.member => "leader",
        _ if answer.value.is_learner => "learner",
        Some(_) => "follower",
        None => "no leader",
    }
}

fn row_json(Row { endpoint, status, version }: &Row) -> Value {
    match status {
        Ok(answer) => {
            let status = &answer.value;
            json!({
                "endpoint": endpoint,
                "header": header_json(&answer.header),
                "version": status.version,
                "setstone": version.as_ref().map(|version| json!({
                    "version": version.version,
                    "cluster_level": version.level.0,
                    "newest_level": version.newest_level.0,
                    "follows": version.follows.map(output::id),
                })),
                "storage_version": status.storage_version,
                "leader": status.leader.map(|leader| output::id(leader.0)),
                "role": role(answer),
                "raft_index": status.index,
                "raft_applied_index": status.applied_index,
                "db_size": status.db_size,
                "db_size_in_use": status.db_size_in_use,
                "errors": status.errors,
            })
        }
        Err(error) => json!({ "endpoint": endpoint, "error": advice::explain(error) }),
    }
}
