//! A new cluster never starts behind its backups, unless an operator requests that.

use super::*;
use crate::world::{apply, story};

/// Longer than every patience of a founder.
const LONG: Duration = Duration::from_secs(30);
const BEHIND: &str = "permission to start behind its backups";
const UNLISTED: &str = "the list of its own backups";
const BOOTSTRAP: &str = "`setstone bootstrap --yes --data-dir /data`";

type Change<'a> = &'a dyn Fn(&mut Config);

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
async fn another_seed_is_fetched_only_after_the_request() {
    let folder = after_total_loss().await;
    let cluster = waiting(&folder, 1, seeded_from_other_folder, BEHIND).await;
    save_to_other_folder(&folder).await;
    advance(LONG).await;
    assert!(!cluster.status(0).serving);
    bootstrap(&cluster);
    cluster.serves(0).await;
    assert_eq!(value(&cluster).await.as_deref(), Some("newest"));
}

#[apply(story!)]
async fn a_request_replaces_no_missing_seed_and_outlasts_a_restart() {
    let folder = after_total_loss().await;
    let missing = |config: &mut Config| config.seed = Some("s3://backups/other/saved.db".parse().unwrap());
    let mut cluster = waiting(&folder, 3, missing, BEHIND).await;
    bootstrap(&cluster);
    advance(LONG).await;
    for member in 0..3 {
        let status = cluster.status(member);
        assert!(!status.serving && status.start.decided.contains("its seed"), "{:?}", status.start);
        let hint = status.start.hint.unwrap();
        assert!(hint.starts_with("correct --seed") && hint.contains("still counts"), "{hint}");
    }
    cluster.crash(0).await;
    save_to_other_folder(&folder).await;
    cluster.start_again(0).await;
    assert_eq!(value(&cluster).await.as_deref(), Some("newest"));
    advance(LONG).await;
    let request = std::path::Path::new("/data").join(REQUEST_FILE);
    assert!(!crate::env::Files::exists(&cluster.hosts[0].files, &request).unwrap());
}

#[apply(story!)]
async fn members_wait_if_only_the_lowest_lacks_the_folder() {
    let folder = after_total_loss().await;
    let mut cluster = folder.prepare(3, seeded);
    let complete = cluster.configs[0].clone();
    (cluster.configs[0].tuning.maintenance.backups, cluster.configs[0].seed) = (None, None);
    for member in 0..3 {
        cluster.launch(member).await;
    }
    advance(LONG).await;
    assert!(cluster.status(2).start.hint.expect("it has started").contains("the same --backup-to"));
    cluster.stop(0).await;
    cluster.configs[0] = complete;
    cluster.start_again(0).await;
    assert_eq!(value(&cluster).await.as_deref(), Some("newest"));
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
async fn a_first_installation_waits_for_its_folder_and_a_cluster_with_data_does_not() {
    let folder = Folder::new();
    folder.set_away(true);
    let mut cluster = waiting(&folder, 3, |_| (), UNLISTED).await;
    folder.set_away(false);
    cluster.serves(2).await;
    folder.set_away(true);
    for member in 0..3 {
        cluster.crash(member).await;
    }
    cluster.start_all().await;
}

#[apply(story!)]
async fn an_outage_hides_no_backup() {
    let folder = after_total_loss().await;
    folder.set_away(true);
    let cluster = waiting(&folder, 1, |_| (), UNLISTED).await;
    folder.set_away(false);
    advance(LONG).await;
    assert!(cluster.status(0).start.decided.contains(BEHIND));
}

#[apply(story!)]
async fn a_request_starts_a_cluster_whose_folder_cannot_be_listed() {
    let folder = Folder::new();
    let unmounted = |config: &mut Config| settings(config).to = "/not/mounted".parse().unwrap();
    let cluster = waiting(&folder, 1, unmounted, UNLISTED).await;
    bootstrap(&cluster);
    cluster.serves(0).await;
}

#[apply(story!)]
async fn each_start_behind_the_backups_needs_a_request_of_its_own() {
    let kept = |config: &mut Config| {
        seeded(config);
        config.internal.seeding.jumps = Some(false);
    };
    let settings: [(Change<'_>, _); 3] =
        [(&seeded_at(2), "old"), (&seeded_from_other_folder, "newest"), (&kept, "newest")];
    for (forgotten, expected) in settings {
        let folder = after_total_loss().await;
        save_to_other_folder(&folder).await;
        let cluster = waiting(&folder, 1, forgotten, BEHIND).await;
        bootstrap(&cluster);
        cluster.serves(0).await;
        assert_eq!(value(&cluster).await.as_deref(), Some(expected));
        let seen = write_and_lose(&folder, cluster).await;

        lose(waiting(&folder, 1, forgotten, BEHIND).await).await;
        let newest = folder.start(1, seeded).await;
        assert_eq!(value(&newest).await.as_deref(), Some("heir"));
        assert!(put(&newest, "a", "again").await > seen);
        lose(newest).await;
    }
}

#[apply(story!)]
async fn a_file_that_is_used_again_jumps_above_its_heir() {
    let folder = after_total_loss().await;
    save_to_other_folder(&folder).await;
    let seen = write_and_lose(&folder, folder.start_behind(1, seeded_from_other_folder).await).await;
    assert!(seen > i64::from(limits::RECOVERY_REVISIONS));
    let again = folder.start_behind(1, seeded_from_other_folder).await;
    assert!(put(&again, "a", "again").await > seen);
}

#[apply(story!)]
async fn backups_that_appear_while_a_founder_is_missing_are_seen() {
    let folder = Folder::new();
    let blocked = |config: &mut Config| config.seed = Some("s3://backups/other/saved.db".parse().unwrap());
    let mut cluster = folder.prepare(2, blocked);
    cluster.launch(0).await;
    cluster.launch(1).await;
    advance(LONG).await;
    cluster.crash(1).await;
    advance(LONG).await;
    lose(folder.found(1, |_| ()).await).await;
    save_to_other_folder(&folder).await;
    advance(LONG).await;
    cluster.launch(1).await;
    advance(LONG).await;
    assert!(cluster.status(0).start.decided.contains(BEHIND), "{:?}", cluster.status(0).start);
}
