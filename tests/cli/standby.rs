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
    let arguments = ["standby", "follow", "--from", &link.address, "--endpoints", &member.endpoint];
    Process::start(setstone(&arguments).args(more))
}

impl Standby {
    fn start(source: Option<&Member>, settings: &[&str], more: &[&str]) -> Self {
        let (member, link) = (Member::start(settings), Link::start(Duration::ZERO));
        link.lead_to(source.map(|source| &*source.endpoint));
        Self { follower: follower(&member, &link, more), member, link }
    }

    /// Runs a command with the link as its source.
    fn with_source(&self, line: &str) -> Output {
        self.member.run(&words(&format!("{line} --from {}", self.link.address)))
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
        json(
            &standby.with_source("standby promote --force --yes --json --user root:own --from-user root:pw")
        ),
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
    assert_eq!(json(&standby.with_source("standby promote --json")), json!({ "revision": 1 }));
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
    for line in ["migrate --check", "migrate --cut-over", "standby promote", "migrate --ignore-leases"] {
        assert_fails(&standby.with_source(line), 1, "The cluster keeps its data");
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
    assert_eq!(
        json(&standby.with_source("standby promote --force --yes --json"))["revision"],
        3_500_000_007_i64
    );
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
        assert_fails(&standby.with_source("standby promote"), 1, "up to revision 4, and all until 20");
        assert_eq!(standby.member.must("get a --value-only --serializable"), "lost");
        assert_eq!(code(&standby.member.run(&["get", "c", "--serializable"])), 3);

        let overwritten = standby.with_source("migrate --overwrite");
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
    assert_fails(&standby.with_source("standby promote --timeout 2s"), 1, "add --force");

    // This client has seen the lost revision, and has moved to the standby already.
    let watch = ["watch", "a", "--rev", "4", "--endpoints", &standby.member.endpoint];
    let mut watcher = Process::start(&mut setstone(&watch));
    until("it watches", || {
        (standby.member.process.metric("etcd_debugging_mvcc_watcher_total") > 0.0).then_some(())
    });
    let promoted = json(&standby.member.run(&words("standby promote --force --yes --json")));
    assert_eq!((&promoted["last_revision"], &promoted["revision"]), (&json!(2), &json!(2_500_000_002_i64)));
    let time = chrono::DateTime::parse_from_rfc3339(promoted["last_time"].as_str().unwrap()).unwrap();
    assert!(time.timestamp() >= later, "{promoted}");
    block_on(watcher.says("were compacted"));
    assert_eq!(json(&standby.member.run(&words("standby promote --force --yes --json"))), promoted);

    standby.member.stop();
    let primary = Member::start(&settings);
    assert_eq!(primary.must("put b new"), "written at revision 2500000003\n");
    // The way back.
    let back = Standby::start(Some(&primary), &["--memory"], &[]);
    back.has("a", "one");
    assert_eq!(json(&back.with_source("standby promote --json"))["revision"], 2_500_000_003_i64);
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

    assert_eq!(code(&standby.with_source("standby promote")), 0);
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
