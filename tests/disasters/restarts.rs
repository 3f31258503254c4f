//! What a member does at its next start happens without a supervisor, and so under any unit of systemd.

use std::os::unix::fs::MetadataExt as _;

use harness::waiting::until;

use super::member::{Member, SERVE, cluster, start_all};

#[tokio::test]
async fn a_member_returns_after_its_removal_and_after_the_recovery_that_status_prints() {
    let root = tempfile::tempdir().unwrap();
    let mut members = cluster::<3>(root.path());
    start_all(&mut members, SERVE).await;
    let [survivor, second, removed] = &mut members;
    let listed = survivor.succeeds("setstone member list");
    let id = listed.lines().find(|line| line.contains(removed.peer())).unwrap().split(',').next().unwrap();
    until("the removal", async || survivor.run(&format!("setstone members remove {id}")).ok()).await;
    until("it votes as another disk", async || {
        let listed = survivor.run("setstone member list").ok()?;
        (!listed.contains(id) && listed.matches(", false").count() == 3).then_some(())
    })
    .await;
    removed.serves().await;

    survivor.succeeds("setstone put k kept");
    second.lose();
    removed.lose();
    second.spawn(SERVE);
    removed.spawn(SERVE);
    second.fails_with("setstone status", &format!("{} has the newest", survivor.peer())).await;
    let said = survivor.fails_with("setstone status", "`setstone recover").await;
    let (warning, command) = said.split_once('`').unwrap();
    assert!(warning.contains("bring the missing members back") && warning.contains("can lose"), "{said}");
    survivor.succeeds(&format!("cd /; {}", command.split_once('`').unwrap().0));
    for member in &mut members {
        member.serves().await;
        assert_eq!(member.values(["k"]), ["kept"]);
    }
}

/// Returns the command by which the first member continues without the others.
fn recover([survivor, second, third]: &[Member; 3]) -> String {
    let status: serde_json::Value =
        serde_json::from_str(&survivor.succeeds("setstone status --json")).unwrap();
    let cluster = status[0]["status"]["disk"]["cluster"].as_str().unwrap();
    let gone = format!("--gone {} --gone {}", second.peer(), third.peer());
    format!(r#"setstone recover --cluster {cluster} {gone} --yes --data-dir "$DATA""#)
}

async fn status_says(member: &Member, text: &str) {
    let said = || member.run("setstone status").unwrap_or_else(|said| said);
    until(text, async || said().contains(text).then_some(())).await;
}

#[tokio::test]
async fn status_says_that_a_recovery_was_discarded_while_the_cluster_worked() {
    let root = tempfile::tempdir().unwrap();
    let mut members = cluster::<3>(root.path());
    start_all(&mut members, SERVE).await;
    let said = members[0].succeeds(&recover(&members));
    assert!(said.contains("may still refuse or discard"), "{said}");
    status_says(&members[0], "discarded, because the cluster had a leader").await;
    assert!(!root.path().join("member 0/request").exists());
}

#[tokio::test]
async fn a_recovery_right_after_the_loss_of_the_majority_is_carried_out() {
    let root = tempfile::tempdir().unwrap();
    let mut members = cluster::<3>(root.path());
    start_all(&mut members, SERVE).await;
    members[0].succeeds("setstone put k kept");
    let recover = recover(&members);
    let [survivor, second, third] = &mut members;
    second.lose();
    third.lose();
    survivor.fails_with("setstone status", "no leader").await;
    survivor.succeeds(&recover);
    status_says(survivor, "recovered as requested").await;
    survivor.serves().await;
    assert_eq!(survivor.values(["k"]), ["kept"]);
}

#[test]
#[ignore = "slow: needs root"]
fn a_request_of_root_belongs_to_the_user_of_the_member_from_its_first_moment() {
    let root = tempfile::tempdir().unwrap();
    let [member] = cluster(root.path());
    member.succeeds("mkdir d; touch d/lock; chown 61234 d/lock");
    let request = root.path().join("d/request");
    for _ in 0..5 {
        std::thread::scope(|scope| {
            let command = scope.spawn(|| member.succeeds("setstone bootstrap --yes --data-dir d"));
            // A member may take the request while the command still runs.
            while !request.exists() && !command.is_finished() {}
            assert_eq!(std::fs::metadata(&request).unwrap().uid(), 61_234);
            std::fs::remove_file(&request).unwrap();
        });
    }
}
