//! The procedures of `docs/migrating.md` with automatic backups, and a total loss after each.

use std::path::Path;

use harness::waiting::until;

use super::aftermath::lose_all;
use super::member::{Member, SERVE, cluster};

const PAGE: &str = include_str!("../../docs/migrating.md");

/// Returns the command of the page that has this text, without its comment.
fn command(text: &str) -> &'static str {
    let mut commands = PAGE.lines().filter(|line| line.starts_with("    ")).map(str::trim);
    let found = commands.find(|line| line.starts_with("setstone") && line.contains(text)).expect(text);
    found.split(['…', '#']).next().unwrap()
}

/// Returns the cluster that the data moves to, which does not run yet.
fn target(root: &Path, source: &str) -> [Member; 1] {
    let [mut member] = cluster(root);
    member.upload();
    member.set("OLD", source);
    [member]
}

async fn setstone_source(root: &Path) -> Member {
    let [mut source] = cluster(root);
    source.start(SERVE).await;
    source.succeeds("setstone put k moved");
    source
}

#[tokio::test]
async fn a_move_through_a_file_survives_a_total_loss() {
    let (seed, restore) = (command("--seed backup.db"), command("restore backup.db"));
    for (serve, step) in [(seed, "true"), (SERVE, &format!("{restore} --yes"))] {
        let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let source = setstone_source(old.path()).await;
        source.succeeds(&format!("setstone snapshot save '{}/backup.db'", new.path().display()));
        let mut members = target(new.path(), "");
        members[0].start(serve).await;
        members[0].succeeds(step);
        lose_all(&mut members, serve).await;
        assert_eq!(members[0].values(["k"]), ["moved"]);
    }
}

#[tokio::test]
async fn a_copy_of_a_cluster_survives_a_total_loss() {
    let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let source = setstone_source(old.path()).await;
    let mut members = target(new.path(), source.succeeds("echo $SETSTONE_ENDPOINTS").trim());
    members[0].start(SERVE).await;
    members[0].succeeds(command("--stop-writes").strip_suffix("--stop-writes").unwrap());
    lose_all(&mut members, SERVE).await;
    assert_eq!(members[0].values(["k"]), ["moved"]);
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn a_move_from_a_live_etcd_survives_a_total_loss() {
    let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [mut source] = cluster(old.path());
    source.spawn(&format!(
        r#"{}/etcd --listen-client-urls "http://$SETSTONE_ENDPOINTS" --advertise-client-urls "http://$SETSTONE_ENDPOINTS" \
           --listen-peer-urls "http://$SETSTONE_LISTEN_PEER""#,
        std::env::var("ETCD_BIN").expect("ETCD_BIN")
    ));
    until("etcd serves", async || source.run("setstone put k moved").ok()).await;
    let mut members = target(new.path(), source.succeeds("echo $SETSTONE_ENDPOINTS").trim());
    members[0].start(SERVE).await;
    members[0].succeeds(command("--stop-writes"));
    lose_all(&mut members, SERVE).await;
    assert_eq!(members[0].values(["k"]), ["moved"]);
}
