//! The encodings of files, and the limits of files and lines. A refusal is a short message.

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

/// Returns a text in UTF-16, as Windows PowerShell saves it if the text starts with a byte order mark.
fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_file_that_is_no_text_is_refused_with_its_name_and_the_cause() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("saved.txt").display().to_string();
    let closed = free_address();
    for command in [
        "serve --memory --config".to_owned(),
        "serve --memory --listen-client 127.0.0.1:0 --listen-admin none --root-password-file".to_owned(),
        "etcd --config-file".to_owned(),
        format!("get k --endpoints {closed} --user root --password-file"),
        format!("txn --endpoints {closed}"),
        format!("import --endpoints {closed}"),
    ] {
        for (content, cause) in [
            (b"\n\xe4".to_vec(), "line 2: the text is not UTF-8"),
            (utf16("#\n"), "line 1: the text starts with a zero byte, as UTF-16 without a byte order mark"),
        ] {
            std::fs::write(&file, content).unwrap();
            let done = run(setstone(&[]).args(command.split(' ')).arg(&file).current_dir(&folder));
            assert_refused(&done, &format!("{file}: {cause}"));
        }
    }
}

#[test]
fn files_in_utf_16_mean_the_same_as_in_utf_8() {
    let folder = tempfile::tempdir().unwrap();
    let saved = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, utf16(&format!("\u{feff}{text}\r\n"))).unwrap();
        path.display().to_string()
    };
    let password = saved("password", "päss ");
    let settings = saved("settings", &format!("root-password-file = '{password}'\r\nbcrypt-cost = 4"));
    let member = Member::start(&["--memory", "--config", &settings]);
    let script = saved("script", "\r\nput k ä😀");
    member.must(&format!("txn {script} --user root --password-file {password}"));
    assert_eq!(stdout(&member.run(&["get", "k", "--value-only", "--user", "root:päss "])), "ä😀");
    assert_refused(&output(&["etcd", "--config-file", &saved("etcd", "max-txn-ops: many")]), "max-txn-ops");
}

#[test]
fn standard_input_is_read_as_a_file_is() {
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&password, "päss").unwrap();
    let file = password.path().to_str().unwrap();
    let member = Member::start(&["--memory", "--bcrypt-cost=4", "--root-password-file", file]);
    let encodings: [fn(&str) -> Vec<u8>; 2] = [|text| text.into(), utf16];
    for (number, encode) in encodings.into_iter().enumerate() {
        let with_input = |line: &str, text: &str| {
            let arguments: Vec<_> = line.split(' ').chain(["--endpoints", &member.endpoint]).collect();
            let done = run_with_input(&mut setstone(&arguments), encode(&format!("\u{feff}{text}")));
            assert_eq!((code(&done), stderr(&done)), (0, ""), "{line} in encoding {number}");
            stdout(&done).to_owned()
        };
        // The first line logs in, and the second is the new password.
        with_input(&format!("user add u{number} --user root"), "päss\r\npäss\r\n");
        member.must(&format!("user get u{number} --user u{number}:päss"));
        with_input("put --hex 6b - --user root:päss", "c3a4\r\n");
        assert!(with_input("txn -i --user root:päss", "\r\nget k\r\n\r\n\r\n").contains('ä'));
        with_input("watch -i --user root:päss", "progress\r\n");
    }
}
