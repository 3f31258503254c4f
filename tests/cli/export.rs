//! `ls`, `export` and `import`, and the long lists of `get`.

use serde_json::json;

use super::*;

fn start(more: &[&str]) -> Member {
    Member::start(&[&["--memory", "--bcrypt-cost", "4"], more].concat())
}

fn import(member: &Member, flags: &[&str], input: impl AsRef<[u8]>) -> Output {
    run_with_input(setstone(&["import", "-", "--endpoints", &member.endpoint]).args(flags), input)
}

fn lines(keys: impl IntoIterator<Item = impl AsRef<str>>, value: &str) -> String {
    keys.into_iter().map(|key| format!("{}\n", json!({"key": key.as_ref(), "value": value}))).collect()
}

fn filled(text: &str) -> Member {
    let member = start(&[]);
    let done = import(&member, &[], text);
    assert_eq!(code(&done), 0, "{done:?}");
    member
}

#[test]
fn any_bytes_survive_the_round_trip_within_small_request_limits() {
    let text = [
        lines(["\0", "\n\"\\\x1b"], "ä😀\r\n"),
        lines((0..300).map(|n| format!("empty/{n:03}")), ""),
        lines((0..20).map(|n| format!("large/{n:02}")), &"x".repeat(200_000)),
        "{\"key_hex\":\"ffff\",\"value_hex\":\"c300\"}\n".into(),
    ]
    .concat();
    let member = start(&["--max-txn-ops", "10", "--max-request-bytes", "300000"]);
    assert!(stdout(&import(&member, &[], &text)).starts_with("Imported 323 of 323 keys: 323 missing\n"));
    assert_eq!(member.must("get ffff --hex --value-only"), "c300\n");
    assert!(stdout(&member.run(&["export", ""])) == text);
    let report = json(&import(&member, &["--json"], member.run(&["export", "", "--hex"]).stdout));
    assert_eq!((&report["identical"], &report["complete"]), (&json!(323), &json!(true)));
    assert_fails(&import(&member, &[], lines(["huge"], &"x".repeat(400_000))), 1, "1 key too large");
}

#[test]
fn leased_keys_are_not_exported_and_change_only_with_overwrite() {
    let member = filled(&lines(["p/a"], "old"));
    let granted = member.must("lease grant 3600 -w simple");
    member.must(&format!("put p/lock old --lease {}", granted.split(' ').nth(1).unwrap()));
    let text = lines(["p/a", "p/lock", "q"], "new");
    assert_fails(&import(&member, &["--overwrite"], &text), 2, "--yes");
    assert!(stdout(&import(&member, &["--overwrite", "--dry-run"], &text)).contains("Would import 3 of 3"));
    assert_eq!(json(&import(&member, &["--prefix", "p/", "--json"], &text))["kept"], 2);
    let done = member.run(&["export", ""]);
    assert_eq!(stdout(&done), lines(["p/a"], "old"));
    assert_eq!(stderr(&done), "Exported 1 key from revision 3; skipped 1 key with a lease\n");
    assert_eq!(code(&import(&member, &["--overwrite", "--yes"], &text)), 0);
    assert_eq!(stdout(&member.run(&["export", ""])), text);
    assert_eq!(member.must("export p/ --rev 3"), stdout(&done));
}

#[test]
fn a_bad_last_line_prevents_every_write() {
    let member = filled(&lines(["a"], "v"));
    let good = lines((0..300).map(|n| format!("k{n}")), "v");
    for (last, reason) in [
        (lines(["k7"], "v"), "the key \"k7\" is already on line 8"),
        (member.must("get a --json"), "this is the output of `get --json`"),
        (member.must("get a -w json"), "this is the output of `get --json`"),
        (
            stdout(&member.run(&["export", "a", "--rev", "99"])).into(),
            "the export that wrote this has failed",
        ),
    ] {
        assert_fails(&import(&member, &[], format!("{good}{last}")), 1, &format!("line 301: {reason}"));
    }
    assert_eq!(member.must("ls"), "a\n");
}

#[test]
fn ls_prints_one_level() {
    let member = filled(&lines(["p/", "p//x", "p/a", "p/a/1", "p/a/2", "p/a0", "p/b\n", "q::r::s"], "v"));
    assert_eq!(member.must("ls"), "p/\nq::r::s\n");
    assert_eq!(member.must("ls p/"), "p/\np//\np/a\np/a/\np/a0\np/b\\n\n");
    assert_eq!(member.must("ls q:: --separator ::"), "q::r::\n");
    assert_eq!(member.must("ls 71 --separator 3a --hex"), "713a\n");
    let expected = json!([{"key": "p/", "folder": true}, {"key": "q::r::s", "folder": false}]);
    assert_eq!(json(&member.run(&["ls", "--json"])), json!({"entries": expected, "revision": 2}));
    assert_eq!(json(&member.run(&["ls", "--json", "--rev", "1"])), json!({"entries": [], "revision": 1}));
    assert_fails(&member.run(&["ls", "--separator", ""]), 2, "--separator");
}

#[test]
fn the_calls_and_bytes_of_ls_follow_its_entries() {
    let member = filled(&lines((0..5_000).map(|n| format!("p/{}/{n}", n % 5)), &"v".repeat(200)));
    let series =
        [harness::metrics::started("KV", "Range"), "etcd_network_client_grpc_sent_bytes_total".into()];
    let used = || series.each_ref().map(|name| member.process.metric(name));
    member.must("ls");
    for (line, entries, calls, bytes) in [("ls p/", 5, 6.0, 4_000.0), ("ls p/0/", 1_000, 3.0, 40_000.0)] {
        let before = used();
        assert_eq!(member.must(line).lines().count(), entries);
        let after = used();
        assert!(after[0] - before[0] <= calls && after[1] - before[1] <= bytes, "{before:?} {after:?}");
    }
}

/// etcd counts the remaining keys for each call, so a call for each folder would take quadratic time.
#[test]
fn ls_passes_many_small_folders_in_a_call() {
    let member = filled(&lines((0..20_000).map(|n| format!("p/{:04}/{n}", n / 20)), "v"));
    let expected: Vec<_> = (0..1_000).map(|folder| format!("p/{folder:04}/")).collect();
    assert!(member.must("ls p/").lines().eq(&expected));
    let calls = member.process.metric(&harness::metrics::started("KV", "Range"));
    assert!(calls <= 200.0, "{calls}");
}

#[test]
fn permission_for_the_prefix_is_enough() {
    let member = start(&[]);
    for line in [
        "user add root:pw",
        "user grant-role root root",
        "user add alice:pw",
        "role add team",
        "role grant-permission team readwrite p/ --prefix",
        "user grant-role alice team",
        "auth enable",
    ] {
        member.must(line);
    }
    let text = lines((10..50).map(|n| format!("p/a/{n}")), "v");
    assert_eq!(code(&import(&member, &["--user", "alice:pw"], &text)), 0);
    assert_eq!(member.must("export p/ --user alice:pw"), text);
    assert_eq!(member.must("ls p/ --user alice:pw"), "p/a/\n");
    for command in ["ls", "export"] {
        assert_fails(&member.run(&[command, "p", "--user", "alice:pw"]), 1, "permission");
    }
}

/// Starts a command that prints more than a pipe holds, and reads the first byte.
fn blocked(member: &Member, command: &str) -> (Process, std::io::PipeReader) {
    let (mut reader, writer) = std::io::pipe().unwrap();
    let process =
        Process::start_with(&mut setstone(&[command, "k", "--endpoints", &member.endpoint]), |command| {
            command.stdout(writer)
        });
    reader.read_exact(&mut [0]).unwrap();
    (process, reader)
}

#[test]
fn neither_a_compaction_nor_a_closed_pipe_passes_for_the_end() {
    for command in ["ls", "export"] {
        let member = filled(&lines((0..1_000).map(|n| format!("k{n:08000}")), "v"));
        let (mut process, reader) = blocked(&member, command);
        drop(reader);
        assert_eq!((block_on(process.exit_code()), process.log()), (1, String::new()));

        let (mut process, reader) = blocked(&member, command);
        member.must("del k --prefix");
        let written = member.must("put other v");
        member.must(&format!("compact {}", written.split_whitespace().last().unwrap()));
        let text = std::io::read_to_string(reader).unwrap();
        // The member may have sent the whole stream of an export already.
        if block_on(process.exit_code()) == 0 {
            assert_eq!((command, text.lines().count()), ("export", 1_000));
        } else {
            assert!(process.log().contains("the output is incomplete"), "{}", process.log());
            assert!(command == "ls" || text.lines().last().unwrap().contains("incomplete"));
        }
    }
}

#[test]
fn a_long_list_is_the_same_in_pages_and_one_large_value_adds_only_its_size() {
    let small = lines((0..2_500).map(|n| format!("k/{n:04}")), "v");
    let member = filled(&format!("{small}{}", lines(["k/0007x"], &"x".repeat(60_000))));
    let table = member.must("get --prefix k/");
    assert!(table.len() < 2_502 * 60 + 60_000, "{} bytes", table.len());
    assert_eq!(table.lines().count(), 2_503);
    for form in ["", " --json", " --value-only", " --keys-only --json"] {
        for limit in [0, 1_000, 1_001, 2_501, 2_502] {
            // A serializable read is one call.
            let command = format!("get --prefix k/ --limit {limit}{form}");
            assert!(member.must(&command) == member.must(&format!("{command} --serializable")), "{command}");
        }
    }
    let document = member.must("get --prefix k/ --limit 1200 --json");
    let parsed: serde_json::Value = serde_json::from_str(&document).unwrap();
    assert!(format!("{parsed}\n") == document);
    assert_eq!((&parsed["count"], &parsed["more"]), (&json!(2_501), &json!(true)));
}

#[test]
fn a_list_that_is_read_slowly_shows_one_revision_or_says_that_it_is_incomplete() {
    // The first call alone fills the pipe.
    let member = filled(&lines((0..1_100).map(|n| format!("k/{n:04}")), &"v".repeat(500)));
    let read_around = |form: &[&str], change: &dyn Fn()| {
        let mut command = setstone(&["get", "--prefix", "k/", "--endpoints", &member.endpoint]);
        let mut reader = command.args(form).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        reader.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        change();
        reader.wait_with_output().unwrap()
    };
    let before = member.must("get --prefix k/");
    assert!(stdout(&read_around(&[], &|| drop(member.must("del k/1050")))) == &before[1..]);

    let compact = || {
        let revision = json(&member.run(&["put", "other", "1", "--json"]))["header"]["revision"].clone();
        member.must(&format!("compact {revision}"));
    };
    let cut = read_around(&[], &compact);
    assert_eq!(code(&cut), 1);
    assert!(stderr(&cut).contains("incomplete after 1000 keys"), "{}", stderr(&cut));
    assert_eq!(stdout(&read_around(&["-w", "simple"], &compact)).lines().count(), 2 * 1_099);
}
