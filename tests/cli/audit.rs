//! The audit log of a member.

use serde_json::{Value, json};

use super::changes::{grant, write};
use super::*;

/// Waits for a line that has these fields. Every complete line must be JSON.
fn line_with(path: &Path, fields: Value) -> Value {
    retry(PATIENCE, || {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let mut lines = whole.map(|line| serde_json::from_str::<Value>(line).unwrap());
        let has_fields =
            |line: &Value| fields.as_object().unwrap().iter().all(|(name, value)| line[name] == *value);
        lines.find(has_fields).ok_or_else(|| format!("no {fields} in {text}"))
    })
}

#[test]
fn writes_logins_denials_and_expiries_are_logged_without_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("audit.log");
    let member = Member::start(&["--memory", "--bcrypt-cost", "4", "--audit-log", path.to_str().unwrap()]);
    let lease = until("a key with a short lease", || {
        let lease = grant(&member, 2);
        (code(&member.line(&format!("put leased s3cret --lease {lease}"))) == 0)
            .then(|| format!("{lease:0>16}"))
    });
    member.add_ann();
    let revision = write(&member, "put /ann/a s3cret --user ann:s3cret");
    for line in [
        "get /ann/a --user ann:s3cret",
        "get /bob/a --user ann:s3cret",
        "get /ann/a --user ann:s3cret2",
        "limit set /ann/ --keys 1 --user root:pw",
    ] {
        member.line(line);
    }
    let mut large =
        setstone(&["put", "/ann/large", "-", "--user", "ann:s3cret", "--endpoints", &member.endpoint]);
    assert_fails(&run_with_input(&mut large, vec![b'x'; 1_600_000]), 1, "too large");
    line_with(&path, json!({ "user": "ann", "keys": [{ "op": "put", "key": "/ann/large" }] }));
    let roots = member.must("lease grant 600 --user root:pw").split_whitespace().nth(1).unwrap().to_owned();
    member.must(&format!("put /root x --lease {roots} --user root:pw"));
    assert_fails(&member.line(&format!("lease revoke {roots} --user ann:s3cret")), 1, "permission denied");
    line_with(
        &path,
        json!({ "method": "LeaseRevoke", "user": "ann", "keys": [{ "op": "delete", "key": "/root" }] }),
    );
    let keys = json!([{ "op": "put", "key": "/ann/a" }]);
    let put = line_with(
        &path,
        json!({ "method": "Put", "user": "ann", "keys": keys, "revision": revision, "result": "ok" }),
    );
    assert!(
        put["address"].as_str().unwrap().starts_with("127.0.0.1:")
            && put["time"].as_str().unwrap().ends_with('Z')
    );
    for fields in [
        json!({ "method": "UserAdd", "name": "ann" }),
        json!({ "method": "Authenticate", "name": "ann", "result": "ok" }),
        json!({ "method": "Authenticate", "name": "ann", "result": "etcdserver: authentication failed, invalid user ID or password" }),
        json!({ "method": "Range", "user": "ann", "keys": [{ "op": "get", "key": "/bob/a" }], "result": "etcdserver: permission denied" }),
        json!({ "method": "SetLimit", "user": "root", "max_keys": 1 }),
        json!({ "method": "LeaseExpire", "lease": lease, "keys": [{ "op": "delete", "key": "leased" }] }),
    ] {
        line_with(&path, fields);
    }
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(
        !text.contains("s3cret") && !text.contains("$2") && !text.contains(r#""get","key":"/ann/a""#),
        "{text}"
    );
}

#[test]
fn the_log_can_be_narrowed_and_rotated_and_has_its_last_line_after_a_stop() {
    let folder = tempfile::tempdir().unwrap();
    let (path, old) = (folder.path().join("audit.log"), folder.path().join("audit.log.1"));
    let member =
        Member::start(&["--memory", "--audit-log", path.to_str().unwrap(), "--audit-prefixes", "a/,b/"]);
    member.must("put c/1 x");
    line_with(&path, json!({ "revision": write(&member, "put a/1 x") }));
    std::fs::rename(&path, &old).unwrap();
    member.must("put b/1 x");
    member.stop();
    assert_eq!([old, path].map(|path| std::fs::read_to_string(path).unwrap().lines().count()), [1, 1]);
}

#[test]
fn a_sink_without_a_reader_delays_neither_calls_nor_the_stop() {
    let folder = tempfile::tempdir().unwrap();
    let pipe = folder.path().join("pipe");
    assert_eq!(code(&run(Command::new("mkfifo").arg(&pipe))), 0);
    let member = Member::start(&["--memory", "--audit-log", pipe.to_str().unwrap()]);
    // Each byte of the key takes six in a line.
    let put = format!("put {} x", "\x01".repeat(120_000));
    (0..26).for_each(|_| drop(member.must(&put)));
    assert!(member.process.metric("setstone_audit_lost_lines_total") > 0.0);
    assert!(member.must("status").contains("warning audit_lines_lost"));
    assert!(member.stop().contains("lines of the audit log are being lost"));
}

#[test]
fn neither_a_crash_nor_a_full_file_spoils_a_later_line() {
    let folder = tempfile::tempdir().unwrap();
    let (path, old) = (folder.path().join("audit.log"), folder.path().join("audit.log.1"));
    std::fs::write(&path, r#"{"time":"20"#).unwrap();
    // A file is full at 1 or 2 MiB, depending on the shell.
    let script =
        r#"trap '' XFSZ; ulimit -f 2048; exec "$0" serve --exit-with-stdin --memory --audit-log "$@""#;
    let arguments = ["-c", script, env!("CARGO_BIN_EXE_setstone"), path.to_str().unwrap()];
    let member = Member::start_as(&mut harness::command::command("sh", &arguments));
    let put = format!("put {} x", "\x01".repeat(100_000));
    until("a lost line", || {
        member.must(&put);
        (member.process.metric("setstone_audit_lost_lines_total") > 0.0).then_some(())
    });
    std::fs::rename(&path, &old).unwrap();
    line_with(&path, json!({ "revision": write(&member, "put last x") }));
    line_with(&path, json!({ "method": "LinesLost" }));
    let full = std::fs::read_to_string(old).unwrap();
    assert!(
        full.lines().count() > 1
            && full.lines().skip(1).all(|line| serde_json::from_str::<Value>(line).is_ok())
    );
}

#[test]
fn log_levels_and_the_key_of_an_abandoned_lock_are_logged() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("audit.log");
    let member = Member::start(&["--memory", "--log", "info", "--audit-log", path.to_str().unwrap()]);
    member.must(&format!("log-level error --for 10ms --admin {}", member.admin));
    line_with(&path, json!({ "method": "SetLogLevel", "level": "error", "result": "ok" }));
    line_with(&path, json!({ "method": "SetLogLevel", "level": "info", "address": "" }));

    let revision = write(&member, "put job/holder x");
    let (mut caller, body) =
        (std::net::TcpStream::connect(member.process.client).unwrap(), r#"{"name":"am9i"}"#);
    write!(
        caller,
        "POST /v3/lock/lock HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    super::locks::queued(&member, "job", 2);
    drop(caller);
    let lock = line_with(&path, json!({ "method": "Lock" }));
    let keys = json!([{ "op": "delete", "key": lock["keys"][0]["key"] }]);
    line_with(
        &path,
        json!({ "method": "Withdraw", "keys": keys, "address": lock["address"], "revision": revision + 2 }),
    );
}
