//! What a new user gets wrong: each mistake has a true exit code, its cause, and the next step.

use std::path::Path;
use std::process::Output;

use base64::Engine as _;
use harness::certificates::{Authority, Wanted, pem};
use harness::command::{assert_fails, code, run, stdout};

use super::{Member, free_address, output, serve, setstone};

fn der(pem: &str) -> Vec<u8> {
    let text: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    base64::engine::general_purpose::STANDARD.decode(text).unwrap()
}

#[test]
fn certificates_are_read_as_people_save_them_and_mistakes_are_named() {
    let (folder, ca) = (tempfile::tempdir().unwrap(), Authority::new("ca"));
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (cert, key) = ca.sign(&Wanted { hosts: &["127.0.0.1"], ..Wanted::default() });
    for (name, content) in [
        ("ca", ca.pem.clone().into_bytes()),
        ("ca.der", der(&ca.pem)),
        ("cert", format!("\u{feff}{cert}").into()),
        ("cert.der", der(&cert)),
        ("reversed", format!("{}{cert}", ca.pem).into()),
        ("key", key.clone().into()),
        ("key.der", der(&key)),
        ("mislabelled", pem("EC PRIVATE KEY", &der(&key)).into()),
        ("encrypted", pem("ENCRYPTED PRIVATE KEY", &[0x30, 0]).into()),
    ] {
        std::fs::write(path(name), content).unwrap();
    }
    let [cert, key, ca] = ["cert", "key", "ca"].map(path);
    let member =
        Member::start(&["--memory", "--cert-file", &cert, "--key-file", &key, "--trusted-ca-file", &ca]);
    let put = |cert: &str, key: &str| {
        member.run(&[
            "put",
            "k",
            "v",
            "--cacert",
            &path("ca.der"),
            "--cert",
            &path(cert),
            "--key",
            &path(key),
        ])
    };
    assert_eq!([code(&put("cert", "key")), code(&put("cert.der", "key.der"))], [0, 0]);
    assert_fails(&put("reversed", "key"), 2, "wrong order");
    assert_fails(&put("ca", "key"), 2, "does not belong");
    assert_fails(&put("cert", "mislabelled"), 2, "`openssl ec -in FILE");
    assert_fails(&put("cert", "encrypted"), 2, "the key is encrypted");
    assert_fails(
        &member.run(&["put", "k", "v", "--cacert", &ca, "--timeout", "3s"]),
        1,
        "add --cert and --key",
    );
    assert_fails(&output(&["put", "k", "v", "--endpoints", &member.admin]), 1, "needs the client port");
    let ports = ["--memory", "--listen-client", "127.0.0.1:0", "--listen-admin", "none"];
    for flags in [
        &["--cert-file", &cert, "--key-file", &ca][..],
        &["--root-password-file", "/nowhere"],
        &["--audit-log", "/nowhere/audit.log"],
        &["--size-from", "kubernetes"],
    ] {
        assert_eq!(code(&output(&[&["serve"], &ports[..], flags].concat())), 10, "{flags:?}");
    }
}

#[test]
fn commands_take_the_words_that_people_try() {
    let folder = tempfile::tempdir().unwrap();
    let password = folder.path().join("password").display().to_string();
    std::fs::write(&password, "se:cret\r\n").unwrap();
    let member = Member::start(&["--memory", "--root-password-file", &password, "--bcrypt-cost", "4"]);
    let login = format!("--user root --password-file {password}");
    assert!(member.must(&format!("lease grant 1m {login}")).contains("TTL(60s)"));
    assert!(member.must(&format!("members list {login}")).contains("\nsetstone-0 "));
    for name in ["setstone-0", "0#1", "1", &member.endpoint] {
        assert_eq!(member.must(&format!("members lead {name} {login}")), "setstone-0 is the leader\n");
    }
    assert_fails(
        &member.run(&["members", "resize", "3", "--user", "root:se:cret"]),
        1,
        "--size-from setting",
    );
    let resizable = Member::start(&["--memory", "--size-from", "setting"]);
    resizable.must("members resize 1");
}

#[test]
fn a_tilde_is_the_home_directory_unless_the_data_is_in_a_folder_of_that_name() {
    for has_old_data in [false, true] {
        let (home, here) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::fs::write(here.path().join("s.toml"), "data-dir = '~/data'").unwrap();
        if has_old_data {
            std::fs::create_dir_all(here.path().join("~/data")).unwrap();
        }
        Member::start_as(serve(&["--config", "s.toml"]).current_dir(&here).env("HOME", home.path())).stop();
        let used = [here.path().join("~/data/lock"), home.path().join("data/lock")].map(|lock| lock.exists());
        assert_eq!(used, [has_old_data, !has_old_data]);
    }
}

#[test]
fn top_fails_when_the_majority_is_gone() {
    let (peers, clients) = ([(); 2].map(|()| free_address()).join(","), [(); 2].map(|()| free_address()));
    let start = |at: usize| {
        let flags =
            ["--memory", "--peers", &peers, "--ordinal", &at.to_string(), "--listen-client", &clients[at]];
        harness::Process::start(setstone(&["serve", "--listen-admin", "none"]).args(flags))
    };
    let (_first, second) = (start(0), start(1));
    let top = || run(&mut setstone(&["top", "--endpoints", &clients[0], "--timeout", "2s"]));
    super::until_printed("follower", top);
    drop(second);
    let done = top();
    assert!(code(&done) == 1 && stdout(&done).contains("down"), "{done:?}");
}

#[test]
fn a_plain_number_for_our_own_time_means_seconds_in_the_file_of_etcd() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("c.yaml"), "backup-to: .\nbackup-every: 59\n").unwrap();
    let refused = run(setstone(&["etcd", "--config-file", "c.yaml"]).current_dir(&folder));
    assert!(code(&refused) != 0 && harness::command::stderr(&refused).contains("59s"), "{refused:?}");
}

#[test]
fn two_keys_are_deleted_as_a_range_only_on_request_or_for_etcdctl() {
    let member = Member::start(&["--memory"]);
    for key in ["a", "b", "c", "d"] {
        member.must(&format!("put {key} v"));
    }
    for refused in [&["del", "a", "c"][..], &["del", "a", "c", "-w", "simple"]] {
        assert_fails(&member.run(refused), 2, "add --range");
    }
    assert!(member.must("del --range a c").starts_with("2 keys deleted"));
    assert_eq!(member.must("etcdctl del c e"), "2\n");
}

/// Runs a command on a data directory. Without its capabilities, root obeys the modes too.
fn run_unprivileged(line: &str, data_dir: &Path) -> Output {
    let is_root = rustix::process::geteuid().is_root();
    let wrapper: &[&str] = if is_root { &["setpriv", "--bounding-set=-all", "--inh-caps=-all"] } else { &[] };
    let mut command = harness::command::command("env", wrapper);
    run(command.arg(setstone(&[]).get_program()).args(line.split(' ')).arg("--data-dir").arg(data_dir))
}

#[test]
fn the_unit_restarts_a_member_whose_volume_is_not_mounted_yet() {
    use std::os::unix::fs::PermissionsExt as _;

    let unit = include_str!("../../packages/setstone.service");
    let last_codes = unit.lines().find_map(|line| line.strip_prefix("RestartPreventExitStatus=")).unwrap();
    let mount_point = tempfile::tempdir().unwrap();
    std::fs::set_permissions(&mount_point, std::fs::Permissions::from_mode(0o555)).unwrap();
    for data_dir in [mount_point.path(), &mount_point.path().join("data")] {
        let done = run_unprivileged("serve --listen-client 127.0.0.1:0 --listen-admin none", data_dir);
        assert_fails(&done, 1, mount_point.path().to_str().unwrap());
        assert!(!last_codes.split(' ').any(|last| last == code(&done).to_string()));
    }
}

#[test]
fn a_denied_volume_names_its_owner_and_is_not_given_up() {
    use std::os::unix::fs::PermissionsExt as _;

    let (folder, user) = (tempfile::tempdir().unwrap(), rustix::process::geteuid());
    let root = folder.path().join("data");
    Member::start(&["--data-dir", root.to_str().unwrap()]).stop();
    for path in ["identity", "lock", "log"].map(|name| root.join(name)) {
        let before = std::fs::metadata(&path).unwrap().permissions();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o000)).unwrap();
        let of_serve = if path.ends_with("lock") { 1 } else { 12 };
        for (line, exit) in
            [("serve --listen-client 127.0.0.1:0 --listen-admin none", of_serve), ("snapshot save -", 1)]
        {
            let done = run_unprivileged(line, &root);
            assert_fails(
                &done,
                exit,
                &format!("{} belongs to user {} with mode 0", path.display(), user.as_raw()),
            );
            let said = harness::command::stderr(&done);
            assert!(!said.contains("empty volume") && !said.contains("--salvage"), "{said}");
        }
        std::fs::set_permissions(&path, before).unwrap();
    }
}

#[test]
fn a_partial_commit_is_called_damage_only_after_a_clean_stop() {
    use setstone_storage::engine::{Batch, Engine as _, SledEngine};

    for is_killed in [true, false] {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().to_str().unwrap();
        let member = Member::start(&["--data-dir", root]);
        member.must("put k v");
        member.stop();
        // One item of a further commit.
        let small = SledEngine::open(&folder.path().join("state/sled"), 1 << 20).unwrap();
        small.commit(Batch { puts: vec![("s-next".into(), "x".into())], deletes: vec![] }).unwrap();
        small.close().unwrap();
        if is_killed {
            std::fs::remove_file(folder.path().join("state/closed-cleanly")).unwrap();
        }
        let checked = stdout(&output(&["check", root])).to_owned();
        for said in [checked, Member::start(&["--data-dir", root]).stop()] {
            assert_eq!(
                (said.contains("incomplete"), said.contains("damaged")),
                (is_killed, !is_killed),
                "{said}"
            );
        }
    }
}
