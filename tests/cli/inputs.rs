//! Files and lines that are too large are refused, in a short message.

use super::*;

#[track_caller]
fn assert_refused(done: &Output, reason: &str) {
    let said = stderr(done);
    assert!(said.len() < 5_000, "{} characters instead of {reason:?}", said.len());
    assert!(code(done) != 0 && said.contains(reason), "{reason}: {said}");
}

#[test]
fn a_file_of_settings_has_a_limit_and_may_be_a_pipe() {
    const LIMIT: usize = 1 << 20;
    for (command, wrong) in [
        (["serve", "--config"], "max-txn-ops = 'many'\n#"),
        (["etcd", "--config-file"], "max-txn-ops: many\n#"),
    ] {
        let run = |bytes: usize| {
            let text = wrong.to_owned() + &"x".repeat(bytes - wrong.len());
            run_with_input(&mut setstone(&[&command[..], &["/dev/stdin"]].concat()), text)
        };
        assert_refused(&run(LIMIT), "many");
        assert_refused(&run(LIMIT + 1), "more than the limit of 1048576 bytes");
    }
}

#[test]
fn an_error_does_not_repeat_a_long_line_or_value() {
    let (serve, etcd) = (["serve", "--config", "/dev/stdin"], ["etcd", "--config-file", "/dev/stdin"]);
    let long = "ä".repeat(300_000);
    for (command, text, reason) in [
        (&serve[..], format!("\nname = {}", "{a=".repeat(100_000)), "/dev/stdin: line 2, column "),
        (&serve, format!("name = '{long}'"), "not a valid name"),
        (&serve, format!("'{long}' = 1"), "lists the settings"),
        (&serve, format!("peers = 'http://user:{}@host:1'", "secret".repeat(9_000)), "xxxxx"),
        (&etcd, format!("max-txn-ops: {long}"), "max-txn-ops"),
        (&["txn", "--endpoints", &free_address()], long.clone(), "line 1"),
    ] {
        let done = run_with_input(&mut setstone(command), &text);
        assert_refused(&done, reason);
        assert!(!stderr(&done).contains("secret"));
    }
}

#[test]
fn a_line_that_is_too_long_is_refused_and_not_cut() {
    let closed = free_address();
    for (command, input, reason) in [
        ("get k --user root", "x".repeat(5_000), "limit of 4096 bytes"),
        ("watch --interactive", " ".repeat(2 << 20), "limit of 1048576 bytes"),
        ("txn --interactive", "#".repeat(65 << 20), "limit of 67108864 bytes"),
        ("txn", format!("\nput{}", " a".repeat(2_000)), "more than 1024 words"),
    ] {
        let arguments: Vec<_> = command.split(' ').chain(["--endpoints", &closed]).collect();
        assert_refused(&run_with_input(&mut setstone(&arguments), input), reason);
    }
}

#[test]
fn the_file_of_the_systems_authorities_has_a_limit() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len((16 << 20) + 1).unwrap();
    let mut command = setstone(&["snapshot", "status", &format!("https://{}/backup", free_address())]);
    command.env("SSL_CERT_FILE", file.path());
    assert_refused(&run_with_input(&mut command, b""), "the limit is 16777216");
}
