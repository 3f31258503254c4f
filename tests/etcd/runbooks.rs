//! What runbooks and collectors read: tables, the status of a backup, and the log. Also the flags for pings.

use harness::command::{etcd_directory, json, succeeds};
use harness::frames;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/etcd/snapshot-3.7.3.db");

#[tokio::test]
async fn tables_have_frames_only_in_the_place_of_etcdctl() {
    let root = tempfile::tempdir().unwrap();
    let member = alone(root.path(), "m").await;
    let id = format!("{:x}", member.members().await[0].id);
    let word =
        |text: &str, line, column| text.lines().nth(line)?.split_whitespace().nth(column).map(str::to_owned);
    assert_eq!(word(&member.must("member list -w table"), 3, 1).unwrap(), id);
    assert_eq!(word(&member.must("--cluster endpoint status -w table"), 3, 3).unwrap(), id);
    let without_host = format!("--endpoints=:{}", member.client.port());
    let own = succeeds(&mut command(SETSTONE, &["member", "list", "-wtable", &without_host]));
    assert_eq!(word(&own, 1, 0).unwrap(), id);
}

#[test]
fn the_status_of_a_backup_has_the_formats_of_etcdutl() {
    let status = |before: &[&str]| run(command(SETSTONE, before).args(["snapshot", "status", BACKUP]));
    let (own, theirs) = (json(&status(&["--json"])), json(&status(&["etcdctl", "-wjson"])));
    let (hash, revision, keys) = (theirs["hash"].as_u64().unwrap(), &own["revision"], &own["total_key"]);
    assert_eq!([&theirs["totalKey"], &theirs["totalSize"]], [keys, &own["total_size"]]);
    assert!(stdout(&status(&["etcdctl"])).starts_with(&format!("{hash:x}, {revision}, {keys}, ")));
    assert!(stdout(&status(&["etcdctl", "-wfields"])).contains(&format!("\"Keys\" : {keys}\n")));
    assert!(stdout(&status(&[])).starts_with("HASH "));
    for format in ["-wsimple", "-wjson", "-wfields", "-wtable"] {
        assert_eq!(stdout(&status(&[format])), stdout(&status(&[])), "{format}");
    }
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn tables_and_the_status_of_a_backup_equal_those_of_etcds_tools() {
    let root = tempfile::tempdir().unwrap();
    let member = alone(root.path(), "m").await;
    let compare = |tool: &str, words: &[&str]| {
        let ours = succeeds(command(SETSTONE, &["etcdctl"]).args(words));
        assert_eq!(ours, succeeds(&mut command(etcd_directory().join(tool), words)));
    };
    for format in ["simple", "json", "fields", "table"] {
        compare("etcdutl", &["snapshot", "status", BACKUP, "-w", format]);
    }
    for [group, action] in [["member", "list"], ["endpoint", "hashkv"]] {
        compare("etcdctl", &[group, action, "-w", "table", "--endpoints", &member.client_url()]);
    }
}

#[tokio::test]
async fn the_log_has_time_and_message_under_both_names() {
    let root = tempfile::tempdir().unwrap();
    let mut member = alone(root.path(), "m").await;
    member.terminate().await;
    for line in member.said().lines() {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        assert!(line["ts"].is_string() && line["msg"].is_string(), "{line}");
        assert_eq!([&line["ts"], &line["msg"]], [&line["timestamp"], &line["message"]]);
    }
}

#[tokio::test]
async fn a_client_that_answers_no_ping_is_cut_off_as_the_flags_say() {
    let root = tempfile::tempdir().unwrap();
    let mut member = prepared(root.path(), "m");
    member.start(&["--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=1s"]).await;
    let mut connection = tokio::net::TcpStream::connect(member.client).await.unwrap();
    connection.write_all(&frames::greeting()).await.unwrap();
    // With the defaults, the first ping comes after a minute.
    let mut received = Vec::new();
    assert!(
        tokio::time::timeout(Duration::from_secs(55), connection.read_to_end(&mut received)).await.is_ok()
    );
}
