//! `bench` as scripts use it.

use super::*;

#[test]
fn a_short_load_is_measured_and_reported() {
    let member = Member::start(&["--memory"]);
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("report.json");
    assert_eq!(code(&member.run(&["put", ".bench/other", "of another program"])), 0);
    for operation in [
        &["put"][..],
        &["get", "--prefill"],
        &["range", "--prefill", "--limit", "5"],
        &["txn"],
        &["mixed", "--prefill"],
    ] {
        let bench = [
            &["bench"],
            operation,
            &[
                "--clients",
                "4",
                "--total",
                "100",
                "--key-space",
                "50",
                "--json",
                "--json-file",
                file.to_str().unwrap(),
            ],
        ]
        .concat();
        let report = member.run(&bench);
        assert_eq!(code(&report), 0, "{operation:?}: {}", stderr(&report));
        let json: serde_json::Value = serde_json::from_slice(&report.stdout).unwrap();
        assert_eq!((&json["requests"], &json["errors"]), (&100.into(), &0.into()), "{json}");
        assert_eq!(json["empty_reads"], 0, "{json}");
        let (p50, p99) =
            (json["latency_us"]["p50"].as_u64().unwrap(), json["latency_us"]["p99"].as_u64().unwrap());
        assert!(0 < p50 && p50 <= p99, "{json}");
        let written: serde_json::Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
        assert_eq!(json, written);
    }
    let text = member.run(&["bench", "put", "--clients", "2", "--duration", "300ms", "--rate", "200"]);
    let (text, errors) = (stdout(&text).to_owned(), stderr(&text).to_owned());
    assert!(text.contains("requests/s") && text.contains("p99.9"), "{text}{errors}");
    let left = member.run(&["get", "--prefix", "", "--print-value-only"]);
    assert_eq!(stdout(&left), "of another program\n", "a run deletes its own keys");
}

#[test]
fn an_interrupted_load_deletes_its_keys_unless_they_are_to_stay() {
    let member = Member::start(&["--memory"]);
    let count = || stdout(&member.run(&["get", "--prefix", "load/", "--count-only"])).trim().to_owned();
    for (more, left) in [(&[][..], false), (&["--keep"], true)] {
        let load = ["bench", "put", "--clients", "2", "--duration", "10m", "--key-prefix", "load/"];
        let mut load = Process::start(setstone(&load).args(more).args(["--endpoints", &member.endpoint]));
        until("it writes", || (count() != "0").then_some(()));
        load.signal(Signal::INT);
        assert_eq!(block_on(load.exit_code()), 0);
        let report = load.stdout();
        assert!(report.contains("requests/s"), "{report}");
        assert_eq!(count() != "0", left, "{more:?}");
    }
}

#[test]
fn a_load_on_nobody_fails_and_says_why() {
    let unused = free_address();
    let report = output(&[
        "bench",
        "put",
        "--clients",
        "2",
        "--duration",
        "300ms",
        "--timeout",
        "200ms",
        "--endpoints",
        &unused,
    ]);
    assert_eq!(code(&report), 1);
    assert!(stdout(&report).contains("refused"), "{}", stdout(&report));
}

#[test]
fn a_load_that_begins_before_its_member_deletes_its_keys() {
    let member = Member::start(&["--memory"]);
    let door = TcpListener::bind("127.0.0.1:0").unwrap();
    let (at, behind) = (door.local_addr().unwrap().to_string(), member.process.client);
    std::thread::spawn(move || {
        // The first connection finds no member.
        for near in door.incoming().flatten().skip(1) {
            let far = std::net::TcpStream::connect(behind).unwrap();
            for (mut from, mut to) in [(near.try_clone().unwrap(), far.try_clone().unwrap()), (far, near)] {
                std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            }
        }
    });
    let report = output(&["bench", "put", "--total", "20", "--timeout", "60s", "--endpoints", &at]);
    assert_eq!(code(&report), 0, "{report:?}");
    assert_eq!(stdout(&member.run(&["get", "--prefix", "", "--count-only"])), "0\n");
}

#[test]
fn a_load_spares_the_keys_of_applications() {
    let member = Member::start(&["--memory"]);
    member.must("put b/00000000000001 mine");
    member.must("bench put --total 2 --key-space 2 --sequential --clients 1 --keep");
    assert_eq!(member.must("get b/00000000000001 --print-value-only"), "mine\n");
    assert!(member.must("get --prefix .bench/ --keys-only").contains(".bench/000000001"));
}
