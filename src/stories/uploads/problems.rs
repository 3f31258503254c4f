//! The check fails while a restore would lose old writes, and raises no false alarm.

use std::collections::BTreeSet;

use super::*;
use crate::world::{Mishap, apply, story};

/// Age of the writes that the folder has while the check passes.
const PROMISE: Duration = Duration::from_secs(30);
const EVERY: Duration = limits::BACKUP_INTERVAL_MIN;

pub(super) fn codes(cluster: &Cluster) -> BTreeSet<String> {
    let problems = (0..cluster.hosts.len()).flat_map(|member| cluster.status(member).problems);
    problems.map(|problem| problem.code).collect()
}

/// Waits until the members have exactly these problems.
pub(super) async fn shows(cluster: &Cluster, expected: &[&str], bound: Duration) {
    let deadline = Instant::now() + bound;
    while !codes(cluster).iter().eq(expected) {
        assert!(Instant::now() < deadline, "{:?} instead of {expected:?}", codes(cluster));
        advance(SECOND).await;
    }
}

/// Lets time pass, in which the members have no other problems than these.
pub(super) async fn shows_at_most(cluster: &Cluster, allowed: &[&str], time: Duration) {
    for second in 0..time.as_secs() {
        advance(SECOND).await;
        let found = codes(cluster);
        assert!(found.iter().all(|code| allowed.contains(&&**code)), "{found:?} after {second} s");
    }
}

fn keeps_one_of_each_minute(config: &mut Config) {
    settings(config).every = EVERY;
    settings(config).keep = 1;
}

#[apply(story!)]
async fn uploads_that_fall_behind_fail_the_check_in_spite_of_progress() {
    let folder = Folder::new();
    let cluster = folder.found(1, |_| ()).await;
    folder.set_slow(Some((".piece", 8 * SECOND)));
    // Each change of the users ends a piece.
    for number in 0..6 {
        cluster.node(0).client().role_add(&format!("role{number}")).await.unwrap();
        advance(SECOND).await;
    }
    shows(&cluster, &["uploads_fail"], PROMISE.saturating_sub(6 * SECOND)).await;
    assert_eq!(metric(&cluster, 0, "failures_total"), 0, "no upload has failed or stalled");
    folder.set_slow(None);
    shows(&cluster, &[], 10 * SECOND).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_steady_lag_within_the_promise_is_no_problem() {
    let folder = Folder::new();
    let cluster = folder.found(1, |_| ()).await;
    folder.set_slow(Some((".piece", 7 * SECOND)));
    for _ in 0..60 {
        put(&cluster, "a", "1").await;
        shows_at_most(&cluster, &[], SECOND).await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_long_first_backup_is_a_warning_until_it_is_complete() {
    for (changes, code) in [(true, "uploads_fail"), (false, "backups_fail")] {
        let folder = Folder::new();
        folder.set_slow(Some((".snapshot", PROMISE)));
        let cluster = folder.start(1, |config| config.internal.keeping.changes = changes).await;
        shows(&cluster, &[code], PROMISE).await;
        while folder.sizes(".snapshot").is_empty() {
            shows(&cluster, &[code], Duration::ZERO).await;
            assert_eq!(metric(&cluster, 0, "folder_unusable"), 0);
            advance(SECOND).await;
        }
        shows(&cluster, &[], 2 * SECOND).await;
        cluster.shutdown().await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_long_later_backup_is_no_problem() {
    let folder = Folder::new();
    let cluster = folder.found(1, |config| settings(config).every = EVERY).await;
    folder.set_slow(Some((".snapshot", limits::BACKUP_STEP * 2 / 5)));
    shows_at_most(&cluster, &[], 2 * EVERY + limits::BACKUP_STEP * 6 / 5).await;
    assert_eq!(folder.sizes(".snapshot").len(), 2);
}

#[apply(story!)]
#[ignore = "slow"]
async fn followers_report_a_leader_that_uploads_no_changes_to_their_folder() {
    let mistakes: [fn(&mut Config); 3] = [
        |config| (config.tuning.maintenance.backups, config.internal.keeping.changes) = (None, false),
        full_backups_only,
        |config| settings(config).to = "s3://backups/elsewhere".parse().unwrap(),
    ];
    for mistake in mistakes {
        let folder = Folder::new();
        let mut cluster = folder.found(3, |_| ()).await;
        let sound = cluster.leader().await;
        let wrong = (sound + 1) % 3;
        cluster.stop(wrong).await;
        mistake(&mut cluster.configs[wrong]);
        cluster.start_again(wrong).await;
        hand_over(&cluster, wrong).await;
        let said = || cluster.node((sound + 2) % 3).health().status["problems"].to_string();
        within(PROMISE, "a problem", async || said().contains("the same --backup-to").then_some(())).await;
        hand_over(&cluster, sound).await;
        within(PROMISE, "its end", async || (said() == "[]").then_some(())).await;
        cluster.shutdown().await;
    }
}

async fn hand_over(cluster: &Cluster, to: usize) {
    let id = cluster.node(to).client().status().await.unwrap().header.member;
    cluster.client().move_leader(id).await.unwrap();
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_restarted_follower_finds_the_uploads_of_an_idle_leader_after_retention() {
    let folder = Folder::new();
    let mut cluster = folder.found(3, keeps_one_of_each_minute).await;
    let old = cluster.leader().await;
    put(&cluster, "a", "1").await;
    hand_over(&cluster, (old + 1) % 3).await;
    shows(&cluster, &[], 2 * limits::SURVEY_INTERVAL).await;
    shows_at_most(&cluster, &[], EVERY + 10 * SECOND).await;
    cluster.stop(old).await;
    cluster.start_again(old).await;
    shows(&cluster, &[], 2 * limits::SURVEY_INTERVAL).await;
    shows_at_most(&cluster, &[], PROMISE).await;
}

#[apply(story!)]
async fn a_folder_that_cannot_be_read_is_a_warning_first_and_critical_if_that_lasts() {
    let folder = Folder::new();
    let cluster = folder.found(1, |_| ()).await;
    folder.set_away(true);
    shows_at_most(&cluster, &["duty_overdue"], limits::FOLDER_UNREADABLE / 2).await;
    shows(&cluster, &["duty_overdue"], Duration::ZERO).await;
    shows(&cluster, &["backup_unusable"], limits::FOLDER_UNREADABLE / 2 + AUDIT).await;
    folder.set_away(false);
    shows(&cluster, &[], limits::AUDIT_RETRY + UPLOAD).await;
}

#[apply(story!)]
async fn the_end_of_a_long_outage_raises_no_further_problem() {
    let folder = Folder::new();
    let cluster = folder.found(1, |_| ()).await;
    folder.set_away(true);
    put(&cluster, "a", "1").await;
    shows_at_most(&cluster, &["uploads_fail"], limits::FOLDER_UNREADABLE + PROMISE).await;
    folder.set_away(false);
    shows(&cluster, &[], 2 * UPLOAD).await;
    assert!(!has_event(&cluster, UNUSABLE).await);
}

#[apply(story!)]
async fn a_backup_is_read_back_once_the_folder_allows_it_again() {
    let folder = Folder::new();
    folder.on_store(".snapshot", Mishap::Slow(5 * SECOND));
    let cluster = folder.start(1, full_backups_only).await;
    folder.reaches(1, 2 * SECOND).await;
    folder.make_unreadable(true);
    advance(PROMISE).await;
    shows(&cluster, &["backups_fail"], Duration::ZERO).await;
    folder.make_readable();
    shows(&cluster, &[], limits::BACKUP_RETRY + BACKUP).await;
    assert_eq!(folder.sizes(".snapshot").len(), 1);
}

#[apply(story!)]
async fn old_backups_that_may_not_be_removed_are_only_mentioned() {
    let folder = Folder::new();
    folder.set_append_only(true);
    let cluster = folder.found(1, keeps_one_of_each_minute).await;
    shows(&cluster, &["old_backups_stay"], 2 * EVERY).await;
    assert_eq!(metric(&cluster, 0, "failures_total"), 0);
    folder.set_append_only(false);
    shows(&cluster, &[], EVERY + SECOND).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn refused_writes_do_not_lengthen_the_pause_before_the_next_backup() {
    let (folder, every) = (Folder::new(), 24 * limits::BACKUP_RETRY);
    let cluster = folder.found(1, |config| settings(config).every = every).await;
    folder.set_read_only(true);
    advance(every + limits::BACKUP_RETRY + SECOND).await;
    shows(&cluster, &["backups_fail"], Duration::ZERO).await;
    folder.set_read_only(false);
    shows(&cluster, &[], limits::BACKUP_RETRY + BACKUP).await;
    assert_eq!([folder.sizes(".snapshot").len(), folder.sizes(".label").len()], [2, 2]);
}
