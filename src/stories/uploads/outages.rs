//! An object store that is away, or has lost objects.

use setstone_fakes::noise;

use super::*;
use crate::world::{Mishap, apply, assert_took, story};

fn lag(cluster: &Cluster, member: usize) -> i64 {
    metric(cluster, member, "lag_seconds")
}

#[apply(story!)]
async fn an_outage_delays_no_write_and_its_gap_is_reported() {
    let folder = Folder::new();
    let cluster = folder.found(1, |_| ()).await;
    folder.reaches(put(&cluster, "a", "1").await, UPLOAD).await;
    folder.set_away(true);
    let begin = Instant::now();
    put(&cluster, "a", "2").await;
    says(&cluster, "uploads of changes fail", limits::PIECE_LATE + UPLOAD).await;
    advance(SECOND).await;
    assert!(lag(&cluster, 0) >= 5);
    assert!(begin.elapsed() >= limits::PIECE_LATE);
    let begin = Instant::now();
    put(&cluster, "a", "3").await;
    let newest = put(&cluster, "a", "4").await;
    assert_took(begin, Duration::ZERO..=MOMENT);
    compact(&cluster, newest).await;

    folder.set_away(false);
    folder.reaches(put(&cluster, "a", "5").await, UPLOAD + BACKUP).await;
    assert!(has_event(&cluster, "have a gap after").await);
    assert_eq!(metric(&cluster, 0, "gaps_total"), 1);
    is_calm(&cluster, UPLOAD).await;
    within(UPLOAD, "nothing waits", async || (lag(&cluster, 0) == 0).then_some(())).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_backlog_of_an_outage_goes_up_in_several_pieces() {
    let folder = Folder::new();
    let cluster = folder.found(1, |_| ()).await;
    let store = cluster.client();
    folder.set_away(true);
    put(&cluster, "first", "1").await;
    advance(2 * SECOND).await;
    let lease = store.grant(0, 600).await.unwrap().value.id;
    let leased = store.put_with_lease("leased", "1", lease).await.unwrap();
    for number in 0..12 {
        put(&cluster, "large", noise(number, 1_000_000)).await;
    }
    store.revoke(lease).await.unwrap();
    let last = put(&cluster, "last", "1").await;
    advance(SECOND).await;
    folder.set_away(false);
    folder.reaches(last, UPLOAD + MOMENT).await;
    let sizes = folder.sizes(".piece");
    assert!(
        sizes.iter().sum::<usize>() > 12_000_000 && sizes.iter().all(|size| *size < 10 << 20),
        "{sizes:?}"
    );
    for (revision, leases) in [(leased, 1), (last, 0)] {
        assert_eq!(folder.export(at(At::Revision(revision))).await.leases.len(), leases);
    }
    assert_eq!(metric(&cluster, 0, "gaps_total"), 0);
}

#[apply(story!)]
async fn a_backlog_keeps_its_times_leases_and_users_and_a_gap_is_refused() {
    let folder = Folder::new();
    let cluster = folder.found(1, |_| ()).await;
    let store = cluster.node(0).client();
    folder.set_away(true);
    put(&cluster, "a", "first").await;
    advance(3 * SECOND).await;
    let lease = store.grant(0, 3_600).await.unwrap().value.id;
    store.user_add("alice", Some("pw")).await.unwrap();
    advance(2 * SECOND).await;
    store.put_with_lease("a", "second", lease).await.unwrap();
    advance(UPLOAD).await;
    let time = now();
    advance(2 * SECOND).await;
    store.revoke(lease).await.unwrap();
    folder.set_away(false);
    folder.reaches(put(&cluster, "a", "third").await, UPLOAD).await;
    let then = folder.export(at(At::Time(time))).await;
    assert_eq!(then.value("a"), b"second");
    assert_eq!((then.users, then.leases), (vec!["alice".to_owned()], vec![Lease { id: lease, ttl: 3_600 }]));

    folder.set_away(true);
    put(&cluster, "a", "lost").await;
    advance(7 * SECOND).await;
    let time = now();
    put(&cluster, "a", "x").await;
    compact(&cluster, put(&cluster, "a", "y").await).await;
    advance(5 * SECOND).await;
    folder.set_away(false);
    folder.reaches(put(&cluster, "a", "last").await, UPLOAD + BACKUP).await;
    let refusal = folder.fetch(at(At::Time(time))).await.unwrap_err();
    assert!(refusal.contains("The nearest reachable times are"), "{refusal}");
}

#[apply(story!)]
async fn a_compaction_of_the_newest_revision_makes_no_gap_and_idle_seconds_upload_nothing() {
    let folder = Folder::new();
    let cluster = folder.found(1, |_| ()).await;
    for _ in 0..3 {
        put(&cluster, "a", "1").await;
        let newest = put(&cluster, "a", "2").await;
        compact(&cluster, newest).await;
        folder.reaches(newest, UPLOAD).await;
    }
    assert_eq!(metric(&cluster, 0, "gaps_total"), 0);
    let written = cluster.client().put_with_ttl("leased", "1", 5 * SECOND).await.unwrap();
    folder.reaches(written, UPLOAD).await;
    let before = folder.sizes(".piece").len();
    folder.reaches(written + 1, 5 * SECOND + UPLOAD).await;
    advance(AUDIT).await;
    assert_eq!(folder.sizes(".piece").len(), before + 1);
}

#[apply(story!)]
async fn a_new_leader_knows_since_when_writes_wait() {
    let folder = Folder::new();
    let cluster = folder.found(3, |_| ()).await;
    let old = cluster.leader().await;
    folder.set_away(true);
    let (begin, revision) = (Instant::now(), put(&cluster, "k", "v").await);
    advance(12 * SECOND).await;
    // A member looks at its state, and updates its metric, once a second.
    let is_right = |lag: i64| lag.abs_diff(begin.elapsed().as_secs() as i64) <= 1;
    assert!(is_right(lag(&cluster, old)));
    cluster.partition(old);
    let new = cluster.leader_among(&cluster.others(old)).await;
    let after = within(UPLOAD, "a lag", async || Some(lag(&cluster, new)).filter(|lag| *lag > 0)).await;
    assert!(is_right(after), "{after} s after {:?}", begin.elapsed());
    cluster.rejoin(old);
    folder.set_away(false);
    folder.reaches(revision, UPLOAD + MOMENT).await;
}

#[apply(story!)]
async fn failed_backups_show_in_status_and_events() {
    let folder = Folder::new();
    folder.set_away(true);
    let cluster = folder.start_behind(1, full_backups_only).await;
    says(&cluster, "automatic backups fail", limits::BACKUP_LOOK_INTERVAL + BACKUP).await;
    folder.set_away(false);
    is_calm(&cluster, limits::BACKUP_RETRY + BACKUP).await;
    assert!(has_event(&cluster, "automatic backups work again").await);
    assert_eq!(folder.sizes(".snapshot").len(), 1);
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_first_pause_after_a_failed_backup_is_short_and_the_next_one_longer() {
    let (folder, every) = (Folder::new(), 24 * limits::BACKUP_RETRY);
    let configure = |config: &mut Config| {
        full_backups_only(config);
        settings(config).every = every;
    };
    let cluster = folder.found(1, configure).await;
    (0..2).for_each(|_| folder.on_store(".snapshot", Mishap::Dropped));
    says(&cluster, "automatic backups fail", every).await;
    let begin = Instant::now();
    is_calm(&cluster, every).await;
    let pauses = 3 * limits::BACKUP_RETRY;
    assert_took(begin, pauses.saturating_sub(MOMENT)..=pauses + 2 * BACKUP);
    assert_eq!(folder.sizes(".snapshot").len(), 2);
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_folder_that_takes_backups_again_is_noticed_within_a_minute() {
    // At this interval, the pause after other failures grows to 80 s.
    let (folder, every) = (Folder::new(), Duration::from_mins(16));
    let configure = |config: &mut Config| {
        full_backups_only(config);
        settings(config).every = every;
    };
    let cluster = folder.found(1, configure).await;
    let first = cluster.status(0).backups.unwrap().last;
    (0..4).for_each(|_| folder.on_store(".snapshot", Mishap::Dropped));
    advance(every).await;
    within(every, "four failures", async || folder.has_had_mishaps().then_some(())).await;
    advance(BACKUP).await;
    let times = cluster.status(0).backups.unwrap();
    let next_try = times.next_try.unwrap();
    assert!(times.last == first && (30..60).contains(&(next_try - now() / 1_000)), "{times:?}");
    is_calm(&cluster, Duration::from_mins(1)).await;
    assert!(cluster.status(0).backups.unwrap().last.unwrap().time.abs_diff(next_try) <= 1);
}

#[apply(story!)]
#[ignore = "slow"]
async fn every_member_tells_the_last_backup_and_the_next_try() {
    let (folder, every) = (Folder::new(), 8 * limits::BACKUP_RETRY);
    let cluster = folder.found(3, |config| settings(config).every = every).await;
    let revision = put(&cluster, "a", "1").await;
    let is_made = async || {
        let names = folder.direct.catalog().await.unwrap().backups;
        names.into_iter().find(|name| name.revision == revision)
    };
    let made = within(every + limits::BACKUP_RETRY, "the next backup", is_made).await;
    advance(limits::SURVEY_INTERVAL + SECOND).await;
    for member in 0..3 {
        let times = cluster.status(member).backups.unwrap();
        assert_eq!(times.last.map(|last| (last.revision, last.time)), Some((revision, made.seconds)));
        assert!(times.next_try.unwrap().abs_diff(made.seconds + every.as_secs()) <= 1, "{times:?}");
    }
}

#[apply(story!)]
async fn a_failure_ends_when_backups_are_switched_off() {
    let folder = Folder::new();
    folder.set_away(true);
    let mut cluster = folder.start_behind(1, full_backups_only).await;
    says(&cluster, "automatic backups fail", limits::BACKUP_LOOK_INTERVAL + BACKUP).await;
    cluster.stop_all().await;
    cluster.configs[0].tuning.maintenance.backups = None;
    cluster.start_all().await;
    is_calm(&cluster, limits::EVENT_RETRY + BACKUP).await;
    assert!(has_event(&cluster, "automatic backups are switched off").await);
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_failure_of_a_start_ends_with_the_outage_although_no_backup_is_due() {
    let folder = Folder::new();
    let mut cluster = folder.found(3, |_| ()).await;
    let backups = folder.sizes(".snapshot").len();
    for restarts_again in [false, true] {
        cluster.stop_all().await;
        folder.set_away(true);
        cluster.start_all().await;
        says(&cluster, "automatic backups fail", limits::BACKUP_LOOK_INTERVAL + BACKUP).await;
        advance(limits::BACKUP_RETRY).await;
        if restarts_again {
            cluster.stop_all().await;
            folder.set_away(false);
            cluster.start_all().await;
        }
        folder.set_away(false);
        is_calm(&cluster, limits::BACKUP_RETRY + BACKUP).await;
    }
    assert_eq!(folder.sizes(".snapshot").len(), backups);
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_failed_backup_is_over_once_another_member_has_made_one() {
    let folder = Folder::new();
    // The first follower and the leader, whose chain needs one, each begin a backup.
    folder.on_store(".snapshot", Mishap::Stalled(3 * SECOND));
    let cluster = folder.start(3, |_| ()).await;
    says(&cluster, "automatic backups fail", 3 * SECOND + BACKUP).await;
    is_calm(&cluster, limits::BACKUP_RETRY + BACKUP).await;
    assert_eq!(folder.sizes(".snapshot").len(), 1);
}

/// Waits until the leader has noticed a loss, and mended it.
async fn is_mended(folder: &Folder, cluster: &Cluster) {
    says(cluster, UNUSABLE, AUDIT).await;
    is_calm(cluster, limits::AUDIT_RETRY + UPLOAD).await;
    assert!(has_event(cluster, "gives the newest state again").await);
    assert_eq!(folder.newest().await.value("a"), b"2");
}

#[apply(story!)]
async fn a_folder_that_has_lost_a_piece_is_mended() {
    let folder = Folder::new();
    let cluster = folder.found(1, |_| ()).await;
    for value in ["1", "2"] {
        folder.reaches(put(&cluster, "a", value).await, UPLOAD).await;
    }
    folder.lose("-r2-r3.piece");
    is_mended(&folder, &cluster).await;
}

#[apply(story!)]
async fn a_folder_that_has_lost_all_its_full_backups_is_mended() {
    let folder = Folder::new();
    let cluster = folder.found(1, full_backups_only).await;
    put(&cluster, "a", "2").await;
    // Until the leader has seen a backup, it takes the next one for the first.
    advance(limits::AUDIT_RETRY).await;
    folder.lose("");
    is_mended(&folder, &cluster).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_restarted_member_knows_the_last_backup_whatever_its_turn() {
    let folder = Folder::new();
    let mut cluster = folder.found(3, full_backups_only).await;
    for member in 0..3 {
        cluster.stop(member).await;
        cluster.start_again(member).await;
        advance(limits::BACKUP_LOOK_INTERVAL + BACKUP).await;
        assert!(cluster.status(member).own_backups.unwrap().last.is_some(), "member {member}");
    }
}
