//! The binary as scripts and kubelets see it: exit codes, output streams and signals.

#![allow(clippy::pedantic)]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    missing_docs
)]

use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, ExitStatus, Output, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use harness::blocking::{PATIENCE, block_on, retry, until};
use harness::command::{assert_fails, code, json, run, run_with_input, stderr, stdout, tool};
use harness::files::{edit, entries};
use harness::{Process, Signal};

mod access_files;
mod alarms;
mod audit;
mod backups;
mod blocked_log;
mod changes;
mod clusters;
mod encryption;
mod etcdctl;
mod expiry;
mod export;
mod export_large;
mod folders;
mod inputs;
mod large;
mod link;
mod loads;
mod locks;
mod misplaced_secrets;
mod mistakes;
mod open_files;
mod problems;
mod restore_keys;
mod rollouts;
mod secrets;
mod sharing;
mod slow;
mod standby;
mod standby_commands;
mod standby_lag;
mod stores;
mod strange;
mod switchovers;
#[cfg(target_os = "linux")]
mod terminal;
mod times;
mod too_old;
mod ttl;
mod upgrades;
mod users;
mod watching;
mod web;

/// A member in its own process, with its addresses as arguments.
struct Member {
    process: harness::Member,
    endpoint: String,
    admin: String,
}

fn free_address() -> String {
    harness::ports::free_address().to_string()
}

/// Returns a command without the settings in the test's environment. `SETSTONE_BIN` names another binary to test.
fn setstone(arguments: &[&str]) -> Command {
    tool("SETSTONE_BIN", env!("CARGO_BIN_EXE_setstone"), arguments)
}

/// Returns the command of a member that ends with the test.
fn serve(more: &[&str]) -> Command {
    setstone(&[&["serve", "--exit-with-stdin"], more].concat())
}

fn output(arguments: &[&str]) -> Output {
    run(&mut setstone(arguments))
}

/// Repeats a command until it prints a text.
fn until_printed(text: &str, command: impl Fn() -> Output) {
    retry(PATIENCE, || match command() {
        done if stdout(&done).contains(text) => Ok(()),
        done => Err(format!("no {text:?} in {done:?}")),
    });
}

impl From<harness::Member> for Member {
    fn from(process: harness::Member) -> Self {
        Self { endpoint: process.client.to_string(), admin: process.admin.to_string(), process }
    }
}

impl Member {
    fn start(more: &[&str]) -> Self {
        Self::start_as(&mut serve(more))
    }

    /// Starts a command of `setstone serve`, and waits until the member is ready.
    fn start_as(command: &mut Command) -> Self {
        let mut process = harness::Member::spawn(command);
        block_on(process.serves());
        process.into()
    }

    fn run(&self, arguments: &[&str]) -> Output {
        output(&[arguments, &["--endpoints", &self.endpoint]].concat())
    }

    /// Runs a command that must succeed, and returns what it prints.
    fn must(&self, line: &str) -> String {
        let done = self.run(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(code(&done), 0, "{line}: {}", stderr(&done));
        stdout(&done).to_owned()
    }

    fn ended(&mut self) -> ExitStatus {
        block_on(self.process.ended())
    }

    /// Sends SIGTERM, and checks that the member ends with success. Returns its log.
    fn stop(mut self) -> String {
        self.process.signal(Signal::TERM);
        assert_eq!(self.ended().code(), Some(0));
        self.process.log()
    }
}

#[test]
fn a_tour_of_the_client_commands() {
    let member = Member::start(&["--memory"]);
    let put = member.run(&["put", "color", "blue"]);
    assert_eq!((code(&put), stdout(&put), stderr(&put)), (0, "written at revision 2\n", ""));
    let get = member.run(&["get", "color", "--value-only"]);
    assert_eq!((code(&get), stdout(&get)), (0, "blue"));
    let json: serde_json::Value =
        serde_json::from_slice(&member.run(&["get", "color", "--json"]).stdout).unwrap();
    assert_eq!(json["kvs"][0]["value"], "blue");
    let absent = member.run(&["get", "missing"]);
    assert_eq!((code(&absent), stdout(&absent)), (3, "0 keys, revision 2\n"));
    assert_eq!(stdout(&member.run(&["get", "missing", "--count-only"])), "0\n");

    let lines = "value(\"color\") = \"blue\"\n\nput color green\nget color\n";
    let txn = run_with_input(&mut setstone(&["txn", "--endpoints", &member.endpoint]), lines);
    assert_eq!(code(&txn), 0);
    assert!(
        stdout(&txn).starts_with("the compares hold; 2 operations ran, revision 3\n"),
        "{}",
        stdout(&txn)
    );

    let del = member.run(&["del", "--prefix", ""]);
    assert_eq!((code(&del), stdout(&del)), (0, "1 key deleted, revision 4\n"));
    assert_eq!(code(&member.run(&["compact", "3"])), 0);
    let compacted = member.run(&["get", "color", "--rev", "2"]);
    assert_fails(&compacted, 1, "required revision has been compacted");
    assert!(stdout(&member.run(&["status"])).contains("leader"));
    assert!(stdout(&member.run(&["members"])).contains("setstone-0"));
    assert!(stdout(&member.run(&["events", "--last", "3"])).contains("bootstrapped cluster"));
    let admin = output(&["status", "--admin", &member.admin]);
    assert_eq!(code(&admin), 0, "{}", stderr(&admin));
    assert!(stdout(&admin).contains("[+]"), "{}", stdout(&admin));
}

#[test]
fn a_file_comes_back_byte_for_byte() {
    let member = Member::start(&["--memory"]);
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (folder.path().join("from"), folder.path().join("to"));
    for content in [&b""[..], b"no newline at the end", b"two\nlines\n", b"\xff\x00\x1b[2J\r\n\n"] {
        std::fs::write(&from, content).unwrap();
        let endpoint = ["--endpoints", &member.endpoint];
        let put = setstone(&["put", "file", "-"])
            .args(endpoint)
            .stdin(std::fs::File::open(&from).unwrap())
            .status();
        assert!(put.unwrap().success());
        let mut get = setstone(&["get", "file", "--value-only"]);
        get.args(endpoint).stdout(std::fs::File::create(&to).unwrap());
        assert!(get.status().unwrap().success());
        assert_eq!(std::fs::read(&to).unwrap(), content);
    }
}

#[test]
fn a_mirror_copies_keys_and_then_follows_them() {
    let (from, to) = (Member::start(&["--memory"]), Member::start(&["--memory"]));
    for arguments in [&["put", "a/1", "one"][..], &["put", "a/2", "two"], &["put", "b", "other"]] {
        assert_eq!(code(&from.run(arguments)), 0);
    }
    let mut mirror = setstone(&["make-mirror", "--prefix", "a/", "--dest-prefix", "c/", &to.endpoint]);
    let mut mirror = Process::start(mirror.args(["--endpoints", &from.endpoint]));
    let has = |expected| stdout(&to.run(&["get", "--prefix", "", "-w", "simple"])) == expected;
    block_on(mirror.until("the copy", |_| has("c/1\none\nc/2\ntwo\n")));
    from.must("put a/3 three");
    from.must("del a/1");
    block_on(mirror.until("the changes", |_| has("c/2\ntwo\nc/3\nthree\n")));
}

#[test]
fn status_is_a_list_of_members_however_it_is_asked_for() {
    let member = Member::start(&["--memory", "--bcrypt-cost", "4"]);
    let root = ["--user", "root:pw"];
    for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
        assert_eq!(code(&member.run(&line.split(' ').collect::<Vec<_>>())), 0);
    }
    let status = |arguments: &[&str]| -> serde_json::Value {
        serde_json::from_slice(&member.run(&[&["status", "--json"], arguments, &root].concat()).stdout)
            .unwrap()
    };
    let (by_client_port, by_admin_port) = (status(&[]), status(&["--admin", &member.admin]));
    for document in [&by_client_port, &by_admin_port] {
        assert_eq!(document[0]["role"], "leader", "{document}");
        assert_eq!(document[0]["setstone"]["version"], env!("CARGO_PKG_VERSION"), "{document}");
    }
    assert_eq!(by_admin_port[0]["ready"], true);
    assert_eq!(by_admin_port[0]["status"]["name"], "setstone-0");
}

#[test]
fn leases_are_granted_shown_kept_and_ended() {
    let member = Member::start(&["--memory"]);
    let says = |arguments: &str, expected: i32| {
        let output = member.run(&arguments.split(' ').collect::<Vec<_>>());
        assert_eq!(code(&output), expected, "{arguments}: {}{}", stdout(&output), stderr(&output));
        stdout(&output).trim_end().to_owned()
    };
    assert_eq!(says("lease grant 60 --id 4d2", 0), "lease 4d2 granted with TTL(60s)");
    let drawn: serde_json::Value = serde_json::from_str(&says("lease grant -5 --json", 0)).unwrap();
    assert_eq!((drawn["ttl"].as_i64(), drawn["header"]["revision"].as_i64()), (Some(2), Some(1)));
    says("put color blue --lease 4d2", 0);
    let life = says("lease timetolive 4d2 --keys", 0);
    assert!(life.starts_with("lease 4d2 granted with TTL(60s), remaining("), "{life}");
    assert!(life.ends_with(", attached keys([color])"), "{life}");
    assert_eq!(says("lease keep-alive 4d2 --once", 0), "lease 4d2 keepalived with TTL(60)");
    assert!(says("lease list", 0).lines().any(|line| line == "4d2"));
    assert_eq!(says("lease revoke 4d2", 0), "lease 4d2 revoked");
    assert_eq!(says("get color", 3), "0 keys, revision 3");
    assert_eq!(says("lease timetolive 4d2", 0), "lease 4d2 already expired");
    assert_eq!(says("lease keep-alive 4d2", 1), "lease 4d2 expired or revoked.");
    assert_eq!(code(&member.run(&["lease", "revoke", "4d2"])), 1);
    assert_eq!(code(&member.run(&["lease", "revoke", "no-lease"])), 2);
}

#[test]
fn alarms_are_listed_and_disarmed_and_space_is_given_back() {
    let member =
        Member::start(&["--memory", "--quota-backend-bytes", "100000", "--compact-near-quota=false"]);
    let value = "v".repeat(60_000);
    assert_eq!(code(&member.run(&["put", "large", &value])), 0);
    assert_fails(&member.run(&["put", "larger", &value]), 1, "mvcc: database space exceeded");
    let listed = member.run(&["alarm", "list"]);
    let (id, alarm) = stdout(&listed).trim_end().split_once(' ').unwrap();
    assert_eq!(alarm, "alarm:NOSPACE");
    let json: serde_json::Value =
        serde_json::from_slice(&member.run(&["alarm", "list", "--json"]).stdout).unwrap();
    assert_eq!(json["alarms"][0]["alarm"], "NOSPACE");
    assert_eq!(Some(json["alarms"][0]["member_id"].as_str().unwrap()), id.strip_prefix("memberID:"));
    assert!(stdout(&member.run(&["status"])).contains("NOSPACE"));
    assert_eq!(code(&member.run(&["del", "large"])), 0);
    assert_eq!(code(&member.run(&["compact", "3", "--physical"])), 0);
    let defragmented = member.run(&["defrag"]);
    assert_eq!(code(&defragmented), 0, "{}", stderr(&defragmented));
    assert!(stdout(&defragmented).starts_with("Finished defragmenting member["), "{}", stdout(&defragmented));
    assert_eq!(code(&member.run(&["defrag", "--cluster", "--json"])), 0);
    assert_eq!(stdout(&member.run(&["alarm", "disarm"])), stdout(&listed));
    assert_eq!(stdout(&member.run(&["alarm", "list"])), "");
    assert_eq!(code(&member.run(&["put", "large", &value])), 0);
    assert_eq!(code(&output(&["defrag", "--endpoints", &free_address(), "--timeout", "1s"])), 1);
}

#[test]
fn a_snapshot_is_saved_whole_or_not_at_all() {
    let member = Member::start(&["--memory"]);
    for number in 0..20 {
        let key = format!("k{number}");
        assert_eq!(code(&member.run(&["put", &key, &"v".repeat(10_000)])), 0);
    }
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("saved");
    let file = path.to_str().unwrap();
    // Left by an earlier attempt that was killed.
    std::fs::write(directory.path().join("saved.part"), "half").unwrap();
    let saved = member.run(&["snapshot", "save", file]);
    assert_eq!(code(&saved), 0, "{}", stderr(&saved));
    assert_eq!(stdout(&saved), format!("Snapshot saved at {file}\nServer version 3.7.0\n"));
    assert_eq!(entries(directory.path()), [&*path]);
    assert_eq!(std::fs::metadata(&path).unwrap().len() % 512, 32);
    let status = output(&["snapshot", "status", file]);
    assert_eq!(code(&status), 0, "{}", stderr(&status));
    assert!(stdout(&status).starts_with("HASH"), "{}", stdout(&status));
    let json: serde_json::Value =
        serde_json::from_slice(&output(&["snapshot", "status", file, "--json"]).stdout).unwrap();
    assert_eq!((json["revision"].as_i64(), json["total_key"].as_i64()), (Some(21), Some(20)));
    assert!(stdout(&status).contains(json["hash"].as_str().unwrap()));

    // A second save replaces the file. If no member answers, the file stays.
    assert_eq!(code(&member.run(&["snapshot", "save", file, "--json"])), 0);
    let before = std::fs::read(&path).unwrap();
    let two = format!("{},{}", member.endpoint, free_address());
    assert_eq!(code(&output(&["snapshot", "save", file, "--endpoints", &two])), 2);
    assert_eq!(code(&output(&["snapshot", "save", file, "--endpoints", &free_address()])), 1);
    assert_eq!(std::fs::read(&path).unwrap(), before);
    assert_eq!(entries(directory.path()), [&*path]);

    // A changed byte, a missing end, an empty file, and another file.
    let mut bytes = before.clone();
    bytes[before.len() / 2] ^= 1;
    for damaged in [&bytes[..], &before[..before.len() - 1], &before[..512], b"", b"no snapshot"] {
        std::fs::write(&path, damaged).unwrap();
        assert_fails(&output(&["snapshot", "status", file]), 12, file);
    }
    assert_eq!(code(&output(&["snapshot", "status", "/nowhere"])), 1);
}

#[test]
fn a_backup_replaces_what_was_written_since() {
    let member = Member::start(&["--memory", "--level-delay", "0s"]);
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("saved");
    let file = path.to_str().unwrap();
    assert_eq!(code(&member.run(&["put", "old", "1"])), 0);
    assert_eq!(code(&member.run(&["snapshot", "save", file])), 0);
    assert_eq!(code(&member.run(&["put", "old", "2"])), 0);
    assert_eq!(code(&member.run(&["put", "new", "2"])), 0);
    let asked = member.run(&["snapshot", "restore", file]);
    assert_eq!((code(&asked), stderr(&asked).contains("--yes")), (2, true), "{}", stderr(&asked));
    let damaged = directory.path().join("damaged");
    let mut bytes = std::fs::read(&path).unwrap();
    bytes.pop();
    std::fs::write(&damaged, bytes).unwrap();
    let refused = member.run(&["snapshot", "restore", damaged.to_str().unwrap(), "--yes"]);
    assert_eq!(code(&refused), 12, "{}", stderr(&refused));
    assert_eq!(stdout(&member.run(&["get", "new", "--value-only"])).trim(), "2");
    let restored = member.run(&["snapshot", "restore", file, "--yes", "--json"]);
    assert_eq!(code(&restored), 0, "{}", stderr(&restored));
    let json: serde_json::Value = serde_json::from_slice(&restored.stdout).unwrap();
    assert_eq!((json["keys"].as_i64(), json["backup_revision"].as_i64()), (Some(1), Some(2)));
    assert!(json["header"]["revision"].as_i64() > Some(1_000_000_000), "{json}");
    assert_eq!(stdout(&member.run(&["get", "old", "--value-only"])).trim(), "1");
    assert_eq!(code(&member.run(&["get", "new"])), 3);
    assert!(stdout(&member.run(&["events"])).contains("replaced by a backup of revision 2"));
}

#[test]
fn nobody_there_is_a_failure_and_not_an_unknown_outcome() {
    let nobody = free_address();
    for command in [&["put", "a", "b"][..], &["get", "a"], &["status"], &["members"]] {
        let answer = output(&[command, &["--endpoints", &nobody, "--timeout", "300ms"]].concat());
        assert_eq!(code(&answer), 1, "{command:?}: {}", stderr(&answer));
    }
}

#[test]
fn an_unanswered_write_has_an_exit_code_of_its_own() {
    // The listener accepts connections but never answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = silent.local_addr().unwrap().to_string();
    let put = output(&["put", "a", "b", "--endpoints", &endpoint, "--timeout", "300ms"]);
    assert_fails(&put, 4, "outcome unknown");
    let get = output(&["get", "a", "--endpoints", &endpoint, "--timeout", "300ms"]);
    assert_eq!(code(&get), 1, "{}", stderr(&get));
}

#[test]
fn wrong_configurations_are_told_and_exit_with_ten() {
    let refused = output(&["serve", "--listen-client", "here"]);
    assert_eq!(code(&refused), 10);
    assert_eq!(stderr(&refused), "setstone: --listen-client=\"here\": not an address; use ip:port\n");
    let refused = setstone(&["serve"]).env("SETSTONE_LOG", "a=b=c").output().unwrap();
    assert_eq!(code(&refused), 10, "{}", stderr(&refused));
    let refused = setstone(&["serve"]).env("SETSTONE_POD_NAME", "x").output().unwrap();
    assert_eq!((code(&refused), stderr(&refused)), (10, "setstone: SETSTONE_POD_NAMESPACE is not set\n"));
    assert_eq!(code(&output(&["serve", "--no-such-flag"])), 2);
    assert_fails(&output(&["serve", "--cert", "x", "--key", "y"]), 2, "use --cert-file");
}

#[test]
fn sigterm_stops_and_the_directory_is_sound_and_goes_on() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data").to_str().unwrap().to_owned();
    let member = Member::start(&["--data-dir", &data]);
    assert_eq!(code(&member.run(&["put", "a", "1"])), 0);

    let second =
        output(&["serve", "--data-dir", &data, "--listen-client", "127.0.0.1:0", "--listen-admin", "none"]);
    assert_eq!(code(&second), 11, "{}", stderr(&second));
    assert!(stderr(&second).contains(&data) && stderr(&second).contains("in use"), "{}", stderr(&second));
    assert_eq!(code(&output(&["check", &data])), 11);

    member.stop();
    let check = output(&["check", &data]);
    assert_eq!(code(&check), 0, "{}{}", stdout(&check), stderr(&check));
    assert!(stdout(&check).contains("revision 2"), "{}", stdout(&check));

    let member = Member::start(&["--data-dir", &data]);
    assert_eq!(stdout(&member.run(&["get", "a", "--value-only"])), "1");
}

#[test]
fn a_killed_member_comes_back_with_what_it_acknowledged() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data").to_str().unwrap().to_owned();
    let member = Member::start(&["--data-dir", &data]);
    for number in 0..20 {
        assert_eq!(code(&member.run(&["put", "a", &number.to_string()])), 0);
    }
    drop(member);
    assert_eq!(code(&output(&["check", &data])), 0);
    let member = Member::start(&["--data-dir", &data]);
    assert_eq!(stdout(&member.run(&["get", "a", "--value-only"])), "19");
}

#[test]
fn damage_is_told_with_file_and_place_and_exits_with_twelve() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    let data_text = data.to_str().unwrap().to_owned();
    let member = Member::start(&["--data-dir", &data_text]);
    for number in 0..50 {
        assert_eq!(code(&member.run(&["put", "a", &number.to_string()])), 0);
    }
    member.stop();
    let before = entries(&data);
    // A write that others follow. The first sector is the header; each of the fifty writes begins on a sector of its own.
    edit(&entries(data.join("log"))[0], |bytes| bytes[10 * 512 + 40] ^= 1);
    let check = output(&["check", &data_text]);
    assert_eq!(code(&check), 12, "{}", stdout(&check));
    assert!(stdout(&check).contains("is damaged at offset"), "{}", stdout(&check));
    assert_eq!(entries(&data), before, "check removed or made files");

    edit(&data.join("identity"), |bytes| *bytes.last_mut().unwrap() ^= 1);
    let refused = output(&[
        "serve",
        "--data-dir",
        &data_text,
        "--listen-client",
        "127.0.0.1:0",
        "--listen-admin",
        "none",
    ]);
    assert_fails(&refused, 12, "identity: damaged");
}

#[test]
fn the_end_of_standard_input_stops_a_member() {
    let mut member = Member::start(&["--memory"]);
    drop(member.process.child.stdin.take());
    assert_eq!(member.ended().code(), Some(0));
}

#[test]
fn a_second_signal_hurries() {
    let mut member = Member::start(&["--memory", "--drain-delay", "30s", "--grace-period", "60s"]);
    let begin = Instant::now();
    member.process.signal(Signal::TERM);
    // Wait until the first signal has taken effect. The kernel merges signals that arrive together.
    until("it drains", || (code(&output(&["status", "--admin", &member.admin])) != 0).then_some(()));
    member.process.signal(Signal::INT);
    assert_eq!(member.ended().code(), Some(0));
    assert!(begin.elapsed() < Duration::from_secs(25), "{:?}", begin.elapsed());
}

#[test]
fn a_log_in_json_is_json() {
    let log = Member::start(&["--memory", "--log-format", "json"]).stop();
    assert!(log.lines().count() > 1, "{log}");
    assert!(!log.contains("Some("), "{log}");
    for line in log.lines() {
        let value: serde_json::Value = serde_json::from_str(line).unwrap();
        assert!(value["message"].is_string(), "{line}");
    }
}

#[test]
fn a_reader_that_leaves_is_no_reason_to_complain() {
    let mut process =
        setstone(&["completion", "bash"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(process.stdout.take());
    let output = process.wait_with_output().unwrap();
    assert_eq!(stderr(&output), "");
}
