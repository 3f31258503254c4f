//! Red has a cause: which events explain a problem. Pure.
//!
//! A slow or failing bucket explains no critical problem. Keys may differ only while encryption is being turned on.

use std::time::Duration;

use super::schedule::Event::{self, *};
use super::schedule::{RestartBy, Round};

/// Time for which a problem may outlast its round.
pub const LINGERS: Duration = Duration::from_mins(1);

/// Codes of a member that is away or slow. `growth` replaces a pod after each round, and the machine may be busy.
const ABSENCE: [&str; 8] = [
    "no_answer",
    "member_down",
    "not_serving",
    "cut_off",
    "no_leader",
    "incomplete",
    "quorum_in_one_location",
    "disk_sick",
];

/// Returns whether a round can cause the problem with this code.
pub fn explains(round: &Round, code: &str) -> bool {
    ABSENCE.contains(&code) || round.events.iter().any(|event| causes(*event, round.restart, code))
}

fn causes(event: Event, restart: RestartBy, code: &str) -> bool {
    let harms_bucket = matches!(event, BucketOutage | SlowBucket);
    let harms_members = matches!(event, FullVolume | LostDisk | LostZone | BrokenLink)
        || event == Restart && restart != RestartBy::Rollout;
    match code {
        "task_failed" | "backup_key_unusable" => false,
        "backup_keys_differ" => event == Encrypt,
        // A leader that has no key yet cannot continue an encrypted chain.
        "uploads_fail" | "duty_overdue" if event == Encrypt => true,
        "backup_unusable" | "standby_halted" | "two_primaries" => event.may_lose(),
        "no_space" | "standby_full" => matches!(event, FullQuota | FullVolume),
        _ if event.is_major() || harms_members => true,
        "backups_fail" | "uploads_fail" | "duty_overdue" => harms_bucket,
        "standby_lags" | "cannot_follow" => matches!(event, LinkOutage | FullQuota),
        _ => false,
    }
}

#[test]
fn trouble_with_the_bucket_explains_no_critical_problem_and_a_rollout_only_an_absence() {
    for (event, code, expected) in [
        (SlowBucket, "uploads_fail", true),
        (BucketOutage, "backup_unusable", false),
        (Restart, "member_down", true),
        (Restart, "duty_overdue", false),
        (Encrypt, "backup_keys_differ", true),
        (RotateKey, "backup_keys_differ", false),
        (TotalLoss, "backup_key_unusable", false),
        (TotalLoss, "task_failed", false),
    ] {
        assert_eq!(explains(&Round { events: vec![event], ..Round::default() }, code), expected, "{code}");
    }
}
