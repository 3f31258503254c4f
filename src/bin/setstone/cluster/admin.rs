//! Client of a member's admin port, which serves the member's status in plain HTTP.

use std::io::Write;
use std::time::Duration;

use http::header::{CONTENT_TYPE, HOST};
use http::request;
use serde_json::Value;
use setstone::client::Endpoint;
use setstone::internal::problems;
use setstone::internal::status::{BackupTimes, DutyStatus, LocatedMember, MemberStatus, Timing};
use setstone::internal::transport::http1::Requests;
use setstone_mvcc::role::NO_SOURCE;
use tokio::net::TcpStream;

use crate::exit::{Exit, Failure};

/// Maximum size of a response, in bytes.
const ANSWER_BYTES: usize = 4 << 20;

/// Report of one member about itself.
pub(crate) struct Report {
    /// Content of `/status`. A text if it is not JSON.
    pub status: Value,
    /// Lines of `/readyz?verbose`.
    pub checks: Vec<String>,
    /// Whether the member is ready.
    pub is_ready: bool,
}

/// Parses the address of an admin port.
pub(crate) fn endpoint(address: &str) -> Result<Endpoint, Failure> {
    let endpoint: Endpoint = address.parse().map_err(|error| Failure::usage(format!("--admin: {error}")))?;
    if endpoint.for_client(false).1 {
        return Err(Failure::usage(format!(
            "--admin: {address}: the admin port speaks plain HTTP; use host:port or http://"
        )));
    }
    Ok(endpoint)
}

/// Requests the report of the member whose admin port is at `address`.
pub(crate) async fn report(address: &str, limit: Duration) -> Result<Report, Failure> {
    let endpoint = endpoint(address)?;
    let (_, status) = get(&endpoint, "/status", limit).await?;
    let (code, ready) = get(&endpoint, "/readyz?verbose", limit).await?;
    Ok(Report {
        status: serde_json::from_str(&status).unwrap_or(Value::from(status)),
        checks: ready.lines().map(str::to_owned).collect(),
        is_ready: code == 200,
    })
}

impl Report {
    /// Returns the first URL at which clients reach the member, if it is one of the members that it knows.
    pub fn client_url(&self) -> Option<String> {
        let status = MemberStatus::of(&self.status)?;
        status.member(&status.disk.node)?.client_urls.first().cloned()
    }

    /// Prints the report as text. `status` is its status, if it has one.
    pub fn print(&self, status: Option<&MemberStatus>, out: &mut dyn Write) -> Result<(), Failure> {
        match (status, &self.status) {
            (Some(status), _) => print(status, out)?,
            (None, Value::String(text)) => writeln!(out, "{}", text.trim_end())?,
            (None, other) => writeln!(out, "{other}")?,
        }
        for check in &self.checks {
            writeln!(out, "{check}")?;
        }
        Ok(())
    }
}

/// Returns whether a process listens at `address`, which is the admin address of this pod's member.
pub(super) async fn is_listening(address: &str) -> bool {
    let connected = tokio::time::timeout(Duration::from_secs(1), TcpStream::connect(address)).await;
    matches!(connected, Ok(Ok(_)))
}

/// Prints the status of a member as text: its state, its latest decisions, and what it waits for.
fn print(status: &MemberStatus, out: &mut dyn Write) -> Result<(), Failure> {
    let MemberStatus { start, disk, consensus, .. } = status;
    let no = |holds: bool| if holds { "" } else { "not " };
    let (ready, serving) = (no(status.ready), no(status.serving));
    writeln!(out, "{}: {ready}ready, {serving}serving, version {}", status.name, status.version)?;
    let last_stop = status.last_stop.iter().map(|stop| format!("of start {}: {}", stop.start, stop.decided));
    let leader =
        consensus.leader.as_ref().map_or("no leader".into(), |id| format!("leader {}", named(status, id)));
    let progress = format!(
        "{leader}, term {}, applied {} of {}, revision {}",
        consensus.term, consensus.applied_index, consensus.last_index, consensus.revision
    );
    let pod_at = |ordinal: &str| {
        let is_there = |id: &str| id.split_once('#').is_some_and(|(own, _)| own == ordinal);
        status
            .members
            .iter()
            .find(|member| is_there(&member.id) && !member.name.is_empty())
            .map(|member| member.name.clone())
    };
    let sections: [(&str, Vec<String>); 11] = [
        ("start", vec![start.decided.clone()]),
        ("last stop", last_stop.collect()),
        (
            "disk",
            vec![format!("{}; cluster {}, node {}, start {}", disk.is, disk.cluster, disk.node, disk.boot)],
        ),
        ("consensus", vec![progress]),
        ("times", status.times.iter().flat_map(|timing| times(status, timing)).collect()),
        (
            "follows",
            status
                .follows
                .iter()
                .filter(|_| status.primary.is_none())
                .map(|id| format!("{}; clients can only read", source(id)))
                .collect(),
        ),
        ("members", status.scale.iter().map(|line| crate::inputs::named::with_names(line, pod_at)).collect()),
        ("locations", status.survival.iter().flat_map(|is| &is.locations).map(located).collect()),
        ("backups", status.backups.iter().flat_map(backups).collect()),
        ("duties", duties(&status.duties)),
        ("survives", status.survival.iter().map(problems::survives).collect()),
    ];
    for (title, lines) in sections {
        for (place, line) in lines.iter().filter(|line| !line.is_empty()).enumerate() {
            writeln!(out, "{:<10} {line}", if place == 0 { title } else { "" })?;
        }
    }
    Ok(())
}

/// Names the cluster that a standby follows, given its id in hexadecimal.
fn source(id: &str) -> String {
    if u64::from_str_radix(id, 16) == Ok(NO_SOURCE) {
        "no source yet".into()
    } else {
        format!("the cluster {id}")
    }
}

/// Returns the lines about the last full backup and the next one.
pub(super) fn backups(times: &BackupTimes) -> [String; 2] {
    let last = times.last.map(|last| format!("{} at revision {}", problems::date(last.time), last.revision));
    [
        format!("last {}", last.as_deref().unwrap_or("unknown")),
        format!("next try {}", times.next_try.map_or("once a member can make one".into(), problems::date)),
    ]
}

/// Returns a line for each duty that fails or is late, and one for all others. `--json` has every row.
fn duties(all: &[DutyStatus]) -> Vec<String> {
    let line = |duty: &DutyStatus| {
        let last = duty.seconds_since_success.map_or("none".into(), |seconds| format!("{seconds} s ago"));
        let error = duty.last_error.as_ref().map_or(String::new(), |error| format!("; {error}"));
        format!("{}: {} s late; last success: {last}{error}", duty.name, duty.late_seconds)
    };
    let is_notable =
        |duty: &&DutyStatus| duty.last_error.is_some() || duty.late_seconds > duty.patience_seconds / 4;
    let mut lines: Vec<_> = all.iter().filter(is_notable).map(line).collect();
    if lines.len() < all.len() {
        lines.push(format!("{} on time", all.len() - lines.len()));
    }
    lines
}

/// Returns the line about where a member runs.
fn located(member: &LocatedMember) -> String {
    let names = [&member.location.node, &member.location.zone];
    let [node, zone] =
        names.map(|name| name.as_deref().map_or("unknown".into(), crate::printing::text::name));
    let role = if member.votes { "votes" } else { "does not vote" };
    let state = if member.well { "" } else { "; silent, sick or not serving" };
    format!("{}: node {node}, zone {zone}; {role}{state}", crate::printing::text::name(&member.name))
}

/// Returns the lines about a member's measurements and timeouts.
fn times(status: &MemberStatus, timing: &Timing) -> Vec<String> {
    let own = format!(
        "flush {} ms, timeout of an election's step {} ms",
        timing.flush_millis, timing.election_step_millis
    );
    let peers = timing.peers.iter().map(|peer| {
        let round_trip = peer.round_trip_millis.map_or("unknown".into(), |time| format!("{time} ms"));
        let name = named(status, &crate::printing::text::name(&peer.id));
        format!("{name}: round trip {round_trip}, timeout {} ms", peer.timeout_millis)
    });
    std::iter::once(own).chain(peers).collect()
}

/// Returns a node id with the name of its member in front, as in `setstone-2 (2#47)`, if the status has that name.
fn named(status: &MemberStatus, node: &str) -> String {
    match status.member(node).filter(|member| !member.name.is_empty()) {
        Some(member) => format!("{} ({node})", crate::printing::text::name(&member.name)),
        None => node.to_owned(),
    }
}

/// Sends one GET request on a new connection, and returns the status code and the body.
///
/// # Errors
/// There is no response within `limit`, or the body is not UTF-8.
pub(crate) async fn get(endpoint: &Endpoint, path: &str, limit: Duration) -> Result<(u16, String), Failure> {
    send(endpoint, http::Request::get(path), String::new(), limit).await
}

/// Sends one PUT request with a JSON document, as [`get`] does.
pub(crate) async fn put(
    endpoint: &Endpoint,
    path: &str,
    document: String,
    limit: Duration,
) -> Result<(u16, String), Failure> {
    send(endpoint, http::Request::put(path).header(CONTENT_TYPE, "application/json"), document, limit).await
}

async fn send(
    endpoint: &Endpoint,
    request: request::Builder,
    body: String,
    limit: Duration,
) -> Result<(u16, String), Failure> {
    let path = request.uri_ref().map_or_default(ToString::to_string);
    let what = format!("http://{endpoint}{path}");
    let fail = |reason: String| Failure::new(Exit::Failed, format!("{what}: {reason}"));
    match tokio::time::timeout(limit, exchange(endpoint, request, body)).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) => Err(fail(error.to_string())),
        Err(_) => Err(fail(format!("no response within {limit:?}"))),
    }
}

async fn exchange(
    endpoint: &Endpoint,
    request: request::Builder,
    body: String,
) -> Result<(u16, String), Box<dyn std::error::Error + Send + Sync>> {
    let mut requests = Requests::on(TcpStream::connect(endpoint.authority()).await?).await?;
    let request = request.header(HOST, endpoint.authority()).body(body.into())?;
    let (code, body) = requests.send(request, ANSWER_BYTES).await?;
    Ok((code.as_u16(), String::from_utf8(body.into())?))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Answers one request with `answer`, as it is.
    async fn server(answer: &'static [u8]) -> Endpoint {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string().parse().unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 1024];
            let _ = stream.read(&mut request).await;
            let _ = stream.write_all(answer).await;
        });
        endpoint
    }

    #[test]
    fn a_member_explains_itself_to_people() {
        let status = json!({
            "name": "setstone-2", "ready": true, "serving": false, "version": "0.2.0",
            "start": { "decided": "held, waiting for a quorum" },
            "lastStop": { "start": 4, "decided": "the pod comes back" },
            "disk": { "is": "a member", "cluster": "0000000000000abc", "node": "2#1841", "boot": 5 },
            "consensus": { "leader": null, "term": 3, "appliedIndex": 40, "lastIndex": 41, "revision": 17 },
            "times": { "flushMillis": 600.5, "electionStepMillis": 2401.0, "peers": [
                { "id": "0#1", "roundTripMillis": 400.0, "timeoutMillis": 2801.0 },
                { "id": "1#1", "roundTripMillis": null, "timeoutMillis": 2001.0 },
            ] },
            "scale": ["desired size: 3", "nothing to change"],
            "backups": { "last": { "revision": 9, "time": 1_769_839_200 }, "nextTry": 1_769_860_800 },
            "survival": {
                "members": 0, "nodes": 0,
                "locations": [{ "name": "setstone-2", "location": { "node": "n1" }, "votes": true }],
            },
        });
        let mut out = Vec::new();
        print(&MemberStatus::of(&status).unwrap(), &mut out).unwrap();
        insta::assert_snapshot!(String::from_utf8(out).unwrap(), @r"
        setstone-2: ready, not serving, version 0.2.0
        start      held, waiting for a quorum
        last stop  of start 4: the pod comes back
        disk       a member; cluster 0000000000000abc, node 2#1841, start 5
        consensus  no leader, term 3, applied 40 of 41, revision 17
        times      flush 600.5 ms, timeout of an election's step 2401 ms
                   0#1: round trip 400 ms, timeout 2801 ms
                   1#1: round trip unknown, timeout 2001 ms
        members    desired size: 3
                   nothing to change
        locations  setstone-2: node n1, zone unknown; votes; silent, sick or not serving
        backups    last 2026-01-31T06:00:00Z at revision 9
                   next try 2026-01-31T12:00:00Z
        survives   no loss of a voter
        ");
    }

    #[test]
    fn the_leader_has_the_name_that_it_has_in_tables() {
        let status =
            json!({ "members": [{ "id": "0#1", "name": "" }, { "id": "2#47", "name": "setstone-2" }] });
        let names = ["2#47", "0#1", "1#1", ""].map(|node| named(&MemberStatus::of(&status).unwrap(), node));
        assert_eq!(names, ["setstone-2 (2#47)", "0#1", "1#1", ""]);
    }

    #[test]
    fn a_report_names_the_members_own_client_port() {
        let member = |id: &str, url: &str| json!({ "id": id, "clientURLs": [url] });
        let report = |node: &str| Report {
            status: json!({
                "disk": { "node": node }, "members": [member("0#1", "http://a:1"), member("1#7", "http://b:1")],
            }),
            checks: Vec::new(),
            is_ready: true,
        };
        assert_eq!(report("1#7").client_url().as_deref(), Some("http://b:1"));
        assert_eq!(report("2#1").client_url().as_deref(), None);
        assert_eq!(Report { status: json!("text"), ..report("1#7") }.client_url().as_deref(), None);
    }

    #[tokio::test]
    async fn code_and_text_come_back() {
        let endpoint = server(b"HTTP/1.1 503 x\r\ncontent-length: 4\r\n\r\nno\n!").await;
        let answer = get(&endpoint, "/readyz", Duration::from_secs(5)).await.unwrap();
        assert_eq!(answer, (503, "no\n!".to_owned()));
    }

    #[tokio::test]
    async fn what_is_no_answer_is_an_error_that_names_the_address() {
        let endpoint = server(b"\x00\x01garbage\r\n\r\n").await;
        let failure = get(&endpoint, "/status", Duration::from_secs(5)).await.unwrap_err();
        assert!(failure.text.starts_with(&format!("http://{endpoint}/status: ")), "{failure}");
    }
}
