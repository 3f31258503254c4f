//! Backups from the data directory of a stopped member.

use std::path::PathBuf;

use harness::files::contents;

use super::*;

const KEYS: usize = 12;

fn value(key: usize) -> String {
    format!("<value of k{key:02}>{}", ".".repeat(3_000))
}

fn start(data: &Path, more: &[&str]) -> Member {
    // The tests find values in the files.
    let flags = ["--data-dir", data.to_str().unwrap(), "--level-delay", "0s", "--compression", "off"];
    Member::start(&[&flags, more].concat())
}

fn fill(member: &Member) {
    for key in 0..KEYS {
        assert_eq!(code(&member.run(&["put", &format!("k{key:02}"), &value(key)])), 0);
    }
}

/// Changes every copy of the value of a key below a directory, in place. `damage` gets the bytes around the value.
fn damage(directory: &Path, key: usize, damage: impl Fn(&mut [u8])) {
    use std::os::unix::fs::FileExt as _;
    let (marker, mut count) = (format!("<value of k{key:02}>"), 0);
    // All files are read first, because two names may share one.
    for (path, mut bytes) in contents(directory) {
        let places = bytes.windows(marker.len()).enumerate().filter(|(_, found)| *found == marker.as_bytes());
        for at in places.map(|(at, _)| at.saturating_sub(36)).collect::<Vec<_>>() {
            damage(&mut bytes[at..at + 100]);
            let file = std::fs::File::options().write(true).open(directory.join(&path)).unwrap();
            file.write_all_at(&bytes[at..at + 100], at as u64).unwrap();
            count += 1;
        }
    }
    assert!(count > 0, "{} does not hold the value", directory.display());
}

fn flip(around: &mut [u8]) {
    around[90] ^= 1;
}

/// Saves a backup beside the data directory, and checks that this changes nothing in it.
fn save(data: &Path, more: &[&str]) -> (Output, PathBuf) {
    let (before, file) = (contents(data), data.with_extension("db"));
    let _ = std::fs::remove_file(&file);
    let arguments = ["snapshot", "save", "--data-dir", data.to_str().unwrap(), file.to_str().unwrap()];
    let saved = output(&[&arguments, more].concat());
    assert!(contents(data) == before, "the directory was changed");
    assert_eq!(file.exists(), code(&saved) == 0, "{}", stderr(&saved));
    (saved, file)
}

/// Starts a cluster from a backup, and returns the keys that it lacks. All others must have their values.
fn missing(backup: &Path) -> Vec<usize> {
    let member = Member::start(&["--memory", "--seed", backup.to_str().unwrap()]);
    let lacks = |key: &usize| {
        let found = member.run(&["get", &format!("k{key:02}"), "--value-only"]);
        assert!(code(&found) == 3 || stdout(&found).trim_end() == value(*key), "{key}: {}", stderr(&found));
        code(&found) == 3
    };
    (0..KEYS).filter(lacks).collect()
}

#[test]
fn the_directory_of_a_killed_member_gives_all_that_was_acknowledged() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let member = start(&data, &[]);
    fill(&member);
    let arguments = ["snapshot", "save", "--data-dir", data.to_str().unwrap(), "/dev/null"];
    assert_eq!(code(&output(&arguments)), 11, "the member runs");
    drop(member);
    let (saved, file) = save(&data, &[]);
    assert_eq!(code(&saved), 0, "{}", stderr(&saved));
    assert_eq!(missing(&file), [0; 0]);
    // The log holds everything, so the state is not needed.
    std::fs::remove_dir_all(data.join("state/pages")).unwrap();
    let (saved, file) = save(&data, &["--salvage", "--json"]);
    assert!(stdout(&saved).contains("\"complete\":true"), "{}", stdout(&saved));
    assert_eq!(missing(&file), [0; 0]);
}

#[test]
fn a_snapshot_and_the_log_stand_in_for_the_state() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let member = start(&data, &[]);
    fill(&member);
    let online = directory.path().join("online.db");
    assert_eq!(code(&member.run(&["snapshot", "save", online.to_str().unwrap()])), 0);
    member.stop();
    // A seed is in the snapshot alone.
    let seeded = directory.path().join("seeded");
    let member = start(&seeded, &["--seed", online.to_str().unwrap()]);
    assert_eq!(code(&member.run(&["del", "k03"])), 0);
    member.stop();
    std::fs::remove_dir_all(seeded.join("state")).unwrap();
    let (saved, file) = save(&seeded, &[]);
    assert_eq!(code(&saved), 0, "{}", stderr(&saved));
    assert_eq!(missing(&file), [3]);
    std::fs::remove_dir_all(seeded.join("snapshots")).unwrap();
    for more in [&[][..], &["--salvage"]] {
        assert_eq!(code(&save(&seeded, more).0), 12, "the log alone is not the content");
    }
}

#[test]
fn a_salvage_names_what_it_could_not_save() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let member = start(&data, &[]);
    assert_eq!(code(&member.run(&["put", "k04", "an older value"])), 0);
    fill(&member);
    member.stop();
    damage(&data, 4, flip);
    let (refused, _) = save(&data, &[]);
    assert_fails(&refused, 12, "--salvage");
    let (saved, file) = save(&data, &["--salvage"]);
    let said = stdout(&saved);
    assert!(said.contains("NOT complete") && said.ends_with("could not be saved:\n  k04\n"), "{said}");
    assert!(said.contains("newest writes may be missing") && !said.contains("names cannot"), "{said}");
    assert_eq!(missing(&file), [4]);

    damage(&data.join("state"), 7, |around| around.fill(0));
    let (saved, file) = save(&data, &["--salvage", "--json"]);
    let loss = &serde_json::from_str::<serde_json::Value>(stdout(&saved)).unwrap()["loss"];
    assert_eq!((&loss["keys"], &loss["unnamed_keys"]), (&serde_json::json!([{ "key": "k04" }]), &1.into()));
    assert_eq!(loss["damaged_revisions"].as_array().unwrap().len(), 2);
    assert_eq!(missing(&file), [4, 7]);
}

#[test]
fn what_is_no_data_directory_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let nowhere = output(&["snapshot", "save", "--data-dir", data.to_str().unwrap(), "/dev/null"]);
    assert!(code(&nowhere) == 1 && !data.exists(), "{}", stderr(&nowhere));
    std::fs::create_dir(&data).unwrap();
    assert_eq!(code(&save(&data, &[]).0), 1);
    assert_eq!(code(&save(&data, &["--salvage"]).0), 12);
    assert_eq!(code(&output(&["snapshot", "save", "--salvage", "/dev/null"])), 2);
}
