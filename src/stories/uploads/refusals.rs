//! Uploads that a new leader cannot read.

use super::*;
use crate::world::{Mishap, apply, story};

/// Restarts the only member, which then cannot read its earlier uploads.
async fn restart_unreadable(folder: &Folder, cluster: &mut Cluster, is_refused: bool) {
    cluster.stop(0).await;
    folder.make_unreadable(is_refused);
    cluster.start_again(0).await;
}

async fn assert_restores_next_write(folder: &Folder, cluster: &Cluster) {
    folder.reaches(put(cluster, "a", "next").await, 2 * UPLOAD + BACKUP).await;
    assert_eq!(folder.newest().await.value("a"), b"next");
    is_calm(cluster, AUDIT).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_refused_last_piece_begins_a_new_chain_with_its_own_backup() {
    // Without a write, the unreadable backup has the revision at which the new chain begins.
    for writes in [true, false] {
        let folder = Folder::new();
        let mut cluster = folder.found(1, |_| ()).await;
        if writes {
            put(&cluster, "a", "1").await;
        }
        restart_unreadable(&folder, &mut cluster, true).await;
        says(&cluster, "do not permit", limits::PIECE_LATE + 2 * UPLOAD).await;
        advance(limits::PIECE_REFUSED).await;
        assert!(has_event(&cluster, "have a gap after").await);
        assert_restores_next_write(&folder, &cluster).await;
        assert_eq!((metric(&cluster, 0, "gaps_total"), folder.sizes(".snapshot").len()), (1, 2));
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn the_next_leader_makes_the_backup_that_the_new_chain_lacks() {
    let folder = Folder::new();
    let mut cluster = folder.found(1, |_| ()).await;
    folder.on_store(".snapshot", Mishap::Stalled(limits::BACKUP_SILENCE));
    restart_unreadable(&folder, &mut cluster, true).await;
    advance(limits::PIECE_REFUSED + 3 * UPLOAD).await;
    assert!(folder.has_had_mishaps());
    cluster.crash(0).await;
    cluster.start_again(0).await;
    advance(UPLOAD + BACKUP).await;
    assert_restores_next_write(&folder, &cluster).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_chain_outlasts_timeouts_short_refusals_and_refused_uploads() {
    let (short, long) = (limits::PIECE_REFUSED / 2, 3 * limits::PIECE_REFUSED);
    for (is_refused, is_read_only, time) in [(false, false, long), (true, false, short), (true, true, long)] {
        let folder = Folder::new();
        let mut cluster = folder.found(1, |_| ()).await;
        folder.set_read_only(is_read_only);
        restart_unreadable(&folder, &mut cluster, is_refused).await;
        put(&cluster, "a", "1").await;
        advance(time).await;
        folder.make_readable();
        folder.set_read_only(false);
        assert_restores_next_write(&folder, &cluster).await;
        assert_eq!((metric(&cluster, 0, "gaps_total"), folder.sizes(".snapshot").len()), (0, 1));
        cluster.shutdown().await;
    }
}
