//! Folders of backups with the changes between them: restores to a moment, seeds, and what is refused.

use std::path::PathBuf;

use serde_json::Value;
use setstone_proto::content::Change;

use super::*;

/// A folder of backups.
pub(super) struct Folder {
    pub(super) path: String,
    root: tempfile::TempDir,
}

impl Folder {
    pub(super) fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("backups").display().to_string();
        std::fs::create_dir(root.path().join("disk")).unwrap();
        std::os::unix::fs::symlink("disk", &path).unwrap();
        Self { path, root }
    }

    /// Starts a member that uploads its changes here.
    pub(super) fn member(&self, more: &[&str]) -> Member {
        Member::start(&[&["--memory", "--backup-to", &self.path, "--backup-changes"], more].concat())
    }

    pub(super) fn beside(&self, name: &str) -> String {
        self.root.path().join(name).display().to_string()
    }

    /// Waits until a revision can be restored. Returns the last reachable time of its chain.
    pub(super) fn reaches(&self, revision: i64) -> String {
        until(&format!("revision {revision} is uploaded"), || {
            let list = json(&output(&["snapshot", "list", &self.path, "--json"]));
            let has = |reach: &&Value| {
                (reach["from_revision"].as_i64()..=reach["to_revision"].as_i64()).contains(&Some(revision))
            };
            Some(list["reachable"].as_array()?.iter().rfind(has)?["to"].as_str()?.to_owned())
        })
    }

    /// Returns all pieces, in order.
    fn pieces(&self) -> Vec<PathBuf> {
        let inside = |folder: &Path| {
            std::fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path())
        };
        let mut pieces: Vec<PathBuf> = inside(Path::new(&self.path)).flat_map(|part| inside(&part)).collect();
        pieces.retain(|piece| piece.extension().is_some_and(|extension| extension == "piece"));
        pieces.sort();
        pieces
    }
}

/// Runs a write, and returns its revision.
pub(super) fn write(member: &Member, line: &str) -> i64 {
    member.must(line).split_whitespace().last().unwrap().parse().unwrap()
}

pub(super) fn grant(member: &Member, seconds: u32) -> String {
    member.must(&format!("lease grant {seconds}")).split_whitespace().nth(1).unwrap().to_owned()
}

/// Returns what a member logs about a seed that founds no cluster.
fn refusal_of_seed(arguments: &[&str]) -> String {
    let mut member = harness::Member::spawn(serve(&["--memory"]).args(arguments));
    let ends =
        |line: &&str| line.contains("cannot start the cluster") || line.contains("the cluster started");
    let end = |process: &Process| process.log().lines().find(ends).map(str::to_owned);
    block_on(member.process.until("the end of its start", |process| end(process).is_some()));
    end(&member).unwrap()
}

#[test]
fn the_same_settings_found_a_cluster_and_bring_it_back_after_each_total_loss() {
    let folder = Folder::new();
    let settings = ["--seed", &folder.path, "--seed-may-be-empty"];
    assert!(refusal_of_seed(&settings[..2]).contains("--seed-may-be-empty"));
    let missing = refusal_of_seed(&["--seed", &folder.beside("none"), "--seed-may-be-empty"]);
    assert!(missing.contains("No such file"), "{missing}");

    let member = folder.member(&settings);
    folder.reaches(1);
    let (kept, revoked) = (grant(&member, 600), grant(&member, 600));
    member.must(&format!("put leased 1 --lease {kept}"));
    member.must(&format!("lease revoke {revoked}"));
    for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
        member.must(line);
    }
    let mut seen = write(&member, "put color red --user root:pw");
    let red = folder.reaches(seen);
    drop(member);

    for (before, color) in [("red", "green"), ("green", "blue")] {
        let member = folder.member(&settings);
        assert_ne!(code(&member.run(&["get", "color"])), 0, "authentication is on");
        assert_eq!(member.must("get color --value-only --user root:pw"), before);
        let leases = member.must("lease list --user root:pw");
        assert!(leases.contains(&kept) && !leases.contains(&revoked), "{leases}");
        assert!(member.must(&format!("lease timetolive {kept} --keys --user root:pw")).contains("leased"));
        let resumed = member.run(&["watch", "color", "--rev", &(seen + 1).to_string(), "--user", "root:pw"]);
        assert!(stderr(&resumed).contains("compacted"), "{}", stderr(&resumed));
        let next = write(&member, &format!("put color {color} --user root:pw"));
        assert!(next > seen + 1_000_000_000);
        seen = next;
        folder.reaches(seen);
    }

    let earlier = Member::start(&["--memory", "--seed", &folder.path, "--seed-at", &red]);
    assert_eq!(earlier.must("get color --value-only --user root:pw"), "red");
    assert!(write(&earlier, "put a b --user root:pw") > seen, "above every revision in the folder");
    let exact = Member::start(&["--memory", "--seed", &folder.path, "--seed-revision", "keep"]);
    assert_eq!(write(&exact, "put a b --user root:pw"), seen + 1);
}

#[test]
fn a_wrong_delete_is_undone_for_a_prefix_or_for_everything() {
    let folder = Folder::new();
    let member = folder.member(&["--level-delay", "0s"]);
    folder.reaches(1);
    let last = ["app/a", "app/b", "other"].map(|key| write(&member, &format!("put {key} old")))[2];
    let (before, path) = (folder.reaches(last), &folder.path);
    member.must("del --prefix app/");
    member.must("put other new");
    let newest = write(&member, "put later new");
    folder.reaches(newest);
    member.must(&format!("compact {newest}"));

    let preview = json(&member.run(&["snapshot", "restore", path, "--at", &before, "--dry-run", "--json"]));
    assert_eq!([&preview["added"], &preview["changed"], &preview["removed"]], [2, 1, 1]);
    assert_eq!(member.must("get app/ --prefix --count-only"), "0\n");
    member.must(&format!("snapshot restore {path} --at {before} --prefix app/"));
    assert_eq!(member.must("get app/ --prefix --count-only"), "2\n");
    assert_eq!(member.must("get other --value-only"), "new");

    let file = folder.beside("then.db");
    member.must(&format!("snapshot export {path} {file} --at {}", last - 1));
    let status = json(&output(&["snapshot", "status", &file, "--json"]));
    assert_eq!([&status["revision"], &status["total_key"]], [last - 1, 2]);
    let is_finished = std::fs::read(&file).unwrap().windows(18).any(|word| word == b"finishedCompactRev");
    assert!(is_finished, "without it, etcd 3.4 goes back to the revision of the last change");

    for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
        member.must(line);
    }
    let restored = member.run(&["snapshot", "restore", path, "--at", &before, "--yes", "--user", "root:pw"]);
    assert!(code(&restored) == 0 && stderr(&restored).contains("no authentication"), "{}", stderr(&restored));
    member.must("auth disable --user root:pw");
    assert_eq!((&*member.must("get other --value-only"), code(&member.run(&["get", "later"]))), ("old", 3));
    // The restore begins a new chain, which is no gap.
    let after = write(&member, "put after new");
    folder.reaches(after);
    assert_eq!(json(&output(&["snapshot", "status", path, "--json"]))["revision"], after);
    assert!(!member.must("events").contains("gap"));
}

#[test]
fn a_missing_damaged_or_foreign_upload_is_refused_by_name() {
    let (folder, other) = (Folder::new(), Folder::new());
    let (member, stranger) = (folder.member(&[]), other.member(&[]));
    folder.reaches(1);
    let times = [2, 3, 4].map(|_| folder.reaches(write(&member, "put a b")));
    other.reaches(write(&stranger, "put a c"));
    drop((member, stranger));
    let status = |more: &[&str]| output(&[&["snapshot", "status", &folder.path, "--json"], more].concat());
    let pieces = folder.pieces();
    let piece = pieces.iter().find(|piece| piece.to_str().unwrap().ends_with("-r2-r3.piece")).unwrap();
    let (name, sound) = (piece.file_name().unwrap().to_str().unwrap(), std::fs::read(piece).unwrap());
    let foreign = std::fs::read(other.pieces().last().unwrap()).unwrap();
    for (content, said) in
        [(Some(&sound[1..]), "damaged"), (Some(&foreign[..]), "foreign"), (None, "missing")]
    {
        content.map_or_else(|| std::fs::remove_file(piece), |bytes| std::fs::write(piece, bytes)).unwrap();
        let refused = status(&[]);
        let has_all = [said, &name[..12], &times[0]].iter().all(|word| stderr(&refused).contains(word));
        assert!(code(&refused) != 0 && has_all, "{}", stderr(&refused));
        assert_eq!(json(&status(&["--at", &times[0]]))["revision"], 2);
    }
    std::fs::write(piece, sound).unwrap();
    assert_eq!(json(&status(&[]))["revision"], 4);

    // A cluster that came up empty hides nothing.
    let id = json(&status(&[]))["cluster_id"].as_str().unwrap().to_owned();
    let data = folder.beside("data");
    std::fs::create_dir(&data).unwrap();
    assert_eq!(code(&output(&["bootstrap", "--yes", "--data-dir", &data])), 0);
    let empty = Member::start(&["--data-dir", &data, "--backup-to", &folder.path, "--backup-changes"]);
    folder.reaches(until("the new cluster is ahead", || Some(write(&empty, "put x y")).filter(|at| *at > 4)));
    let refused = status(&[]);
    assert_eq!(code(&refused), 1);
    assert!(
        stderr(&refused).contains("do not descend") && stderr(&refused).contains(&id),
        "{}",
        stderr(&refused)
    );
    assert!(refusal_of_seed(&["--seed", &folder.path, "--seed-may-be-empty"]).contains("do not descend"));
    empty.must(&format!("snapshot restore {} --from-cluster {id} --yes", folder.path));
    let after = write(&empty, "put after new");
    folder.reaches(after);
    assert_eq!(json(&status(&[]))["revision"], after, "now it descends from the first one");
}

/// Runs `snapshot status` on a folder. Returns its result, and the most memory that it was seen to take.
fn measured_status(folder: &Folder) -> (Output, u64) {
    let mut command = setstone(&["snapshot", "status", &folder.path, "--json"]);
    let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut most = 0;
    until("the command ends", || {
        most = most.max(harness::usage::peak(process.id()).unwrap_or(0));
        process.try_wait().unwrap()
    });
    (process.wait_with_output().unwrap(), most)
}

#[test]
fn the_memory_for_a_piece_does_not_depend_on_its_size() {
    const ALLOWED: u64 = 128 << 20;
    let folder = Folder::new();
    let member = folder.member(&[]);
    folder.reaches(1);
    folder.reaches(write(&member, "put a b"));
    drop(member);
    let piece = folder.pieces().pop().unwrap();
    let sound = std::fs::read(&piece).unwrap();
    let extend = |fields: &[u8]| {
        let body = [&sound[..sound.len() - 4], fields].concat();
        std::fs::write(&piece, [&body[..], &setstone_types::crc::crc32c(&body).to_le_bytes()].concat())
            .unwrap();
    };
    let check = |is_sound: bool| {
        let (done, memory) = measured_status(&folder);
        assert!(memory < ALLOWED, "{} MiB: {}", memory >> 20, stderr(&done));
        assert_eq!((code(&done) == 0, stderr(&done).contains("damaged")), (is_sound, !is_sound));
        done
    };

    std::fs::File::options().write(true).open(&piece).unwrap().set_len(512 << 20).unwrap();
    check(false);
    // Empty changes.
    extend(&[5 << 3 | 2, 0].repeat(2 << 20));
    check(false);
    // One large revision, as a deletion of all keys is.
    let mut fields = Vec::new();
    for sub in 1..=160 {
        let (key, value) = (format!("key-{sub}").into(), vec![7; 1 << 20].into());
        let change =
            Change { revision: 2, sub, create_revision: 2, version: 1, key, value, ..Change::default() };
        prost::encoding::message::encode(5, &change, &mut fields);
    }
    extend(&fields);
    assert_eq!(json(&check(true))["total_key"], 161);
}

#[test]
fn an_unreadable_newest_backup_is_not_skipped_and_every_seed_makes_the_revision_jump() {
    let folder = Folder::new();
    let member = Member::start(&["--memory"]);
    write(&member, "put a b");
    let name = |day, revision| {
        format!("{}/setstone-000000000000000a-202601{day}T060000Z-r{revision}-m0.snapshot", folder.path)
    };
    member.must(&format!("snapshot save {}", name(30, 2)));
    std::fs::write(name(31, 5_000_000_000_i64), "rubbish").unwrap();
    assert!(refusal_of_seed(&["--seed", &folder.path]).contains(&name(31, 5_000_000_000)));
    let seeded = Member::start(&["--memory", "--seed", &name(30, 2)]);
    assert!(write(&seeded, "put c d") > 5_000_000_000);

    let by_hand = Folder::new();
    member.must(&format!("snapshot save {}/monday.db", by_hand.path));
    let kept = Member::start(&["--memory", "--seed", &by_hand.path, "--seed-revision", "keep"]);
    assert_eq!(write(&kept, "put c d"), 3);
    for seed in [by_hand.path.clone(), format!("{}/monday.db", by_hand.path)] {
        assert!(write(&Member::start(&["--memory", "--seed", &seed]), "put c d") > 1_000_000_000);
    }
}

#[test]
fn after_a_rollback_of_the_volume_both_histories_stay_until_one_is_abandoned() {
    let folder = Folder::new();
    let (data, copy, peer) =
        (folder.beside("data"), folder.beside("copy"), format!("http://{}", free_address()));
    let start = |more: &[&str]| {
        let [client, admin] = harness::ports::free_addresses();
        let (url, metrics) = (format!("http://{client}"), format!("http://{admin}"));
        let mut etcd = setstone(&["etcd", "--data-dir", &data, "--listen-peer-urls", &peer]);
        etcd.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]).args(more);
        let process = Process::start(etcd.args(["--listen-metrics-urls", &metrics]));
        let member = Member::from(harness::Member { process, client, admin });
        until("it serves", || (code(&member.run(&["get", "a", "--count-only"])) == 0).then_some(()));
        member
    };
    let uploads = ["--backup-to", &folder.path, "--backup-changes"];
    let newest = || Member::start(&["--memory", "--seed", &folder.path]).must("get a --value-only");
    write(&start(&[]), "put a 1");
    assert!(Command::new("cp").args(["-a", &data, &copy]).status().unwrap().success());
    let member = start(&uploads);
    folder.reaches(write(&member, "put a lost"));
    drop(member);

    // The other history reaches the same revision while nothing is uploaded.
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    write(&start(&[]), "put a other");
    let member = start(&uploads);
    let last = write(&member, "put b 1");
    folder.reaches(last);
    let list = json(&output(&["snapshot", "list", &folder.path, "--json"]));
    assert!(refusal_of_seed(&["--seed", &folder.path]).contains("do not descend"));
    // The list is ordered by time, and the time of a full backup is up to a second later than its content.
    let all = list["reachable"].as_array().unwrap();
    let other = all.iter().find(|reach| reach["to_revision"] == last).unwrap();
    let lost = all.iter().find(|reach| reach["history"] != other["history"]);
    let lost = lost.unwrap()["history"].as_str().unwrap();
    let chosen = Member::start(&["--memory", "--seed", &folder.path, "--seed-cluster", lost]);
    assert_eq!(chosen.must("get a --value-only"), "lost");
    member.must(&format!("snapshot abandon {} {lost}", folder.path));
    assert_eq!(newest(), "other");
}
