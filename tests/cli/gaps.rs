//! Stores in which 0.4.0 has used up a revision for a range that it did not delete.

use super::standby::release_with_notes;
use super::*;

#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_a_store_with_a_gap_in_its_history_opens_whole() {
    let root = tempfile::tempdir().unwrap();
    let release = release_with_notes(root.path());
    for is_at_the_end in [false, true] {
        let data = root.path().join(is_at_the_end.to_string()).display().to_string();
        let old = Member::start_as(&mut harness::command::command(
            &*release,
            &["serve", "--exit-with-stdin", "--data-dir", &data],
        ));
        old.must("bench put --keep --sequential --clients 1 --key-prefix job/a --key-space 512 --total 512");
        for line in [
            "put job/b kept",
            "del --prefix job/a",
            "put z last",
            "compact 516 --physical",
            "del --prefix job/",
        ] {
            old.must(line);
        }
        if !is_at_the_end {
            old.must("put z later");
        }
        assert_eq!(old.must("get job/b --value-only"), "kept", "the release has deleted the range");
        let before = old.must("get --prefix  --count-only");
        old.must(&format!("snapshot save {data}.db"));
        old.stop();
        // The second start rebuilds the state from the snapshot.
        for _ in 0..2 {
            let new = Member::start(&["--data-dir", &data]);
            assert_eq!(new.must("get --prefix  --count-only"), before);
            new.stop();
            std::fs::remove_dir_all(format!("{data}/state")).unwrap();
        }
    }
}
