//! `auth apply` and `auth export`.

use serde_json::json;

use super::*;

const TEAMS: &str = "\
roles:
  pay:
    - {prefix: /pay/, access: readwrite}
    - {key: /motd, access: read}
  shop: [{range: [/shop/a, /shop/m], access: write}]
users:
  pay: {roles: [pay], password-file: pay.txt}
  shop: {roles: [shop]}
limits:
  - {prefix: /pay/, bytes: 1MiB, keys: 2}
";

/// A member, and a folder for the access file and its passwords.
struct Store(Member, tempfile::TempDir);

impl Store {
    fn start(more: &[&str]) -> Self {
        let member = Member::start(&[&["--memory", "--bcrypt-cost", "4"], more].concat());
        let store = Self(member, tempfile::tempdir().unwrap());
        store.write("pay.txt", "first\r\n");
        store
    }

    fn enable(self) -> Self {
        for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
            self.0.must(line);
        }
        self
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.1.path().join(name), text).unwrap();
    }

    fn command(&self, text: &str, flags: &str) -> Command {
        self.write("access.yaml", text);
        let mut command = setstone(&["auth", "apply", "--endpoints", &self.0.endpoint]);
        command
            .arg(self.1.path().join("access.yaml"))
            .args(flags.split_whitespace())
            .env("SETSTONE_USER", "root:pw");
        command
    }

    fn apply(&self, text: &str, flags: &str) -> Output {
        run(&mut self.command(text, flags))
    }

    fn changes(&self, text: &str, flags: &str) -> serde_json::Value {
        json(&self.apply(text, &format!("{flags} --json")))["changes"].clone()
    }

    /// Returns the revision and the auth revision.
    fn revisions(&self) -> serde_json::Value {
        let status = json(&self.0.run(&["auth", "status", "--json", "--user", "root:pw"]));
        json!([status["header"]["revision"].as_i64().unwrap(), status["auth_revision"].as_i64().unwrap()])
    }
}

#[test]
fn a_file_gives_its_rights_and_a_second_run_or_its_export_changes_nothing() {
    let store = Store::start(&[]).enable();
    let before = store.revisions();
    let dry = store.apply(TEAMS, "--dry-run --check");
    assert!(code(&dry) == 5 && stdout(&dry).contains("role pay: readwrite on the prefix /pay/\n"), "{dry:?}");
    assert_eq!(store.revisions(), before);

    assert!(stdout(&store.apply(TEAMS, "")).contains("Made 10 changes. That has ended all signed tokens"));
    store.0.must("put /pay/a v --user pay:first");
    store.0.must("put /pay/b v --user pay:first");
    assert_fails(&store.0.run(&["put", "/pay/c", "v", "--user", "pay:first"]), 1, "limit");
    assert_fails(&store.0.run(&["put", "/motd", "v", "--user", "pay:first"]), 1, "permission");
    assert_fails(&store.0.run(&["put", "/shop/a", "v", "--user", "shop:"]), 1, "password");

    let before = store.revisions();
    let exported = store.0.must("auth export --user root:pw");
    assert!(!exported.contains("root") && exported.contains("1MiB"), "{exported}");
    for text in [TEAMS, &exported, &store.0.must("auth export --user root:pw --json")] {
        assert_eq!(stdout(&store.apply(text, "--prune --yes")), "Nothing to change\n");
        assert_eq!(code(&store.apply(text, "--prune --dry-run --check")), 0);
    }
    assert_eq!(store.revisions(), before);
    store.0.must("get /pay/a --user pay:first");
}

#[test]
fn a_password_changes_only_after_it_has_failed() {
    let store = Store::start(&[]);
    store.changes(TEAMS, "");
    store.write("pay.txt", "second");
    let unchecked = store.apply(TEAMS, "");
    assert!(stderr(&unchecked).contains("neither checked nor changed"), "{unchecked:?}");
    assert_eq!(stdout(&unchecked), "Nothing to change\n");

    let store = store.enable();
    let both = TEAMS.replace("[shop]}", "[shop], password-file: pay.txt}");
    assert_eq!(
        store.changes(&both, ""),
        json!(["user pay: change the password", "user shop: change the password"])
    );
    store.0.must("put /shop/a v --user shop:second");

    store.0.must("user add admin:old --user root:pw");
    store.0.must("user grant-role admin root --user root:pw");
    let own = "users: {admin: {roles: [root], password-file: pay.txt}, new: }";
    assert_eq!(
        store.changes(own, "--user admin:old"),
        json!(["user new: add", "user admin: change the password"])
    );
    assert_fails(&store.apply("users: {admin: }", "--user admin:second"), 1, "who runs the command");

    store.0.must("user add machine --no-password --user root:pw");
    let refused = store.apply("users: {machine: {password-file: pay.txt}}", "");
    assert!(code(&refused) == 1 && format!("{refused:?}").contains("--no-password"), "{refused:?}");
    assert!(stdout(&refused).contains("signed tokens"), "{refused:?}");
}

#[test]
fn a_bad_file_changes_nothing_and_only_prune_deletes() {
    let store = Store::start(&[]).enable();
    store.write("empty.txt", "\n");
    let before = store.revisions();
    for (from, to, reason) in [
        ("[shop]}", "[shp]}", "line 8: the role shp"),
        ("pay.txt", "empty.txt", "line 7: the password file"),
        ("pay.txt", "hunter2", "line 7: the password file <not shown"),
        ("1MiB", "1 lot", "line 10: not a number of bytes"),
    ] {
        assert_fails(&store.apply(&TEAMS.replace(from, to), ""), 1, reason);
    }
    assert_eq!(store.revisions(), before);

    store.changes(TEAMS, "");
    let smaller = "roles: {pay: [{prefix: /pay/, access: read}]}\nusers: {pay: {roles: [pay]}}";
    assert_fails(&store.apply(smaller, "--prune"), 2, "--yes");
    let report = json(&store.apply(smaller, "--json"));
    assert_eq!(
        report["changes"],
        json!(["role pay: revoke the key /motd", "role pay: read on the prefix /pay/"])
    );
    assert_eq!(store.changes(smaller, "--prune --yes"), report["with_prune"]);
    assert_eq!(store.0.must("user list --user root:pw"), "pay\nroot\n");
    assert_eq!(store.0.must("role list --user root:pw"), "pay\n");
    assert!(store.0.must("limit list --user root:pw").contains("/pay/"));
}

#[test]
fn a_job_waits_for_authentication_and_does_nothing_at_a_standby() {
    const JOB: &str = "--require-auth --skip-standby --wait 10m";
    let store = Store::start(&[]);
    assert_fails(&store.apply(TEAMS, "--require-auth"), 1, "authentication is off");
    let mut job = Process::start(&mut store.command(TEAMS, JOB));
    block_on(job.until("it waits", |job| job.log().contains("Waiting: authentication is off")));
    assert_eq!(store.0.must("user list"), "");
    let store = store.enable();
    assert_eq!(block_on(job.exit_code()), 0, "{}", job.log());
    store.0.must("put /pay/a v --user pay:first");
    assert_fails(&store.apply(TEAMS, &format!("{JOB} --user root:wrong")), 1, "password");

    let standby = Store::start(&["--initial-role", "standby"]);
    assert_eq!(standby.changes(TEAMS, JOB), json!([]));
    assert_eq!(code(&standby.apply(TEAMS, "")), 1);
}

#[test]
fn a_file_gives_a_limit_its_name_and_takes_it_away() {
    let store = Store::start(&[]).enable();
    let named = "limits: [{prefix: /pay/, keys: 2, name: pay}]";
    assert_eq!(store.changes(named, ""), json!(["limit /pay/: set to 2 keys, with the name pay"]));
    let exported = store.0.must("auth export --user root:pw");
    assert!(exported.contains("name: pay"), "{exported}");
    assert_eq!(store.changes(&exported, ""), json!([]));
    assert_eq!(
        store.changes("limits: [{prefix: /pay/, keys: 2}]", ""),
        json!(["limit /pay/: set to 2 keys"])
    );
    assert!(!store.0.must("auth export --user root:pw").contains("name"));
}

#[test]
#[ignore = "weekly upgrade: needs releases"]
fn names_of_limits_wait_for_their_level_and_leave_backups_readable_for_0_8_0() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let (data, backup) = (path("data"), path("saved.db"));
    let release = harness::releases::all().into_iter().find(|release| release.version == "0.8.0");
    let program = release.unwrap().unpack(folder.path());
    let old = |more: &[&str]| {
        let arguments = [&["serve", "--exit-with-stdin"], more].concat();
        Member::start_as(&mut harness::command::command(&program, &arguments))
    };
    let upgraded = |delay| {
        Store(Member::start(&["--data-dir", &data, "--level-delay", delay]), tempfile::tempdir().unwrap())
    };
    let limits = |member: &Member| member.document("limit list")["limits"].take();
    let file = "roles: {pay: []}\nlimits: [{prefix: /pay/, keys: 2, name: pay}]";

    let member = old(&["--data-dir", &data]);
    assert_fails(&member.line("limit set /pay/ --keys 2 --name pay"), 1, "needs level 7");
    member.stop();
    let store = upgraded("1h");
    assert_fails(&store.apply(file, ""), 1, "needs level 7");
    assert_eq!(limits(&store.0), json!([]));
    let waited = store.apply(file, "--wait 1ms");
    assert!(code(&waited) == 1 && stderr(&waited).contains("incomplete after 2 changes"), "{waited:?}");
    let unnamed = limits(&store.0);
    store.0.stop();

    let store = upgraded("0s");
    assert_eq!(store.changes(file, "--wait 1m"), json!(["limit /pay/: set to 2 keys, with the name pay"]));
    store.0.must(&format!("snapshot save {backup}"));
    assert_eq!(limits(&old(&["--memory", "--seed", &backup])), unnamed);
    let member = old(&["--memory"]);
    member.must(&format!("snapshot restore {backup} --yes"));
    assert_eq!(limits(&member), unnamed);
}
