//! `setstone status`: shows the state of members.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};

use clap::Args;
use futures::future::join_all;
use serde_json::{Value, json};
use setstone::Error;
use setstone::client::{Answer, Client, Connection, Remote, Status, Version};
use setstone::internal::error::Reason;
use setstone::internal::metrics::certificates::Validity;
use setstone::internal::problems::{self, Code};
use setstone::internal::settings::ADMIN_PORT;
use setstone::internal::status::{Certificate, Lag, MemberStatus, Problem, Severity};
use setstone_client::internal;
use setstone_mvcc::role::NO_SOURCE;
use setstone_proto::status::{MemberRequest, MemberResponse};
use setstone_types::identity::{ClusterId, Level};

use super::admin;
use super::admin::Report;
use super::members::Names;
use crate::exit::{Exit, Failure};
use crate::printing::output::{self, header_json};
use crate::printing::text;
use crate::{Global, advice};

/// Show the state of each member at the endpoints
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone status --endpoints a:2379,b:2379,c:2379
  setstone status --admin 127.0.0.1:2381        whether this member is ready, and if not, what it waits for
  kubectl exec setstone-0 -- setstone status    the same for the pod's own member
  setstone status --check                       exits with 0 only if nothing needs a person
  setstone status --json | jq -r '.[].setstone.version'

Problems come first, each with its code and the next step. With --json, shows the whole status of
each member. There, backups.last has the time and the revision of the newest full backup, and backups.nextTry
the time of the next attempt, in seconds since 1970.

Exits with 1 if a member does not respond, or if the endpoints belong to different clusters. With
--admin, or in a pod, exits with 1 if the member is not ready.")]
pub(crate) struct Arguments {
    /// Admin address (host:port) of one member. Shows that member's own report
    #[arg(long, value_name = "ADDRESS", env = "SETSTONE_ADMIN")]
    pub admin: Option<String>,
    /// Exit with 1 if a problem needs a person, or if a part of the status is unknown
    #[arg(long)]
    pub check: bool,
    /// Problems that do not fail the check, such as one that a site with two zones always has
    #[arg(long, value_name = "CODE,…", value_delimiter = ',', requires = "check", value_parser = known_code)]
    accept: Vec<Code>,
}

fn known_code(name: &str) -> Result<Code, &'static str> {
    Code::ALL
        .iter()
        .copied()
        .find(|code| code.name() == name)
        .ok_or("docs/errors.md lists the codes of problems")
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
pub(crate) struct Row {
    pub(crate) endpoint: String,
    pub(crate) status: Result<Answer<Status>, Error>,
    /// `None` if the member did not report its version, or is not Setstone.
    pub(crate) version: Option<Version>,
    /// The member's own status, or why there is none. `status` has etcd's fields, which every store reports.
    pub(crate) own: Result<MemberStatus, String>,
    /// That status as the member has sent it, with the fields of later versions.
    pub(crate) sent: Option<Value>,
}

impl Row {
    /// Returns the problems that are not in the member's own status.
    fn other_problems(&self, name: &str) -> Vec<Problem> {
        let errors = match &self.status {
            Ok(_) if self.own.is_ok() => return Vec::new(),
            Err(error) => return vec![problem_of_failure(name, error)],
            Ok(answer) => answer.value.errors.iter().map(|error| Code::MemberError.at(name, error)),
        };
        errors.chain(self.own.as_ref().err().map(|why| Code::Incomplete.at(name, why))).collect()
    }

    fn name(&self, names: &Names) -> String {
        names.of(self.status.as_ref().ok().map(|answer| answer.header.member), &self.endpoint)
    }
}

/// Returns the problem of a member whose status could not be read.
fn problem_of_failure(name: &str, error: &Error) -> Problem {
    let text = match Reason::of(error) {
        Reason::NoLeader => "it reaches no leader, and so cannot check the credentials".into(),
        Reason::Starting => advice::describe(error),
        _ => return Code::NoAnswer.at(name, advice::explain(error)),
    };
    // The member runs, and the usual advice would name this command.
    Problem {
        next_step: format!("ask its admin port for the reason: `setstone status --admin HOST:{ADMIN_PORT}`"),
        ..Code::NoAnswer.at(name, text)
    }
}

async fn ask(connection: &Connection) -> Row {
    let own = internal::ask_member(connection, "/setstone.status.v1.Status/Member", MemberRequest {});
    let (status, own): (_, Result<MemberResponse, _>) = futures::join!(connection.status(), own);
    let sent = own.as_ref().ok().and_then(|answer| serde_json::from_str(&answer.status).ok());
    let own = match own {
        Ok(_) => read(sent.as_ref()),
        Err(error) => Err(format!("it reports only etcd's status: {error}")),
    };
    let mut version = own.as_ref().ok().map(|own| Version {
        version: own.version.clone(),
        level: Level(own.level),
        newest_level: Level(own.newest_level),
        follows: own.follows.as_ref().and_then(|id| u64::from_str_radix(id, 16).ok()),
    });
    if own.is_err() && status.is_ok() {
        version = connection.version().await.ok();
    }
    Row { endpoint: connection.endpoint().to_string(), status, version, own, sent }
}

fn read(sent: Option<&Value>) -> Result<MemberStatus, String> {
    sent.and_then(MemberStatus::of).ok_or_else(|| "its status cannot be read".into())
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let Arguments { admin: mut address, check, accept } = arguments;
    if address.is_none() && global.endpoints == crate::DEFAULT_ENDPOINTS {
        let own = own_admin();
        address = admin::is_listening(&own).await.then_some(own);
    }
    let (problems, is_up) = match address {
        Some(address) => Box::pin(report(&address, check, global, out)).await?,
        None => compare(check, global, out).await?,
    };
    let mut open = problems.iter().filter(|problem| !accept.iter().any(|code| code.is(problem)));
    let needs_person = check && open.any(|problem| problem.severity > Severity::Info);
    Ok(if is_up && !needs_person { Exit::Ok } else { Exit::Failed })
}

/// Prints the members at the endpoints. Returns the problems, and whether all answer for one cluster.
async fn compare(check: bool, global: &Global, out: &mut dyn Write) -> Result<(Vec<Problem>, bool), Failure> {
    let options = global.options()?;
    let remote = Remote::new(&global.endpoints, &options)?;
    let rows = join_all(remote.connections().iter().map(ask)).await;
    let needs_names = !global.json && rows.iter().any(|row| row.status.is_ok());
    let names = if needs_names { Names::ask(&global.endpoints, &options).await } else { Names::default() };
    let clusters =
        rows.iter().filter_map(|row| Some((&*row.endpoint, row.status.as_ref().ok()?.header.cluster)));
    let split = report_different_clusters(clusters)
        .then(|| Code::DifferentClusters.at("", "the endpoints belong to different clusters"));
    let problems = problems_of(&rows, &names, split.as_ref());
    if global.json {
        output::print_json(out, &document(&rows, split.as_ref()))?;
    } else {
        print_problems(&problems, check, out)?;
        print(&rows, &names, out)?;
    }
    Ok((problems, split.is_none() && rows.iter().all(|row| row.status.is_ok())))
}

/// Returns the problems of all rows, with one that they have together.
pub(crate) fn problems_of(rows: &[Row], names: &Names, common: Option<&Problem>) -> Vec<Problem> {
    let statuses: Vec<_> = rows.iter().filter_map(|row| row.own.as_ref().ok()).collect();
    let others = rows.iter().flat_map(|row| row.other_problems(&row.name(names)));
    problems::merged(&statuses, common.cloned().into_iter().chain(others).collect())
}

/// Returns whether the endpoints belong to different clusters, and says so on standard error.
pub(crate) fn report_different_clusters<'a>(endpoints: impl Iterator<Item = (&'a str, ClusterId)>) -> bool {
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

/// Prints problems. What is unknown matters only to a check: the status of etcd, for example, is never complete.
pub(crate) fn print_problems(problems: &[Problem], check: bool, out: &mut dyn Write) -> Result<(), Failure> {
    for problem in problems.iter().filter(|problem| check || !Code::Incomplete.is(problem)) {
        writeln!(out, "{}\n", problem_text(problem, output::list_width()))?;
    }
    Ok(())
}

/// Returns the lines of a problem. Its next step stays one line, because people copy commands from it.
fn problem_text(Problem { code, severity, member, text, next_step }: &Problem, width: usize) -> String {
    let member = member.as_ref().map_or_default(|name| format!(" ({name})"));
    let what = text::name(&format!("{} {code}{member}: {text}", severity.name()));
    format!("{}\nNext step: {}", output::wrap(&what, width), text::name(next_step))
}

fn print_lag(lag: Option<Lag>, title: &str, out: &mut dyn Write) -> Result<(), Failure> {
    let Some(lag) = lag else { return Ok(()) };
    let seconds = lag.seconds.map_or("an unknown time".into(), |seconds| format!("{seconds} s"));
    let rest = match lag.revisions {
        _ if lag.halted => ". Halted".into(),
        Some(revisions) => format!(" and {}", output::counted(revisions, "revision")),
        None => "; the source does not answer, a snapshot is loading, or the copier does not run".into(),
    };
    Ok(writeln!(out, "{title} {seconds}{rest}")?)
}

/// Prints the certificate whose renewal is due next, unless it is among the problems.
fn print_expiry(certificates: &[Certificate], title: &str, out: &mut dyn Write) -> Result<(), Failure> {
    let next = certificates.iter().min_by_key(|one| Validity { start: one.start, expiry: one.expiry }.due());
    if let Some(next) = next.filter(|next| !next.overdue) {
        writeln!(out, "{title} {}", text::name(&problems::expiry(next)))?;
    }
    Ok(())
}

/// Prints the report of one member from its admin port. Returns its problems, and whether it is ready.
async fn report(
    address: &str,
    check: bool,
    global: &Global,
    out: &mut dyn Write,
) -> Result<(Vec<Problem>, bool), Failure> {
    let report = admin::report(address, global.timeout).await?;
    let own = read(Some(&report.status));
    let problems =
        own.as_ref().map_or_else(|why| vec![Code::Incomplete.at(address, why)], |own| own.problems.clone());
    if global.json {
        let (endpoint, status, version) = match report.client_url().map(|url| url.parse()) {
            Some(Ok(endpoint)) => {
                let member = Connection::new(endpoint, &global.options()?);
                let (status, version) = futures::join!(member.status(), member.version());
                (member.endpoint().to_string(), status, version.ok())
            }
            // The member is not part of a cluster yet.
            _ => (address.to_owned(), Err(Error::NotServing("it has no client address yet".into())), None),
        };
        let row = Row { endpoint, status, version, own, sent: Some(report.status.clone()) };
        output::print_json(out, &json!([member_json(&row, &problems, Some(&report))]))?;
    } else {
        print_problems(&problems, check, out)?;
        report.print(own.as_ref().ok(), out)?;
        if let Ok(own) = own {
            print_lag(own.lag, "lag       ", out)?;
            print_expiry(&own.certificates, "expiry    ", out)?;
        }
    }
    Ok((problems, report.is_ready))
}

/// Returns a list with an object for each member. `common` is a problem that they have together.
pub(crate) fn document(rows: &[Row], common: Option<&Problem>) -> Value {
    let problems = |row| problems_of(std::slice::from_ref(row), &Names::default(), common);
    rows.iter().map(|row| member_json(row, &problems(row), None)).collect()
}

/// Returns the object of a member. If it was asked at its admin port, that adds its checks.
pub(crate) fn member_json(row: &Row, problems: &[Problem], report: Option<&Report>) -> Value {
    let own = row.own.as_ref().ok();
    let dated = |one: &Certificate| {
        let [start, expiry] = [one.start, one.expiry].map(problems::date);
        json!({ "port": one.port, "use": one.usage, "start": start, "expiry": expiry })
    };
    let certificates = own.map(|own| &own.certificates).filter(|all| !all.is_empty());
    let more = [
        ("problems", Some(json!(problems))),
        ("ready", report.map(|report| report.is_ready.into())),
        ("checks", report.map(|report| json!(report.checks))),
        ("status", row.sent.clone()),
        ("lag", own.and_then(|own| own.lag).map(|lag| json!(lag))),
        ("certificates", certificates.map(|all| all.iter().map(dated).collect())),
    ];
    let mut member = row_json(row);
    if let Some(fields) = member.as_object_mut() {
        fields.extend(more.into_iter().filter_map(|(name, value)| Some((name.into(), value?))));
    }
    member
}

pub(crate) fn print(rows: &[Row], names: &Names, out: &mut dyn Write) -> Result<(), Failure> {
    // Scripts take the endpoint from the first column.
    let order =
        |endpoint, name| if output::terminal_width().is_some() { (name, endpoint) } else { (endpoint, name) };
    let (first, second) = order("ENDPOINT".to_owned(), "MEMBER".to_owned());
    let mut table =
        output::table(&[&first, &second, "VERSION", "LEVEL", "ROLE", "TERM", "REVISION", "DB SIZE"]);
    for row @ Row { endpoint, status, version, .. } in rows {
        let (first, second) = order(endpoint.clone(), row.name(names));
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
            }
            Err(_) => {
                table.add_row([first.as_str(), second.as_str(), "-", "-", "-", "-", "-", "-"]);
            }
        }
    }
    let width = output::report_width();
    output::right_align(&mut table, &[5, 6, 7]);
    output::print_report(out, table)?;
    // The problems say where the primary of a demoted cluster is.
    let is_demoted = rows.iter().any(|row| row.own.as_ref().is_ok_and(|own| own.primary.is_some()));
    if !is_demoted && let Some(source) = rows.iter().find_map(|row| row.version.as_ref()?.follows) {
        let text = if source == NO_SOURCE {
            "The cluster is a standby without a source, and clients can only read from it.".into()
        } else {
            format!(
                "The cluster follows the cluster {}, and clients can only read from it. `setstone standby promote` \
                 demotes that source, and takes its place.",
                output::id(source)
            )
        };
        writeln!(out, "\n{}", output::wrap(&text, width))?;
    }
    let statuses = || rows.iter().filter_map(|row| Some((&row.endpoint, row.own.as_ref().ok()?)));
    // A member that is cut off has old findings.
    let lag = statuses().filter_map(|(_, own)| own.lag).min_by_key(|lag| lag.seconds.unwrap_or(i64::MAX));
    print_lag(lag, "Lag:", out)?;
    let backups: Vec<_> = statuses().filter_map(|(_, own)| own.backups).collect();
    if let Some((first, others)) = backups.split_first() {
        let text = format!("Backups: {}", admin::backups(&first.joined(others)).join("; "));
        writeln!(out, "{}", output::wrap(&text, width))?;
    }
    statuses().try_for_each(|(endpoint, own)| print_expiry(&own.certificates, &format!("{endpoint}:"), out))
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

fn row_json(Row { endpoint, status, version, .. }: &Row) -> Value {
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

#[cfg(test)]
mod tests {
    use super::{Code, Error, problem_of_failure, problem_text};

    #[test]
    fn a_member_that_starts_or_has_no_leader_is_asked_at_its_admin_port() {
        for text in ["etcdserver: no leader", "etcdserver: the member is starting: its volume is short"] {
            let problem = problem_of_failure(
                "b",
                &Error::Remote { code: 14, text: text.into(), outcome_unknown: false },
            );
            assert!(problem.next_step.contains("`setstone status --admin HOST:2381`"), "{problem:?}");
            assert!(!problem.text.contains("setstone status"), "{problem:?}");
        }
    }

    #[test]
    fn a_narrow_terminal_splits_no_command_of_a_next_step() {
        let text = problem_text(&Code::StandbyHalted.at("", "it has halted"), 30);
        assert!(text.contains("`setstone standby reload --from SOURCE`"), "{text}");
    }
}
