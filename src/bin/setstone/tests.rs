//! Tests of the arguments of commands, and of their output.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use bytes::Bytes;
use clap::CommandFactory;
use setstone::Error;
use setstone::client::{Answer, Header, KeyValue, MemberInfo, Status, Version};
use setstone_mvcc::command::{
    Deleted, OperationResult, Range, RangeResult, SortOrder, SortTarget, TxnResult,
};
use setstone_types::identity::{ClusterId, Level, NodeId};
use text::Encoding;

use super::cluster::admin;
use super::printing::output;
use super::*;

fn parse(arguments: &[&str]) -> Result<Command, clap::Error> {
    Cli::try_parse_from([&["setstone"], arguments].concat()).map(|cli| cli.command)
}

fn get_arguments(arguments: &[&str]) -> get::Arguments {
    match parse(&[&["get"], arguments].concat()).unwrap() {
        Command::Get(arguments) => arguments,
        other => panic!("{other:?}"),
    }
}

fn header() -> Header {
    Header { cluster: ClusterId(0xabc), member: NodeId::new(1, 7), revision: 42, term: 3 }
}

fn pair(key: &'static str, value: &'static [u8], version: i64, lease: i64) -> KeyValue {
    KeyValue {
        key: key.into(),
        create_revision: 2,
        mod_revision: 1 + version,
        version,
        value: Bytes::from_static(value),
        lease,
    }
}

/// Returns the output of a command.
fn printed(print: impl FnOnce(&mut dyn Write) -> Result<(), Failure>) -> String {
    let mut out = Vec::new();
    print(&mut out).unwrap();
    String::from_utf8(out).unwrap()
}

#[test]
fn the_arguments_are_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn every_command_has_examples_or_is_help() {
    for command in Cli::command().get_subcommands() {
        let name = command.get_name();
        if name != "help" && name != "playground" {
            let help = command.get_after_help().map_or_default(ToString::to_string);
            assert!(help.contains("xample"), "{name}");
        }
    }
}

#[test]
fn every_shell_gets_a_script() {
    for shell in ["bash", "zsh", "fish"] {
        let Command::Completion(arguments) = parse(&["completion", shell]).unwrap() else { panic!() };
        let script = printed(|out| completion::run(&arguments, out).map(|_| ()));
        assert!(script.contains("setstone") && script.contains("compact"), "{shell}");
    }
}

#[test]
fn every_command_has_a_manual_page() {
    let directory = tempfile::tempdir().unwrap();
    let Command::Man(arguments) = parse(&["man", directory.path().to_str().unwrap()]).unwrap() else {
        panic!()
    };
    man::run(&arguments).unwrap();
    let page = |name: &str| std::fs::read_to_string(directory.path().join(name)).unwrap();
    assert!(page("setstone.1").contains("snapshot"));
    assert!(page("setstone-serve.1").contains(r"\-\-data\-dir"));
    assert!(page("setstone-snapshot-save.1").contains("backup"));
}

#[test]
fn get_means_the_range_that_it_says() {
    let range = |arguments: &[&str]| get_arguments(arguments).request().unwrap();
    let plain = |key: &'static [u8], end: &'static [u8]| Range {
        key: Bytes::from_static(key),
        range_end: Bytes::from_static(end),
        ..Range::default()
    };
    assert_eq!(range(&["a"]), plain(b"a", b""));
    assert_eq!(range(&["a", "c"]), plain(b"a", b"c"));
    assert_eq!(range(&["--prefix", "a"]), plain(b"a", b"b"));
    assert_eq!(range(&["--prefix", ""]), plain(b"\0", b"\0"));
    assert_eq!(range(&["--from-key", "a"]), plain(b"a", b"\0"));
    assert_eq!(range(&["--from-key", ""]), plain(b"\0", b"\0"));
    assert_eq!(range(&["--hex", "61ff", "6200"]), plain(b"a\xff", b"b\0"));
    assert_eq!(
        range(&[
            "a",
            "--limit",
            "5",
            "--rev",
            "9",
            "--sort-by",
            "modify",
            "--order",
            "descend",
            "--keys-only"
        ]),
        Range {
            limit: 5,
            revision: 9,
            sort_order: SortOrder::Descend,
            sort_target: SortTarget::Mod,
            keys_only: true,
            ..plain(b"a", b"")
        }
    );
    assert_eq!(range(&["a", "--sort-by", "value"]).sort_order, SortOrder::Ascend);
    assert_eq!(range(&["a", "--order", "descend"]).sort_order, SortOrder::Descend);
}

#[test]
fn arguments_that_contradict_each_other_are_usage_errors() {
    for arguments in [
        &["get"][..],
        &["get", "a", "b", "--prefix"],
        &["get", "--prefix", "--from-key", "a"],
        &["get", "a", "--limit", "-1"],
        &["get", "a", "--rev", "-1"],
        &["get", "a", "--count-only", "--keys-only"],
        &["get", "a", "--value-only", "--keys-only"],
        &["get", "a", "--sort-by", "size"],
        &["put"],
        &["put", "a", "b", "--ignore-value"],
        &["put", "a", "b", "--lease", "1", "--ignore-lease"],
        &["put", "a", "b", "--lease", "x"],
        &["compact", "0"],
        &["compact", "x"],
        &["completion", "tcsh"],
        &["get", "a", "--timeout", "never"],
        &["bench", "put", "--clients", "0"],
        &["bench", "put", "--rate", "0"],
        &["bench", "put", "--total", "1", "--duration", "1s"],
        &["bench", "range", "--limit", "0"],
        &["bench", "mixed", "--reads", "101"],
        &["bench"],
        &["nothing"],
    ] {
        let error = parse(arguments).map(|command| format!("{command:?}")).unwrap_err();
        assert_eq!(error.exit_code(), i32::from(Exit::Usage as u8), "{arguments:?}");
    }
    assert_eq!(get_arguments(&[""]).request().unwrap_err().exit, Exit::Usage);
    assert_eq!(get_arguments(&["--hex", "x"]).request().unwrap_err().exit, Exit::Usage);
}

#[test]
fn global_options_are_taken_before_and_after_the_command() {
    for arguments in [["--endpoints", "a:1", "get", "k"], ["get", "k", "--endpoints", "a:1"]] {
        let cli = Cli::try_parse_from([&["setstone"][..], &arguments].concat()).unwrap();
        assert_eq!(cli.global.endpoints, "a:1");
    }
}

fn print_get(
    answer: &Answer<RangeResult>,
    words: &[&str],
    json: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    get::Listing::begin(answer, &get_arguments(words), json, out)?.end(answer, false, out)
}

#[test]
fn get_prints() {
    let answer = Answer {
        header: header(),
        value: RangeResult {
            kvs: vec![pair("color", b"dark blue", 1, 0), pair("k\n", b"\xff\x00", 12, 0x77)],
            more: true,
            count: 5,
            revision: 42,
        },
    };
    let text = |arguments: &[&str], json| printed(|out| print_get(&answer, arguments, json, out));
    insta::assert_snapshot!("get", text(&["--prefix", ""], false));
    insta::assert_snapshot!("get_keys_only", text(&["--prefix", "", "--keys-only"], false));
    insta::assert_snapshot!("get_count_only", text(&["--prefix", "", "--count-only"], false));
    insta::assert_snapshot!("get_hex", text(&["--prefix", "", "--hex"], false));
    insta::assert_snapshot!("get_json", text(&["--prefix", ""], true));
}

#[test]
fn a_value_of_several_lines_is_printed_below_its_key() {
    let value =
        RangeResult { kvs: vec![pair("k", b"a: 1\nb: 2", 1, 0)], more: false, count: 1, revision: 42 };
    let answer = Answer { header: header(), value };
    let text = printed(|out| print_get(&answer, &["k"], false, out));
    assert!(text.ends_with("-\na: 1\nb: 2\n1 key, revision 42\n"), "{text}");
    let range = printed(|out| print_get(&answer, &["--prefix", "k"], false, out));
    assert!(range.contains("a: 1\\nb: 2"), "a row is a line: {range}");
}

#[test]
fn the_value_of_one_key_is_printed_as_it_is() {
    let values = |arguments: &[&str], kvs: &[KeyValue], is_terminal| {
        let mut out = Vec::new();
        get::print_values(kvs, &get_arguments(arguments), is_terminal, &mut out).unwrap();
        out
    };
    for value in [&b""[..], b"a", b"a\nb\n", b"\xff\x00"] {
        assert_eq!(values(&["a", "--value-only"], &[pair("a", value, 1, 0)], false), value);
    }
    let two = [pair("a", b"\xff", 1, 0), pair("b", b"c", 1, 0)];
    assert_eq!(values(&["--prefix", "", "--value-only"], &two, false), b"\xff\nc\n");
    assert_eq!(values(&["--prefix", "", "--value-only", "--hex"], &two, false), b"ff\n63\n");
    assert_eq!(values(&["a", "--print-value-only"], &two[..1], false), b"\xff\n", "as etcdctl");
    let escape = [pair("a", b"a\tb\n\x1b[2J", 1, 0)];
    assert_eq!(values(&["a", "--value-only"], &escape, true), b"a\tb\n\\x1b[2J\n");
    assert_eq!(values(&["a", "--value-only"], &[pair("a", b"a\n", 1, 0)], true), b"a\n");
}

#[test]
fn put_and_del_print() {
    let Command::Put(arguments) = parse(&["put", "a", "b"]).unwrap() else { panic!() };
    let put = |value, json| {
        printed(|out| put::print(&Answer { header: header(), value }, None, &arguments, json, out))
    };
    insta::assert_snapshot!("put", put(None, false));
    insta::assert_snapshot!("put_prev_kv", put(Some(pair("a", b"0", 3, 0)), false));
    insta::assert_snapshot!("put_json", put(Some(pair("a", b"0", 3, 0)), true));
    let del = |previous, json| {
        let value = Deleted { deleted: 2, previous, revision: 42 };
        printed(|out| del::print(&Answer { header: header(), value }, Encoding::Text, json, out))
    };
    insta::assert_snapshot!("del", del(vec![], false));
    insta::assert_snapshot!("del_prev_kv", del(vec![pair("a", b"0", 3, 0), pair("b", b"1", 1, 0)], false));
    insta::assert_snapshot!("del_json", del(vec![pair("a", b"0", 3, 0)], true));
}

#[test]
fn txn_prints() {
    let range = RangeResult { kvs: vec![pair("a", b"0", 3, 0)], more: false, count: 1, revision: 42 };
    let inner = TxnResult { succeeded: false, revision: 42, outcomes: vec![OperationResult::Put(None)] };
    let value = TxnResult {
        succeeded: true,
        revision: 42,
        outcomes: vec![
            OperationResult::Range(range),
            OperationResult::Put(Some(pair("b", b"1", 1, 0))),
            OperationResult::DeleteRange(Deleted { deleted: 1, previous: vec![], revision: 42 }),
            OperationResult::Txn(inner),
        ],
    };
    let answer = Answer { header: header(), value };
    let text = |json| printed(|out| txn::print(&answer, Encoding::Text, json, out));
    insta::assert_snapshot!("txn", text(false));
    insta::assert_snapshot!("txn_json", text(true));
}

#[test]
fn status_prints() {
    let status = Status {
        version: "3.7.0".into(),
        storage_version: "1".into(),
        db_size: 5_300_000,
        db_size_in_use: 5_000_000,
        leader: Some(NodeId::new(1, 7)),
        term: 3,
        index: 100,
        applied_index: 99,
        is_learner: false,
        errors: vec![],
    };
    let lost = Status { leader: None, errors: vec!["no leader".into(), "NOSPACE".into()], ..status.clone() };
    let learner = Answer {
        header: Header { member: NodeId::new(2, 9), ..header() },
        value: Status { is_learner: true, ..status.clone() },
    };
    let row = |endpoint: &str, status, version: Option<(&str, u32, u32)>| status::Row {
        endpoint: endpoint.into(),
        status,
        own: Err("unknown".into()),
        sent: None,
        version: version.map(|(version, level, newest)| Version {
            version: version.into(),
            level: Level(level),
            newest_level: Level(newest),
            follows: (newest > level).then_some(0xe7cd),
        }),
    };
    let lost = Answer { header: Header { member: NodeId(1), ..header() }, value: lost };
    let rows = vec![
        row("a:2379", Ok(Answer { header: header(), value: status }), Some(("0.2.0", 1, 2))),
        row("b:2379", Ok(lost), None),
        row("c:2379", Ok(learner), Some(("0.1.0", 1, 1))),
        row("d:2379", Err(Error::TimedOut), None),
    ];
    let member = |id, name: &str, url: &str| MemberInfo {
        id,
        name: name.into(),
        peer_urls: vec![],
        client_urls: vec![url.into()],
        is_learner: false,
    };
    // The list lacks the member at c:2379. The one at d:2379 does not answer, so only its URL tells its name.
    let names = members::Names(vec![
        member(NodeId::new(1, 7), "setstone-1", "http://lb:2379"),
        member(NodeId(1), "setstone-0", "http://lb:2379"),
        member(NodeId::new(3, 1), "setstone-3", "http://d:2379"),
    ]);
    assert_eq!(names.of(None, "lb:2379"), "lb:2379", "an address of several members names none");
    let problems = status::problems_of(&rows, &names, None);
    let text = printed(|out| {
        status::print_problems(&problems, false, out).and_then(|()| status::print(&rows, &names, out))
    });
    insta::assert_snapshot!("status", text);
    let document = status::document(&rows, None);
    insta::assert_snapshot!("status_json", printed(|out| output::print_json(out, &document)));
    let report = admin::Report { status: "x".into(), checks: vec!["ok".into()], is_ready: true };
    let mut own = status::member_json(
        &rows[0],
        &status::problems_of(&rows[..1], &members::Names::default(), None),
        Some(&report),
    );
    let fields = own.as_object_mut().unwrap();
    assert_eq!(fields.remove("ready"), Some(true.into()));
    assert!(fields.remove("checks").is_some());
    assert_eq!(own, document[0], "the report of a member only adds to its object");
}

#[test]
fn members_print() {
    let member = |ordinal, name: &str, is_learner| MemberInfo {
        id: NodeId::new(ordinal, 1),
        name: name.into(),
        peer_urls: vec![format!("http://p{ordinal}:2380")],
        client_urls: vec![format!("http://c{ordinal}:2379"), "http://lb:2379".into()],
        is_learner,
    };
    let answer =
        Answer { header: header(), value: vec![member(0, "setstone-0", false), member(1, "", true)] };
    insta::assert_snapshot!("members", printed(|out| members::print(&answer, false, out)));
    insta::assert_snapshot!("members_json", printed(|out| members::print(&answer, true, out)));
}
