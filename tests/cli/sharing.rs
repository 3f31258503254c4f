//! `du`, `top --by`, `limit` and `history`.

use serde_json::{Value, json};

use super::changes::{Folder, write};
use super::*;

impl Member {
    /// Runs a command of words without spaces.
    pub(super) fn line(&self, line: &str) -> Output {
        self.run(&line.split(' ').collect::<Vec<_>>())
    }

    pub(super) fn document(&self, line: &str) -> Value {
        json(&self.line(&format!("{line} --json")))
    }

    /// Enables authentication with `root:pw`, and `ann:s3cret`, who may use `/ann/`.
    pub(super) fn add_ann(&self) {
        for line in [
            "user add root:pw",
            "user grant-role root root",
            "user add ann:s3cret",
            "role add own",
            "role grant-permission own readwrite /ann/ --prefix",
            "user grant-role ann own",
            "auth enable",
        ] {
            self.must(line);
        }
    }
}

#[test]
fn du_tells_history_from_live_data_and_shows_a_user_only_its_keys() {
    let member = Member::start(&["--memory", "--bcrypt-cost", "4"]);
    for line in ["put /ann/a 1234", "put /bob/a 1234", "put /bob/a 12345678", "put /bob/b 1", "del /bob/b"] {
        member.must(line);
    }
    let bob = json!({ "prefix": "/bob/", "keys": 1, "live_bytes": 14, "history_bytes": 23, "revisions": 4 });
    let ann = json!({ "prefix": "/ann/", "keys": 1, "live_bytes": 10, "history_bytes": 0, "revisions": 1 });
    assert_eq!(member.document("du")["rows"], json!([bob, ann]));
    assert_eq!(member.document("du --keys")["rows"][0]["key"], "/bob/a");
    assert_eq!(member.document("du --separator o")["rows"][0]["prefix"], "/bo");
    let table = member.must("du --rows 1");
    assert!(table.contains("/bob/") && table.contains("(1 more)") && !table.contains("/ann/"), "{table}");
    member.must(&format!("compact {}", write(&member, "put other 1")));
    assert_eq!(member.document("du /bob/")["total"]["history_bytes"], 0);

    member.must("limit set /bob/ --keys 5");
    member.add_ann();
    let seen = member.document("du --user ann:s3cret");
    assert_eq!(
        (&seen["rows"], &seen["total"]["keys"], &seen["limits"]),
        (&json!([ann]), &json!(1), &json!([]))
    );
    assert_eq!(member.document("du --user root:pw")["limits"][0]["prefix"], "/bob/");
    assert_fails(&member.line("du"), 1, "user name is empty");
    for line in ["limit list", "limit set /ann/ --keys 9", "limit remove /bob/", "top --by user"] {
        assert_fails(&member.line(&format!("{line} --user ann:s3cret")), 1, "permission denied");
    }
}

#[test]
fn top_and_the_lines_about_slow_requests_name_the_user() {
    let member = Member::start(&["--memory", "--bcrypt-cost", "4", "--warning-unary-request-duration", "0"]);
    member.add_ann();
    let put = format!("put /ann/jobs/1 {} --user ann:s3cret", "x".repeat(100_000));
    (0..5).for_each(|_| drop(member.must(&put)));
    for (by, name) in [("user", "ann"), ("prefix", "/ann/jobs/"), ("client", "127.0.0.1")] {
        let periods = member.document(&format!("top --by {by} --user root:pw"))["periods"].take();
        assert_eq!((&periods[0]["seconds"], &periods[1]["seconds"]), (&json!(60), &json!(900)));
        let first = &periods[1]["rows"][0];
        assert!(first["name"] == name && first["bytes_in"].as_u64() > Some(500_000), "{periods}");
    }
    assert!(member.must("top --by user --user root:pw").contains("Last 15 minutes:"));
    assert!(!member.process.http("/metrics").body.contains("ann/"));
    // Only ten lines are logged in a second.
    until("a slow request of the user", || {
        member.must(&put);
        member
            .process
            .log()
            .lines()
            .any(|line| line.contains("request stats") && line.contains("user=\"ann\""))
            .then_some(())
    });
}

#[test]
fn a_limit_refuses_growth_of_its_prefix_alone() {
    let member = Member::start(&["--memory", "--compact-near-quota=false"]);
    member.must("put /a/1 x");
    assert!(stderr(&member.line("limit set /a/ --keys 2 --bytes 1KiB")).contains("--compact-near-quota"));
    member.must("put /a/2 x");
    assert_fails(&member.line("put /a/3 x"), 1, r#""/a/" may have 2 keys and has 2"#);
    let body = r#"{"key": "L2EvMw=="}"#;
    let answer = block_on(harness::web::ask(member.process.client, "POST /v3/kv/put", body));
    assert_eq!(serde_json::from_str::<Value>(&answer.body).unwrap()["code"], 8, "ResourceExhausted");
    let answer =
        block_on(harness::web::ask(member.process.client, "POST /v3/lock/lock", r#"{"name": "L2E="}"#));
    assert_eq!(serde_json::from_str::<Value>(&answer.body).unwrap()["code"], 8, "of a lock too");
    member.must("put /b/1 x");
    assert!(!member.must("alarm list").contains("NOSPACE"));
    let expected = json!([{ "prefix": "/a/", "keys": 2, "bytes": 10, "max_keys": 2, "max_bytes": 1024 }]);
    assert_eq!(member.document("limit list")["limits"], expected);
    assert_eq!(member.process.metric("setstone_prefix_limit_refusals_total"), 3.0);
    until("the metric", || (member.process.metric("setstone_prefix_limit_used_ratio") == 1.0).then_some(()));
    for nested in ["/", "/a/b/"] {
        assert_fails(&member.line(&format!("limit set {nested} --keys 1")), 1, "limits do not nest");
    }
    assert_eq!(code(&member.line("limit set /c/")), 2);
    member.must("limit remove /a/");
    assert_fails(&member.line("limit remove /a/"), 1, "has no limit");
    member.must("put /a/3 x");
}

#[test]
fn the_name_of_a_limit_labels_its_metric_until_it_is_removed() {
    const METRIC: &str = "setstone_prefix_limit_used_ratio";
    let member = Member::start(&["--memory"]);
    for line in ["put /a/1 x", "put /b/1 x", "put /c/1 x", "limit set /c/ --keys 10"] {
        member.must(line);
    }
    member.must("limit set /a/ --keys 1 --name pay");
    member.must("limit set /b/ --keys 4 --name pay");
    assert!(member.must("limit set /a/ --keys 2").contains("pay"), "the name stays");
    let shows = |series: &str, used: f64| {
        until(series, || {
            member.process.http("/metrics").body.contains(&format!("\n{series} {used}\n")).then_some(())
        });
    };
    shows(&format!("{METRIC}{{limit=\"pay\"}}"), 0.5);
    shows(METRIC, 0.1);
    assert_fails(&member.line("limit set /a/ --keys 2 --name a/b"), 2, "ASCII letters");
    member.must("limit set /a/ --keys 2 --name=");
    member.must("limit remove /b/");
    shows(METRIC, 0.5);
    assert!(!member.process.http("/metrics").body.contains("limit=\"pay\""));
}

#[test]
fn limits_survive_restarts_backups_restores_and_seeds() {
    let folder = Folder::new();
    let (data, file) = (folder.beside("data"), folder.beside("saved.db"));
    let flags = ["--data-dir", &data, "--backup-to", &folder.path, "--backup-changes"];
    let member = Member::start(&flags);
    folder.reaches(write(&member, "put /a/1 x"));
    member.must("limit set /a/ --keys 1");
    folder.reaches(write(&member, "put /a/1 y"));
    member.must("limit set /a/ --keys 1 --name pay");
    folder.reaches(write(&member, "put /a/1 z"));
    member.must(&format!("snapshot save {file}"));
    member.stop();
    let is_limited = |member: &Member| {
        assert_fails(&member.line("put /a/2 x"), 1, "may have 1 keys and has 1");
        assert_eq!(member.document("limit list")["limits"].as_array().unwrap().len(), 1);
        assert_eq!(member.document("limit list")["limits"][0]["name"], "pay");
        assert_eq!(member.must("role list").trim(), "");
    };
    for source in [&file, &folder.path] {
        is_limited(&Member::start(&["--memory", "--seed", source]));
        let other = Member::start(&["--memory"]);
        other.must("limit set /other/ --keys 1");
        other.must("limit set /third/ --keys 1");
        let preview = other.must(&format!("snapshot restore {source} --dry-run"));
        assert!(preview.contains("Limits of prefixes: the backup's 1 instead of the present 2"), "{preview}");
        other.must(&format!("snapshot restore {source} --yes"));
        is_limited(&other);
    }
    is_limited(&Member::start(&flags));
}

#[test]
fn history_lists_what_compaction_has_kept() {
    let member = Member::start(&["--memory"]);
    for value in ["one\ntwo\n", "one\nthree\n"] {
        assert_eq!(code(&member.run(&["put", "k", value])), 0);
    }
    for line in ["put other 1", "del k", "put k new"] {
        member.must(line);
    }
    let changes = |more: &str| {
        let all = member.document(&format!("history k{more}"))["revisions"].take();
        all.as_array()
            .unwrap()
            .iter()
            .map(|one| format!("{} {}", one["revision"], one["change"].as_str().unwrap()))
            .collect::<Vec<_>>()
    };
    assert_eq!(changes(""), ["2 created", "3 changed", "5 deleted", "6 created"]);
    assert_eq!(changes(" --last 1"), ["6 created"]);
    assert!(member.must("history k --diff").contains(" one\n-two\n+three\n"));
    member.must("compact 4");
    assert_eq!(changes(""), ["3 changed", "5 deleted", "6 created"]);
    let shown = member.must("history k --diff");
    assert!(shown.starts_with("revision 3: changed (") && shown.contains(")\nthe value before is compacted"));
    member.must("compact 6");
    assert_eq!(changes(""), ["6 created"]);
    assert_eq!(code(&member.line("history absent")), 3);
    for (value, has_hint) in [("a\n", false), ("a", true), ("b", false)] {
        assert_eq!(code(&member.run(&["put", "end", value])), 0);
        let shown = member.must("history end --diff --last 1");
        assert_eq!(shown.contains("No newline at end"), has_hint, "{shown}");
    }
}

#[test]
fn nospace_names_the_largest_prefixes_but_not_on_the_admin_port() {
    let member = Member::start(&["--memory", "--quota-backend-bytes", "1MiB", "--compact-near-quota=false"]);
    for line in ["put /r/second/1 123456789", "put /r/third/1 1234", "put /r/fourth/1 1"] {
        member.must(line);
    }
    let put = format!("put /r/first/1 {}", "x".repeat(100_000));
    until("NOSPACE", || stderr(&member.line(&put)).contains("space exceeded").then_some(()));
    let names_three = |text: &str| {
        ["first", "second", "third", "fourth"].map(|name| text.contains(&format!("/r/{name}/")))
            == [true, true, true, false]
    };
    until("the event", || names_three(&member.must("events")).then_some(()));
    until("the log", || member.process.log().lines().any(names_three).then_some(()));
    for path in ["/events", "/status", "/pods"] {
        assert!(!member.process.http(path).body.contains("/r/"), "{path}");
    }
}

#[test]
fn without_authentication_the_name_in_a_certificate_is_the_user() {
    use harness::certificates::{Authority, Wanted};
    let (folder, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca"));
    let (cert, key) =
        authority.sign(&Wanted { common_name: "kube", hosts: &["127.0.0.1"], ..Wanted::default() });
    let [cert, key, ca] = [("cert", cert), ("key", key), ("ca", authority.pem)].map(|(name, content)| {
        std::fs::write(folder.path().join(name), content).unwrap();
        folder.path().join(name).display().to_string()
    });
    let member =
        Member::start(&["--memory", "--cert-file", &cert, "--key-file", &key, "--trusted-ca-file", &ca]);
    let tls = format!("--cacert {ca} --cert {cert} --key {key}");
    member.must(&format!("put k v {tls}"));
    assert_eq!(member.document(&format!("top --by user {tls}"))["periods"][1]["rows"][0]["name"], "kube");
}

#[test]
fn top_counts_events_for_the_prefix_of_their_watcher_and_grants_for_their_client() {
    let member = Member::start(&["--memory"]);
    let row = |by: &str, name: &str| {
        let rows = member.document(&format!("top --by {by}"))["periods"][1]["rows"].take();
        rows.as_array().unwrap().iter().find(|row| row["name"] == name).unwrap().clone()
    };
    block_on(async {
        // The keys are `busy/k` and `calm/k`.
        let both = r#"{"create_request":{"key":"YnVzeS9r"}} {"create_request":{"key":"Y2FsbS9r"}}"#;
        let mut stream = harness::web::post(member.process.client, "/v3/watch", both).await;
        for _ in 0..2 {
            assert_eq!(stream.json_line().await["result"]["created"], true);
        }
        member.must(&format!("put busy/k {}", "x".repeat(100_000)));
        stream.json_line().await;
    });
    let kilobytes = |prefix| row("prefix", prefix)["bytes_out"].as_u64().unwrap() / 1_000;
    assert_eq!(["busy/", "calm/"].map(kilobytes), [100, 0]);

    member.must("lease grant 60");
    block_on(harness::web::ask(member.process.client, "POST /v3/lock/lock", r#"{"name": "YQ=="}"#));
    assert_eq!(row("client", "127.0.0.1")["grants"], 2);
}

#[test]
fn a_key_cannot_reverse_a_line() {
    let member = Member::start(&["--memory"]);
    member.must("put a\u{202e}b/k x");
    for line in ["du", "du --json", "top --by prefix", "get a --prefix", "get a --prefix -w fields"] {
        let text = member.must(line);
        assert!(text.contains("202e") && !text.contains('\u{202e}'), "{text}");
    }
}
