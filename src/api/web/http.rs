//! Health, version and metrics over plain HTTP.
//!
//! The client port and the admin port answer alike, except for `/livez` and `/readyz`. On the client port
//! these are etcd's checks. On the admin port, which the kubelet probes, they report this member's readiness
//! (docs/design/ready.md); that of `setstone etcd` has both. Only the admin port has `/status`, `/pods` and `/events`.

use std::fmt::Write as _;

use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use http::header::{ALLOW, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response, StatusCode};

use crate::api::cluster_services::alarm;
use crate::api::context::Context;
use crate::api::probe::{Clause, Report};
use crate::api::wire::texts;
use crate::api::wire::version::{CLUSTER_VERSION, SERVER_VERSION, STORAGE_VERSION};
use crate::error::Error;
use crate::metrics::{self, ClusterView, RefusedRequest};
use crate::mvcc::alarm::AlarmKind;
use crate::mvcc::command::{Range, Refusal};
use crate::mvcc::role::Role;
use crate::raft::machine::usage::LARGEST_PREFIXES;
use crate::raft::partial::whole;
use crate::raft::store::EventInfo;
use crate::status::MemberStatus;
use crate::transport::AnswerBody;
use crate::transport::unread::Answers;

/// The port on which a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api) enum PortKind {
    /// The port for clients.
    Client,
    /// The port for probes and operators.
    Admin,
}

const STUCK: &str = "the storage makes no progress";
const TEXT: &str = "text/plain; charset=utf-8";
pub(in crate::api) const JSON: &str = "application/json";

/// Answers one request. The body of the request is ignored.
pub(in crate::api) async fn answer<B>(
    api: &Context,
    port: PortKind,
    answers: &Answers,
    request: &Request<B>,
) -> Response<AnswerBody> {
    if !answers.wait_for_memory().await {
        api.metrics.refused(RefusedRequest::Unread);
        return error(StatusCode::TOO_MANY_REQUESTS, texts::TOO_MANY_REQUESTS.text);
    }
    let path = request.uri().path();
    let query = request.uri().query().unwrap_or_default();
    let (root, check) = match path.get(1..).and_then(|rest| rest.split_once('/')) {
        Some((root, check)) => (root, Some(check)),
        None => (path.get(1..).unwrap_or_default(), None),
    };
    let known = match (root, check) {
        ("health" | "primary" | "version" | "metrics", None) | ("livez" | "readyz", _) => true,
        ("status" | "pods" | "events", None) => port == PortKind::Admin,
        _ => false,
    };
    if !known {
        return error(StatusCode::NOT_FOUND, "404 page not found");
    }
    // HAProxy probes with OPTIONS by default, and other load balancers with HEAD.
    let allowed = if root == "primary" { "GET, HEAD, OPTIONS" } else { "GET" };
    if !allowed.split(", ").any(|method| request.method() == method) {
        let mut response = error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
        response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
        return response;
    }
    let response = match (root, port) {
        ("health", _) => health(api, port, query).await,
        ("primary", _) => checked(&[("primary", primary(api).await)], has(query, "verbose", None)),
        ("version", _) => version(),
        ("metrics", _) => plain(StatusCode::OK, metrics::CONTENT_TYPE, scrape(api)),
        ("pods", _) => plain(StatusCode::OK, JSON, api.probe.pods().await.to_string() + "\n"),
        ("events", _) => plain(StatusCode::OK, JSON, events(api).to_string() + "\n"),
        ("status", _) => plain(StatusCode::OK, JSON, api.probe.report().status.to_string() + "\n"),
        (root, PortKind::Client) => client_checks(api, root, check, query).await,
        (root, PortKind::Admin) if api.replaces_etcd => metrics_checks(api, root, check, query).await,
        (root, PortKind::Admin) => admin_checks(&api.probe.report(), root, check, query),
    };
    response.map(|body| match body {
        _ if request.method() == Method::HEAD => AnswerBody::Plain(Bytes::new()),
        AnswerBody::Plain(bytes) => AnswerBody::Plain(answers.count(bytes)),
        other => other,
    })
}

/// Returns whether a request is meant for `/primary`, even if its path has extra slashes.
pub(in crate::api) fn asks_for_primary<B>(request: &Request<B>) -> bool {
    request.uri().path().trim_matches('/') == "primary"
}

pub(in crate::api) fn plain(
    status: StatusCode,
    kind: &'static str,
    text: impl Into<Bytes>,
) -> Response<AnswerBody> {
    let mut response = Response::new(AnswerBody::Plain(text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

/// Returns a response like Go's `http.Error`.
pub(in crate::api) fn error(status: StatusCode, text: &str) -> Response<AnswerBody> {
    plain(status, TEXT, format!("{text}\n"))
}

/// Returns whether the query has `name`, with `value` if one is given.
fn has(query: &str, name: &str, value: Option<&str>) -> bool {
    query.split('&').any(|pair| {
        let (key, found) = pair.split_once('=').unwrap_or((pair, ""));
        key == name && value.is_none_or(|value| value == found)
    })
}

/// Returns whether the checks of the local store pass, although the member refuses clients until it has had a quorum. etcd
/// answers them on its metrics port then, and nothing on its client port.
fn is_starting(api: &Context, port: PortKind) -> bool {
    port == PortKind::Admin && !api.store.is_caught_up()
}

/// Reads one key, as etcd's health checks do.
async fn read(api: &Context, port: PortKind, linearizable: bool) -> Result<(), Error> {
    if linearizable {
        api.store.barrier().await?;
    } else if is_starting(api, port) || (port == PortKind::Admin && api.store.sick_disk().is_some()) {
        // The read would wait for the peers or the disk. A restart helps only if the storage is stuck.
        return if api.probe.report().live { Ok(()) } else { Err(Error::NotServing(STUCK.into())) };
    }
    let range = Range {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        limit: 1,
        keys_only: true,
        ..Range::default()
    };
    match whole(|| api.store.range(range.clone())).await {
        // The read succeeded, which is all that this check is about. `data_corruption` reports members whose
        // states differ. A demoted cluster stays ready, so that its follower reaches it.
        Ok(_) | Err(Error::Refused(Refusal::Corrupt | Refusal::Following)) => Ok(()),
        Err(Error::NotServing(_)) if is_corrupt(api) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Returns whether a CORRUPT alarm stops this member.
fn is_corrupt(api: &Context) -> bool {
    api.store.own_alarms().iter().any(|alarm| alarm.kind == AlarmKind::Corrupt)
}

/// `/health`.
async fn health(api: &Context, port: PortKind, query: &str) -> Response<AnswerBody> {
    let serializable = has(query, "serializable", Some("true"));
    let alarm =
        api.store.own_alarms().into_iter().find(|alarm| !has(query, "exclude", Some(alarm.kind.name())));
    let reason = if let Some(alarm) = alarm {
        Err(alarm::reason(alarm))
    } else if let Some(sickness) = reason_of_dismissal(api).filter(|_| !serializable) {
        Err(sickness)
    } else if !serializable && api.store.position().leader.is_none() {
        Err("RAFT NO LEADER".to_owned())
    } else {
        read(api, port, !serializable)
            .await
            .map_err(|error| format!("RANGE ERROR:{}", texts::failure(&error).text))
    };
    let (status, health, reason) = match reason {
        Ok(()) => (StatusCode::OK, "true", String::new()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, "false", reason),
    };
    count_health(api, status);
    // The fields are in etcd's order.
    let reason = serde_json::Value::String(reason);
    let end = if status == StatusCode::OK { "" } else { "\n" };
    plain(status, TEXT, format!("{{\"health\":\"{health}\",\"reason\":{reason}}}{end}"))
}

/// `/primary`: passes if a load balancer should send clients here. NOSPACE does not count, because the clients that make
/// room must get through. It is no check of `/readyz`, because a follower must reach the pods of a standby.
async fn primary(api: &Context) -> Result<(), String> {
    if !api.probe.report().serving {
        return Err("the member does not serve; `setstone status` shows why".into());
    }
    non_learner(api)?;
    // A member that lags may have missed the demotion of its cluster.
    api.paced_barrier.wait(&api.store).await.map_err(|error| texts::failure(&error).text.into_owned())?;
    if let Some(busy) = api.store.busy() {
        busy.await;
    }
    data_corruption(api, PortKind::Client)?;
    let mut role = None;
    api.store.look(&mut |state| role = Some((state.role(), state.is_drill())));
    match role {
        Some((_, true)) => Err("the cluster is open for a drill".into()),
        Some((Role::Primary, false)) => Ok(()),
        role => Err(format!("the cluster's role is {}", role.map_or("unknown", |(role, _)| role.name()))),
    }
}

/// Describes the disk of a member that has dismissed its clients.
fn reason_of_dismissal(api: &Context) -> Option<String> {
    api.store.sick_disk().filter(|_| api.dismissal.is_active())
}

fn count_health(api: &Context, status: StatusCode) {
    if status == StatusCode::OK {
        api.metrics.health_success.inc();
    } else {
        api.metrics.health_failures.inc();
    }
}

/// `/version`: etcd's fields with the version of etcd whose API this is, and Setstone's own version.
fn version() -> Response<AnswerBody> {
    let setstone = env!("CARGO_PKG_VERSION");
    plain(
        StatusCode::OK,
        JSON,
        format!(
            "{{\"etcdserver\":\"{SERVER_VERSION}\",\"etcdcluster\":\"{CLUSTER_VERSION}\",\"storage\":\"{STORAGE_VERSION}\",\"setstone\":\"{setstone}\"}}"
        ),
    )
}

/// `/events`: what `setstone events --json` prints, without the header.
fn events(api: &Context) -> serde_json::Value {
    let time = |millis| {
        let time = i64::try_from(millis).ok().and_then(DateTime::from_timestamp_millis);
        time.map(|time| time.to_rfc3339_opts(SecondsFormat::Millis, true))
    };
    let event = |event: EventInfo| {
        let text = without_keys(&event.text);
        serde_json::json!({
            "number": event.number, "at": time(event.at_millis), "source": event.source, "text": text,
        })
    };
    serde_json::json!({ "events": api.store.events().into_iter().map(event).collect::<Vec<_>>() })
}

/// Returns the text of an event for the admin port, which knows no users, and so shows no keys.
fn without_keys(text: &str) -> &str {
    text.split_once(LARGEST_PREFIXES).map_or(text, |(public, _)| public)
}

/// etcd's checks behind `/livez` and `/readyz`.
const LIVE_CHECKS: &[&str] = &["serializable_read"];
const READY_CHECKS: &[&str] = &["data_corruption", "serializable_read", LINEARIZABLE, "non_learner"];
const LINEARIZABLE: &str = "linearizable_read";

/// Returns those of etcd's checks that a request asks for.
fn chosen(root: &str, only: Option<&str>, query: &str) -> Vec<&'static str> {
    let checks = if root == "livez" { LIVE_CHECKS } else { READY_CHECKS };
    let is_chosen =
        |check: &&str| only.map_or_else(|| !has(query, "exclude", Some(check)), |only| *check == only);
    checks.iter().copied().filter(is_chosen).collect()
}

/// Runs one of etcd's checks.
async fn run(api: &Context, port: PortKind, check: &str) -> Result<(), String> {
    match check {
        "non_learner" => non_learner(api),
        "data_corruption" => data_corruption(api, port),
        _ => read(api, port, check == LINEARIZABLE)
            .await
            .map_err(|error| texts::failure(&error).text.into_owned()),
    }
}

/// `/livez`, `/readyz` and their single checks on the client port.
async fn client_checks(api: &Context, root: &str, only: Option<&str>, query: &str) -> Response<AnswerBody> {
    let chosen = chosen(root, only, query);
    if only.is_some() && chosen.is_empty() {
        return error(StatusCode::NOT_FOUND, "404 page not found");
    }
    if let Some(sickness) = reason_of_dismissal(api).filter(|_| root == "readyz" && only.is_none()) {
        // The other checks could wait for the disk.
        count_health(api, StatusCode::SERVICE_UNAVAILABLE);
        return checked(&[("disk_sound", Err(sickness))], true);
    }
    let mut lines = Vec::new();
    for check in chosen {
        lines.push((check, run(api, PortKind::Client, check).await));
    }
    let response = checked(&lines, has(query, "verbose", None));
    count_health(api, response.status());
    response
}

/// The same on etcd's metrics port, followed by this member's own clauses. Readiness needs a leader, so its clauses are
/// excluded with the linearizable read.
async fn metrics_checks(api: &Context, root: &str, only: Option<&str>, query: &str) -> Response<AnswerBody> {
    let (chosen, report) = (chosen(root, only, query), api.probe.report());
    if only.is_some() && chosen.is_empty() {
        return admin_checks(&report, root, only, query);
    }
    let counts = |clause: &&Clause| match clause.name {
        name if only.is_some() || has(query, "exclude", Some(name)) => false,
        "live" => true,
        "store_agrees" => chosen.contains(&"data_corruption"),
        _ => chosen.contains(&LINEARIZABLE),
    };
    let own: Vec<_> = report.clauses.iter().filter(counts).map(line).collect();
    let mut lines = Vec::new();
    for check in chosen {
        // Without a leader, the read would outlast the probe, which then shows no reason.
        let is_futile = check == LINEARIZABLE && own.iter().any(|(_, result)| result.is_err());
        let result = if is_futile {
            Err("the member is not ready".into())
        } else {
            run(api, PortKind::Admin, check).await
        };
        lines.push((check, result));
    }
    checked(&[lines, own].concat(), has(query, "verbose", None))
}

/// Fails with etcd's text if the CORRUPT alarm is raised, or with this member's own storage failure.
fn data_corruption(api: &Context, port: PortKind) -> Result<(), String> {
    if is_corrupt(api) {
        return Err("alarm activated: CORRUPT".into());
    }
    api.store.position().failure.filter(|_| !is_starting(api, port)).map_or(Ok(()), Err)
}

/// Fails only for a learner that was added by hand. A spare serves every request.
fn non_learner(api: &Context) -> Result<(), String> {
    if api.store.position().is_held_back {
        return Err("not supported for learner".into());
    }
    Ok(())
}

/// `/livez` and `/readyz` on the admin port. Each clause of readiness has its own subpath.
fn admin_checks(report: &Report, root: &str, only: Option<&str>, query: &str) -> Response<AnswerBody> {
    let verbose = has(query, "verbose", None);
    if root == "livez" {
        if only.is_some() {
            return error(StatusCode::NOT_FOUND, "404 page not found");
        }
        let live = if report.live { Ok(()) } else { Err(STUCK.into()) };
        return checked(&[("live", live)], verbose);
    }
    if let Some(only) = only {
        return match report.clauses.iter().find(|clause| clause.name == only) {
            Some(clause) => checked(&[line(clause)], verbose),
            None => error(StatusCode::NOT_FOUND, "404 page not found"),
        };
    }
    let lines: Vec<_> = report.clauses.iter().map(line).collect();
    // The report decides whether the member is ready: one clause can stand in for another.
    listed(&lines, report.ready, verbose)
}

fn line(clause: &Clause) -> (&'static str, Result<(), String>) {
    (clause.name, if clause.holds { Ok(()) } else { Err(clause.detail.clone()) })
}

/// Formats check results as etcd does. All of them must have passed.
fn checked(lines: &[(&str, Result<(), String>)], verbose: bool) -> Response<AnswerBody> {
    listed(lines, lines.iter().all(|(_, result)| result.is_ok()), verbose)
}

/// Formats check results as etcd does: as a list if the request is verbose or a check failed.
fn listed(lines: &[(&str, Result<(), String>)], passed: bool, verbose: bool) -> Response<AnswerBody> {
    let mut text = String::new();
    for (name, result) in lines.iter().filter(|_| verbose || !passed) {
        // Writing into a String cannot fail.
        let _ = match result {
            Ok(()) => writeln!(text, "[+]{name} ok"),
            Err(reason) => writeln!(text, "[-]{name} failed: {reason}"),
        };
    }
    if passed {
        plain(StatusCode::OK, TEXT, text + "ok\n")
    } else {
        plain(StatusCode::SERVICE_UNAVAILABLE, TEXT, text + "not ok\n")
    }
}

/// `/metrics`.
fn scrape(api: &Context) -> String {
    refresh(api);
    let knows_ids = !api.replaces_etcd || api.store.position().applied_index > 0;
    metrics::with_member_ids(api.metrics.encode(), knows_ids.then(|| api.store.member_ids()))
}

/// Updates the metrics that are read from the store when they are scraped.
fn refresh(api: &Context) {
    let position = api.store.position();
    let disk = api.store.disk_use();
    let metrics = &api.metrics;
    let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    metrics.has_leader.set(position.leader.is_some().into());
    metrics.is_leader.set(position.leader.is_some_and(|leader| leader == position.member).into());
    metrics.is_learner.set(position.is_learner.into());
    metrics.proposals_committed.set(signed(position.committed_index));
    metrics.proposals_applied.set(signed(position.applied_index));
    metrics.revision.set(position.revision);
    metrics.compacted_revision.set(position.compacted);
    metrics.leases.set(signed(position.leases as u64));
    metrics.lease_keys.set(signed(position.lease_keys as u64));
    metrics.db_bytes.set(signed(disk.state));
    metrics.db_bytes_in_use.set(signed(disk.state_in_use.min(disk.state)));
    metrics.keys.set(signed(disk.keys));
    metrics.log_bytes.set(signed(disk.log));
    metrics.snapshot_bytes.set(signed(disk.snapshots));
    let budget = api.hub.budget();
    metrics.isolation.budget_bytes.set(signed(budget.memory_bytes() as u64));
    metrics.isolation.budget_used_bytes.set(signed(budget.used_bytes() as u64));
    let report = api.probe.report();
    metrics.ready.set(report.ready.into());
    let status = MemberStatus::of(&report.status).unwrap_or_default();
    metrics.needs_operator.set(i64::from(!report.serving && status.start.hint.is_some()));
    metrics.follows.set(status.follows.is_some().into());
    metrics.standby.set(status.lag);
    metrics.problems.set(status.problems);
    metrics.lineage.set(status.disk);
    let mut view = ClusterView {
        id: position.member,
        members: api.store.members().iter().map(|member| (member.id, !member.is_learner)).collect(),
        alarms: api.store.alarms().iter().map(|alarm| (alarm.member, alarm.kind.name())).collect(),
        server_version: SERVER_VERSION,
        cluster_version: CLUSTER_VERSION.rsplit_once('.').map_or(CLUSTER_VERSION, |(minor, _)| minor),
        ..ClusterView::default()
    };
    api.store.look(&mut |state| {
        let used = state.limits().iter().map(|(limit, used)| (&*limit.name, limit.fraction(*used)));
        metrics.sharing.limit_used.set(used);
        view.desired = state.cluster().desired.map(|range| range.size);
        view.auth_revision = state.auth().revision();
    });
    metrics.set_cluster(view);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A store keeps the events of the release that has written them.
    #[test]
    fn an_event_of_version_0_8_0_loses_its_keys() {
        let public = "the store has reached its quota; the alarm NOSPACE is raised until a client disarms it; with \
                      --compact-near-quota, history would not fill the store";
        let stored =
            format!("{public}; the largest prefixes are \"/secret/a/\" (97.7 KiB live, 879.0 KiB history)");
        assert_eq!([without_keys(&stored), without_keys(public)], [public; 2]);
    }

    #[test]
    fn queries_are_read() {
        assert!(has("verbose", "verbose", None));
        assert!(has("a=b&verbose=", "verbose", None));
        assert!(has("serializable=true", "serializable", Some("true")));
        assert!(!has("serializable=false", "serializable", Some("true")));
        assert!(!has("", "verbose", None));
        assert!(has("exclude=a&exclude=b", "exclude", Some("b")));
    }
}
