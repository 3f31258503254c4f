//! Log lines about slow requests, `setstone top` and `setstone log-level`.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use harness::blocking::block_on;
use harness::ports::connect_from;
use harness::web::{Connection, request};
use serde_json::Value;

use super::{Member, code, stderr, stdout};

/// Stops a member, and returns its log, which must be JSON.
fn lines(member: Member) -> Vec<Value> {
    member
        .stop()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("{line}")))
        .collect()
}

#[test]
fn a_slow_request_is_logged_with_its_stages_and_without_its_value() {
    // Every request takes longer than no time.
    let member =
        Member::start(&["--memory", "--log-format", "json", "--warning-unary-request-duration", "0"]);
    for arguments in [&["put", "color", "s3cret"][..], &["get", "color"]] {
        assert_eq!(code(&member.run(arguments)), 0);
    }
    let lines = lines(member);
    assert!(!lines.iter().any(|line| line.to_string().contains("s3cret")), "{lines:#?}");
    let line = |method: &str| {
        let of = |line: &&Value| line["message"] == "request stats" && line["response type"] == method;
        lines.iter().find(of).unwrap_or_else(|| panic!("no {method} in {lines:#?}"))
    };
    let put = line("/etcdserverpb.KV/Put");
    assert_eq!(put["request content"], "key:\"color\" value_size:6");
    assert_eq!(
        (&put["level"], &put["request count"], &put["request size"]),
        (&"WARN".into(), &1.into(), &15.into())
    );
    assert!(put["remote"].as_str().unwrap().starts_with("127.0.0.1:"), "{put}");
    assert!(put["time spent"].is_string() && put["start time"].is_string(), "{put}");
    // The log of a member in memory takes time, too.
    assert!(put["disk"].is_string() && put["apply"].is_string() && put["read index"].is_null(), "{put}");
    let range = line("/etcdserverpb.KV/Range");
    assert_eq!((&range["response count"], &range["request content"]), (&1.into(), &"key:\"color\"".into()));
    assert!(
        range["read index"].is_string() && range["read"].is_string() && range["disk"].is_null(),
        "{range}"
    );
}

#[test]
fn top_shows_every_member_and_one_that_is_down() {
    let member = Member::start(&["--memory"]);
    let table = member.run(&["top", "--interval", "100ms"]);
    let text = stdout(&table);
    assert_eq!(code(&table), 0, "{}", stderr(&table));
    assert!(text.starts_with("MEMBER") && text.contains("setstone-0") && text.contains("leader"), "{text}");

    let unused = super::free_address();
    let both = format!("{},{unused}", member.endpoint);
    let sample = super::output(&["top", "--interval", "100ms", "-w", "json", "--endpoints", &both]);
    assert_eq!(code(&sample), 1, "a member is down");
    let sample: Value = serde_json::from_slice(&sample.stdout).unwrap();
    assert_eq!((&sample[0]["role"], &sample[0]["lag"]), (&"leader".into(), &0.into()));
    assert!(sample[0]["requests_per_second"].is_number() && sample[0]["db_size"].is_number(), "{sample}");
    assert!(sample[1]["error"].as_str().unwrap().contains("refused"), "{sample}");
}

#[test]
fn the_log_level_changes_while_the_member_runs() {
    let member = Member::start(&["--memory", "--log", "error", "--log-format", "json"]);
    let level = |more: &[&str]| {
        let answer = super::output(&[&["log-level", "--admin", &member.admin], more].concat());
        (code(&answer), stdout(&answer).trim().to_owned(), stderr(&answer).to_owned())
    };
    assert_eq!(level(&[]).1, "error");
    assert_eq!(level(&["debug"]).1, "debug");
    // The first refusal of a kind is a warning. Further ones are logged only at this level.
    for _ in 0..2 {
        let mut client = TcpStream::connect(&member.endpoint).unwrap();
        client.write_all(b"\x16\x03\x01\x00\x05hello").unwrap();
        let _ = client.read_to_end(&mut Vec::new());
    }
    let (exit, _, refusal) = level(&["setstone=loud"]);
    assert!(exit == 1 && refusal.contains("Invalid log level"), "{refusal}");
    assert_eq!(level(&["warn", "--for", "1h"]).1, "warn");
    let lines = lines(member);
    let changes: Vec<&Value> =
        lines.iter().filter(|line| line["message"] == "the log level was changed").collect();
    assert_eq!(changes.len(), 2, "{lines:#?}");
    assert!(lines.iter().any(|line| line["level"] == "DEBUG"), "{lines:#?}");
    assert_eq!((&changes[0]["level"], &changes[0]["filter"]), (&"WARN".into(), &"debug".into()));
}

/// Sets the level to `off` through a connection from this address. Returns the status.
fn turn_log_off(member: &Member, from: [u8; 4], header: &str) -> u16 {
    let put = request("PUT /config/local/log", &[header.split_once(": ").unwrap()], r#"{"Level":"off"}"#);
    block_on(async {
        let stream = connect_from(from, member.process.admin).await;
        Connection::over(stream).await.ask(put).await.unwrap().status
    })
}

#[test]
fn no_sidecar_turns_the_log_off_and_a_change_is_logged_first() {
    let member = Member::start(&["--memory", "--log-format", "json"]);
    assert_eq!(turn_log_off(&member, [127, 0, 0, 6], "Accept: */*"), 403);
    for header in ["X-Forwarded-Proto: http", "Forwarded: for=192.0.2.1", "l5d-client-id: a", "Via: 1.1 a"] {
        assert_eq!(turn_log_off(&member, [127, 0, 0, 1], header), 403, "{header}");
    }
    assert_eq!(stdout(&super::output(&["log-level", "--admin", &member.admin])).trim(), "info");
    assert_eq!(turn_log_off(&member, [127, 0, 0, 1], "Accept: */*"), 204);
    let lines = lines(member);
    let changes: Vec<&Value> =
        lines.iter().filter(|line| line["message"] == "the log level was changed").collect();
    assert!(matches!(changes[..], [change] if change["filter"] == "off"), "{lines:#?}");
}
