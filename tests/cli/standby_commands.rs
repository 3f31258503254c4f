//! `setstone standby`: what its commands print, and what they ask before they give up data.

use serde_json::{Value, json};

use super::*;

fn command(at: &Member, from: Option<&Member>, line: &str) -> Command {
    let mut command = setstone(&["--endpoints", &at.endpoint, "standby"]);
    command.args(line.split(' ')).args(from.map(|from| format!("--from={}", from.endpoint)));
    command
}

fn standby(at: &Member, from: Option<&Member>, line: &str) -> Output {
    run(&mut command(at, from, line))
}

/// Returns a primary with two keys, and a standby that has them.
fn pair() -> (Member, Member) {
    let [east, west] =
        ["primary", "standby"].map(|role| Member::start(&["--memory", "--initial-role", role]));
    east.must("put a 1");
    east.must("put b 2");
    let mut copier = Process::start(&mut command(&west, Some(&east), "follow --json"));
    block_on(copier.until("it has caught up", |copier| copier.stdout().contains("0 behind")));
    copier.signal(Signal::TERM);
    assert_eq!(block_on(copier.exit_code()), 0);
    let lines: Vec<Value> = copier.stdout().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines.iter().any(|line| line["source_revision"] == 3 && line["behind"] == 0), "{lines:?}");
    assert!(!copier.stdout().contains("the etcd"), "{lines:?}");
    (east, west)
}

#[test]
fn a_switchover_asks_nothing_and_its_dry_run_changes_nothing() {
    let (east, west) = pair();
    assert!(stdout(&standby(&west, Some(&east), "promote --dry-run")).contains("A promotion has all"));
    assert_fails(&standby(&east, Some(&west), "promote --dry-run"), 1, "follows no other store");
    east.must("put c 3");
    for (to, from) in [(&west, &east), (&east, &west)] {
        assert_eq!(json(&standby(to, Some(from), "promote --json")), json!({ "revision": 4 }));
        assert_fails(&from.run(&["put", "late", "1"]), 1, "was demoted");
    }
}

#[test]
fn the_probe_gives_one_verdict_for_all_methods_of_load_balancers() {
    let (east, west) = pair();
    let ask =
        |member: &Member, line: &str| block_on(harness::web::ask(member.process.client, line, "")).status;
    for method in ["GET", "HEAD", "OPTIONS"] {
        let probe = format!("{method} /primary");
        assert_eq!([ask(&east, &probe), ask(&west, &probe)], [200, 503], "{method}");
        assert_eq!(ask(&west, &format!("{probe}/")), 404, "{method}");
    }
    let others = ["POST /primary", "HEAD /readyz", "OPTIONS /readyz"];
    assert_eq!(others.map(|line| ask(&west, line)), [405, 405, 200]);
}

#[test]
fn a_drill_leaves_a_named_source_open_and_refuses_a_primary() {
    let (east, west) = pair();
    let drill = |at: &Member, source: &Member, flags: &str| {
        run(command(at, None, &format!("promote --drill{flags}")).env("SETSTONE_FROM", &source.endpoint))
    };
    assert_fails(&drill(&east, &west, " --yes"), 1, "is a primary");
    assert_fails(&drill(&west, &east, ""), 2, "Confirm it with --yes");
    assert_eq!(json(&drill(&west, &east, " --dry-run --json"))["last_revision"], 3);
    assert_fails(&west.run(&["put", "early", "1"]), 1, "follows another one");
    assert!(stdout(&drill(&west, &east, " --yes")).contains("its revision has jumped"));
    west.must("put drill 1");
    east.must("put real 1");
    assert_fails(&drill(&west, &east, " --yes"), 1, "is a primary");
}

#[test]
fn force_and_the_way_back_say_what_they_give_up() {
    let (east, west) = pair();
    east.must("put missed 3");
    let loss = json(&standby(&west, Some(&east), "promote --force --dry-run --json"));
    assert_eq!([&loss["last_revision"], &loss["source_revision"]], [3, 4]);
    assert_fails(&standby(&west, Some(&east), "promote --force"), 2, "still accepts writes");
    assert_fails(
        &standby(&west, None, "promote --force"),
        2,
        "does not close the source. Confirm it with --yes",
    );
    assert_fails(&west.run(&["put", "early", "1"]), 1, "follows another one");
    let forced = json(&standby(&west, None, "promote --force --yes --json"));
    let repeated = standby(&west, None, "promote --force --json --from-password unused");
    assert_eq!(json(&repeated), forced, "a repetition loses nothing");
    assert!(stderr(&repeated).contains("a primary already"), "{repeated:?}");

    assert_fails(&standby(&east, Some(&west), "reload --yes"), 1, "`setstone standby demote`");
    assert_eq!(json(&standby(&east, Some(&west), "demote --json")), json!({ "revision": 4 }));
    let loss = json(&standby(&east, Some(&west), "reload --dry-run --yes --json"));
    assert_eq!([&loss["keys"], &loss["source_keys"], &loss["own_revisions"]], [3, 2, 1]);
    let reloaded = standby(&east, Some(&west), "reload --yes");
    assert!(
        stderr(&reloaded).contains("The source lacks at least 1 revision of this cluster"),
        "{reloaded:?}"
    );
    assert_eq!(east.must("get missed --count-only").trim(), "0");

    // A drill, after which the other cluster's promotion is the older one.
    assert_eq!(code(&standby(&east, None, "promote --force --yes")), 0);
    east.must("put drill 1");
    east.must("put drill 2");
    assert_eq!(code(&standby(&east, Some(&west), "demote")), 0);
    assert_fails(&standby(&east, Some(&west), "reload"), 2, "lacks at least 2 revisions");
}

#[test]
fn an_empty_source_replaces_the_last_copy_only_with_consent() {
    let ((_, west), empty) = (pair(), Member::start(&["--memory"]));
    let loss = "2 keys at revision 3. Its source has 0 keys at revision 1";
    assert_fails(&standby(&west, Some(&empty), "reload"), 2, loss);
    assert_eq!(west.must("get a --value-only"), "1");
}

#[test]
fn a_standby_is_offered_no_flag_of_a_move() {
    let (east, west) = pair();
    let status = west.must("status");
    assert!(status.contains("standby promote"), "{status}");
    for text in [status, stderr(&west.run(&["put", "a", "2"])).to_owned()] {
        assert!(!text.contains("--abort") && !text.contains("--cut-over"), "{text}");
    }
    let refused = west.run(&["migrate", "--cut-over", "--from", &east.endpoint]);
    assert!(code(&refused) == 1 && !stderr(&refused).contains("--abort"), "{refused:?}");
}
