//! A new cluster gives up no earlier backup unasked, and an outage of the folder stops no first installation.

use super::*;
use crate::world::{apply, story};

/// Longer than every patience of a founder.
const LONG: Duration = Duration::from_secs(30);
/// The longest delay of a founding without a seed.
const PROMISE: Duration = Duration::from_secs(10);
const BOOTSTRAP: &str = "`setstone bootstrap --yes --data-dir /data`";

/// Returns the folder of a lost cluster whose key `a` was "old" at revision 2, "bad" at 3, and "newest" at 4.
async fn after_total_loss() -> Folder {
    let folder = Folder::new();
    let lost = folder.found(1, |_| ()).await;
    put(&lost, "a", "old").await;
    put(&lost, "a", "bad").await;
    folder.reaches(put(&lost, "a", "newest").await, UPLOAD).await;
    lose(lost).await;
    folder
}

/// Starts members, and checks that all of them wait with this text, and name the ways out.
async fn waiting(folder: &Folder, size: u16, change: impl Fn(&mut Config), text: &str) -> Cluster {
    let mut cluster = folder.prepare(size, change);
    for member in 0..size.into() {
        cluster.launch(member).await;
    }
    advance(LONG).await;
    for member in 0..size.into() {
        let status = cluster.status(member);
        assert!(!status.serving && status.start.decided.contains(text), "{:?}", status.start);
        assert!(status.problems.iter().any(|problem| problem.code == "needs_operator"));
        let hint = status.start.hint.unwrap();
        assert!(hint.contains("another folder") && hint.contains(BOOTSTRAP), "{hint}");
    }
    cluster
}

async fn value(cluster: &Cluster) -> Option<String> {
    let pair = Kv::get(&cluster.client(), "a").await.unwrap();
    pair.map(|pair| String::from_utf8_lossy(&pair.value).into())
}

fn seeded_from_other_folder(config: &mut Config) {
    config.seed = Some("s3://backups/other/".parse().unwrap());
    config.internal.seeding.may_be_empty = true;
}

fn seeded_at(revision: i64) -> impl Fn(&mut Config) {
    move |config| {
        seeded(config);
        config.internal.seeding.wanted = at(At::Revision(revision));
    }
}

/// Writes the key `a`, waits for its upload, and loses the cluster. Returns the revision of the write.
async fn write_and_lose(folder: &Folder, cluster: Cluster) -> i64 {
    let revision = put(&cluster, "a", "heir").await;
    folder.reaches(revision, AUDIT).await;
    lose(cluster).await;
    revision
}

/// Saves the newest state as the only file of another folder.
async fn save_to_other_folder(folder: &Folder) {
    let (_, file) = folder.fetch(Wanted::default()).await.unwrap().export(&folder.spool()).unwrap();
    let file = crate::env::Files::open(&file, file.path(), crate::env::files::Open::Read).unwrap();
    let bytes = folder::read_exactly(&*file, 0, file.length().unwrap().try_into().unwrap()).unwrap();
    folder.direct.places.put(&"s3://backups/other/saved.db".parse().unwrap(), bytes).await.unwrap();
}

#[apply(story!)]
async fn all_members_wait_beside_their_backups_until_an_operator_allows_an_empty_cluster() {
    let folder = after_total_loss().await;
    let objects = folder.sizes("");
    let cluster = waiting(&folder, 3, |_| (), "s3://backups/production has backups").await;
    assert!(cluster.status(2).start.hint.unwrap().contains("--seed s3://backups/production"));
    folder.set_away(true);
    advance(LONG).await;
    assert!(!cluster.status(0).serving, "an outage does not undo the list");
    folder.set_away(false);
    assert_eq!(folder.sizes(""), objects);
    bootstrap(&cluster);
    cluster.serves(2).await;
    assert_eq!(value(&cluster).await, None);
}

#[apply(story!)]
async fn a_wrong_seed_founds_nothing_until_it_has_a_backup() {
    let folder = after_total_loss().await;
    let cluster = waiting(&folder, 1, seeded_from_other_folder, "has backups").await;
    save_to_other_folder(&folder).await;
    cluster.serves(0).await;
    assert_eq!(value(&cluster).await.as_deref(), Some("newest"));
}

#[apply(story!)]
async fn a_wrong_seed_waits_for_the_list_of_the_own_folder() {
    let folder = Folder::new();
    let unlisted = |config: &mut Config| {
        seeded_from_other_folder(config);
        settings(config).to = "/not/mounted".parse().unwrap();
    };
    waiting(&folder, 1, unlisted, "the list of its own backups").await;
}

#[apply(story!)]
async fn another_folder_and_a_standby_start_at_once() {
    let folder = after_total_loss().await;
    let elsewhere = |config: &mut Config| settings(config).to = "s3://backups/new".parse().unwrap();
    for change in [elsewhere, |config: &mut Config| config.internal.seeding.is_standby = true] {
        let begin = Instant::now();
        let cluster = folder.start(1, change).await;
        assert!(begin.elapsed() < 2 * SECOND, "{:?}", begin.elapsed());
        lose(cluster).await;
    }
}

#[apply(story!)]
async fn a_folder_that_cannot_be_listed_delays_the_founding_and_is_reported() {
    let folder = Folder::new();
    folder.set_away(true);
    let begin = Instant::now();
    let cluster = folder.start(3, |_| ()).await;
    assert!((limits::FOUNDING_PATIENCE..=PROMISE).contains(&begin.elapsed()), "{:?}", begin.elapsed());
    within(2 * SECOND, "an event", async || has_event(&cluster, "was not checked").await.then_some(())).await;
    says(&cluster, "fail", AUDIT).await;
}

#[apply(story!)]
async fn a_short_outage_hides_no_backup() {
    let folder = after_total_loss().await;
    folder.set_away(true);
    let mut cluster = folder.prepare(1, |_| ());
    cluster.launch(0).await;
    advance(limits::FOUNDING_PATIENCE / 2).await;
    folder.set_away(false);
    advance(LONG).await;
    assert!(cluster.status(0).start.decided.contains("has backups"));
}

#[apply(story!)]
async fn a_forgotten_selection_waits_and_a_new_one_does_not() {
    for jumps in [None, Some(false)] {
        let folder = after_total_loss().await;
        let forgotten = |config: &mut Config| {
            seeded_at(3)(config);
            config.internal.seeding.jumps = jumps;
        };
        write_and_lose(&folder, folder.start(1, forgotten).await).await;
        lose(waiting(&folder, 1, forgotten, "already has an heir").await).await;

        let earlier = folder.start(1, seeded_at(2)).await;
        assert_eq!(value(&earlier).await.as_deref(), Some("old"));
        write_and_lose(&folder, earlier).await;
        let again = waiting(&folder, 1, seeded_at(2), "already has an heir").await;
        bootstrap(&again);
        again.serves(0).await;
        assert_eq!(value(&again).await.as_deref(), Some("old"));
        lose(again).await;
    }
}

#[apply(story!)]
async fn an_heir_without_a_note_stops_a_forgotten_selection_too() {
    let folder = after_total_loss().await;
    write_and_lose(&folder, folder.start(1, seeded_at(2)).await).await;
    folder.lose(".seeded");
    lose(waiting(&folder, 1, seeded_at(2), "already has an heir").await).await;
    assert_eq!(value(&folder.start(1, seeded).await).await.as_deref(), Some("heir"));
}

#[apply(story!)]
async fn a_forgotten_file_waits_and_then_jumps_above_its_heir() {
    let folder = after_total_loss().await;
    save_to_other_folder(&folder).await;
    let seen = write_and_lose(&folder, folder.start(1, seeded_from_other_folder).await).await;
    assert!(seen > i64::from(limits::RECOVERY_REVISIONS));
    let again = waiting(&folder, 1, seeded_from_other_folder, "already has an heir").await;
    bootstrap(&again);
    again.serves(0).await;
    assert!(put(&again, "a", "again").await > seen);
}
