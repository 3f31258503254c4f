//! One status on both ports, its problems, and `status --check`.

use serde_json::{Value, json};

use super::*;

/// Returns the exit code of `status --check`, and the codes of the first member's problems.
fn check(arguments: &[&str]) -> (i32, Value) {
    let done = output(&[&["status", "--check", "--json"], arguments].concat());
    let document: Value = serde_json::from_slice(&done.stdout).unwrap();
    (code(&done), document[0]["problems"].as_array().unwrap().iter().map(|one| one["code"].clone()).collect())
}

fn until_check(arguments: &[&str], exit: i32, codes: &[&str]) {
    retry(PATIENCE, || match check(arguments) {
        found if found == (exit, json!(codes)) => Ok(()),
        found => Err(format!("{arguments:?}: {found:?}")),
    });
}

#[test]
fn a_problem_shows_on_both_ports_in_the_gauge_and_for_the_page_until_it_ends() {
    let root = tempfile::tempdir().unwrap();
    let folder = root.path().join("secret-folder");
    std::fs::write(&folder, "no folder").unwrap();
    let data = root.path().join("data").display().to_string();
    std::fs::create_dir(&data).unwrap();
    assert_eq!(code(&output(&["bootstrap", "--yes", "--data-dir", &data])), 0);
    let member =
        Member::start(&["--data-dir", &data, "--bcrypt-cost", "4", "--backup-to", folder.to_str().unwrap()]);
    let gauge = || member.process.metric(r#"setstone_problems{code="backups_fail",severity="warning"}"#);
    let ports = [["--admin", &member.admin], ["--endpoints", &member.endpoint]];
    for port in &ports {
        until_check(port, 1, &["backups_fail"]);
        let plain = output(&[&["status"], &port[..]].concat());
        assert!(
            code(&plain) == 0 && stdout(&plain).starts_with("warning backups_fail (setstone-0)"),
            "{plain:?}"
        );
        until("the time of the next try", || {
            stdout(&output(&[&["status"], &port[..]].concat())).contains("next try 2").then_some(())
        });
    }
    for (codes, exit) in [("backup_unusable,backups_fail", 0), ("backup_unusable", 1)] {
        assert_eq!(check(&["--admin", &member.admin, "--accept", codes]).0, exit);
    }
    // Measurements may change between the two calls.
    let status = until("both ports have the same status", || {
        let status = member.process.http("/status").json();
        (json(&member.run(&["status", "--json"]))[0]["status"] == status).then_some(status)
    });
    assert!(status["problems"][0]["text"].as_str().unwrap().contains("secret-folder"), "{status}");
    assert_eq!(member.process.http("/pods").json()["problems"][0]["code"], "backups_fail");
    assert_eq!(gauge(), 1.0);

    for line in ["user add root:pw", "user grant-role root root", "user add ann:pw", "auth enable"] {
        member.must(line);
    }
    assert!(member.must("status --json --user root:pw").contains("secret-folder"));
    assert!(!member.must("status --json --user ann:pw").contains("secret-folder"));
    assert_eq!(check(&["--endpoints", &member.endpoint, "--user", "ann:pw"]), (1, json!(["incomplete"])));
    assert_eq!(check(&ports[1]), (1, json!(["no_answer"])));
    member.must("auth disable --user root:pw");

    std::fs::remove_file(&folder).unwrap();
    std::fs::create_dir(&folder).unwrap();
    until("the failure ends", || (gauge() == 0.0).then_some(()));
}

#[test]
fn a_check_passes_only_while_all_is_known_and_well() {
    let member = Member::start(&["--memory"]);
    until_check(&["--admin", &member.admin], 0, &[]);
    assert_eq!(check(&["--endpoints", &member.endpoint]), (0, json!([])));
    assert_eq!(check(&["--endpoints", &free_address(), "--timeout", "300ms"]), (1, json!(["no_answer"])));
}
