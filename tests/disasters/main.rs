//! Runs the commands of `docs/disasters.md`, as the page has them, on members that no supervisor restarts.

#![allow(clippy::pedantic)]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    missing_docs
)]

mod aftermath;
mod alone;
mod member;
mod migrations;
mod password;
mod quarantine;
mod restarts;

use std::slice::from_mut;

use aftermath::{BEHIND, lose_all, uploaded};
use age::secrecy::ExposeSecret as _;
use harness::disasters::{blocks, sections};
use harness::waiting::until;
use member::{Member, SERVE, cluster, start_all};

#[test]
fn every_section_has_a_test() {
    let tested = [
        "A full or slow store",
        "A lost majority",
        "A lost root password",
        "A member that differs",
        "A total loss",
        "A wrong delete",
        "Before it happens",
        "Members that started alone",
        "Volumes from different moments",
    ];
    assert_eq!(sections().into_keys().collect::<Vec<_>>(), tested);
}

#[test]
fn every_start_on_the_page_keeps_the_backups() {
    let ([first, _], all) = (blocks("Before it happens"), sections());
    let (flags, _) = first.split_once(" --seed").unwrap();
    assert!(include_str!("../../docs/backup.md").contains(&format!("\n{first}\n")), "{first}");
    for start in all.values().flatten().filter(|block| block.contains(SERVE)) {
        assert!(start.starts_with(flags), "{start}");
    }
}

/// Starts a member as the page advises.
async fn with_backups(root: &std::path::Path, encrypts: bool) -> Member {
    let ([serve, list], [mut member]) = (blocks("Before it happens"), cluster(root));
    member.set("BACKUPS", root.join("backups").to_str().unwrap());
    member.succeeds(r#"mkdir "$BACKUPS""#);
    if encrypts {
        std::fs::write(root.join("backup.key"), age::pq::Identity::generate().to_string().expose_secret())
            .unwrap();
        member.set("BACKUPS", &format!("age+file://{}", root.join("backups").display()));
        member.set("SETSTONE_BACKUP_KEY_FILE", "backup.key");
    }
    member.start(&serve).await;
    member.succeeds("setstone put config/a 1");
    // The time of a full backup is rounded up. So only uploaded changes tell the state of a moment ago.
    uploaded(&member).await;
    member.succeeds("setstone put config/b 1; setstone put other 1");
    let time = uploaded(&member).await;
    member.set("TIME", &time);
    member.succeeds(&list);
    member
}

#[tokio::test]
async fn the_cause_of_a_full_or_slow_store_is_found_and_limited() {
    let root = tempfile::tempdir().unwrap();
    let ([fills, loads, limit], [mut member]) = (blocks("A full or slow store"), cluster(root.path()));
    member.upload();
    member.start(SERVE).await;
    member.succeeds("setstone put /app/calm/1 x; for n in 1 2 3; do setstone put /app/busy/1 $n; done");
    assert!(member.succeeds(&fills).contains("/app/busy/1"));
    assert!(member.succeeds(&loads).contains("/app/busy/"));
    member.set("PREFIX", "/app/busy/");
    assert!(member.succeeds(&limit).contains("/app/busy/"));
    lose_all(from_mut(&mut member), SERVE).await;
}

const KEYS: [&str; 3] = ["config/a", "config/b", "other"];

#[tokio::test]
async fn a_wrong_delete_is_undone() {
    let root = tempfile::tempdir().unwrap();
    let [from_history, from_backups, overwrite, whole] = blocks("A wrong delete");
    let mut member = with_backups(root.path(), false).await;
    member.set("REVISION", &member.revision().to_string());
    member.succeeds("setstone del config/ --prefix; setstone put other 2");
    member.succeeds(&from_history);
    assert_eq!(member.values(KEYS), ["1", "1", "2"]);

    member.succeeds("setstone del config/ --prefix; setstone put config/b 2");
    member.succeeds(&format!("setstone compact {}", member.revision()));
    assert!(member.run(&from_history).unwrap_err().contains("compacted"));
    member.succeeds(&from_backups);
    assert_eq!(member.values(KEYS), ["1", "2", "2"]);
    member.succeeds(&overwrite);
    assert_eq!(member.values(KEYS), ["1", "1", "2"]);
    member.succeeds(&whole);
    assert_eq!(member.values(KEYS), ["1", "1", "1"]);
    member.succeeds("setstone snapshot restore present.db --yes");
    assert_eq!(member.values(KEYS), ["1", "1", "2"]);
    let [serve, _] = blocks("Before it happens");
    lose_all(from_mut(&mut member), &serve).await;
}

#[tokio::test]
async fn a_total_loss_ends_with_the_newest_state_or_a_chosen_one() {
    survives_total_losses(false).await;
}

#[tokio::test]
async fn the_commands_for_a_total_loss_work_with_a_key() {
    survives_total_losses(true).await;
}

async fn survives_total_losses(encrypts: bool) {
    let root = tempfile::tempdir().unwrap();
    let [newest, earlier, bootstrap, _, export] = blocks("A total loss");
    let mut member = with_backups(root.path(), encrypts).await;
    member.succeeds("setstone put other 2");
    let before = member.revision();
    uploaded(&member).await;
    member.succeeds(&export);
    for (command, other) in [(&newest, "2"), (&earlier, "1"), (&newest, "later")] {
        member.lose();
        member.spawn(command);
        if *command == earlier {
            member.fails_with("setstone status", BEHIND).await;
            member.succeeds(&bootstrap);
        }
        member.serves().await;
        assert_eq!(member.values(KEYS), ["1", "1", other]);
        member.has_jumped_from(before);
        // The next loss must not take this.
        member.succeeds("setstone put other later");
        uploaded(&member).await;
    }
    lose_all(from_mut(&mut member), &earlier).await;
    member.succeeds("setstone snapshot restore state.db --yes");
    assert_eq!(member.values(KEYS), ["1", "1", "2"]);
}

#[tokio::test]
async fn a_cluster_without_its_seed_starts_empty_only_on_command_and_gets_the_data_back() {
    let root = tempfile::tempdir().unwrap();
    let [newest, _, bootstrap, restore, _] = blocks("A total loss");
    let mut member = with_backups(root.path(), false).await;
    member.lose();
    member.spawn(newest.split_once(" --seed").unwrap().0);
    member.fails_with("setstone status", BEHIND).await;
    member.succeeds(&bootstrap);
    member.serves().await;
    let named = async || {
        let said = member.succeeds("setstone status").split_whitespace().collect::<Vec<_>>().join(" ");
        Some(said.split_once("--from-cluster ")?.1.split_once('`')?.0.to_owned())
    };
    let history = until("status names the history", named).await;
    member.set("HISTORY", &history);
    member.succeeds(&restore);
    member.succeeds("setstone put other 2");
    uploaded(&member).await;
    member.lose();
    member.start(&newest).await;
    assert_eq!(member.values(KEYS), ["1", "1", "2"]);
}

#[tokio::test]
async fn a_restarted_survivor_yields_a_backup_and_goes_on_without_a_silent_member() {
    let root = tempfile::tempdir().unwrap();
    let [status, save, recover] = blocks("A lost majority");
    let mut members = cluster::<3>(root.path());
    let [serve, _] = blocks("Before it happens");
    std::fs::create_dir(root.path().join("backups")).unwrap();
    for member in &mut members {
        member.set("BACKUPS", root.path().join("backups").to_str().unwrap());
    }
    start_all(&mut members, &serve).await;
    let [survivor, emptied, silent] = &mut members;
    survivor.succeeds("setstone put k kept");
    let before = survivor.revision();
    uploaded(survivor).await;
    silent.kill();
    survivor.kill();
    emptied.lose();
    emptied.spawn(&serve);
    survivor.spawn(&serve);
    let said = survivor.fails_with(&status, "a quorum of its last membership").await;
    let id = said.split_once("; cluster ").and_then(|(_, rest)| rest.split_once(',')).unwrap().0;
    survivor.set("CLUSTER", id);
    survivor.set("SILENT_MEMBER", silent.peer());

    let refusal = survivor.run("setstone snapshot save survivor.db").unwrap_err();
    assert!(refusal.contains("stop it and run `setstone snapshot save --data-dir"), "{refusal}");
    survivor.kill();
    survivor.succeeds(&save);
    survivor.spawn(&serve);

    // The deadline is shorter than the minute for which a lone voter waits for silent members.
    survivor.fails_with(&status, "a quorum of its last membership").await;
    survivor.succeeds(&recover);
    survivor.serves().await;
    survivor.has_jumped_from(before);
    // The folder would refuse this if the new cluster did not descend from the old one.
    uploaded(survivor).await;
    silent.start(&serve).await;
    emptied.serves().await;
    assert_eq!([silent.values(["k"]), emptied.values(["k"])], [["kept"]; 2]);
    survivor.succeeds("setstone del k; setstone snapshot restore survivor.db --yes");
    assert_eq!(survivor.values(["k"]), ["kept"]);
    until("the request is gone", async || survivor.run(r#"test ! -e "$DATA/request""#).ok()).await;
    assert!(!survivor.log().contains("discarded"), "{}", survivor.log());
    lose_all(&mut members, &serve).await;
}

#[tokio::test]
async fn a_survivor_that_lagged_says_that_the_backups_are_newer() {
    let root = tempfile::tempdir().unwrap();
    let ([status, ..], [serve, _]) = (blocks::<3>("A lost majority"), blocks("Before it happens"));
    let mut members = cluster::<3>(root.path());
    std::fs::create_dir(root.path().join("backups")).unwrap();
    members
        .iter_mut()
        .for_each(|member| member.set("BACKUPS", root.path().join("backups").to_str().unwrap()));
    start_all(&mut members, &serve).await;
    members[0].kill();
    until("a write", async || members[1].run("setstone put k newer").ok()).await;
    uploaded(&members[1]).await;
    members[1..].iter_mut().for_each(Member::lose);
    members[0].spawn(&serve);
    members[0].fails_with(&status, "may have newer writes").await;
}

#[tokio::test]
async fn volumes_from_different_moments_end_with_the_newest_one() {
    let root = tempfile::tempdir().unwrap();
    let [save, seed, bootstrap] = blocks("Volumes from different moments");
    let mut members = cluster::<3>(root.path());
    // The folder gets only the first full backup, which is older than the volumes.
    members[0].succeeds("mkdir backups");
    start_all(&mut members, "setstone serve --backup-to backups").await;
    until("a backup", async || members[0].run("setstone snapshot status backups").ok()).await;
    for at in [0, 2, 1] {
        members[at].succeeds(&format!("setstone put k on-{at}"));
        members[at].kill();
        members[at].succeeds(&format!(r#"mkdir -p copies; cp -a "$DATA" copies/v{at}"#));
        members[at].start(SERVE).await;
    }
    members[0].succeeds("setstone put k lost");
    let before = members[0].revision();
    members.iter_mut().for_each(Member::lose);

    members[0].set("VOLUMES", "copies/v0 copies/v1 copies/v2");
    let said = members[0].succeeds(&save);
    let field = |name| said.lines().filter_map(move |line| line.strip_prefix(name));
    let saved = field("Snapshot saved at ").zip(field("Revision "));
    let (newest, _) = saved.max_by_key(|(_, revision)| revision.parse::<i64>().unwrap()).unwrap();
    for member in &mut members {
        member.set("NEWEST", newest);
        member.set("BACKUPS", "backups");
        member.spawn(&seed);
    }
    members[2].fails_with("setstone status", BEHIND).await;
    members[0].succeeds(&bootstrap);
    members[0].serves().await;
    assert_eq!(members[0].values(["k"]), ["on-1"]);
    members[0].has_jumped_from(before);
    lose_all(&mut members, &seed).await;
}
