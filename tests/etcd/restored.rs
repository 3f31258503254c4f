//! Starts on directories that `etcdutl snapshot restore` or an etcd has written.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use harness::command::{command, etcd_directory, succeeds};
use setstone_proto::etcdserverpb::RangeRequest;
use setstone_proto::etcdserverpb::kv_client::KvClient;

use super::{Calls as _, Member, SETSTONE, initial_cluster, prepared, prepared_cluster, until};

const OUTDATED: &str = "member/outdated-etcd";

fn tool(name: &str) -> Command {
    command(etcd_directory().join(name), &[])
}

/// Starts the real etcd in the place of a member, and waits until it has written a key.
async fn start_etcd(member: &mut Member, value: &str, more: &[&str]) {
    let mut etcd = tool("etcd");
    etcd.args(member.flags()).arg(initial_cluster([&*member])).args(more);
    member.replace(&mut etcd);
    until("etcd serves", async || member.get("k", false).await.ok()).await;
    member.put("k", value).await.unwrap();
}

/// Returns a snapshot of an etcd, in which `k` was `before` at revision 2 and is `value` at revision 3.
async fn backup(root: &Path, value: &str) -> PathBuf {
    let (mut source, file) = (prepared(root, &format!("m-{value}")), root.join(format!("{value}.db")));
    start_etcd(&mut source, "before", &[]).await;
    source.put("k", value).await.unwrap();
    succeeds(tool("etcdctl").args(["--endpoints", &source.client_url(), "snapshot", "save"]).arg(&file));
    file
}

fn restore(backup: &Path, to: &Path, more: &[&str]) {
    succeeds(tool("etcdutl").args(["snapshot", "restore"]).arg(backup).arg("--data-dir").arg(to).args(more));
}

fn restore_member(backup: &Path, member: &Member, cluster: &str) {
    let _ = fs::remove_dir_all(&member.data);
    let own = ["--name", &member.name, "--initial-advertise-peer-urls", &member.peer_url(), cluster];
    restore(backup, &member.data, &own);
}

/// Returns the checksums of etcd's own files in a folder of the data directory.
fn files_of_etcd(member: &Member, folder: &str) -> BTreeMap<PathBuf, u32> {
    let files = ["snap", "wal"].map(|part| fs::read_dir(member.data.join(folder).join(part)).unwrap());
    let paths = files.into_iter().flatten().map(|entry| entry.unwrap().path());
    paths
        .map(|path| (path.file_name().unwrap().into(), setstone_types::crc::crc32c(&fs::read(path).unwrap())))
        .collect()
}

fn put_database_back(member: &Member) {
    fs::rename(member.data.join(OUTDATED).join("snap"), member.data.join("member/snap")).unwrap();
}

/// Checks that start scripts see data, and that etcd and a job that copies its database fail.
async fn shuts_etcd_out(member: &mut Member) {
    assert!(member.data.join("member/wal").is_dir());
    let mut etcd = tool("etcd");
    etcd.args(member.flags()).arg(initial_cluster([&*member]));
    member.replace(&mut etcd);
    assert_ne!(member.exit_code().await, 0);
    assert!(member.process().log().contains("both member and proxy"));
    fs::symlink_metadata(member.data.join("member/snap/db")).unwrap_err();
}

pub(super) fn lose_own_files(member: &mut Member) {
    member.kill();
    for path in fs::read_dir(&member.data).unwrap().map(|entry| entry.unwrap().path()) {
        if !path.ends_with("member") {
            fs::remove_dir_all(&path).or_else(|_| fs::remove_file(&path)).unwrap();
        }
    }
}

/// Checks that a start is refused with this text.
pub(super) async fn is_refused(member: &mut Member, more: &[&str], text: &str) {
    let mut command = member.command();
    member.replace(command.args(more));
    assert_eq!((member.exit_code().await, member.process().log().contains(text)), (12, true), "{text}");
}

/// Returns the value of `k` at a revision, and the store's revision.
async fn at(member: &Member, revision: i64) -> Result<(String, i64), String> {
    let request = RangeRequest { key: "k".into(), revision, ..RangeRequest::default() };
    let found = KvClient::new(member.channel()).range(request).await;
    let found = found.map_err(|status| status.message().to_owned())?.into_inner();
    Ok((String::from_utf8(found.kvs[0].value.to_vec()).unwrap(), found.header.unwrap().revision))
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn etcd_reads_a_backup_that_has_limits() {
    let root = tempfile::tempdir().unwrap();
    let (mut source, file) = (prepared(root.path(), "source"), root.path().join("limited.db"));
    source.start(&[]).await;
    source.put("k", "saved").await.unwrap();
    let setstone = |arguments| command(env!("CARGO_BIN_EXE_setstone"), arguments);
    succeeds(setstone(&["limit", "set", "k", "--keys", "1"]).args(["--endpoints", &source.client_url()]));
    succeeds(tool("etcdctl").args(["--endpoints", &source.client_url(), "snapshot", "save"]).arg(&file));
    succeeds(tool("etcdutl").args(["snapshot", "status"]).arg(&file));
    let mut member = prepared(root.path(), "m");
    restore_member(&file, &member, &initial_cluster([&member]));
    start_etcd(&mut member, "later", &[]).await;
    assert_eq!(at(&member, 2).await, Ok(("saved".into(), 3)));
    assert_eq!(succeeds(tool("etcdctl").args(["--endpoints", &member.client_url(), "role", "list"])), "");
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn one_member_imports_once_and_never_goes_back_by_itself() {
    let root = tempfile::tempdir().unwrap();
    let (backup, mut member) = (backup(root.path(), "saved").await, prepared(root.path(), "m"));
    restore(&backup, &member.data, &[]);
    let files = files_of_etcd(&member, "member");
    fs::copy(&backup, member.data.join("snapshot.db")).unwrap();
    // Installers leave the first flag, and etcd ignores it. The directory also takes precedence over a seed.
    let seed = format!("--seed={}", root.path().join("missing").display());
    member.start(&["--initial-cluster-state=existing", &seed, "--seed-at=2"]).await;
    assert_eq!(
        (at(&member, 2).await, at(&member, 0).await),
        (Ok(("before".into(), 3)), Ok(("saved".into(), 3)))
    );
    member.put("k", "later").await.unwrap();
    member.start(&[]).await;
    assert_eq!(at(&member, 0).await, Ok(("later".into(), 4)));
    assert_eq!(files_of_etcd(&member, OUTDATED), files);
    assert!(member.data.join("snapshot.db").is_file());
    shuts_etcd_out(&mut member).await;

    // The directory of an earlier version, which set nothing aside.
    put_database_back(&member);
    member.start(&[]).await;
    shuts_etcd_out(&mut member).await;

    // The same backup is restored again: over the old files, and in their place.
    put_database_back(&member);
    let store = File::options().write(true).open(member.data.join("member/snap/db")).unwrap();
    store.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    is_refused(&mut member, &[], "restored, changed or copied later").await;
    let again = root.path().join("again");
    restore(&backup, &again, &["--bump-revision=1000", "--mark-compacted"]);
    fs::remove_dir_all(member.data.join("member")).unwrap();
    fs::rename(again.join("member"), member.data.join("member")).unwrap();
    is_refused(&mut member, &[], "move all else out of the directory").await;
    lose_own_files(&mut member);
    member.start(&[]).await;
    assert_eq!(at(&member, 0).await, Ok(("saved".into(), 1003)));
    assert!(at(&member, 1002).await.unwrap_err().contains("compacted"));
    member.put("k", "later").await.unwrap();
    member.start(&[]).await;
    assert_eq!(at(&member, 0).await, Ok(("later".into(), 1004)));

    lose_own_files(&mut member);
    is_refused(&mut member, &[], "has lost its data").await;
    let mut serve = harness::Member::spawn(command(SETSTONE, &["serve", "--data-dir"]).arg(&member.data));
    assert_eq!(serve.exit_code().await, 12, "`serve` founds no empty cluster there");
    let (note, removed) = (member.data.join("member/setstone-imported"), root.path().join("note"));
    fs::rename(&note, &removed).unwrap();
    is_refused(&mut member, &[], "has lost its data").await;
    fs::rename(removed, note).unwrap();
    let outdated = root.path().join("outdated");
    fs::rename(member.data.join(OUTDATED), &outdated).unwrap();
    is_refused(&mut member, &[], "has lost its data").await;
    fs::remove_dir_all(member.data.join("member")).unwrap();
    fs::rename(outdated, member.data.join("member")).unwrap();
    start_etcd(&mut member, "the way back", &[]).await;
    assert_eq!(at(&member, 1003).await, Ok(("saved".into(), 1004)));
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn three_members_found_one_cluster_from_equal_directories_and_only_join_afterwards() {
    let root = tempfile::tempdir().unwrap();
    let (saved, other) = tokio::join!(backup(root.path(), "saved"), backup(root.path(), "other"));
    let mut members = prepared_cluster(&["m0", "m1", "m2"]);
    let cluster = members.initial();
    for member in &members[1..] {
        restore_member(&saved, member, &cluster);
    }
    is_refused(&mut members[1], &["--force-new-cluster"], "those of 3 members").await;
    is_refused(&mut members[1], &["--name=m9"], "m0, m1, m2, and --name is m9").await;
    // As in etcd's runbook, the flags do not name the cluster.
    members[1..].iter_mut().for_each(|member| member.spawn(&[]));
    // The member that would found the cluster has no data, and then other data.
    for _ in 0..2 {
        members[0].spawn(&[&cluster]);
        members[0].says("another first bootstrap, with the token").await;
        members[0].kill();
        assert!(members.iter().all(|member| !member.data.join("identity").exists()));
        restore_member(&other, &members[0], &cluster);
    }
    restore_member(&saved, &members[0], &cluster);
    members.start_all(&[]).await;
    members[0].until_members(&[("m0", true), ("m1", true), ("m2", true)]).await;
    assert_eq!(at(&members[2], 0).await, Ok(("saved".into(), 3)));
    members[2].put("k", "later").await.unwrap();
    members.start_all(&[]).await;

    // One member loses its files, and one is restored while the others run.
    lose_own_files(&mut members[0]);
    members[0].start(&[]).await;
    members[0].until_members(&[("m0", true), ("m1", true), ("m2", true)]).await;
    members[1].kill();
    restore_member(&other, &members[1], &cluster);
    members[1].start(&[]).await;
    for member in members.iter() {
        assert_eq!(until("a read", async || at(member, 0).await.ok()).await, ("later".into(), 4));
    }

    members.iter_mut().for_each(lose_own_files);
    members.iter_mut().for_each(|member| member.spawn(&[&cluster]));
    for member in members.iter_mut() {
        member.says("waiting for a leader that can tell which member this is").await;
    }
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn the_directory_of_an_etcd_is_imported_whole_or_not_at_all() {
    let root = tempfile::tempdir().unwrap();
    let mut member = prepared(root.path(), "m");
    let log = format!("--wal-dir={}", root.path().join("wal").display());
    start_etcd(&mut member, "only in the log", &[&log, "--backend-batch-interval=1h"]).await;
    let mut second = prepared(root.path(), "m");
    is_refused(&mut second, &[&log], "a running etcd uses the file").await;
    is_refused(&mut member, &[&log], "its log has changes up to entry").await;
    is_refused(&mut member, &[], "its log may hold more than its database").await;
    assert_eq!(fs::read_dir(&member.data).unwrap().count(), 1);
    assert_eq!(fs::read_dir(member.data.join("member")).unwrap().count(), 1, "nothing is left behind");

    start_etcd(&mut member, "in both", &[&log]).await;
    member.process().signal(harness::Signal::TERM);
    member.process().ended().await;
    member.start(&[&log]).await;
    assert_eq!(at(&member, 2).await, Ok(("only in the log".into(), 3)));
}

#[tokio::test]
#[ignore = "slow: needs etcd, etcdctl"]
async fn a_restore_by_version_3_4_names_its_members_too() {
    let root = tempfile::tempdir().unwrap();
    let (backup, mut members) = (backup(root.path(), "saved").await, prepared_cluster(&["m0", "m1"]));
    let cluster = members.initial();
    for member in members.iter() {
        let mut etcdctl =
            command("/usr/bin/etcdctl", &["snapshot", "restore", backup.to_str().unwrap(), &cluster]);
        etcdctl.args(["--name", &member.name, "--initial-advertise-peer-urls", &member.peer_url()]);
        succeeds(etcdctl.arg("--data-dir").arg(&member.data));
    }
    members.start_all(&[]).await;
    members[0].until_members(&[("m0", true), ("m1", true)]).await;
    assert_eq!(at(&members[1], 0).await, Ok(("saved".into(), 3)));
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn a_member_with_data_has_the_folder_member_also_without_a_quorum() {
    let mut members = prepared_cluster(&["m0", "m1"]);
    let cluster = members.initial();
    members.start_all(&[&cluster]).await;
    members[0].put("k", "v").await.unwrap();
    assert!(members.iter().all(|member| !member.said().contains("run etcd")));
    for member in members.iter_mut() {
        shuts_etcd_out(member).await;
        fs::remove_dir_all(member.data.join("member")).unwrap();
    }
    members[0].spawn(&[]);
    until("the folder is back", async || members[0].data.join("member/wal").metadata().ok()).await;
    members[1].start(&[]).await;
    assert_eq!(at(&members[1], 0).await, Ok(("v".into(), 2)));
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn a_member_among_etcds_says_so_and_leaves_the_way_back() {
    let root = tempfile::tempdir().unwrap();
    let backup = backup(root.path(), "saved").await;
    let mut members = prepared_cluster(&["m0", "m1"]);
    let secure = |flag: String| flag.replace("http:", "https:");
    let cluster = secure(members.initial());
    let own = |member: &Member| secure(format!("--initial-advertise-peer-urls={}", member.peer_url()));
    let spawn = |member: &mut Member, mut program: Command| {
        let listen = secure(format!("--listen-peer-urls={}", member.peer_url()));
        program.args(member.flags()).args([&own(member), &listen, &cluster, "--peer-auto-tls"]);
        member.replace(&mut program);
    };
    for member in members.iter() {
        restore(&backup, &member.data, &["--name", &member.name, &own(member), &cluster]);
    }
    spawn(&mut members[0], tool("etcd"));
    spawn(&mut members[1], super::etcd(&[]));
    members[1].process().says("etcd and Setstone cannot mix").await;
    spawn(&mut members[1], tool("etcd"));
    assert_eq!(until("etcd serves", async || at(&members[1], 0).await.ok()).await, ("saved".into(), 3));

    // A member that was added to etcd's cluster.
    members[1].kill();
    fs::remove_dir_all(&members[1].data).unwrap();
    spawn(&mut members[1], super::etcd(&["--initial-cluster-state=existing"]));
    members[1].process().says("`setstone migrate`").await;
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn etcd_starts_on_no_part_of_the_directory() {
    super::member_folder::stops(&etcd_directory().join("etcd")).await;
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn a_restore_beside_the_marker_is_imported() {
    let root = tempfile::tempdir().unwrap();
    let (mut member, restored) = (prepared(root.path(), "m"), root.path().join("restored"));
    restore(&backup(root.path(), "saved").await, &restored, &[]);
    member.start(&[]).await;
    lose_own_files(&mut member);
    succeeds(command("cp", &["-R"]).arg(restored.join("member")).arg(&member.data));
    member.start(&[]).await;
    assert_eq!(at(&member, 0).await, Ok(("saved".into(), 3)));
}

#[tokio::test]
#[ignore = "slow: needs etcd, root"]
async fn only_an_existing_store_starts_with_a_volume_at_member() {
    let root = tempfile::tempdir().unwrap();
    let mut member = prepared(root.path(), "m");
    let folder = member.data.join("member");
    // The mount is on the same device, and ends with the process.
    let spawn = |member: &mut Member| {
        let mut mounted = command("unshare", &["-m", "sh", "-c", r#"mount --bind "$0" "$0" && exec "$@""#]);
        mounted.arg(&folder).args([SETSTONE, "etcd"]).args(member.flags());
        member.replace(&mut mounted);
    };
    let refuses = async |member: &mut Member, files: usize| {
        spawn(member);
        assert_eq!(member.exit_code().await, 12);
        assert!(member.process().log().contains("is on another volume"));
        assert_eq!([&member.data, &folder].map(|path| fs::read_dir(path).unwrap().count()), [1, files]);
    };
    fs::create_dir_all(&folder).unwrap();
    refuses(&mut member, 0).await;
    restore_member(&backup(root.path(), "saved").await, &member, &initial_cluster([&member]));
    refuses(&mut member, 2).await;
    member.start(&[]).await;
    spawn(&mut member);
    member.process().says("is on another volume").await;
    assert_eq!(until("a read", async || at(&member, 0).await.ok()).await, ("saved".into(), 3));
}
