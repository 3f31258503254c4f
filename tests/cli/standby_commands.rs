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

fn probe(member: &Member) -> u16 {
    block_on(harness::web::get(member.process.client, "/primary")).status
}

#[test]
fn the_commands_that_end_a_drill_do_nothing_in_the_wrong_region() {
    let (east, west) = pair();
    west.must("standby promote --drill --yes");
    east.must("put order paid");
    assert_eq!([probe(&east), probe(&west)], [200, 503]);
    for line in ["demote", "reload --yes"] {
        assert_fails(&standby(&east, Some(&west), line), 1, "is open for a drill");
    }
    for line in ["promote --force --yes", "promote --force --dry-run"] {
        assert_fails(&standby(&west, Some(&east), line), 1, "its source still accepts writes");
    }
    for line in ["demote", "reload --yes"] {
        assert_eq!(code(&standby(&west, Some(&east), line)), 0);
    }
    assert_eq!(west.must("get order --serializable --value-only"), "paid");
}

#[test]
fn a_drill_becomes_a_failover_only_with_consent() {
    let (east, west) = pair();
    west.must("standby promote --drill --yes");
    let force = format!("standby promote --force --timeout 1s --from {}", crate::free_address());
    assert_fails(&west.run(&force.split(' ').collect::<Vec<_>>()), 2, "it keeps the test data");
    assert_eq!(probe(&west), 503);
    west.must(&format!("{force} --yes"));
    let mut copier = Process::start(&mut command(&east, Some(&west), "follow"));
    block_on(copier.says("has replaced this cluster in a failover"));
    assert_eq!([probe(&east), probe(&west)], [503, 200]);
}

#[test]
fn commands_that_show_keys_work_at_a_standby_and_say_that_they_may_be_old() {
    let (east, west) = pair();
    east.must("bench put --keep --sequential --key-prefix many/ --key-space 100 --total 100");
    assert_eq!(code(&standby(&west, Some(&east), "reload --yes")), 0);
    for line in ["ls", "ls many/", "export ", "export many/", "export a --rev 2"] {
        let [current, old] = [&east, &west].map(|at| at.run(&line.split(' ').collect::<Vec<_>>()));
        assert_eq!((code(&old), stdout(&old)), (0, stdout(&current)), "{line}");
        let notes = [&current, &old].map(|output| stderr(output).matches("reads are serializable").count());
        assert_eq!(notes, [0, 1], "{line}");
    }
    let history = west.run(&["history", "a"]);
    assert!(stdout(&history).contains("2  unknown  created"), "{history:?}");
    assert!(stderr(&history).contains("reads are serializable"), "{history:?}");
    assert_fails(&west.run(&["export", "a", "--at", "1s ago"]), 1, "a standby keeps no times");
    let refused = west.run(&["get", "a"]);
    assert_fails(&refused, 1, "--serializable");
    assert!(!stderr(&refused).contains("--cut-over"), "{refused:?}");
    for line in ["get a --serializable", "get --prefix  --count-only", "du", "endpoint health", "status"] {
        west.must(line);
    }
    assert_eq!(code(&standby(&west, Some(&east), "promote")), 0);
    assert_fails(&east.run(&["ls"]), 1, "was demoted");
}

#[test]
fn a_standby_that_reports_a_lag_replaces_a_backup_only_if_that_is_allowed() {
    // Without a copier, the lag is unknown.
    let (west, folder) =
        (Member::start(&["--memory", "--initial-role", "standby"]), tempfile::tempdir().unwrap());
    let file = folder.path().join("backup.db").display().to_string();
    std::fs::write(&file, "newer").unwrap();
    assert_fails(
        &west.run(&["snapshot", "save", &file]),
        1,
        "Save from the primary, or add --allow-unconfirmed",
    );
    assert_eq!(std::fs::read(&file).unwrap(), b"newer");
    let saved = west.run(&["snapshot", "save", &file, "--allow-unconfirmed", "--json"]);
    let said: Value = serde_json::from_slice(&saved.stdout).unwrap();
    assert!(said["confirmed"] == false && stderr(&saved).contains("has no source yet"), "{saved:?}");
}

#[test]
fn the_check_of_a_backup_works_at_a_standby() {
    let ((_east, west), folder) = (pair(), tempfile::tempdir().unwrap());
    let file = folder.path().join("backup.db").display().to_string();
    west.must(&format!("snapshot save {file} --allow-unconfirmed"));
    let checked = west.run(&["snapshot", "status", &file, "--compare"]);
    assert!(stderr(&checked).contains("the same keys at revision 3"), "{checked:?}");
}

#[test]
fn a_flag_allows_stale_reads() {
    for (flags, exit_code) in [(&[][..], 1), (&["--allow-stale-reads"], 3)] {
        let west = Member::start(&[&["--memory", "--initial-role", "standby"], flags].concat());
        assert_eq!(code(&west.run(&["get", "a"])), exit_code);
    }
}

#[test]
#[ignore = "slow: needs xz"]
fn nothing_is_recorded_or_refused_below_level_6() {
    let root = tempfile::tempdir().unwrap();
    let at_level_5 = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/releases/270e614/volume.tar.xz");
    harness::command::succeeds(harness::command::command("tar", &["-xf", at_level_5, "-C"]).arg(root.path()));
    let volume = root.path().join("volume").display().to_string();
    let west = Member::start(&["--level-delay=1h", "--data-dir", &volume]);
    west.must("auth disable --user root:secret");
    let east = Member::start(&["--memory"]);
    east.must("put a 1");
    for (flag, note) in
        [("--drill", "the drill is not recorded"), ("--force", "the failover is not recorded")]
    {
        assert_eq!(code(&standby(&west, Some(&east), "demote")), 0);
        assert_eq!(code(&standby(&west, Some(&east), "reload --yes")), 0);
        assert_eq!(west.must("get a --value-only"), "1");
        let opened = standby(&west, None, &format!("promote {flag} --yes"));
        assert!(code(&opened) == 0 && stderr(&opened).contains(note), "{opened:?}");
        assert_eq!(probe(&west), 200);
    }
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
        "demotes it as soon as it reaches this cluster. Confirm it with --yes",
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
    assert_eq!(east.must("get missed --count-only --serializable").trim(), "0");

    // A drill, after which the other cluster's promotion is the older one.
    assert_eq!(code(&standby(&east, None, "promote --drill --yes")), 0);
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
    assert_eq!(west.must("get a --value-only --serializable"), "1");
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

#[test]
fn a_source_that_disagrees_about_tls_does_not_count_as_lost() {
    let (source, standby) =
        (Member::start(&["--memory"]), Member::start(&["--memory", "--initial-role=standby"]));
    let mut secure = harness::Member::spawn(&mut serve(&["--memory", "--auto-tls"]));
    block_on(secure.serves());
    standby.must(&format!("standby reload --yes --from {}", source.endpoint));
    let secure = secure.client.to_string();
    let failover =
        standby.line(&format!("standby promote --force --yes --timeout 2s --from https://{secure}"));
    assert_fails(&failover, 1, "the source answers, and may accept writes");
    standby.must("standby promote --drill --yes");
    let force =
        |from: &str| standby.line(&format!("standby promote --force --dry-run --timeout 2s --from {from}"));
    for from in [&format!("https://{secure}"), &secure, &format!("https://{}", source.endpoint)] {
        assert_fails(&force(from), 1, "may accept writes");
    }
    assert!(stdout(&force(&free_address())).contains("The source counts as gone"));
}
