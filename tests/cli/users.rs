//! Users, roles and passwords.

use std::process::Output;
use std::sync::atomic::{AtomicBool, Ordering};

use harness::command::run_with_input;
use setstone::client::{Client as _, ClientTls, Connector, KeyPair, Kv, Options, Range, Remote, Txn, txn};

use super::{Member, PATIENCE, code, serve, setstone, stderr, stdout};

/// Runs a command that reads `line` from its standard input.
fn type_in(member: &Member, arguments: &str, line: &str) -> Output {
    let arguments: Vec<_> = arguments.split(' ').collect();
    run_with_input(setstone(&arguments).args(["--endpoints", &member.endpoint]), line)
}

#[test]
fn users_and_roles_are_managed_and_passwords_are_read_from_a_pipe() {
    let member = Member::start(&["--memory", "--bcrypt-cost", "4"]);
    let says = |arguments: &str, exit: i32| {
        let output = member.run(&arguments.split(' ').collect::<Vec<_>>());
        assert_eq!(code(&output), exit, "{arguments}: {}", stderr(&output));
        if exit == 0 { stdout(&output) } else { stderr(&output) }.trim_end().to_owned()
    };
    assert_eq!(says("auth status", 0), "Authentication Status: false\nAuthRevision: 1");
    assert_eq!(says("user add root:pw", 0), "User root created");
    assert!(says("user add root:pw", 1).contains("user name already exists"));
    assert_eq!(says("user grant-role root root", 0), "Role root is granted to user root");
    assert_eq!(stdout(&type_in(&member, "user add alice", "secret\n")), "User alice created\n");
    assert_eq!(says("role add readers", 0), "Role readers created");
    assert_eq!(says("role grant-permission readers read config/ --prefix", 0), "Role readers updated");
    assert_eq!(says("role grant-permission readers readwrite k", 0), "Role readers updated");
    assert_eq!(says("user grant-role alice readers", 0), "Role readers is granted to user alice");
    assert_eq!(says("auth enable", 0), "Authentication Enabled");

    assert!(says("get k", 1).contains("user name is empty"));
    assert!(says("get k --user root:wrong", 1).contains("authentication failed"));
    assert_eq!(says("put k v --user root:pw", 0), "written at revision 2");
    assert_eq!(says("get k --value-only --user root --password pw", 0), "v");
    assert_eq!(stdout(&type_in(&member, "get k --value-only --user alice", "secret\n")), "v");
    assert!(says("get other --user alice:secret", 1).contains("permission denied"));
    assert!(says("get k --password pw", 2).contains("--user"));
    assert_eq!(code(&type_in(&member, "get k --user alice", "")), 2, "no password came");
    let from_environment = setstone(&["get", "k", "--value-only", "--endpoints", &member.endpoint])
        .env("SETSTONE_USER", "root")
        .env("SETSTONE_PASSWORD", "pw")
        .output()
        .unwrap();
    assert_eq!(stdout(&from_environment), "v");

    // Calls to one certain member need the token, too.
    let saved = member.run(&["snapshot", "save", "-", "--user", "root:pw"]);
    assert!(code(&saved) == 0 && !saved.stdout.is_empty(), "{}", stderr(&saved));
    assert!(says("snapshot save - --user alice:secret", 1).contains("permission denied"));

    let root = |arguments: &str| says(&format!("{arguments} --user root:pw"), 0);
    assert_eq!(root("user get alice"), "User: alice\nRoles: readers");
    assert_eq!(root("user list"), "alice\nroot");
    assert_eq!(root("role list"), "readers");
    assert_eq!(
        root("role get readers"),
        "Role readers\nKV Read:\n\t[config/, config0) (prefix config/)\n\tk\nKV Write:\n\tk"
    );
    let role: serde_json::Value = serde_json::from_str(&root("role get readers --json")).unwrap();
    assert_eq!(role["permissions"][0]["access"], "READ");
    assert_eq!(role["permissions"][1]["key"], "k");
    assert_eq!(
        root("role revoke-permission readers config/ --prefix"),
        "Permission of range [config/, config0) is revoked from role readers"
    );
    assert_eq!(
        stdout(&type_in(&member, "user passwd alice --user root:pw", "other\n")),
        "Password updated\n"
    );
    assert!(says("get k --user alice:secret", 1).contains("authentication failed"));
    assert_eq!(says("get k --value-only --user alice:other", 0), "v");
    assert_eq!(root("user revoke-role alice readers"), "Role readers is revoked from user alice");
    assert_eq!(root("role delete readers"), "Role readers deleted");
    assert_eq!(root("user delete alice"), "User alice deleted");
    let status: serde_json::Value = serde_json::from_str(&root("auth status --json")).unwrap();
    assert_eq!((&status["enabled"], &status["header"]["revision"]), (&true.into(), &2.into()));
    assert_eq!(root("auth disable"), "Authentication Disabled");
    assert_eq!(says("get k --value-only", 0), "v");
}

#[test]
fn a_root_password_closes_a_member_that_has_data() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    std::fs::write(path("password"), "pw").unwrap();
    let mut member = Member::start(&["--data-dir", &path("data")]);
    member.must("put secret kept");
    drop(member.process.child.stdin.take());
    member.ended();
    let member = Member::start(&["--data-dir", &path("data"), "--root-password-file", &path("password")]);
    harness::blocking::until("the store closes", || (code(&member.line("get secret")) == 1).then_some(()));
    assert_eq!(member.must("get secret --value-only --user root:pw"), "kept");
}

#[test]
fn root_is_reset_through_the_data_directory_of_a_running_member() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let (data, file, audit) = (path("data"), path("password"), path("audit"));
    std::fs::write(&file, "lost").unwrap();
    let flags = ["--data-dir", &data, "--root-password-file", &file, "--audit-log", &audit];
    let member = Member::start(&flags);
    member.must("put k v --user root:lost");
    let reset = |data: &str, password: &str, timeout: &str| {
        let mut command =
            setstone(&["user", "reset-root", "--password-file", "/dev/stdin", "--data-dir", data]);
        run_with_input(command.args(["--timeout", timeout]), password)
    };
    for unusable in ["", "two\nlines", &"x".repeat(73)] {
        assert_eq!(code(&reset(&data, unusable, "1m")), 2);
    }
    assert!(stderr(&reset(&path(""), "new", "1m")).contains("not the data directory"));
    let mut implied = setstone(&["user", "reset-root", "--data-dir", &data]);
    assert_eq!(code(&run_with_input(implied.env("SETSTONE_PASSWORD_FILE", &file), "")), 2);

    assert_eq!(stdout(&reset(&data, "new\n", "1m")), "Password updated\n");
    assert_eq!(code(&member.line("get k --user root:lost")), 1);
    let is_told = || member.must("events --user root:new").contains("password of root was reset");
    harness::blocking::until("the event", || is_told().then_some(()));
    member.stop();
    assert_eq!(std::fs::read_to_string(&audit).unwrap().matches(r#""method":"ResetRoot""#).count(), 1);

    assert!(stderr(&reset(&data, "late", "100ms")).contains("no member has taken the request"));
    let names = std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(!names.into_iter().any(|name| name.to_string_lossy().starts_with("reset-root")));
    assert_eq!(Member::start(&flags).must("get k --value-only --user root:new"), "v");
}

#[tokio::test]
async fn pages_of_a_named_revision_log_in_as_the_first_call() {
    use setstone::client::{Client as _, Credentials, Options, Range, Remote};
    let member = Member::start(&["--memory"]);
    for line in ["put a b", "user add root:pw", "user grant-role root root", "auth enable"] {
        member.must(line);
    }
    let options = Options { credentials: Some(Credentials::new("root", "pw")), ..Options::default() };
    let range = Range { key: "a".into(), range_end: "b".into(), revision: 2, ..Range::default() };
    let page = Remote::new(&member.endpoint, &options).unwrap().pages(range).next().await;
    assert_eq!(page.unwrap().unwrap().kvs.len(), 1);
}

#[tokio::test]
async fn changes_of_roles_fail_no_call_of_a_user_with_a_certificate() {
    let files = super::switchovers::certificates();
    let file = |name: &str| files.path().join(name);
    std::fs::write(file("password"), "pw").unwrap();
    let flags = "--memory --bcrypt-cost=4 --root-password-file password \
        --cert-file store.crt --key-file store.key --trusted-ca-file ca.crt --client-cert-auth";
    let member = Member::start_as(serve(&[]).args(flags.split(' ')).current_dir(&files));
    let identity = Some(KeyPair { certificate: file("root.crt"), key: file("root.key") });
    let tls =
        Connector::new(ClientTls { trusted_ca: Some(file("ca.crt")), identity, ..ClientTls::default() });
    let options = Options { tls: Some(tls.unwrap()), timeout: PATIENCE, ..Options::default() };
    let [client, admin] = [(); 2].map(|()| Remote::new(&member.endpoint, &options).unwrap());
    // A list of so many keys takes several steps, between which users can change.
    for batch in 0..50 {
        let success = (0..100).map(|key| txn::put(format!("k/{batch}/{key}"), "").into()).collect();
        client.txn(Txn { success, ..Txn::default() }).await.unwrap();
    }
    let is_changing = AtomicBool::new(true);
    let change = async {
        for role in 0..100 {
            admin.role_add(&role.to_string()).await.unwrap();
        }
        is_changing.store(false, Ordering::Relaxed);
    };
    let list = Range { key: "k/".into(), range_end: "k0".into(), ..Default::default() };
    let call = async |kind| {
        while is_changing.load(Ordering::Relaxed) {
            match kind {
                "list" => client.get_prefix("k/").await.map(drop),
                "transaction" => {
                    client.txn(Txn { success: vec![list.clone().into()], ..Txn::default() }).await.map(drop)
                }
                // The client repeats any other write once.
                _ => client.connections()[0].unlock("key".into()).await.map(drop),
            }
            .expect(kind);
        }
    };
    tokio::join!(change, call("list"), call("transaction"), call("write"));
}

#[test]
fn the_empty_password_is_refused_except_in_place_of_etcdctl() {
    let member = Member::start(&["--memory", "--bcrypt-cost", "4"]);
    for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
        assert_eq!(code(&member.line(line)), 0, "{line}");
    }
    for line in ["user passwd root", "user add ann", "user add ann:", "user add ann --new-user-password="] {
        let refused = type_in(&member, &format!("{line} --user root:pw"), "\n");
        assert!(code(&refused) == 2 && stderr(&refused).contains("the password is empty"), "{line}");
    }
    // `--password` is the caller's, so it is the wrong advice for a new password.
    for (line, advice) in
        [("user add ann --user root:pw", "pipe it in"), ("get k --user root", "use --password")]
    {
        assert!(stderr(&type_in(&member, line, "")).contains(advice), "{line}");
    }
    assert_eq!(code(&type_in(&member, "etcdctl user passwd root --user root:pw", "\n")), 0);
    for user in ["root:", "root:pw"] {
        assert!(stderr(&member.run(&["user", "list", "--user", user])).contains("authentication failed"));
    }
}

#[test]
fn a_restore_from_before_the_users_leaves_the_store_closed() {
    let (member, folder) = (Member::start(&["--memory", "--bcrypt-cost", "4"]), tempfile::tempdir().unwrap());
    let backup = folder.path().join("early.db").display().to_string();
    let save = format!("snapshot save {backup}");
    for line in ["put secret kept", &save, "user add root:pw", "user grant-role root root", "auth enable"] {
        assert_eq!(code(&member.line(line)), 0, "{line}");
    }
    let restore = |flag: &str| member.line(&format!("snapshot restore {backup} {flag} --user root:pw"));
    assert!(stdout(&restore("--dry-run")).contains("Authentication: on, now on"));
    assert_eq!(code(&restore("--yes")), 0);
    assert!(stderr(&member.line("get secret")).contains("user name is empty"));
    assert_eq!(stdout(&member.line("get secret --value-only --user root:pw")), "kept");
}
