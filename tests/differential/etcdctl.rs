//! Runs the same command lines with the real etcdctl and with `setstone etcdctl` against one of our nodes. Compares
//! exit codes and output, without the values that two calls in a row cannot share, such as revisions.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use harness::Process;
use harness::command::run_with_input;
use serde_json::Value;
use setstone::Config;
use setstone::client::{Kv as _, Options, Remote};

use crate::support::started;

mod txn_words;

/// Command lines. Those that write leave the same state behind when they run twice. `<` begins the standard input.
const LINES: &str = r#"
put a 1
put a 1 --prev-kv
put a 1 --prev-kv -w json
put a 1 --prev-kv -w fields
put piped<a value\nof lines\n
put nothing<
put a --ignore-value
put none --ignore-value
put a -- -1
get a
get a -w json
get a -w fields
get a --hex=false --write-out=simple
get none
get none -w json
get
get a --print-value-only
get dir/ --prefix --keys-only
get dir/ --prefix --limit=1 -w json
get dir/ --prefix --count-only -w fields
get dir/ --prefix --sort-by=VALUE --order=DESCEND --print-value-only
get dir/ --prefix --sort-by MODIFY --order=descend -w json
get dir/1 dir/3 --consistency=s
get dir/2 --from-key
get --prefix=true dir/ --min-mod-rev=4
get dir/ --prefix --max-create-rev=3
get binary --print-value-only
get a --rev=100000000
del none
del none -w json
del none none2 --range --prev-kv -w fields
txn<value("dir/1") = "x"\n\nget dir/1\nput t v\ndel none\n\nget none\n\n
txn<value("dir/1") = "y"\n\nget dir/1\n\nget dir/ --prefix --limit 2\n\n
txn -w json<mod("dir/1") > "0"\n\nget dir/1\nput t v --prev-kv\ndel none\n\n\n
txn -w fields<\nget dir/1\nput t v\n\n\n
lease timetolive 7
lease timetolive 7 -w json
lease timetolive 7 --keys -w fields
lease revoke 8
lease keep-alive 7 --once
lease keep-alive 7 --once -w json
lease list
lease list -w json
put leased v --lease=7
get leased -w json
lease grant 60
member list
member list -w json
member list --hex -w json
member list -w fields
endpoint status -w json
endpoint status -w fields
endpoint health -w json
endpoint health --cluster
endpoint hashkv
endpoint hashkv -w json
endpoint hashkv -w fields
alarm list
alarm disarm
auth status
auth status -w json
role get reader
role get reader -w json
role get reader -w fields
role get nobody
role list
role list -w fields
role list -w json
user get alice
user get alice --detail
user get alice -w json
user list
user list -w json
user grant-role alice nobody
lock l echo held
lock l -- sh -c exit\t3
compaction 100000000
"#;

/// Fields with values of their own in each call.
const VARYING: [&str; 14] = [
    "revision",
    "create_revision",
    "mod_revision",
    "version",
    "raftIndex",
    "raftAppliedIndex",
    "dbSize",
    "dbSizeInUse",
    "hash",
    "hash_revision",
    "compact_revision",
    "took",
    "ttl",
    "TTL",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn command_lines_have_the_same_output_and_exit_code() {
    let directory = super::etcd_directory();
    let node = started(Config::in_memory("differential")).await;
    let address = node.addresses().client;
    prepare(address).await;
    let theirs = directory.join("etcdctl");
    let (mut compared, mut wrong) = (0, Vec::new());
    for line in LINES.lines().filter(|line| !line.is_empty()) {
        let [theirs, ours] = [run(&theirs, &[], address, line), run(&ours(), &["etcdctl"], address, line)];
        compared += 1;
        if theirs != ours {
            wrong.push(format!("{line}\n  etcdctl:  {theirs:?}\n  setstone: {ours:?}"));
        }
    }
    assert!(wrong.is_empty(), "{} of {compared} differ:\n{}", wrong.len(), wrong.join("\n"));
    follow(&theirs, address);
    // A revision can be compacted only once.
    let by_theirs = run(&theirs, &[], address, "compaction 2");
    let by_ours = run(&ours(), &["etcdctl"], address, "compaction 3");
    assert_eq!(by_theirs, (Some(0), "compacted revision 2".to_owned()));
    assert_eq!(by_ours, (Some(0), "compacted revision 3".to_owned()));
    node.shutdown().await;
}

fn ours() -> PathBuf {
    crate::support::SETSTONE.into()
}

/// Writes what the command lines read.
async fn prepare(address: SocketAddr) {
    let store = Remote::new(&address.to_string(), &Options::default()).unwrap();
    for (key, value) in [("dir/1", "x"), ("dir/2", "z"), ("dir/3", "y"), ("a", "1"), ("t", "v")] {
        store.put(key, value).await.unwrap();
    }
    store.put("binary", b"\xff\x00\n").await.unwrap();
    setstone::client::Client::grant(&store, 7, 600).await.unwrap();
    for line in [
        "role add reader",
        "role grant-permission reader read dir/ --prefix",
        "role grant-permission reader readwrite k",
        "role grant-permission reader write k2 k4",
        "user add alice:x",
        "user grant-role alice reader",
    ] {
        assert_eq!(run(&ours(), &[], address, line).0, Some(0), "{line}");
    }
}

/// Returns a command without variables that set its flags.
fn command(program: &Path, first: &[&str], address: SocketAddr) -> Command {
    harness::command::command(program, &[first, &[&format!("--endpoints={address}")]].concat())
}

/// Runs a command line. Returns its exit code and its output.
fn run(program: &Path, first: &[&str], address: SocketAddr, line: &str) -> (Option<i32>, String) {
    let (line, input) = line.split_once('<').unwrap_or((line, ""));
    // A tab stands for a space within a word.
    let words = line.split(' ').map(|word| word.replace("\\t", " "));
    let output = run_with_input(command(program, first, address).args(words), input.replace("\\n", "\n"));
    (output.status.code(), comparable(&String::from_utf8_lossy(&output.stdout)))
}

/// Removes values that differ from call to call.
fn comparable(output: &str) -> String {
    if let Ok(mut document) = serde_json::from_str(output) {
        strip(&mut document);
        return document.to_string();
    }
    let line = |line: &str| {
        let name = line.split("\" :").next().filter(|_| line.starts_with('"')).unwrap_or_default();
        let varies =
            ["Revision", "Version", "Index", "Size", "Hash", "TTL"].iter().any(|part| name.contains(part));
        let line = if varies { name } else { line.split("took = ").next().unwrap() };
        let word = |word: &str| {
            let is_id = word.len() == 16 && word.chars().all(|c| c.is_ascii_hexdigit());
            let is_time = word.starts_with("remaining(");
            if is_id || is_time { "VARIES".to_owned() } else { word.to_owned() }
        };
        line.split(' ').map(word).collect::<Vec<_>>().join(" ")
    };
    output.lines().map(line).collect::<Vec<_>>().join("\n")
}

fn strip(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !VARYING.contains(&name.as_str()));
            fields.values_mut().for_each(strip);
        }
        Value::Array(items) => items.iter_mut().for_each(strip),
        _ => {}
    }
}

/// Compares what a watch prints of the same changes.
fn follow(theirs: &Path, address: SocketAddr) {
    let line = ["watch", "dir/", "--prefix", "--rev=3", "--prev-kv"];
    let watch = |program: &Path, first: &[&str]| -> Vec<String> {
        let mut process = Process::start_with(command(program, first, address).args(line), |watch| {
            watch.stdout(Stdio::piped())
        });
        let lines = BufReader::new(process.child.stdout.take().unwrap()).lines();
        lines.take(6).map(Result::unwrap).collect()
    };
    assert_eq!(watch(theirs, &[]), watch(&ours(), &["etcdctl"]));
}
