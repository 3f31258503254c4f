use serde_json::{Value, json};

use super::*;
use crate::metrics::certificates::Validity;
use crate::status::Survival;

/// Returns the status of a healthy member, with these fields in the place of its own.
fn status(fields: &Value) -> MemberStatus {
    let mut all = json!({ "name": "a", "ready": true, "serving": true, "newestLevel": 5, "survival": {} });
    all.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    added_to(MemberStatus::of(&all).unwrap())
}

fn codes(problems: &[Problem]) -> String {
    problems.iter().map(|problem| &*problem.code).collect::<Vec<_>>().join(" ")
}

#[test]
fn each_code_of_a_member_follows_from_fields_and_not_from_texts() {
    let table = [
        ("", json!({})),
        ("no_leader", json!({ "serving": false, "clauses": [{ "name": "leader known" }] })),
        ("not_serving", json!({ "serving": false, "clauses": [{ "name": "caught up" }] })),
        (
            "cut_off",
            json!({ "serving": false, "clauses": [{ "name": "leader known" }, { "name": "leader_linked" }] }),
        ),
        ("", json!({ "serving": false, "clauses": [{ "name": "retired", "holds": true }] })),
        ("needs_operator", json!({ "serving": false, "start": { "hint": "" } })),
        (
            "needs_operator no_leader",
            json!({ "serving": false, "start": { "hint": "" }, "clauses": [{ "name": "leader known" }] }),
        ),
        ("task_failed", json!({ "failedTasks": [{}], "duties": [{ "lateSeconds": 9 }] })),
        ("", json!({ "duties": [{ "lateSeconds": 9, "patienceSeconds": 9, "lastError": "" }] })),
        ("duty_overdue", json!({ "duties": [{ "lateSeconds": 10, "patienceSeconds": 9 }] })),
        ("", json!({ "serving": false, "duties": [{ "lateSeconds": 10 }] })),
        ("storage_failed", json!({ "consensus": { "failure": "", "lastIndex": 3 } })),
        ("volume_short", json!({ "disk": { "shortage": "" } })),
        ("disk_sick", json!({ "disk": { "sick": "" } })),
        ("", json!({ "memory": { "indexBytes": 9, "indexRoomBytes": 9 } })),
        ("memory_short", json!({ "memory": { "indexBytes": 10, "indexRoomBytes": 9 } })),
        ("no_space", json!({ "raisedAlarms": [{ "kind": "NOSPACE" }] })),
        ("corrupt", json!({ "raisedAlarms": [{ "kind": "CORRUPT" }] })),
        ("backups_fail", json!({ "failingUploads": { "backups": {} } })),
        ("uploads_fail", json!({ "failingUploads": { "changes": {} } })),
        ("backup_unusable", json!({ "failingUploads": { "restore": {} } })),
        ("retention_ignored", json!({ "failingUploads": { "retention": {} } })),
        ("", json!({ "lag": { "seconds": 30 } })),
        ("standby_lags", json!({ "lag": { "seconds": 31 } })),
        ("standby_lags", json!({ "lag": {} })),
        ("standby_halted", json!({ "lag": { "seconds": 0, "halted": true } })),
        ("demoted", json!({ "lag": { "halted": true }, "primary": "" })),
        ("standby_full", json!({ "standbyFull": { "seconds": 10 } })),
        ("drill", json!({ "role": "drill" })),
        ("cannot_follow", json!({ "obstacle": {} })),
        ("", json!({ "sourceDemoted": true, "lag": { "seconds": 30, "revisions": 0 } })),
        ("no_primary", json!({ "sourceDemoted": true, "lag": { "seconds": 31, "revisions": 0 } })),
        ("standby_lags", json!({ "sourceDemoted": true, "lag": { "seconds": 31 } })),
        ("two_primaries", json!({ "obstacle": { "twoPrimaries": true } })),
        ("certificate_expires", json!({ "certificates": [{}, { "overdue": true }] })),
        ("", json!({ "unusableCertificates": [{ "seconds": 29 }], "missingMembers": { "seconds": 59 } })),
        ("certificate_unusable", json!({ "unusableCertificates": [{ "seconds": 30 }] })),
        ("members_missing", json!({ "missingMembers": { "seconds": 60 } })),
        ("", json!({ "brokenLinks": [{ "seconds": 59 }] })),
        ("link_broken", json!({ "brokenLinks": [{ "seconds": 60 }] })),
        ("voter_lags", json!({ "laggingVoters": ["b"] })),
        ("data_not_on_volume", json!({ "dataOutsideClaim": "/d" })),
        ("state_damaged", json!({ "disk": { "damaged": true } })),
        ("backup_key_unusable", json!({ "backupKeyError": "" })),
        ("backup_keys_differ", json!({ "backupKeysLackedBy": ["b"] })),
        ("", json!({ "protection": { "hasRootPassword": true, "peerPortOpen": true } })),
        ("", json!({ "protection": { "peerPortOpen": true, "users": {} } })),
        ("", json!({ "protection": { "hasRootPassword": true, "users": { "enabled": true } } })),
        ("authentication_off", json!({ "protection": { "hasRootPassword": true, "users": {} } })),
        ("peer_port_open", json!({ "protection": { "peerPortOpen": true, "users": { "enabled": true } } })),
        ("", json!({ "protection": { "users": { "rootPasswordDiffers": true } } })),
        (
            "root_password_differs",
            json!({ "protection": { "users": { "enabled": true, "rootPasswordDiffers": true } } }),
        ),
        ("audit_lines_lost", json!({ "auditLoss": "" })),
        ("member_down", json!({ "survival": { "locations": [{ "name": "a" }, { "name": "b" }] } })),
        ("quorum_in_one_location", json!({ "survival": { "risks": [{}] } })),
        ("stateful_set_unreadable", json!({ "unreadableStatefulSet": {} })),
        ("peer_unreached", json!({ "unreached": [""] })),
        ("request_unfulfilled", json!({ "request": "" })),
        ("folder_is_ahead", json!({ "folderNote": "" })),
        ("old_backups_stay", json!({ "backupRemovalError": "" })),
        ("level_held_back", json!({ "levelHeldBack": "" })),
        ("ordered_ready", json!({ "podManagement": "" })),
        ("incomplete", json!({ "partial": true })),
        ("incomplete", json!({ "survival": null })),
    ];
    for (expected, fields) in &table {
        assert_eq!(codes(&status(fields).problems), *expected, "{fields}");
    }
    for code in Code::ALL.iter().filter(|code| code.scope() != Scope::Caller) {
        assert!(table.iter().any(|(name, _)| *name == code.name()), "{code:?} has no row here");
    }
}

#[test]
fn a_member_that_is_cut_off_speaks_only_for_itself() {
    let down = json!({ "locations": [{ "name": "b" }, { "name": "c" }, { "name": "d" }] });
    let led = status(&json!({ "levelHeldBack": "", "survival": down }));
    let cut_off =
        status(&json!({ "name": "b", "serving": false, "clauses": [{ "name": "leader known" }], "lag": {} }));
    let all = merged(&[&led, &led, &cut_off], vec![Code::NoAnswer.at("c", "")]);
    assert_eq!(codes(&all), "no_leader no_answer member_down level_held_back");
    assert_eq!(all[2].member.as_deref(), Some("d"));
}

#[test]
fn a_starting_member_lacks_a_leader_critically_only_if_no_member_serves() {
    let leaderless = |name: &str, starting: bool| {
        let clauses = json!([{ "name": "leader known" }]);
        status(&json!({ "name": name, "serving": false, "starting": starting, "clauses": clauses }))
    };
    let (led, new, old) = (status(&json!({})), leaderless("b", true), leaderless("c", false));
    let all = merged(&[&led, &new, &old], Vec::new());
    assert_eq!((&*codes(&all), all[0].member.as_deref()), ("no_leader not_serving", Some("c")));
    assert_eq!(codes(&merged(&[&new, &old], Vec::new())), "no_leader no_leader");
}

#[test]
fn a_running_member_names_the_missing_majority_and_a_starting_one_what_it_waits_for() {
    let cause = |times: Value| {
        let start = json!({ "decided": "the start", "hint": "" });
        status(&json!({ "serving": false, "start": start, "times": times })).problems.remove(0).text
    };
    assert_eq!(cause(Value::Null), "the start");
    assert!(cause(json!({})).contains("no majority"));
}

#[test]
fn the_broken_links_of_all_views_count_once() {
    let link = |from, to, seconds| json!({ "from": from, "to": to, "seconds": seconds });
    let one = status(&json!({ "brokenLinks": [link("a", "b", 60)] }));
    let both = status(
        &json!({ "name": "c", "serving": false, "brokenLinks": [link("a", "b", 70), link("b", "a", 70)] }),
    );
    assert_eq!(codes(&merged(&[&one, &both], Vec::new())), "link_broken link_broken");
}

#[test]
fn a_problem_of_a_later_version_is_kept() {
    let later = MemberStatus::of(&json!({ "problems": [{ "code": "new", "severity": "dire" }] })).unwrap();
    let all = merged(&[&later, &status(&json!({}))], Vec::new());
    assert_eq!((&*codes(&all), all[0].severity.name()), ("new", "critical"));
}

#[test]
fn a_pod_says_why_it_cannot_read_its_stateful_set() {
    for (cause, step) in [("noToken", "members resize"), ("ofALaterVersion", "API server")] {
        let fields = json!({ "unreadableStatefulSet": { "cause": cause, "detail": "the error" } });
        let problem = status(&fields).problems.remove(0);
        assert!(problem.text.ends_with(": the error") && problem.next_step.contains(step), "{problem:?}");
    }
}

#[test]
fn a_risk_names_the_member_to_move_if_a_move_helps() {
    for (zones, member, step) in [
        ("zzab", "b", "move b, so that no zone has"),
        ("zzab", "", "bring the failed members back"),
        ("zza?", "b", "move b, so that no zone has"),
        ("zza", "b", "add a third zone for b, or accept the risk"),
        ("zza", "", "add a third zone for a voter, or accept the risk"),
    ] {
        let located =
            |zone: char| json!({ "well": true, "location": { "zone": (zone != '?').then_some(zone) } });
        let locations: Vec<_> = zones.chars().map(located).collect();
        let risks = json!([{ "kind": "zone", "name": "z", "member": member }]);
        let problem =
            status(&json!({ "survival": { "risks": risks, "locations": locations } })).problems.remove(0);
        assert!(problem.text.ends_with("the loss of zone z would stop all writes"), "{problem:?}");
        assert!(problem.next_step.starts_with(step), "{zones}: {problem:?}");
    }
}

#[test]
fn survival_in_words() {
    for (members, nodes, zones, text) in [
        (1, Some(1), Some(1), "the loss of 1 member, 1 node or 1 zone"),
        (2, Some(2), Some(0), "the loss of 2 members or 2 nodes, but not of every zone"),
        (1, Some(0), None, "the loss of 1 member, but not of every node (zones unknown)"),
        (1, None, None, "the loss of 1 member (nodes and zones unknown)"),
        (0, Some(0), None, "no loss of a voter"),
    ] {
        assert_eq!(survives(&Survival { members, nodes, zones, ..Survival::default() }), text);
    }
}

#[test]
fn a_full_store_names_its_quota_and_the_commands_that_it_needs() {
    for (member, compacts, needs_disarm) in [("0#1", true, false), ("0#1", false, true), ("0#0", true, true)]
    {
        let fields = json!({
            "members": [{ "id": "0#1", "name": "a" }], "raisedAlarms": [{ "kind": "NOSPACE", "member": member }],
            "quota": { "usedBytes": 7 << 20, "quotaBytes": 8 << 20, "compacts": compacts },
        });
        let Problem { text, next_step, .. } = status(&fields).problems.remove(0);
        assert!(text.ends_with("the store uses 7.0 MiB of its quota of 8.0 MiB"), "{text}");
        assert!(next_step.contains("`setstone del "), "{next_step}");
        assert_eq!(next_step.contains("`setstone alarm disarm`"), needs_disarm, "{next_step}");
    }
}

#[test]
fn a_certificate_is_overdue_for_the_last_part_of_its_life() {
    const DAY: u64 = 86_400;
    for (start, now, overdue, when) in [
        (0, 86 * DAY, false, "expires in 14 days, at"),
        (0, 86 * DAY + 1, true, "expires in 13 days, at"),
        (95, 99 * DAY, false, "expires in 24 hours, at"),
        (95, 99 * DAY + 1, true, "expires in 23 hours, at"),
        (95, 101 * DAY, true, "expired at"),
    ] {
        let one = Validity { start: start * DAY, expiry: 100 * DAY }.status("peer", "trusted", now);
        let text = format!("a trusted certificate of the peer port {when} 1970-04-11T00:00:00Z");
        assert_eq!((one.overdue, expiry(&one)), (overdue, text));
    }
}
