//! Problems of tasks that have panicked, and of duties that lack a proof of success.

use super::codes::Code;
use crate::status::{DutyStatus, FailedTask, MemberStatus, Problem};

pub(super) fn of_tasks(status: &MemberStatus) -> Vec<Problem> {
    let failed = status.failed_tasks.iter().map(|FailedTask { name, panic }| {
        Code::TaskFailed.at(&status.name, format!("its task {name} has panicked: {panic}"))
    });
    // Most duties need a leader and a disk, whose lack is a problem already.
    let overdue = status
        .duties
        .iter()
        .filter(|duty| status.serving && duty.late_seconds > duty.patience_seconds)
        .filter(|duty| status.failed_tasks.iter().all(|task| task.name != duty.name));
    failed.chain(overdue.map(|duty| Code::DutyOverdue.at(&status.name, lateness(duty)))).collect()
}

fn lateness(duty: &DutyStatus) -> String {
    let reason = duty.last_error.as_deref().unwrap_or("it makes no progress");
    format!("its background task {} is {} s late: {reason}", duty.name, duty.late_seconds)
}
