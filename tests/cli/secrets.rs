//! What other users of the machine, and readers of its logs and terminals, get to see.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use super::{Member, code, output, setstone, stderr, stdout};

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o7777
}

/// Checks that only the owner can reach a file below `path`, even if `path` itself is open to all.
fn assert_private(path: &Path) {
    for entry in std::fs::read_dir(path).unwrap() {
        let path = entry.unwrap().path();
        assert_eq!(mode(&path) & 0o777, if path.is_dir() { 0o700 } else { 0o600 }, "{}", path.display());
    }
}

#[test]
fn data_directories_and_backups_belong_to_their_owner() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let (data, backup) = (path("new/data"), path("backup.db"));
    let member = Member::start(&["--data-dir", &data]);
    assert_eq!(code(&member.run(&["put", "secret", "value"])), 0);
    std::fs::write(&backup, "an older backup that all may read").unwrap();
    assert_eq!(code(&member.run(&["snapshot", "save", &backup])), 0);
    member.stop();
    for made in [directory.path(), Path::new(&path("new")), Path::new(&data)] {
        assert_private(made);
    }

    // As an earlier version left it, and as the kubelet does for `fsGroup`.
    for (before, after) in [(0o755, 0o700), (0o2775, 0o2770)] {
        std::fs::set_permissions(&data, Permissions::from_mode(before)).unwrap();
        let member = Member::start(&["--data-dir", &data]);
        assert_eq!(stdout(&member.run(&["get", "secret", "--value-only"])), "value");
        member.stop();
        assert_eq!(mode(Path::new(&data)), after);
    }
}

#[test]
fn no_message_has_the_password_of_a_url() {
    let closed = super::free_address();
    for password in ["hunter2", "hunter2/hunter2,hunter2#hunter2"] {
        for arguments in [
            "get k --endpoints http://URL",
            "get k --endpoints URL",
            "status --admin http://URL",
            "snapshot status http://URL/x",
            "snapshot status s3://URL/x",
            "snapshot status ftp://URL/x",
            "serve --memory --peers URL",
            "serve --memory --backup-to http://URL/x",
            "serve --memory --cors http://URL/x",
            "etcd --listen-client-urls http://URL",
            "etcd --initial-cluster a=http://URL",
            "etcdctl get k --endpoints http://URL",
        ] {
            let arguments = arguments.replace("URL", &format!("alice:{password}@{closed}"));
            let output = output(&arguments.split(' ').collect::<Vec<_>>());
            let said = harness::command::said(&output);
            assert!(
                code(&output) != 0 && !said.is_empty() && !said.contains("hunter2"),
                "{arguments}: {said}"
            );
        }
    }
    let help =
        setstone(&["get", "--help"]).env("SETSTONE_ENDPOINTS", "http://a:hunter2@b:1").output().unwrap();
    assert!(stdout(&help).contains("--endpoints") && !stdout(&help).contains("hunter2"), "{}", stdout(&help));
}

#[test]
fn names_of_users_and_roles_cannot_control_the_terminal() {
    let member = Member::start(&["--memory"]);
    let formats: [&[&str]; 4] = [&[], &["--json"], &["-w", "json"], &["-w", "fields"]];
    for (number, format) in formats.into_iter().enumerate() {
        let name = format!("{number}\x1b[2J\u{9b}2J\x7f\r\nforged");
        for arguments in [
            "user add NAME --no-password",
            "role add NAME",
            "role grant-permission NAME read k",
            "user grant-role NAME NAME",
            "user list",
            "role list",
            "user get NAME",
            "user get NAME --detail",
            "role get NAME",
            "role revoke-permission NAME k",
            "user revoke-role NAME NAME",
            "user delete NAME",
            "role delete NAME",
        ] {
            let words = arguments.split(' ').map(|word| if word == "NAME" { &name } else { word });
            let output = member.run(&words.chain(format.iter().copied()).collect::<Vec<_>>());
            assert_eq!(code(&output), 0, "{arguments}: {}", stderr(&output));
            let said = stdout(&output);
            let is_harmless = said.chars().all(|c| !c.is_control() || c == '\n' || c == '\t');
            assert!(is_harmless && !said.contains("\nforged"), "{arguments} {format:?}: {said:?}");
            if arguments == "user list" && number == 1 {
                assert_eq!(serde_json::from_str::<serde_json::Value>(said).unwrap()["users"][0], name);
            }
        }
    }
}
