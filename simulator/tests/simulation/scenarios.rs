//! Each scenario passes, and fails with the listed complaint if a flaw is planted. `.ci/planted` builds a simulator that
//! has all flaws.

use super::simulate;

/// Runs scenarios with the seeds of `SCENARIO_SEEDS`, or with seed 0. Returns the table of results.
fn table(flag: &str) -> String {
    let jobs = std::thread::available_parallelism().unwrap().to_string();
    let seeds = std::env::var("SCENARIO_SEEDS").unwrap_or_else(|_| "0..1".into());
    let output = simulate(&[flag, "--jobs", &jobs, "--seeds", &seeds]);
    let table = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{table}{}", String::from_utf8_lossy(&output.stderr));
    table
}

#[test]
fn every_scenario_passes() {
    assert!(table("--scenarios").contains("| `clients_stay_with_a_deposed_leader` |"));
}

/// Whether candidates stay in step depends on small differences in timing, so one seed is not enough.
#[test]
fn votes_do_not_split_again_and_again() {
    let output = simulate(&["--scenario", "an_election_needs_the_slow_voter", "--seeds", "1..7"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
#[ignore = "weekly planted"]
fn every_flaw_causes_its_complaint() {
    let table = table("--bugs");
    for patch in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/planted")).unwrap() {
        let flaw = patch.unwrap().file_name().into_string().unwrap().replace(".patch", "");
        assert!(flaw == "_base" || table.contains(&format!("| `{flaw}` |")), "{flaw} is not in\n{table}");
    }
}

#[test]
fn a_bug_without_a_seed_runs_in_its_scenario() {
    let output = simulate(&["--bug", "NoReadIndex"]);
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.starts_with("seed 0\nscenario one_disk_after_another_hangs\n"), "{text}");
    assert!(text.contains("\nSTALE: "), "{text}");
}

#[test]
fn the_history_is_read_although_every_member_is_late() {
    let output = simulate(&["--scenario", "every_member_is_late_for_the_audit"]);
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && text.contains("clusters-in-which-every-member-was-late=1"), "{text}");
}

#[test]
fn a_retired_cure_is_refused_with_the_name_of_its_test() {
    let output = simulate(&["--seed", "0", "--revert", "LateAnswers"]);
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && text.contains("cargo test late_answers_to_an_earlier"), "{text}");
}
