//! Encrypted uploads: rollouts of keys, and keys that are wrong.

use age::secrecy::ExposeSecret as _;

use super::problems::{codes, shows, shows_at_most};
use super::*;
use crate::world::{apply, story};

const KEY_FILE: &str = "/backup.key";

#[allow(deprecated)] // Post-quantum keys are slow without optimization.
fn new_key() -> String {
    age::x25519::Identity::generate().to_string().expose_secret().to_owned()
}

fn write_keys(host: &Host, keys: &[&str]) {
    replace_file(&host.files, KEY_FILE.as_ref(), keys.join("\n").as_bytes()).unwrap();
}

fn encrypts(config: &mut Config) {
    settings(config).to = settings(config).to.with_encryption(true);
    config.internal.backup_key_file = Some(KEY_FILE.into());
}

async fn restart_with(cluster: &mut Cluster, member: usize, keys: &[&str]) {
    cluster.stop(member).await;
    encrypts(&mut cluster.configs[member]);
    write_keys(&cluster.hosts[member], keys);
    cluster.start_again(member).await;
}

impl Folder {
    /// Gives the story's checks only this key.
    fn use_key(&mut self, key: &str) {
        write_keys(&self.operator, &[key]);
        self.direct.places = self.direct.places.clone().with_key_file(Some(KEY_FILE.into()));
    }

    async fn found_encrypted(&mut self, size: u16, key: &str, change: fn(&mut Config)) -> Cluster {
        let mut cluster = self.prepare(size, encrypts);
        cluster.configs.iter_mut().for_each(change);
        cluster.hosts.iter().for_each(|host| write_keys(host, &[key]));
        cluster.start_all().await;
        self.use_key(key);
        advance(limits::BACKUP_LOOK_INTERVAL + BACKUP + UPLOAD).await;
        cluster
    }
}

#[apply(story!)]
async fn a_plain_folder_becomes_encrypted_without_a_gap() {
    let (mut folder, key) = (Folder::new(), new_key());
    let mut cluster = folder.found(1, |_| ()).await;
    let plain = put(&cluster, "a", "plain").await;
    put(&cluster, "b", "plain").await;
    folder.set_slow(Some((".snapshot", 30 * SECOND)));
    restart_with(&mut cluster, 0, &[&key]).await;
    folder.reaches(put(&cluster, "a", "secret").await, 2 * UPLOAD).await;
    let said = folder.refusal().await;
    assert!(said.contains("no key was given") && !said.contains("reachable"), "{said}");
    assert_eq!(folder.export(at(At::Revision(plain))).await.value("a"), b"plain");
    folder.use_key(&key);
    assert_eq!(folder.newest().await.value("a"), b"secret", "a plain backup with both kinds of pieces");
    shows_at_most(&cluster, &[], 120 * SECOND).await;
    assert_eq!((metric(&cluster, 0, "gaps_total"), folder.sizes(".snapshot").len()), (0, 2));
}

#[apply(story!)]
#[ignore = "slow"]
async fn after_a_rotation_the_new_key_alone_restores_even_an_idle_cluster() {
    for change in [(|_| ()) as fn(&mut Config), full_backups_only] {
        let (mut folder, old, new) = (Folder::new(), new_key(), new_key());
        let mut cluster = folder.found_encrypted(3, &old, change).await;
        put(&cluster, "a", "1").await;
        let lease = cluster.client().grant(0, 900).await.unwrap().value.id;
        folder.use_key(&new);
        assert!(folder.refusal().await.contains("older backups need the old key"));
        for keys in [&[&*old, &*new][..], &[&*new]] {
            for member in 0..3 {
                restart_with(&mut cluster, member, keys).await;
            }
            shows_at_most(&cluster, &["member_down", "incomplete", "peer_unreached"], AUDIT).await;
            let newest = folder.newest().await;
            assert_eq!((newest.value("a"), newest.leases[0].id), (&b"1"[..], lease));
        }
        assert!(!has_event(&cluster, "have a gap").await);
        assert!(folder.fetch(at(At::Revision(1))).await.unwrap_err().contains("the old key"));
        cluster.shutdown().await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_replaced_key_gets_one_new_backup() {
    for change in [(|_| ()) as fn(&mut Config), full_backups_only] {
        let (mut folder, new) = (Folder::new(), new_key());
        let mut cluster = folder.found_encrypted(1, &new_key(), change).await;
        put(&cluster, "a", "1").await;
        folder.set_slow(Some((".snapshot", 5 * SECOND)));
        restart_with(&mut cluster, 0, &[&new]).await;
        says(&cluster, "lacks its key", AUDIT).await;
        advance(limits::PIECE_REFUSED + 3 * AUDIT).await;
        folder.use_key(&new);
        assert_eq!(folder.newest().await.value("a"), b"1");
        assert_eq!((codes(&cluster), folder.sizes(".snapshot").len()), ([].into(), 2));
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn a_member_with_a_bad_key_file_serves_and_uploads_nothing_until_it_is_corrected() {
    let (mut folder, key) = (Folder::new(), new_key());
    let cluster = folder.found_encrypted(1, "a password", |_| ()).await;
    put(&cluster, "a", "1").await;
    advance(2 * AUDIT).await;
    assert!(codes(&cluster).contains("backup_key_unusable") && folder.sizes("").is_empty());
    write_keys(&cluster.hosts[0], &[&key]);
    shows(&cluster, &[], AUDIT).await;
    folder.use_key(&key);
    assert_eq!(folder.newest().await.value("a"), b"1");
}

#[apply(story!)]
async fn members_without_a_common_key_are_a_problem() {
    let (mut folder, key, other) = (Folder::new(), new_key(), new_key());
    let mut cluster = folder.found_encrypted(3, &key, |_| ()).await;
    let follower = (cluster.leader().await + 1) % 3;
    restart_with(&mut cluster, follower, &[&other]).await;
    shows(&cluster, &["backup_keys_differ"], 2 * limits::SURVEY_INTERVAL).await;
    restart_with(&mut cluster, follower, &[&other, &key]).await;
    shows(&cluster, &[], 2 * limits::SURVEY_INTERVAL).await;
    write_keys(&cluster.hosts[follower], &[&new_key()]);
    shows(&cluster, &["backup_keys_differ"], limits::BACKUP_REST_MAX + SECOND).await;
}

/// Time within which a leader has taken the keys of its changed file, and made a full backup for them.
const TAKE_KEYS: Duration = limits::BACKUP_REST_MAX.saturating_add(AUDIT);

#[apply(story!)]
async fn a_corrected_key_file_alone_restores_an_idle_cluster_without_a_restart() {
    // The second file leaves no room for the key in use.
    for count in [1, limits::BACKUP_KEYS] {
        let (mut folder, wrong) = (Folder::new(), new_key());
        let cluster = folder.found_encrypted(1, &wrong, |_| ()).await;
        put(&cluster, "a", "1").await;
        let lease = cluster.client().grant(0, 900).await.unwrap().value.id;
        advance(UPLOAD).await;
        let right: Vec<String> = (0..count).map(|_| new_key()).collect();
        write_keys(&cluster.hosts[0], &[&right.join("\n")]);
        advance(TAKE_KEYS).await;
        folder.use_key(&right[0]);
        let newest = folder.newest().await;
        assert_eq!((newest.value("a"), newest.leases[0].id), (&b"1"[..], lease));
        folder.reaches(put(&cluster, "a", "2").await, UPLOAD).await;
        assert_eq!(folder.newest().await.value("a"), b"2");
        assert_eq!((codes(&cluster), metric(&cluster, 0, "gaps_total")), ([].into(), 0));
        assert_eq!(folder.sizes(".snapshot").len(), 2);
        folder.use_key(&wrong);
        assert_eq!(folder.fetch(Wanted::default()).await.is_ok(), count == 1);
        cluster.shutdown().await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_leader_with_a_former_key_accepts_the_backups_of_restarted_followers() {
    let (mut folder, right) = (Folder::new(), new_key());
    let often = |config: &mut Config| settings(config).every = 120 * SECOND;
    let mut cluster = folder.found_encrypted(3, &new_key(), often).await;
    cluster.hosts.iter().for_each(|host| write_keys(host, &[&right]));
    advance(TAKE_KEYS).await;
    let leader = cluster.leader().await;
    for follower in (0..3).filter(|member| *member != leader) {
        restart_with(&mut cluster, follower, &[&right]).await;
    }
    let before = folder.sizes(".snapshot").len();
    advance(120 * SECOND + AUDIT).await;
    assert_eq!((folder.sizes(".snapshot").len(), codes(&cluster)), (before + 1, [].into()));
    folder.use_key(&right);
    folder.newest().await;
}

#[apply(story!)]
async fn retention_removes_the_plain_changes_of_an_idle_cluster() {
    let (mut folder, key) = (Folder::new(), new_key());
    let mut cluster =
        folder.found(1, |config| (settings(config).keep, settings(config).every) = (1, 60 * SECOND)).await;
    let lease = cluster.client().grant(0, 900).await.unwrap().value.id;
    folder.reaches(put(&cluster, "a", "plain").await, UPLOAD).await;
    let plain = folder.direct.catalog().await.unwrap().parts;
    restart_with(&mut cluster, 0, &[&key]).await;
    advance(AUDIT).await;
    assert!(folder.direct.catalog().await.unwrap().parts.starts_with(&plain), "the plain backup needs them");
    advance(60 * SECOND).await;
    assert!(folder.direct.catalog().await.unwrap().parts.iter().all(|part| !plain.contains(part)));
    folder.use_key(&key);
    let newest = folder.newest().await;
    assert_eq!((newest.value("a"), newest.leases[0].id), (&b"plain"[..], lease));
    assert_eq!(codes(&cluster), [].into());
}

#[apply(story!)]
async fn a_seed_waits_for_its_key_and_founds_no_empty_cluster() {
    let (mut folder, key) = (Folder::new(), new_key());
    let lost = folder.found_encrypted(1, &key, |_| ()).await;
    folder.reaches(put(&lost, "a", "1").await, UPLOAD).await;
    lose(lost).await;
    let mut cluster = folder.prepare(1, |config| {
        encrypts(config);
        seeded(config);
        config.internal.seeding.may_be_empty = true;
    });
    cluster.launch(0).await;
    for (text, next) in [("cannot be used", new_key()), ("lacks its key", key)] {
        advance(2 * limits::SEED_RETRY).await;
        let status = cluster.node(0).health().status;
        assert!(status["serving"] == false && status.to_string().contains(text), "{status}");
        write_keys(&cluster.hosts[0], &[&next]);
    }
    cluster.serves(0).await;
    folder.reaches(put(&cluster, "b", "2").await, AUDIT).await;
    assert_eq!(folder.newest().await.value("a"), b"1");
}

#[apply(story!)]
async fn a_full_backup_under_the_name_of_another_is_refused() {
    let (mut folder, key) = (Folder::new(), new_key());
    let mut cluster = folder.found(1, |_| ()).await;
    put(&cluster, "a", "1").await;
    restart_with(&mut cluster, 0, &[&key]).await;
    advance(AUDIT).await;
    cluster.shutdown().await;
    folder.use_key(&key);
    let (direct, names) = (&folder.direct, folder.direct.catalog().await.unwrap().backups);
    let [plain, encrypted] = [0, 1].map(|number| direct.at(&names[number]));
    let older = direct.places.get(&plain, usize::MAX).await.unwrap();
    direct.places.put(&plain, direct.places.get(&encrypted, usize::MAX).await.unwrap()).await.unwrap();
    direct.places.put(&encrypted, older).await.unwrap();
    assert!(folder.refusal().await.contains("misnamed: it holds revision 1"));
    assert!(folder.fetch(at(At::Revision(1))).await.unwrap_err().contains("misnamed: it holds revision 2"));
}

async fn restart_without_key(cluster: &mut Cluster, member: usize, folder: &str) {
    cluster.stop(member).await;
    settings(&mut cluster.configs[member]).to = folder.parse().unwrap();
    cluster.configs[member].internal.backup_key_file = None;
    cluster.start_again(member).await;
}

/// Returns the next step of a member's problem `backup_key_unusable`.
fn key_advice(cluster: &Cluster, member: usize) -> Option<String> {
    let mut problems = cluster.status(member).problems.into_iter();
    problems.find(|problem| problem.code == "backup_key_unusable").map(|problem| problem.next_step)
}

#[apply(story!)]
async fn a_member_without_a_key_uploads_nothing_until_it_gets_a_new_folder() {
    for change in [(|_| ()) as fn(&mut Config), full_backups_only] {
        let mut folder = Folder::new();
        let mut cluster = folder.found_encrypted(1, &new_key(), change).await;
        settings(&mut cluster.configs[0]).every = limits::BACKUP_INTERVAL_MIN;
        cluster.stop(0).await;
        let objects = folder.sizes("");
        restart_without_key(&mut cluster, 0, "s3://backups/production").await;
        put(&cluster, "a", "1").await;
        advance(limits::BACKUP_INTERVAL_MIN + AUDIT).await;
        assert_eq!(folder.sizes(""), objects);
        assert!(key_advice(&cluster, 0).unwrap().contains("name a new folder"));

        restart_without_key(&mut cluster, 0, "s3://backups/plain").await;
        advance(2 * AUDIT).await;
        folder.use_key("");
        folder.direct.place = "s3://backups/plain".parse().unwrap();
        assert_eq!((folder.newest().await.value("a"), codes(&cluster)), (&b"1"[..], [].into()));
        cluster.shutdown().await;
    }
}

/// Removes the note that the folder is encrypted. Version 0.8.0 wrote none.
async fn remove_form_note(folder: &Folder) {
    folder.direct.places.remove(&folder.direct.at(&"lineage/n1.encrypted")).await.unwrap();
}

#[apply(story!)]
async fn a_member_without_a_key_uploads_nothing_although_it_cannot_read_the_newest_backup() {
    for has_note in [true, false] {
        let mut folder = Folder::new();
        let mut cluster = folder.found_encrypted(1, &new_key(), |_| ()).await;
        cluster.stop(0).await;
        if !has_note {
            remove_form_note(&folder).await;
        }
        // Its own backups would look the same in a listing.
        cluster.configs[0].internal.keeping.compresses = true;
        folder.make_unreadable(true);
        let objects = folder.sizes("");
        restart_without_key(&mut cluster, 0, "s3://backups/production").await;
        put(&cluster, "a", "secret").await;
        advance(limits::PIECE_REFUSED + AUDIT).await;
        assert_eq!(folder.sizes(""), objects);
        assert!(key_advice(&cluster, 0).unwrap().contains("name a new folder"));
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn a_running_leader_notes_that_an_older_folder_is_encrypted() {
    let mut folder = Folder::new();
    let _cluster = folder.found_encrypted(1, &new_key(), |_| ()).await;
    remove_form_note(&folder).await;
    advance(AUDIT).await;
    assert_eq!(folder.sizes(".encrypted"), [0]);
}

#[apply(story!)]
async fn a_folder_that_has_become_plain_outlasts_a_change_of_the_buckets_key() {
    let mut folder = Folder::new();
    let mut cluster = folder.found_encrypted(1, &new_key(), full_backups_only).await;
    restart_without_key(&mut cluster, 0, "s3://backups/production").await;
    for name in folder.direct.catalog().await.unwrap().backups {
        folder.direct.places.remove(&folder.direct.at(&name)).await.unwrap();
    }
    advance(limits::MISSING_KEY_INTERVAL + AUDIT).await;
    cluster.stop(0).await;
    folder.make_unreadable(true);
    settings(&mut cluster.configs[0]).every = limits::BACKUP_INTERVAL_MIN;
    cluster.start_again(0).await;
    folder.reaches(put(&cluster, "a", "plain").await, limits::BACKUP_INTERVAL_MIN + AUDIT).await;
    assert_eq!((folder.sizes(".plain").len(), key_advice(&cluster, 0)), (1, None));
}

#[apply(story!)]
async fn a_leader_without_its_key_hands_over_to_the_member_with_one() {
    let (mut folder, key) = (Folder::new(), new_key());
    let mut cluster = folder.found_encrypted(3, &key, |_| ()).await;
    restart_without_key(&mut cluster, 0, "s3://backups/production").await;
    restart_with(&mut cluster, 1, &["a password"]).await;
    advance(2 * limits::SURVEY_INTERVAL).await;
    assert_eq!([0, 1, 2].map(|member| key_advice(&cluster, member).is_some()), [true, true, false]);
    for without_key in [0, 1] {
        assert_eq!(cluster.leader().await, 2);
        let members = cluster.client().members().await.unwrap().value;
        let to = members.iter().find(|member| member.name == cluster.configs[without_key].name).unwrap();
        cluster.connection(2).move_leader(to.id).await.unwrap();
        advance(2 * UPLOAD).await;
        assert_eq!(cluster.leader().await, 2);
        folder.reaches(put(&cluster, "a", "secret").await, 2 * UPLOAD).await;
    }
    assert!(has_event(&cluster, "has handed over the lead").await && !has_event(&cluster, "a gap").await);
    assert_all_encrypted(&folder).await;
}

async fn assert_all_encrypted(folder: &Folder) {
    let catalog = folder.direct.catalog().await.unwrap();
    let pieces = catalog.listed.values().flatten().map(ToString::to_string);
    for name in pieces.chain(catalog.backups.iter().map(ToString::to_string)) {
        assert_eq!(folder.direct.is_encrypted(&name).await.unwrap(), Some(true), "{name}");
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_running_leader_stops_its_plain_uploads_after_the_encrypted_backup_of_a_follower() {
    let (mut folder, key) = (Folder::new(), new_key());
    let mut cluster = folder.found(3, |config| settings(config).every = limits::BACKUP_INTERVAL_MIN).await;
    let leader = cluster.leader().await;
    // This follower has the first turn.
    let follower = usize::from(leader == 0);
    restart_with(&mut cluster, follower, &[&key]).await;
    assert_eq!(cluster.leader().await, leader);
    advance(limits::BACKUP_INTERVAL_MIN + AUDIT).await;
    assert_eq!(cluster.leader().await, follower);
    assert!((0..3).all(|member| key_advice(&cluster, member).is_some() == (member != follower)));
    folder.use_key(&key);
    folder.reaches(put(&cluster, "a", "secret").await, 2 * UPLOAD).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_member_without_a_key_does_not_attract_the_lead_to_its_zone() {
    let mut folder = Folder::new();
    let prefers_first = |config: &mut Config| {
        config.internal.zone = Some(config.name.clone());
        config.internal.preferred_leader_zones = vec!["member-0".into()];
        config.internal.preferred_leader_delay = 5 * SECOND;
    };
    let mut cluster = folder.found_encrypted(3, &new_key(), prefers_first).await;
    restart_without_key(&mut cluster, 0, "s3://backups/production").await;
    advance(AUDIT).await;
    let term = cluster.status(1).consensus.term;
    advance(2 * AUDIT).await;
    assert_eq!(cluster.status(1).consensus.term, term);
}

/// Starts a member that uploads one encrypted change, and restarts it with full backups only.
async fn turn_changes_off(folder: &mut Folder, change: fn(&mut Config)) -> Cluster {
    let mut cluster = folder.found_encrypted(1, &new_key(), |_| ()).await;
    folder.reaches(put(&cluster, "a", "1").await, UPLOAD).await;
    cluster.stop(0).await;
    full_backups_only(&mut cluster.configs[0]);
    change(&mut cluster.configs[0]);
    cluster.start_again(0).await;
    advance(AUDIT).await;
    cluster
}

#[apply(story!)]
#[ignore = "slow"]
async fn old_changes_that_the_new_key_file_does_not_restore_are_a_problem() {
    let (mut folder, right) = (Folder::new(), new_key());
    let cluster = turn_changes_off(&mut folder, |config| settings(config).every = 120 * SECOND).await;
    write_keys(&cluster.hosts[0], &[&right]);
    advance(TAKE_KEYS + AUDIT).await;
    folder.use_key(&right);
    assert!(folder.fetch(Wanted::default()).await.is_err());
    assert!(codes(&cluster).contains("backup_unusable"));
    put(&cluster, "a", "2").await;
    shows(&cluster, &[], 120 * SECOND + 2 * AUDIT).await;
    assert_eq!(folder.newest().await.value("a"), b"2");
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn old_changes_are_no_problem_if_the_backup_for_a_new_key_file_replaces_them() {
    let (mut folder, right) = (Folder::new(), new_key());
    let cluster = turn_changes_off(&mut folder, |_| ()).await;
    put(&cluster, "a", "2").await;
    write_keys(&cluster.hosts[0], &[&right]);
    shows_at_most(&cluster, &["backup_keys_differ"], TAKE_KEYS + 2 * AUDIT).await;
    folder.use_key(&right);
    assert_eq!(folder.newest().await.value("a"), b"2");
    cluster.shutdown().await;
}
