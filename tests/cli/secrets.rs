//! What other users of the machine, and readers of its logs and terminals, get to see.

use super::{Member, code, output, setstone, stderr, stdout};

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
            let said = format!("{}{}", stdout(&output), stderr(&output));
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
