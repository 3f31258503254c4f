//! The folder `member`, which etcd and its scripts take for the data.

use std::fs;
use std::path::Path;

use harness::command::{command, succeeds};

use super::restored::{is_refused, lose_own_files};
use super::{Calls as _, Member, SETSTONE, initial_cluster, prepared, prepared_cluster};

#[tokio::test]
async fn a_copy_of_the_folder_founds_no_cluster() {
    let root = tempfile::tempdir().unwrap();
    let mut member = prepared(root.path(), "m");
    member.start(&[]).await;
    member.terminate().await;
    // Follows links, as an installer does that sets the owner of each path.
    succeeds(command("cp", &["-RL"]).arg(&member.data).arg(root.path().join("copy")));
    lose_own_files(&mut member);
    is_refused(&mut member, &[], "has lost its data").await;
    is_refused(&mut member, &["--force-new-cluster"], "has lost its data").await;
    let mut serve = harness::Member::spawn(command(SETSTONE, &["serve", "--data-dir"]).arg(&member.data));
    assert_eq!(serve.exit_code().await, 12);
    fs::remove_dir_all(member.data.join("member/wal")).unwrap();
    member.start(&[]).await;
}

#[tokio::test]
async fn members_that_have_only_the_folder_join() {
    let mut members = prepared_cluster(&["m0", "m1", "m2"]);
    let cluster = members.initial();
    members.start_all(&[&cluster]).await;
    members[0].put("k", "v").await.unwrap();
    lose_own_files(&mut members[0]);
    members[0].start(&[&cluster]).await;
    assert_eq!(members[0].get("k", false).await.unwrap().as_deref(), Some("v"));

    members.iter_mut().for_each(lose_own_files);
    members.iter_mut().for_each(|member| member.spawn(&[&cluster]));
    for member in members.iter_mut() {
        member.says("waiting for a leader that can tell which member this is").await;
    }
}

/// Checks that an etcd starts neither on a member's directory, nor without `member`, nor on `member` alone.
pub(super) async fn stops(etcd: &Path) {
    let root = tempfile::tempdir().unwrap();
    let mut member = prepared(root.path(), "m");
    let fails = async |member: &mut Member, reason: &str| {
        let mut etcd = command(etcd, &[]);
        etcd.args(member.flags()).arg(initial_cluster([&*member]));
        member.replace(&mut etcd);
        assert_ne!(member.exit_code().await, 0);
        assert!(member.process().log().contains(reason), "{reason}");
    };
    member.start(&[]).await;
    member.put("k", "v").await.unwrap();
    fails(&mut member, "member and proxy").await;
    member.start(&[]).await;
    fs::remove_dir_all(member.data.join("member")).unwrap();
    fails(&mut member, "proxy").await;
    member.start(&[]).await;
    assert_eq!(member.get("k", false).await.unwrap().as_deref(), Some("v"));
    lose_own_files(&mut member);
    fails(&mut member, "wal: file not found").await;
    is_refused(&mut member, &[], "was left as it is").await;
}

#[tokio::test]
#[ignore = "weekly migrate: needs older etcd"]
async fn older_etcds_start_on_no_part_of_the_directory() {
    let directory = std::env::var_os("OLDER_ETCD_BIN").expect("see tests/tools/etcd/build-older");
    for version in ["3.4", "3.5", "3.6"] {
        stops(&Path::new(&directory).join(version).join("etcd")).await;
    }
}
