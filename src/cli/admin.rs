//! Client of a member's admin port, which serves the member's status in plain HTTP.

use std::io::Write;
use std::time::Duration;

use http::header::{CONTENT_TYPE, HOST};
use http::request;
use serde_json::Value;
use tokio::net::TcpStream;

use super::exit::{Exit, Failure};
use crate::client::Endpoint;
use crate::core::transport::http1::Requests;

/// Maximum size of a response, in bytes.
const ANSWER_BYTES: usize = 4 << 20;

/// Report of one member about itself.
pub(super) struct Report {
    /// Content of `/status`. A text if it is not JSON.
    pub status: Value,
    /// Lines of `/readyz?verbose`.
    pub checks: Vec<String>,
    /// Whether the member is ready.
    pub is_ready: bool,
}

/// Parses the address of an admin port.
pub(super) fn endpoint(address: &str) -> Result<Endpoint, Failure> {
    let endpoint: Endpoint = address.parse().map_err(|error| Failure::usage(format!("--admin: {error}")))?;
    if endpoint.for_client(false).1 {
        return Err(Failure::usage(format!(
            "--admin: {address}: the admin port speaks plain HTTP; use host:port or http://"
        )));
    }
    Ok(endpoint)
}

/// Requests the report of the member whose admin port is at `address`.
pub(super) async fn report(address: &str, limit: Duration) -> Result<Report, Failure> {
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
    pub fn client_url(&self) -> Option<&str> {
        let own = self.status.pointer("/disk/node")?;
        let members = self.status.get("members")?.as_array()?;
        let member = members.iter().find(|member| member.get("id") == Some(own))?;
        member.pointer("/clientURLs/0")?.as_str()
    }

    /// Prints the report as text.
    pub fn print(&self, out: &mut dyn Write) -> Result<(), Failure> {
        match &self.status {
            Value::String(text) => writeln!(out, "{}", text.trim_end())?,
            status => print(status, out)?,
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
fn print(status: &Value, out: &mut dyn Write) -> Result<(), Failure> {
    let text = |pointer: &str| match status.pointer(pointer) {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    };
    let yes = |pointer: &str| status.pointer(pointer).and_then(Value::as_bool).unwrap_or(false);
    let no = |holds: bool| if holds { "" } else { "not " };
    let (ready, serving) = (no(yes("/ready")), no(yes("/serving")));
    writeln!(out, "{}: {ready}ready, {serving}serving, version {}", text("/name"), text("/version"))?;
    let mut line = |name: &str, value: String| -> Result<(), Failure> {
        if !value.is_empty() {
            writeln!(out, "{name:<10} {value}")?;
        }
        Ok(())
    };
    line("start", text("/start/decided"))?;
    line("", text("/start/hint"))?;
    line("request", text("/request"))?;
    if status.pointer("/lastStop").is_some_and(|stop| !stop.is_null()) {
        line("last stop", format!("of start {}: {}", text("/lastStop/start"), text("/lastStop/decided")))?;
    }
    line(
        "disk",
        format!(
            "{}; cluster {}, node {}, start {}",
            text("/disk/is"),
            text("/disk/cluster"),
            text("/disk/node"),
            text("/disk/boot")
        ),
    )?;
    if status.pointer("/disk/sick").is_some_and(|sick| !sick.is_null()) {
        line("sick", text("/disk/sick"))?;
    }
    let leader = named(status, text("/consensus/leader"));
    line(
        "consensus",
        format!(
            "{}, term {}, applied {} of {}, revision {}",
            if leader.is_empty() { "no leader".into() } else { format!("leader {leader}") },
            text("/consensus/term"),
            text("/consensus/appliedIndex"),
            text("/consensus/lastIndex"),
            text("/consensus/revision")
        ),
    )?;
    for (place, said) in times(status).into_iter().enumerate() {
        line(if place == 0 { "times" } else { "" }, said)?;
    }
    line("failure", text("/consensus/failure"))?;
    if let Some(reason) = status["levelHeldBack"].as_str() {
        line("level", format!("held back: {}", super::text::name(reason)))?;
    }
    let lists = [
        ("unreached", "no answer"),
        ("alarms", "alarm"),
        ("backupFailures", "backups"),
        ("scale", "members"),
    ];
    for (list, title) in lists {
        for (place, said) in status[list].as_array().into_iter().flatten().enumerate() {
            let name = if place == 0 { title } else { "" };
            line(name, said.as_str().unwrap_or_default().to_owned())?;
        }
    }
    Ok(())
}

/// Returns the lines about a member's measurements and timeouts; none if it reports none.
fn times(status: &Value) -> Vec<String> {
    let Some(times) = status.get("times").filter(|times| times.is_object()) else { return Vec::new() };
    let millis = |of: &Value, field: &str| {
        of[field].as_f64().map_or_else(|| "unknown".into(), |time| format!("{time} ms"))
    };
    let own = format!(
        "flush {}, timeout of an election's step {}",
        millis(times, "flushMillis"),
        millis(times, "electionStepMillis")
    );
    let peers = times["peers"].as_array().into_iter().flatten().map(|peer| {
        let name = named(status, super::text::name(peer["id"].as_str().unwrap_or_default()));
        format!(
            "{name}: round trip {}, timeout {}",
            millis(peer, "roundTripMillis"),
            millis(peer, "timeoutMillis")
        )
    });
    std::iter::once(own).chain(peers).collect()
}

/// Returns a node id with the name of its member in front, as in `setstone-2 (2#47)`, if the status has that name.
fn named(status: &Value, node: String) -> String {
    let member = status["members"].as_array().into_iter().flatten().find(|member| member["id"] == node);
    match member.and_then(|member| member["name"].as_str()) {
        Some(name) if !name.is_empty() => format!("{} ({node})", super::text::name(name)),
        _ => node,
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
pub(super) async fn put(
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
    let path = request.uri_ref().map(ToString::to_string).unwrap_or_default();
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
            "start": { "decided": "held, waiting for a quorum", "hint": "if it is gone: setstone recover" },
            "lastStop": { "start": 4, "decided": "the pod comes back" },
            "disk": { "is": "a member", "cluster": "0000000000000abc", "node": "2#1841", "boot": 5 },
            "consensus": { "leader": null, "term": 3, "appliedIndex": 40, "lastIndex": 41, "revision": 17 },
            "times": { "flushMillis": 600.5, "electionStepMillis": 2401.0, "peers": [
                { "id": "0#1", "roundTripMillis": 400.0, "timeoutMillis": 2801.0 },
                { "id": "1#1", "roundTripMillis": null, "timeoutMillis": 2001.0 },
            ] },
            "unreached": ["setstone-0.peers:2380 at 10.0.0.7:2380: invalid peer certificate: UnknownIssuer"],
            "levelHeldBack": "setstone-0 does not answer",
            "alarms": ["NOSPACE of 1#3: writes that grow the store are refused"],
            "scale": ["3 pods are desired, from ordinal 0 on", "nothing to change"],
        });
        let mut out = Vec::new();
        print(&status, &mut out).unwrap();
        insta::assert_snapshot!(String::from_utf8(out).unwrap(), @r"
        setstone-2: ready, not serving, version 0.2.0
        start      held, waiting for a quorum
                   if it is gone: setstone recover
        last stop  of start 4: the pod comes back
        disk       a member; cluster 0000000000000abc, node 2#1841, start 5
        consensus  no leader, term 3, applied 40 of 41, revision 17
        times      flush 600.5 ms, timeout of an election's step 2401 ms
                   0#1: round trip 400 ms, timeout 2801 ms
                   1#1: round trip unknown, timeout 2001 ms
        level      held back: setstone-0 does not answer
        no answer  setstone-0.peers:2380 at 10.0.0.7:2380: invalid peer certificate: UnknownIssuer
        alarm      NOSPACE of 1#3: writes that grow the store are refused
        members    3 pods are desired, from ordinal 0 on
                   nothing to change
        ");
    }

    #[test]
    fn the_leader_has_the_name_that_it_has_in_tables() {
        let status =
            json!({ "members": [{ "id": "0#1", "name": "" }, { "id": "2#47", "name": "setstone-2" }] });
        let names = ["2#47", "0#1", "1#1", ""].map(|node| named(&status, node.into()));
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
        assert_eq!(report("1#7").client_url(), Some("http://b:1"));
        assert_eq!(report("2#1").client_url(), None);
        assert_eq!(Report { status: json!("text"), ..report("1#7") }.client_url(), None);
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
