//! What a total loss costs, and what the members advise after one.

use super::*;
use crate::world::{Mishap, apply, story};

const JUMP: i64 = limits::RECOVERY_REVISIONS as i64;
/// Time within which a jump of the revision has its backup.
const NOTICED: Duration = limits::BACKUP_LOOK_INTERVAL.saturating_add(BACKUP);

fn seeded_without_changes(config: &mut Config) {
    full_backups_only(config);
    seeded(config);
}

#[apply(story!)]
async fn a_cluster_that_returned_empty_names_the_restore_first() {
    let folder = Folder::new();
    let lost = folder.found(1, |_| ()).await;
    folder.reaches(put(&lost, "a", "precious").await, UPLOAD).await;
    lose(lost).await;

    let mut empty = folder.prepare(1, |_| ());
    empty.launch(0).await;
    bootstrap(&empty);
    empty.serves(0).await;
    let advice = says(&empty, "the history of another cluster", 2 * UPLOAD).await;
    let (_, named) = advice.split_once("`setstone snapshot restore FOLDER --from-cluster ").unwrap();
    let (history, rest) = named.split_once('`').unwrap();
    assert!(rest.ends_with("`setstone snapshot abandon`"), "{advice}");

    put(&empty, "b", "meanwhile").await;
    let advice = says(&empty, "do not descend from each other", AUDIT).await;
    let (_, rest) = advice.split_once("`setstone snapshot restore FOLDER").unwrap();
    assert!(advice.contains(history) && rest.ends_with("`setstone snapshot abandon`"), "{advice}");
    let named = Wanted { at: None, only: Some(history.parse().unwrap()) };
    assert_eq!(folder.export(named).await.value("a"), b"precious");
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_restore_gets_one_backup_at_once_and_outlives_a_total_loss() {
    let folder = Folder::new();
    let cluster = folder.found(3, full_backups_only).await;
    put(&cluster, "a", "undone").await;
    folder.reaches(folder.restore(Wanted::default(), &cluster).await, NOTICED).await;
    let seen = put(&cluster, "a", "lost").await;
    advance(2 * AUDIT).await;
    assert_eq!(folder.sizes(".snapshot").len(), 2);
    lose(cluster).await;

    let heir = folder.start(3, seeded_without_changes).await;
    assert_eq!(Kv::get(&heir.client(), "a").await.unwrap(), None);
    folder.reaches(seen - 1 + JUMP, NOTICED).await;
    assert!(put(&heir, "a", "new").await > seen);
}

#[apply(story!)]
async fn the_next_leader_makes_the_backup_of_a_restore() {
    let folder = Folder::new();
    let mut cluster = folder.found(3, full_backups_only).await;
    let old = cluster.leader().await;
    folder.set_away(true);
    let revision = folder.restore(Wanted::default(), &cluster).await;
    cluster.crash(old).await;
    folder.set_away(false);
    cluster.leader().await;
    folder.reaches(revision, NOTICED).await;
}

#[apply(story!)]
async fn the_revision_does_not_go_back_if_the_backup_of_a_restore_was_only_begun() {
    let folder = Folder::new();
    let cluster = folder.found(1, full_backups_only).await;
    folder.on_store(".snapshot", Mishap::Dropped);
    folder.restore(Wanted::default(), &cluster).await;
    says(&cluster, "automatic backups fail", NOTICED).await;
    let seen = put(&cluster, "a", "lost").await;
    lose(cluster).await;
    assert!(put(&folder.start(1, seeded_without_changes).await, "a", "new").await > seen + JUMP / 2);
}
