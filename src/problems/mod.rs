//! The list of problems, derived from the status. Pure. `codes` has their kinds.
//!
//! When the lists of several members are merged, the problems of the whole cluster come from the most up to date one.

mod alarms;
#[cfg(test)]
mod alert_tests;
mod codes;
mod faults;
mod protection;
mod survival;
mod tasks;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use bytesize::ByteSize;
use chrono::{DateTime, SecondsFormat};

pub use self::codes::{Code, Scope};
pub use self::survival::survives;
use crate::limits;
use crate::status::{Certificate, FailingUploads, Lag, MemberStatus, Problem, QuotaUse, UnreadableCause};

/// Returns a status with the problems that follow from its other fields.
pub fn added_to(status: MemberStatus) -> MemberStatus {
    let mut problems = [of_service(&status), of_member(&status), of_cluster(&status)].concat();
    problems.extend(status.survival.iter().flat_map(|is| survival::of_survival(is, &status.name)));
    problems.extend(faults::of_faults(&status));
    problems.extend(protection::of_protection(&status));
    problems.extend(of_role(&status));
    problems.extend(of_stateful_set(&status));
    problems.extend(tasks::of_tasks(&status));
    problems.extend(of_unknown(&status));
    if problems.iter().any(|problem| Code::CutOff.is(problem)) {
        // The leader runs, although it is silent to this member.
        problems.retain(|problem| !Code::MemberDown.is(problem));
    }
    problems.sort_by_key(|problem| Reverse(problem.severity));
    MemberStatus { problems, ..status }
}

/// Returns the status with the best view of the cluster. A member that is cut off has an old one.
pub fn best_informed<'a>(statuses: &[&'a MemberStatus]) -> Option<&'a MemberStatus> {
    statuses.iter().copied().max_by_key(|one| (one.serving, one.newest_level, one.consensus.applied_index))
}

/// Returns the problems of several members, each once, with those that the caller has found.
pub fn merged(statuses: &[&MemberStatus], mut all: Vec<Problem>) -> Vec<Problem> {
    let best = best_informed(statuses);
    let is_of_cluster =
        |problem| Code::ALL.iter().any(|code| code.is(problem) && code.scope() == Scope::Cluster);
    for status in statuses {
        for problem in
            status.problems.iter().filter(|problem| Some(*status) == best || !is_of_cluster(problem))
        {
            if !all.contains(problem) {
                all.push(problem.clone());
            }
        }
    }
    if best.is_some_and(|best| best.serving) {
        excuse_starting(statuses, &mut all);
    }
    // The member's own answer, or the reason for its silence, is newer and says more.
    let silent = all.iter().filter(|one| Code::NoAnswer.is(one)).map(|one| one.member.clone());
    let asked: Vec<_> = silent.chain(statuses.iter().map(|status| Some(status.name.clone()))).collect();
    all.retain(|problem| !(Code::MemberDown.is(problem) && asked.contains(&problem.member)));
    all.sort_by_key(|problem| Reverse(problem.severity));
    all
}

/// Corrects the problems of a cluster that has a leader. Every member begins without one, as in a scale-up or a rollout.
fn excuse_starting(statuses: &[&MemberStatus], problems: &mut [Problem]) {
    for problem in problems.iter_mut().filter(|problem| Code::NoLeader.is(problem)) {
        let mut starting = statuses.iter().filter(|status| status.starting);
        if let Some(status) = starting.find(|status| problem.member.as_ref() == Some(&status.name)) {
            *problem = Code::NotServing.at(&status.name, "it is starting, and has not found the leader yet");
        }
    }
}

/// Returns why the member does not serve.
fn of_service(status: &MemberStatus) -> Vec<Problem> {
    let (name, mut found) = (&status.name, Vec::new());
    if status.serving {
        return found;
    }
    let failing: Vec<_> = status.clauses.iter().filter(|clause| !clause.holds).collect();
    // The others have a majority, so the steps for a lost one would mislead.
    if let Some(clause) = failing.iter().find(|clause| clause.name == "leader_linked") {
        return vec![Code::CutOff.at(name, format!("it is cut off: {}", clause.detail))];
    }
    if failing.iter().any(|clause| clause.name == "leader known") {
        found.push(Code::NoLeader.at(name, "it knows no leader, so it serves no writes"));
    } else if !failing.is_empty() {
        let reasons: Vec<_> = failing.iter().map(|clause| &*clause.detail).collect();
        found.push(Code::NotServing.at(name, format!("it serves no clients: {}", reasons.join("; "))));
    }
    if let Some(next_step) = status.start.hint.clone() {
        // Once consensus runs, the start is history, and the member gives a hint only for a missing majority.
        let cause = match status.times {
            Some(_) => "it reaches no majority of the voters, so no leader can be elected",
            None => &status.start.decided,
        };
        // It is the cause of the others.
        found.insert(0, Problem { next_step, ..Code::NeedsOperator.at(name, cause) });
    }
    found
}

fn of_member(status: &MemberStatus) -> Vec<Problem> {
    // Until consensus runs, this field says that the member is starting.
    let failure = status.consensus.failure.clone().filter(|_| status.consensus.last_index > 0);
    let single = [
        (Code::StorageFailed, failure),
        (Code::DataNotOnVolume, unused_claim(status)),
        (Code::VolumeShort, status.disk.shortage.clone()),
        (Code::DiskSick, status.disk.sick.clone()),
        (Code::MemoryShort, lack_of_memory(status)),
        (Code::StandbyFull, lack_of_quota(status)),
        (
            Code::RequestUnfulfilled,
            status.request.as_ref().map(|what| format!("a request to bootstrap or recover, {what}")),
        ),
        (Code::FolderIsAhead, status.folder_note.clone()),
        (
            Code::OldBackupsStay,
            status
                .backup_removal_error
                .as_ref()
                .map(|why| format!("old backups could not be removed: {why}")),
        ),
    ];
    let overdue = status.certificates.iter().filter(|certificate| certificate.overdue);
    single
        .into_iter()
        .filter_map(|(code, text)| Some((code, text?)))
        .chain(overdue.map(|certificate| (Code::CertificateExpires, expiry(certificate))))
        .chain(status.unreached.iter().map(|error| (Code::PeerUnreached, format!("no answer from {error}"))))
        .map(|(code, text)| code.at(&status.name, text))
        .collect()
}

fn unused_claim(status: &MemberStatus) -> Option<String> {
    let directory = status.data_outside_claim.as_ref()?;
    Some(format!("its data directory {directory} is not on its volume claim, so a restart loses its data"))
}

fn lack_of_memory(status: &MemberStatus) -> Option<String> {
    let memory = status.memory.filter(|memory| memory.index_bytes > memory.index_room_bytes)?;
    let (used, room) = (memory.index_bytes.div_ceil(1 << 20), memory.index_room_bytes >> 20);
    Some(format!("keys, leases and history take about {used} MiB of memory, and it has room for {room} MiB"))
}

fn lack_of_quota(status: &MemberStatus) -> Option<String> {
    let QuotaUse { used_bytes, quota_bytes, .. } =
        status.standby_full.filter(|full| full.seconds >= limits::STANDBY_FULL_PATIENCE.as_secs())?;
    let (used, quota) = (ByteSize(used_bytes), ByteSize(quota_bytes));
    Some(format!("the standby uses {used} of its quota of {quota}, so it has no room for writes"))
}

fn of_cluster(status: &MemberStatus) -> Vec<Problem> {
    let mut found = alarms::of_alarms(status);
    let FailingUploads { backups, changes, restore, retention } = &status.failing_uploads;
    for (code, failure) in [
        (Code::BackupsFail, backups),
        (Code::UploadsFail, changes),
        (Code::BackupUnusable, restore),
        (Code::RetentionIgnored, retention),
    ] {
        found.extend(failure.iter().map(|failure| code.at(&failure.member, &failure.text)));
    }
    if let Some(reason) = &status.level_held_back {
        found.push(Code::LevelHeldBack.at("", format!("the level is held back: {reason}")));
    }
    if status.pod_management.is_some() {
        let text = "with OrderedReady, Kubernetes recreates no pod after one that is down, as on a dead node";
        found.push(Code::OrderedReady.at("", text));
    }
    found
}

fn of_stateful_set(status: &MemberStatus) -> Option<Problem> {
    let set = status.unreadable_stateful_set.as_ref()?;
    let text = format!(
        "this pod cannot read its StatefulSet, so it does not follow `kubectl scale`: {}",
        set.detail
    );
    let problem = Code::StatefulSetUnreadable.at(&status.name, text);
    let step = match set.cause {
        UnreadableCause::NoToken => "mount a token, or run `setstone members resize N` before each scale",
        UnreadableCause::Forbidden => {
            "before you scale down, allow its service account to get the StatefulSet"
        }
        UnreadableCause::NotFound => "create the StatefulSet again, with the same number of pods",
        UnreadableCause::Unreachable => return Some(problem),
    };
    Some(Problem { next_step: step.into(), ..problem })
}

fn of_role(status: &MemberStatus) -> Vec<Problem> {
    let is_halted = status.lag.is_some_and(|lag| lag.halted);
    let demoted = status.primary.as_ref().map(|primary| {
        let mut problem =
            Code::Demoted.at("", format!("the cluster serves no keys; the primary is {primary}"));
        if is_halted {
            problem.next_step =
                "it may have writes that the primary lacks. Save them with `setstone snapshot save --allow-unconfirmed`; \
                                 `setstone standby reload --from PRIMARY` then discards them"
                    .into();
        }
        problem
    });
    let obstacle = status.obstacle.as_ref().filter(|_| !is_halted).map(|obstacle| {
        if obstacle.two_primaries { Code::TwoPrimaries } else { Code::CannotFollow }.at("", &obstacle.text)
    });
    let drill = (status.role.as_deref() == Some("drill"))
        .then(|| Code::Drill.at("", "the cluster is open for a drill, and copies nothing from the primary"));
    drill.into_iter().chain(obstacle).chain(demoted.or_else(|| of_lag(status.lag?, status))).collect()
}

fn of_lag(lag: Lag, status: &MemberStatus) -> Option<Problem> {
    if lag.halted {
        let text = "the standby has halted and keeps its data: its source was restored, is older or is another cluster, or its seed was a primary";
        return Some(Code::StandbyHalted.at("", text));
    }
    match lag.seconds {
        Some(..=limits::STANDBY_LATE_SECONDS) => None,
        // Without a recent answer of the source, its demotion may have been undone.
        _ if status.source_demoted && lag.revisions.is_some() => {
            let text =
                "a promotion has demoted the source and not opened this cluster; neither accepts writes";
            Some(Code::NoPrimary.at("", text))
        }
        Some(seconds) => {
            Some(Code::StandbyLags.at("", format!("the cluster is {seconds} s behind its source")))
        }
        None if status.awaits_source => {
            Some(Code::StandbyLags.at("", "the standby has no source yet, because no copier has connected"))
        }
        None => Some(Code::StandbyLags.at("", "the lag of the cluster behind its source is unknown")),
    }
}

/// Returns why the status may hide problems.
fn of_unknown(status: &MemberStatus) -> Option<Problem> {
    let because = |text| Code::Incomplete.at(&status.name, text);
    if status.partial {
        Some(because("this user may see only a part of its status"))
    } else if status.serving && status.survival.is_none() {
        Some(Problem { next_step: "ask again".into(), ..because("it has not asked the other members yet") })
    } else {
        None
    }
}

/// Says when a certificate expires.
pub fn expiry(certificate: &Certificate) -> String {
    let what = match certificate.usage.as_str() {
        "server" => "the certificate",
        "client" => "the client certificate",
        "server_chain" | "client_chain" => "a CA in the chain",
        _ => "a trusted certificate",
    };
    let when = certificate
        .seconds_left
        .map_or("expired at".into(), |left| format!("expires in {}, at", roughly(left)));
    format!("{what} of the {} port {when} {}", certificate.port, date(certificate.expiry))
}

/// Formats seconds since 1970 as RFC 3339 does.
pub fn date(seconds: u64) -> String {
    let date = i64::try_from(seconds).ok().and_then(|seconds| DateTime::from_timestamp(seconds, 0));
    date.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Secs, true)
}

fn roughly(seconds: u64) -> String {
    let larger = [(86_400, "day"), (3_600, "hour")].into_iter().find(|(unit, _)| seconds >= 2 * unit);
    let (unit, name) = larger.unwrap_or((60, "minute"));
    format!("{} {name}{}", seconds / unit, if seconds / unit == 1 { "" } else { "s" })
}
