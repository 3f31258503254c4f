//! A standby: it follows, keeps its data when its source has lost some, and is promoted.

use serde_json::{Value, json};

use super::link::Link;
use super::*;

/// A standby, and the process that makes it follow whatever is behind the link.
struct Standby {
    member: Member,
    link: Link,
    follower: Process,
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn follower(member: &Member, link: &Link, more: &[&str]) -> Process {
    let arguments = ["migrate", "--standby", "--from", &link.address, "--endpoints", &member.endpoint];
    Process::start(setstone(&arguments).args(more))
}

impl Standby {
    fn start(source: Option<&Member>, settings: &[&str], more: &[&str]) -> Self {
        let (member, link) = (Member::start(settings), Link::start(Duration::ZERO));
        link.lead_to(source.map(|source| &*source.endpoint));
        Self { follower: follower(&member, &link, more), member, link }
    }

    fn migrate(&self, flags: &str) -> Output {
        self.member.run(&words(&format!("migrate --from {} {flags}", self.link.address)))
    }

    fn lag(&self) -> Value {
        json(&output(&["status", "--json", "--admin", &self.member.admin]))[0]["lag"].clone()
    }

    /// Waits until `get` with these arguments prints a text, and the standby has reported that it lacks nothing.
    fn has(&self, arguments: &str, text: &str) {
        until_printed(text, || {
            self.member.run(&words(&format!("get --serializable --value-only {arguments}")))
        });
        until("it has caught up", || (self.lag()["revisions"] == 0).then_some(()));
    }

    fn halts(&mut self, why: &str) {
        block_on(self.follower.says(why));
        assert!(self.follower.log().contains("standby reload"), "{}", self.follower.log());
        assert_eq!((&self.lag()["halted"], &self.lag()["revisions"]), (&json!(true), &Value::Null));
        assert_eq!(self.member.process.metric("setstone_standby_halted"), 1.0);
        let problems = || self.member.process.http("/pods").json()["problems"].take();
        until("the pods page says so", || (problems()[0]["code"] == "standby_halted").then_some(()));
        assert_eq!(self.member.process.metric("setstone_leases"), 0.0, "a backup would have them");
    }
}

#[test]
fn a_standby_takes_users_and_limits_and_is_promoted_without_a_loss() {
    let settings = ["--memory", "--bcrypt-cost", "4"];
    let (source, password) = (Member::start(&settings), tempfile::NamedTempFile::new().unwrap());
    for line in ["put a one", "user add root:pw", "user grant-role root root", "auth enable"] {
        source.must(line);
    }
    std::fs::write(&password, "own").unwrap();
    let settings = [&settings[..], &["--root-password-file", password.path().to_str().unwrap()]].concat();
    let mut standby = Standby::start(None, &settings, &words("--user root:own --from-user root:pw"));
    // Before its source has ever answered.
    let unknown = json!({ "seconds": null, "revisions": null, "halted": false });
    until("it waits for its source", || (standby.lag() == unknown).then_some(()));
    assert_fails(&standby.member.run(&words("put a early --user root:own")), 1, "follows another one");
    standby.link.lead_to(Some(&source.endpoint));
    standby.has("a --user root:pw", "one");
    assert!(standby.member.must("status --user root:pw").contains(" s and 0 revisions"));
    assert!(standby.member.process.metric("setstone_standby_lag_seconds").is_finite());

    source.must("limit set tenant/ --keys 7 --user root:pw");
    until_printed("tenant/", || standby.member.run(&words("limit list --user root:pw")));

    source.must("user add ann:secret --user root:pw");
    source.must("put a last --user root:pw");
    source.must("compact 3 --user root:pw");
    // A source that answers is never given up.
    assert_eq!(
        json(&standby.migrate("--promote --force --json --user root:own --from-user root:pw")),
        json!({ "revision": 3 })
    );
    assert_fails(&source.run(&words("put a late --user root:pw")), 1, "serves no keys until it follows\n");
    assert_eq!(standby.member.must("get a --value-only --user root:pw"), "last");
    standby.member.must("user get ann --user root:pw");
    assert_eq!(standby.member.must("put a new --user root:pw"), "written at revision 4\n");
    assert_eq!((standby.lag(), standby.member.process.metric("setstone_leases")), (Value::Null, 0.0));
    block_on(standby.follower.says("it stays open"));
    standby.follower.signal(Signal::TERM);
    assert_eq!(block_on(standby.follower.exit_code()), 0);
}

#[test]
fn an_empty_standby_stays_open_after_its_promotion() {
    let source = Member::start(&["--memory"]);
    let mut standby = Standby::start(Some(&source), &["--memory"], &[]);
    block_on(standby.follower.says("0 behind"));
    assert_eq!(json(&standby.migrate("--promote --json")), json!({ "revision": 1 }));
    block_on(standby.follower.says("it stays open"));
    assert_eq!(standby.member.must("put a first"), "written at revision 2\n");
}

#[test]
fn a_standby_follows_through_a_compaction_and_refuses_another_or_a_restored_cluster() {
    let (source, other) = (Member::start(&["--memory"]), Member::start(&["--memory"]));
    for line in ["put a one", "put b deleted", "put c kept"] {
        source.must(line);
    }
    let mut standby = Standby::start(Some(&source), &["--memory"], &[]);
    standby.has("c", "kept");
    standby.link.lead_to(Some(&other.endpoint));
    standby.halts("and this cluster follows");
    for flag in ["--check", "--cut-over", "--promote", "--ignore-leases"] {
        assert_fails(&standby.migrate(flag), 1, "The cluster keeps its data");
    }
    assert_eq!(standby.member.must("get a --value-only --serializable"), "one");

    for line in ["put a two", "del b", "put d new", "compact 7"] {
        source.must(line);
    }
    standby.link.lead_to(Some(&source.endpoint));
    standby.has("d", "new");
    assert_eq!(standby.member.must("get --prefix  --json --serializable").matches("\"key\"").count(), 3);
    assert_eq!(standby.lag()["halted"], false);

    // A restore makes the revision of the source jump, so a forced promotion must jump from there.
    let root = tempfile::tempdir().unwrap();
    let backup = root.path().join("backup.db").display().to_string();
    source.must(&format!("snapshot save {backup}"));
    source.must(&format!("snapshot restore {backup} --yes"));
    standby.halts("restored or recovered");
    assert_eq!(json(&standby.migrate("--promote --force --json"))["revision"], 3_500_000_007_i64);
}

#[test]
fn a_standby_refuses_a_source_that_was_rolled_back() {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name);
    let start = |name: &str| Member::start(&["--data-dir", path(name).to_str().unwrap()]);
    let source = start("source");
    source.must("put a old");
    source.stop();
    harness::files::copy(&path("source"), &path("old"));
    let source = start("source");
    source.must("put a lost");
    source.must("put b same");

    // The last revision of the standby is the same in both histories.
    let past = ["put a other", "put b same", "put c 1", "put c 2", "compact 6"];
    for (writes, why) in
        [(0, "gone back to revision 2"), (4, "other keys or values"), (5, "other keys or values")]
    {
        let mut standby = Standby::start(Some(&source), &["--memory"], &[]);
        standby.has("b", "same");
        let name = format!("copy-{writes}");
        harness::files::copy(&path("old"), &path(&name));
        let returned = start(&name);
        past[..writes].iter().for_each(|line| drop(returned.must(line)));
        standby.link.lead_to(Some(&returned.endpoint));
        standby.halts(why);
        if writes > 0 {
            // Later writes and a compaction remove all evidence.
            for line in ["del a", "del b", "put d 1", "compact 9"] {
                returned.must(line);
            }
        }
        standby.follower = follower(&standby.member, &standby.link, &[]);
        standby.halts("has lost writes");
        assert_fails(&standby.migrate("--promote"), 1, "up to revision 4, and all until 20");
        assert_eq!(standby.member.must("get a --value-only --serializable"), "lost");
        assert_eq!(code(&standby.member.run(&["get", "c", "--serializable"])), 3);

        let overwritten = standby.migrate("--overwrite");
        assert_eq!(code(&overwritten), 0, "{}", stderr(&overwritten));
        returned.must("put a again");
        standby.has("a", "again");
    }
}

#[test]
fn a_forced_promotion_states_what_it_has_and_uses_no_revision_twice() {
    let (source, root) = (Member::start(&["--memory"]), tempfile::tempdir().unwrap());
    let settings = ["--data-dir", root.path().to_str().unwrap()];
    let mut standby = Standby::start(Some(&source), &settings, &[]);
    source.must("put a one");
    standby.has("a", "one");
    // The time of the standby advances, also while nothing is written.
    let later = chrono::DateTime::<chrono::Utc>::from(std::time::SystemTime::now()).timestamp() + 1;
    until("it reports a later time", || {
        let now = chrono::DateTime::<chrono::Utc>::from(std::time::SystemTime::now()).timestamp();
        (now - standby.lag()["seconds"].as_i64()? >= later).then_some(())
    });
    standby.link.lead_to(None);
    source.must("put a lost");
    standby.member.stop();
    standby.member = Member::start(&settings);
    assert_fails(&standby.migrate("--promote --timeout 2s"), 1, "add --force");

    // This client has seen the lost revision, and has moved to the standby already.
    let watch = ["watch", "a", "--rev", "4", "--endpoints", &standby.member.endpoint];
    let mut watcher = Process::start(&mut setstone(&watch));
    until("it watches", || {
        (standby.member.process.metric("etcd_debugging_mvcc_watcher_total") > 0.0).then_some(())
    });
    let promoted = json(&standby.member.run(&words("migrate --promote --force --json")));
    assert_eq!((&promoted["last_revision"], &promoted["revision"]), (&json!(2), &json!(2_500_000_002_i64)));
    let time = chrono::DateTime::parse_from_rfc3339(promoted["last_time"].as_str().unwrap()).unwrap();
    assert!(time.timestamp() >= later, "{promoted}");
    block_on(watcher.says("were compacted"));
    assert_eq!(json(&standby.member.run(&words("migrate --promote --force --json"))), promoted);

    standby.member.stop();
    let primary = Member::start(&settings);
    assert_eq!(primary.must("put b new"), "written at revision 2500000003\n");
    // The way back.
    let back = Standby::start(Some(&primary), &["--memory"], &[]);
    back.has("a", "one");
    assert_eq!(json(&back.migrate("--promote --json"))["revision"], 2_500_000_003_i64);
}

/// Unpacks 0.4.0, the last release that keeps a standby's findings in leases.
pub(super) fn release_with_notes(folder: &Path) -> std::path::PathBuf {
    harness::releases::version("0.4.0").unpack(folder)
}

#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_a_standby_follows_and_a_halted_one_stays_halted() {
    use harness::command::command;
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name).display().to_string();
    let (old, new) = (&*release_with_notes(root.path()), Path::new(env!("CARGO_BIN_EXE_setstone")));
    let start = |program, name: &str, delay| {
        Member::start_as(&mut command(
            program,
            &["serve", "--exit-with-stdin", "--data-dir", &path(name), "--level-delay", delay],
        ))
    };
    let follow = |program, source: &Member, member: &Member| {
        Process::start(&mut command(
            program,
            &["migrate", "--standby", "--from", &source.endpoint, "--endpoints", &member.endpoint],
        ))
    };
    let lag = |member: &Member| json(&member.run(&["status", "--json"]))[0]["lag"].take();
    let leases = |member: &Member| member.process.metric("setstone_leases");
    start(old, "source", "1h").stop();
    harness::files::copy(path("source").as_ref(), path("rolled-back").as_ref());
    let (source, rolled_back) = (start(old, "source", "1h"), start(old, "rolled-back", "1h"));
    let has_next_write = |program, member: &Member| {
        let (_follower, value) = (follow(program, &source, member), source.must("put b next"));
        assert_eq!(code(&source.run(&["put", "a", &value])), 0);
        until_printed(&value, || member.run(&words("get a --value-only --serializable")));
        until("it has caught up", || (lag(member)["revisions"] == 0).then_some(()));
    };
    let halted = start(old, "halted", "1h");
    has_next_write(old, &halted);
    block_on(follow(new, &rolled_back, &halted).says("gone back"));
    halted.must(&format!("snapshot save {}", path("notes.db")));
    halted.stop();

    for (program, delay) in [(old, "1h"), (new, "1h"), (old, "1h"), (new, "0s")] {
        let [following, halted] = ["following", "halted"].map(|name| start(program, name, delay));
        let has_notes = delay != "0s";
        until("the form of the level", || {
            (has_notes || leases(&halted) + leases(&following) == 0.0).then_some(())
        });
        for follower in [old, new] {
            has_next_write(follower, &following);
            // This source continues the standby, so only the stored halt can refuse it.
            block_on(follow(follower, &source, &halted).says("has lost writes"));
            assert_eq!((lag(&halted)["halted"].take(), leases(&following) > 0.0), (json!(true), has_notes));
        }
        assert!(
            stdout(&output(&["status", "--admin", &halted.admin])).starts_with("critical standby_halted")
        );
        if !has_notes {
            block_on(follow(old, &rolled_back, &following).says("gone back"));
            assert_eq!((lag(&following)["halted"].take(), leases(&following)), (json!(true), 0.0));
        }
        following.stop();
        halted.stop();
    }
    assert_eq!(lag(&start(new, "halted", "0s"))["halted"], true, "after a restart at level 5");
    assert_eq!(leases(&Member::start(&["--data-dir", &path("seeded"), "--seed", &path("notes.db")])), 0.0);
}

#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_an_old_standby_takes_only_the_place_of_a_primary() {
    let root = tempfile::tempdir().unwrap();
    let old = Member::start_as(&mut harness::command::command(
        &*release_with_notes(root.path()),
        &["serve", "--exit-with-stdin", "--memory"],
    ));
    let primary = Member::start(&["--memory"]);
    primary.must("put a one");
    let standby = Standby::start(Some(&primary), &["--memory"], &[]);
    standby.has("a", "one");
    let cut_over =
        |source: &Member| old.run(&["migrate", "--cut-over", "--stop-writes", "--from", &source.endpoint]);
    assert_fails(&cut_over(&standby.member), 1, "the source is no primary");
    let done = cut_over(&primary);
    assert!(code(&done) == 0 && stderr(&done).contains("this cluster is below level 5"), "{done:?}");
    assert_fails(&primary.run(&words("put a late")), 1, "corrupt cluster");
    assert_fails(&standby.migrate("--promote"), 1, "CORRUPT");
}

#[test]
fn commands_that_keep_a_lease_or_listen_outlast_a_switchover() {
    let (source, address) = (Member::start(&["--memory"]), Link::start(Duration::ZERO));
    let standby = Standby::start(Some(&source), &["--memory"], &[]);
    address.lead_to(Some(&source.endpoint));
    let start = |line: &str, text: &str| {
        let mut command = Process::start(setstone(&words(line)).args(["--endpoints", &address.address]));
        block_on(command.until(text, |command| command.stdout().contains(text)));
        command
    };
    let probes = || {
        [&source, &standby.member]
            .map(|member| block_on(harness::web::get(member.process.client, "/primary")).status)
    };
    let mut leader = start("elect e one", "one");
    let (mut listener, _next) = (start("elect --listen e", "one"), start("elect e two", ""));
    standby.has("e/ --prefix", "two");
    assert_eq!(probes(), [200, 503]);
    source.must("lease grant 12 --id 7");
    let mut keeper = start("lease keep-alive 7", "keepalived");

    assert_eq!(code(&standby.migrate("--promote")), 0);
    assert_eq!(probes(), [503, 200]);
    for command in [&mut keeper, &mut listener] {
        block_on(command.says("no longer the primary"));
    }
    let renewals = keeper.stdout().matches("keepalived").count();
    address.lead_to(Some(&standby.member.endpoint));
    block_on(keeper.until("a renewal", |keeper| keeper.stdout().matches("keepalived").count() > renewals));
    leader.signal(Signal::TERM);
    assert_eq!(block_on(leader.exit_code()), 0);
    block_on(listener.until("the next leader", |listener| listener.stdout().contains("two")));
    // A command that has never reached a primary has a wrong address.
    assert_fails(&source.run(&words("lease keep-alive 7")), 1, "the primary is now");
}
