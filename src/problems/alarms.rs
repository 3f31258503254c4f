//! The problems of raised alarms.

use bytesize::ByteSize;

use super::codes::Code;
use crate::status::{MemberStatus, Problem, Quota, RaisedAlarm};

const REFUSED: &str = "writes that grow the store are refused (alarm NOSPACE)";

pub(super) fn of_alarms(status: &MemberStatus) -> Vec<Problem> {
    let problem = |alarm: &RaisedAlarm| {
        let name = status.member(&alarm.member).map(|member| member.name.as_str());
        if alarm.kind == "NOSPACE" { of_space(alarm, name, status.quota) } else { of_corruption(alarm, name) }
    };
    status.raised_alarms.iter().map(problem).collect()
}

/// `name` is `None` unless the alarm names a member. Only a client disarms such an alarm.
fn of_space(alarm: &RaisedAlarm, name: Option<&str>, quota: Option<Quota>) -> Problem {
    let at = |text| Code::NoSpace.at(name.unwrap_or_default(), text);
    if alarm.full_volume {
        let next_step = "enlarge the volume of that member, free space on it, or delete keys and compact; the alarm then \
                         ends by itself (docs/operating.md, \"A full volume\")";
        return Problem { next_step: next_step.into(), ..at(format!("its volume is full, so {REFUSED}")) };
    }
    let Some(Quota { used_bytes, quota_bytes, compacts }) = quota else { return at(REFUSED.into()) };
    let (used, quota) = (ByteSize(used_bytes), ByteSize(quota_bytes));
    let mut problem = at(format!("{REFUSED}; the store uses {used} of its quota of {quota}"));
    if compacts && name.is_some() {
        problem.next_step = "find large prefixes with `setstone du`, and delete keys with `setstone del --prefix PREFIX`, \
                             or raise `--quota-backend-bytes`; the alarm then ends by itself (docs/errors.md, \"A full store\")"
            .into();
    }
    problem
}

fn of_corruption(alarm: &RaisedAlarm, name: Option<&str>) -> Problem {
    let text = if alarm.quarantine {
        "its data differs from that of the majority, so it serves no clients until it is replaced (alarm CORRUPT)"
    } else {
        "reads and writes of keys and leases are refused (alarm CORRUPT)"
    };
    Code::Corrupt.at(name.unwrap_or_default(), text)
}
