//! The times of revisions: `history`, and `--at` without a backup.

use serde_json::Value;

use super::*;

const ANN: &str = "--user ann:s3cret";

/// Returns the changes of `/ann/` as its owner sees them.
fn changes(member: &Member, more: &str) -> Vec<Value> {
    let found = member.line(&format!("history --prefix /ann/ --json {ANN}{more}"));
    serde_json::from_slice::<Value>(&found.stdout).unwrap()["revisions"].as_array().unwrap().clone()
}

/// Writes `/ann/a` and `/ann/b`. Returns a time after that, and before the second of the next write.
fn write_and_let_the_second_pass(member: &Member) -> String {
    for line in ["put /ann/a good", "put /ann/b good"] {
        member.must(&format!("{line} {ANN}"));
    }
    let time = || {
        member.must("put /bob/tick 1 --user root:pw");
        let all = json(&member.line("history /bob/tick --last 1 --json --user root:pw"));
        all["revisions"][0]["time"].as_str().unwrap().to_owned()
    };
    let first = time();
    harness::blocking::until("the next second", || Some(time()).filter(|now| *now != first))
}

#[test]
fn a_user_sees_and_undoes_the_changes_of_its_prefix_by_their_time() {
    let member = Member::start(&["--memory", "--bcrypt-cost", "4"]);
    member.add_ann();
    let then = write_and_let_the_second_pass(&member);
    for line in ["put /ann/a bad", "del /ann/b", "put /ann/c bad"] {
        member.must(&format!("{line} {ANN}"));
    }
    let listed = |more: &str| -> Vec<String> {
        let text = |change: &Value, field: &str| change[field].as_str().unwrap().to_owned();
        changes(&member, more)
            .iter()
            .map(|one| format!("{} {}", text(one, "change"), text(one, "key")))
            .collect()
    };
    assert_eq!(listed(&format!(" --since {then}")), ["changed /ann/a", "deleted /ann/b", "created /ann/c"]);
    assert_eq!((listed(" --since 1h").len(), listed("").len()), (5, 5));
    let time = changes(&member, "")[4]["time"].as_str().unwrap().to_owned();
    let table = member.must(&format!("history --prefix /ann/ {ANN}"));
    assert!(table.lines().last().unwrap().contains(&format!("{time}  created")), "{table}");
    assert!(
        member.must(&format!("history --prefix /ann/ --diff --since {then} {ANN}")).contains("-good\n+bad\n")
    );

    assert_eq!(member.must(&format!("get /ann/a --value-only --at {then} {ANN}")), "good");
    assert_eq!(member.must(&format!("export /ann/ --at {then} {ANN}")).matches("good").count(), 2);
    member.must(&format!("snapshot restore --at {then} --prefix /ann/ --overwrite --prune --yes {ANN}"));
    assert_eq!(member.must(&format!("get --prefix /ann/ --value-only {ANN}")), "good\ngood\n");

    for (line, text) in [
        (format!("get /bob/tick --at {then}"), "permission denied"),
        ("history --prefix /bob/".to_owned(), "permission denied"),
        ("get /ann/a --at 2020-01-01T00:00:00Z".to_owned(), "its times begin with"),
        ("history /ann/a --since 2999-01-01T00:00:00Z".to_owned(), "clock shows only"),
        ("export /ann/ --at 2999-01-01T00:00:00Z".to_owned(), "clock shows only"),
    ] {
        let failed = member.line(&format!("{line} {ANN}"));
        let said = String::from_utf8_lossy(&failed.stderr);
        assert!(code(&failed) == 1 && said.contains(text), "{line}: {said}");
    }
}

/// `history` asks for progress more often than the member needs to read these previous values.
#[test]
#[ignore = "slow"]
fn requests_on_a_watch_stream_do_not_starve_a_large_deletion() {
    let (member, folder) = (Member::start(&["--memory"]), tempfile::tempdir().unwrap());
    let line = |key| format!(r#"{{"key":"/o/{key}","value":"{}"}}"#, "v".repeat(3_000));
    let file = folder.path().join("keys.jsonl");
    std::fs::write(&file, (0..4_000).map(line).collect::<Vec<_>>().join("\n")).unwrap();
    member.must(&format!("import {}", file.display()));
    let revision = json(&member.line("del --prefix /o/ --json"))["header"]["revision"].take();
    let shown = member.must(&format!("history --prefix /o/ --diff --since {revision} --timeout 60s"));
    assert_eq!(shown.matches(": deleted /o/").count(), 4_000);
}
