//! A request without an answer may have succeeded.

use super::*;
use crate::world::{Mishap, apply, story};

const EVERY: Duration = limits::BACKUP_INTERVAL_MIN;
/// Pause after a failed backup at that interval.
const RETRY: Duration = limits::BACKUP_PATIENCE_MIN;

fn each_minute(config: &mut Config) {
    full_backups_only(config);
    settings(config).every = EVERY;
}

/// Starts a cluster from the folder of a lost one, and so writes every kind of object.
async fn writes_everything_despite(mishap: Mishap, delay: Duration) -> Vec<i64> {
    let mut failed = Vec::new();
    for suffix in [".heir", ".descent", ".timeline", ".label", ".snapshot", ".piece"] {
        println!("{suffix}");
        let folder = Folder::new();
        folder.make_write_once();
        lose(folder.found(1, |_| ()).await).await;
        folder.on_store(suffix, mishap);
        let cluster = folder.start(1, seeded).await;
        let revision = put(&cluster, "a", "heir").await;
        folder.reaches(revision, delay + UPLOAD + BACKUP).await;
        folder.reaches(put(&cluster, "a", "later").await, delay + UPLOAD).await;
        is_calm(&cluster, delay + UPLOAD).await;
        assert!(folder.has_had_mishaps());
        assert_eq!(folder.newest().await.value("a"), b"later");
        failed.push(metric(&cluster, 0, "failures_total"));
        lose(cluster).await;
    }
    failed
}

#[apply(story!)]
async fn the_refusal_of_a_repeated_write_is_no_failure() {
    assert_eq!(writes_everything_despite(Mishap::Repeated, limits::BACKUP_BACKOFF_MIN).await, [0; 6]);
}

#[apply(story!)]
async fn the_refusal_of_a_second_request_beside_a_slow_one_is_no_failure() {
    let slow = limits::FOLDER_PATIENCE + SECOND;
    assert_eq!(writes_everything_despite(Mishap::Slow(slow), slow).await, [0; 6]);
}

#[apply(story!)]
#[ignore = "slow"]
async fn uploads_go_on_after_a_write_that_got_no_answer_at_all() {
    writes_everything_despite(Mishap::Unanswered, limits::BACKUP_RETRY).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_backup_that_is_completed_after_its_failure_is_no_fork_and_counts() {
    let folder = Folder::new();
    let cluster = folder.found(1, each_minute).await;
    folder.reaches(put(&cluster, "a", "1").await, EVERY).await;
    put(&cluster, "a", "2").await;
    folder.on_store(".snapshot", Mishap::Late(SECOND));
    folder.on_remove(".snapshot", Mishap::Dropped);
    says(&cluster, "automatic backups fail", EVERY + BACKUP).await;
    advance(SECOND).await;
    assert_eq!(folder.newest().await.value("a"), b"2");
    is_calm(&cluster, RETRY.saturating_sub(SECOND) + BACKUP).await;
    assert_eq!(folder.sizes(".snapshot").len(), 3, "it was verified, and not made again");
}

#[apply(story!)]
async fn failed_backups_leave_one_label() {
    let folder = Folder::new();
    let cluster = folder.found(1, each_minute).await;
    let (backups, labels) = (folder.sizes(".snapshot").len(), folder.sizes(".label").len());
    (0..3).for_each(|_| folder.on_store(".snapshot", Mishap::Dropped));
    within(EVERY + 2 * RETRY, "three failures", async || folder.has_had_mishaps().then_some(())).await;
    assert_eq!([folder.sizes(".snapshot").len(), folder.sizes(".label").len()], [backups, labels + 1]);
    says(&cluster, "automatic backups fail", MOMENT).await;
    is_calm(&cluster, RETRY + BACKUP).await;
    assert_eq!([folder.sizes(".snapshot").len(), folder.sizes(".label").len()], [backups + 1, labels + 1]);
}

#[apply(story!)]
async fn the_refusal_of_a_repeated_removal_is_no_failure() {
    let folder = Folder::new();
    let keeps_one = |config: &mut Config| {
        each_minute(config);
        settings(config).keep = 1;
    };
    let cluster = folder.found(1, keeps_one).await;
    put(&cluster, "a", "1").await;
    folder.on_remove(".snapshot", Mishap::Repeated);
    folder.on_remove(".label", Mishap::Repeated);
    advance(EVERY + SECOND).await;
    assert!(folder.has_had_mishaps());
    assert_eq!((metric(&cluster, 0, "failures_total"), folder.sizes(".snapshot").len()), (0, 1));
}

#[apply(story!)]
async fn a_refused_write_of_another_content_is_a_failure() {
    let folder = Folder::new();
    folder.make_write_once();
    let (places, place) = (&folder.direct.places, folder.direct.at(&"by-hand"));
    places.put(&place, "one".into()).await.unwrap();
    places.put(&place, "one".into()).await.unwrap();
    places.put(&place, "two".into()).await.unwrap_err();
    let mut upload = places.create(&place, 3).await.unwrap();
    upload.write(b"two").await.unwrap();
    upload.finish().await.unwrap_err();
}
