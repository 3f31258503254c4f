//! Pairs the codes with the shipped alerts.

use serde_json::Value;

use super::{Code, Scope};
use crate::status::Severity;

/// The alert for all other codes. A new code needs no change of it.
const GENERAL: &str = "SetstoneProblem";

/// Codes whose cause raises an alert of its own.
const PAIRS: &[(&str, &str)] = &[
    ("no_leader", "SetstoneNoLeader"),
    ("needs_operator", "SetstoneNeedsOperator"),
    ("state_damaged", "SetstoneStateDamaged"),
    ("no_space", "SetstoneAlarm"),
    ("corrupt", "SetstoneAlarm"),
    ("backup_unusable", "SetstoneBackupUnusable"),
    ("standby_halted", "SetstoneStandbyHalted"),
    ("two_primaries", "SetstoneTwoPrimaries"),
    ("no_primary", "SetstoneNoPrimary"),
    ("not_serving", "SetstoneMemberNotReady"),
    ("cut_off", "SetstoneMemberNotReady"),
    ("member_down", "SetstoneLeaderWaits"),
    ("members_missing", "SetstoneLeaderWaits"),
    ("disk_sick", "SetstoneDiskSick"),
    ("quorum_in_one_location", "SetstoneQuorumInOneLocation"),
    ("stateful_set_unreadable", "SetstoneStatefulSetUnreadable"),
    ("backups_fail", "SetstoneBackupFailed"),
    ("uploads_fail", "SetstoneBackupLags"),
    ("demoted", "SetstoneStandbyLags"),
    ("standby_lags", "SetstoneStandbyLags"),
    ("certificate_expires", "SetstoneCertificateExpires"),
    ("audit_lines_lost", "SetstoneAuditLinesLost"),
];

/// Codes above `info` that raise no alert, with the reason.
const WITHOUT_ALERT: &[(&str, &str)] = &[
    ("different_clusters", "it is about the endpoints of one command"),
    ("member_error", "it comes from etcd or an old member, which export no codes"),
    ("no_answer", "it is about the caller's connection; the other members report member_down"),
];

/// Returns the name and the expression of each alert.
fn alerts() -> Vec<(String, String)> {
    let file: Value = serde_saphyr::from_str(include_str!("../../k8s/chart/files/alerts.yaml")).unwrap();
    let text = |field: &Value| field.as_str().unwrap().to_owned();
    let rules = file["groups"][0]["rules"].as_array().unwrap();
    rules.iter().map(|rule| (text(&rule["alert"]), text(&rule["expr"]))).collect()
}

#[test]
fn each_code_above_info_has_one_alert_or_a_reason() {
    let alerts = alerts();
    let expression = |name: &str| &alerts.iter().find(|(alert, _)| alert == name).expect(name).1;
    let lists = expression(GENERAL).split("code!~\"").skip(1);
    let left_out: Vec<_> = lists.flat_map(|list| list.split('"').next().unwrap().split('|')).collect();
    for name in &left_out {
        assert!(Code::ALL.iter().any(|code| code.name() == *name), "{name} is no code");
    }
    for code in Code::ALL.iter().filter(|code| code.severity() > Severity::Info) {
        let name = code.name();
        let paired = PAIRS.iter().find(|pair| pair.0 == name).map(|pair| expression(pair.1));
        let own =
            paired.is_some() || alerts.iter().any(|alert| alert.1.contains(&format!("code=\"{name}\"")));
        let general = code.scope() != Scope::Caller && !left_out.contains(&name);
        let reason = WITHOUT_ALERT.iter().any(|row| row.0 == name);
        assert_eq!(
            u8::from(own) + u8::from(general) + u8::from(reason),
            1,
            "{name} needs exactly one of: its own alert ({own}), {GENERAL} ({general}), a reason ({reason})"
        );
    }
}
