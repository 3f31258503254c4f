//! Which alarms `alarm disarm` clears.

use super::*;

#[test]
fn corrupt_is_disarmed_only_by_name_or_as_etcdctl_does() {
    let member = Member::start(&["--memory"]);
    for (command, left, says_so) in [
        ("alarm disarm", "CORRUPT", true),
        ("alarm disarm -w json", "CORRUPT", true),
        ("alarm disarm nospace", "CORRUPT", true),
        ("alarm disarm CORRUPT", "NOSPACE", false),
        ("etcdctl alarm disarm", "", false),
    ] {
        for alarm in ["NOSPACE", "CORRUPT"] {
            let body = format!(r#"{{"action": "ACTIVATE", "alarm": "{alarm}", "memberID": "7"}}"#);
            let raised = block_on(harness::web::post(member.process.client, "/v3/maintenance/alarm", body));
            assert_eq!(raised.status, 200);
        }
        let words: Vec<_> = command.split(' ').chain(["--endpoints", &member.endpoint]).collect();
        let done = output(&words);
        assert_eq!((code(&done), stderr(&done).contains("CORRUPT stays")), (0, says_so), "{done:?}");
        let listed = member.must("alarm list");
        let kinds: String = listed.lines().filter_map(|line| line.split("alarm:").nth(1)).collect();
        assert_eq!(kinds, left, "{command}");
    }
    let named = output(&["etcdctl", "alarm", "disarm", "NOSPACE", "--endpoints", &member.endpoint]);
    assert_fails(&named, 128, "accepts no arguments");
}
