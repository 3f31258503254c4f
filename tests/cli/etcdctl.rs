//! Commands and flags that only etcdctl has.

use harness::blocking::block_on;
use harness::command::{assert_fails, run_with_input};
use harness::web;

use super::{Member, code, setstone, stderr, stdout};

#[test]
fn a_downgrade_is_refused_and_can_be_cancelled() {
    let member = Member::start(&["--memory"]);
    let cancelled = member.run(&["downgrade", "cancel"]);
    assert_eq!(stdout(&cancelled), "Downgrade cancel success, cluster version 3.7\n");
    for action in ["validate", "enable"] {
        let refused = member.run(&["downgrade", action, "3.6"]);
        assert_eq!((code(&refused), stdout(&refused)), (1, ""));
        assert!(stderr(&refused).contains("invalid downgrade target version"), "{}", stderr(&refused));
    }
}

#[test]
fn the_memory_for_many_keys_is_measured_and_only_its_own_keys_are_deleted() {
    let member = Member::start(&["--memory"]);
    assert_eq!(code(&member.run(&["put", "data/k", "v"])), 0);
    let refused = member.run(&["check", "datascale", "--prefix", "data/"]);
    assert_fails(&refused, 1, "prefix \"data/\" has keys");

    let checked = member.run(&["check", "datascale", "--load", "s", "--auto-compact"]);
    assert_eq!(code(&checked), 0, "{}{}", stdout(&checked), stderr(&checked));
    let text = stdout(&checked);
    assert!(
        text.starts_with("Start data scale check for work load [10000 key-value pairs, 1024 bytes"),
        "{text}"
    );
    let used = text.split_once("memory used : ").unwrap().1.trim_end().strip_suffix(" MB.").unwrap();
    // The pairs alone have 10 MB, and they are still there when the memory is read.
    assert!(used.parse::<f64>().unwrap() > 9.0, "{text}");
    assert_eq!(
        stdout(&member.run(&["get", "", "--prefix", "--keys-only", "-w", "simple"])).trim_end(),
        "data/k"
    );
}

/// Returns a token of the user root.
fn token(member: &Member) -> String {
    let body = r#"{"name": "root", "password": "pw"}"#;
    let answer = block_on(web::ask(member.process.client, "POST /v3/auth/authenticate", body));
    answer.json()["token"].as_str().unwrap().to_owned()
}

#[test]
fn a_token_stands_for_its_user() {
    let member = Member::start(&["--memory", "--bcrypt-cost", "4"]);
    for line in ["user add root:pw", "user grant-role root root", "put k v", "auth enable"] {
        assert_eq!(code(&member.run(&line.split(' ').collect::<Vec<_>>())), 0, "{line}");
    }
    let token = token(&member);
    assert_eq!(stdout(&member.run(&["get", "k", "--value-only", "--auth-jwt-token", &token])), "v");
    let from_environment = setstone(&["get", "k", "--value-only", "--endpoints", &member.endpoint])
        .env("ETCDCTL_AUTH_JWT_TOKEN", &token)
        .output()
        .unwrap();
    assert_eq!(stdout(&from_environment), "v");
    let refused = member.run(&["get", "k", "--auth-jwt-token", "x.1"]);
    assert!(stderr(&refused).contains("invalid auth token"), "{}", stderr(&refused));
    let both = member.run(&["get", "k", "--auth-jwt-token", &token, "--user", "root:pw"]);
    assert_eq!(code(&both), 2, "{}", stderr(&both));
}

#[test]
fn the_name_decides_about_quotes_in_a_transaction_and_the_member_about_its_length() {
    let member = Member::start(&["--memory", "--max-txn-ops", "130"]);
    for (name, stored) in [(&["txn"][..], "a=b"), (&["etcdctl", "txn"], "a=\"b\"")] {
        let txn = |reads| {
            let script = format!("\nput json {{\"a\":1}}\nput k a=\"b\"\n{}", "get k\n".repeat(reads));
            run_with_input(setstone(name).args(["--endpoints", &member.endpoint]), script)
        };
        assert_eq!(code(&txn(128)), 0);
        assert_eq!(member.must("get json --value-only"), "{\"a\":1}");
        assert_eq!(member.must("get k --value-only"), stored);
        assert!(stderr(&txn(129)).contains("too many operations"));
    }
}
