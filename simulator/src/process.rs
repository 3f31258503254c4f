//! Process of a pod, from its start to its end.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use setstone::Node;
use setstone::simulation::access::{self, AppliedState};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::shared::{Heard, Process, Report, Shared};
use super::world::Pod;
use super::{later, volumes};
use crate::env::observer::{Seen, stoppable};
use crate::error::Error;
use crate::identity::NodeId;
use crate::status::MemberStatus;

/// Maximum delay of a start, so that the processes of a set do not start together.
const BEGIN_MILLIS: u64 = 300;
/// Maximum number of tasks of a member: its own, and some for each connection and stream of six peers and a
/// dozen clients. Twice the usual number.
const TASKS: u64 = 300;
/// Maximum number of open files of a member, without the log segments that a large snapshot explains. Between
/// two checks of its size, a log of small segments may have a hundred more files.
const OPEN_FILES: u64 = 200;
/// Time after a stop within which the last tasks end and the last files are closed.
const TIDY: Duration = Duration::from_secs(5);
/// Pause between two checks of that.
const TIDY_PAUSE: Duration = Duration::from_millis(20);

/// Runs the process that belongs at an address, if there is one. It ends with its machine.
pub(super) async fn run(shared: Shared, address: IpAddr) -> turmoil::Result {
    if let Some(process) = shared.process_at(address) {
        let ordinal = process.container.pod.ordinal;
        if let Some(pod) = shared.pods.get(usize::from(ordinal)) {
            shared.links.place(ordinal, address);
            shared.runtimes.borrow_mut().insert(ordinal, tokio::runtime::Handle::current().id());
            let how = stoppable(live(&shared, pod, &process)).await;
            if how.contains(&io::Error::from(io::ErrorKind::StorageFull).to_string()) {
                shared.complain(format!("FULL: a full volume has ended the process of pod {ordinal}: {how}"));
            }
            shared.trace.add(&format!("process {} ends: {how}", process.container));
            shared.heard.borrow_mut().push(Heard::Ended(process.container, how));
        }
    }
    std::future::pending().await
}

/// Runs a process until something ends it. Returns the reason.
async fn live(shared: &Shared, pod: &Pod, process: &Process) -> String {
    let ordinal = process.container.pod.ordinal;
    if later::omits_expected(&shared.plan) {
        shared.count("starts without an expected size");
        shared.owner.claim(ordinal);
    }
    let env = pod.env(&shared.now, &shared.zone);
    tokio::time::sleep(Duration::from_millis(env.random.next_u64() % BEGIN_MILLIS)).await;
    shared.invariants.borrow_mut().started(ordinal);
    check_membership_is_known(shared, pod);
    shared.damage.before_start(shared, pod);
    // Each client knows one member, and a disk that is always slow would send it away for ever.
    let mut config = shared.config(ordinal);
    config.internal.open_small = Some(setstone_world::journal::open);
    // No check reads the warning, and further messages would change what each seed does.
    config.internal.compares_clocks = false;
    config.internal.serve_when_slow = shared.ground.has_unequal_disks();
    config.internal.has_reserve_file = shared.plan.has_reserve_file();
    // In a move, the history checks the reads against the state that the cluster has copied.
    config.internal.allows_stale_reads = true;
    if let Some(spares) = &*shared.spares.borrow() {
        (config.max_voters, config.internal.move_vote_after) = (spares.voters.into(), spares.move_vote_after);
        config.internal.zone = spares.zones.get(usize::from(ordinal)).copied().flatten().map(String::from);
    }
    // The checks take the seed's changes for writes with their own revisions.
    config.internal.seeding.jumps = config.seed.is_some().then_some(false);
    let config = super::total_loss::configure(shared, pod, config);
    let node = match access::start_pod(config, env, shared.owner.clone()).await {
        Ok(node) => node,
        Err(error) => {
            check_disk_is_recognised(shared, ordinal, &error.to_string());
            return error.to_string();
        }
    };
    if shared.damage.after_start(shared, pod) {
        // As after a kill, nothing is closed in order.
        shared.heard.borrow_mut().push(Heard::Ended(process.container, "killed after its start".into()));
        return std::future::pending().await;
    }
    let mut probes = tokio::time::interval(Duration::from_millis(shared.plan.probe));
    probes.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            error = node.failed() => {
                stop_after_failure(&node, pod, &error).await;
                return error.to_string();
            }
            () = process.stop.cancelled() => break,
            _ = probes.tick() => {
                let report = node.health();
                shared.heard.borrow_mut().push(Heard::Probed(process.container, report.ready));
                let report = summary_of(&node, &report);
                check_limits(shared, pod, &report);
                check_quorum(shared, ordinal, &report);
                shared.reports.borrow_mut().insert(ordinal, report);
            }
        }
    }
    shared.trace.add(&format!("process {} gets SIGTERM", process.container));
    let deadline = Instant::now() + shared.config(ordinal).grace_period;
    let state = AppliedState::of(&node);
    node.stop(&CancellationToken::new()).await;
    drop(node);
    if Instant::now() < deadline {
        check_nothing_is_left(shared, pod, &state).await;
        shared.count("stopped in order");
    }
    "stopped".into()
}

/// Stops a member whose storage has failed in a hurry, as `setstone serve` does. Only that stop makes the next start
/// read the whole state.
async fn stop_after_failure(node: &Node, pod: &Pod, error: &Error) {
    if matches!(error, Error::Storage(_)) && !pod.files.stopped() {
        let hurry = CancellationToken::new();
        hurry.cancel();
        node.stop(&hurry).await;
    }
}

/// Reports the sign of life of a member, and checks its tasks and open files.
fn check_limits(shared: &Shared, pod: &Pod, report: &Report) {
    let mut invariants = shared.invariants.borrow_mut();
    if let Some(node) = report.node {
        invariants.runs(node, shared.now.millis());
    }
    let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks() as u64;
    let files = pod.files.open_files() as u64;
    invariants.take(Seen::Holds { what: "tasks", held: tasks, limit: TASKS });
    // The log may grow to the size of the snapshot, and members that lag may need as much again behind it.
    let excused = 2 * report.snapshot_bytes / shared.plan.tuning.log_segment_bytes;
    invariants.take(Seen::Holds { what: "open files", held: files, limit: OPEN_FILES + excused });
}

/// Checks that a member does not keep serving without a quorum.
fn check_quorum(shared: &Shared, ordinal: u16, report: &Report) {
    let running = shared.processes.borrow().keys().copied().collect();
    let served = if report.serving { shared.plan.probe } else { 0 };
    shared.invariants.borrow_mut().probed(ordinal, served, &running);
}

/// Checks that an undamaged disk with an identity has not become blank.
fn check_membership_is_known(shared: &Shared, pod: &Pod) {
    let invariants = shared.invariants.borrow();
    if invariants.has_applied(pod.ordinal) && !invariants.is_tampered(pod.ordinal) && volumes::is_blank(pod) {
        shared.complain(format!(
            "the disk of pod {} has forgotten that it is a member's, although it was not damaged or replaced",
            pod.ordinal
        ));
    }
}

/// Checks that an undamaged disk is recognised. Errors that may pass are accepted.
fn check_disk_is_recognised(shared: &Shared, ordinal: u16, error: &str) {
    let changed = ["not an identity", "no identity", "checksum", "bytes follow the header"];
    if changed.iter().any(|text| error.contains(text)) && !shared.invariants.borrow().is_tampered(ordinal) {
        shared.complain(format!(
            "pod {ordinal} does not recognise its disk, although it was not damaged or replaced: {error}"
        ));
    }
}

/// Parses the display form of `NodeId`.
fn node_of(text: &str) -> Option<NodeId> {
    let (ordinal, incarnation) = text.split_once('#')?;
    Some(NodeId::new(ordinal.parse().ok()?, incarnation.parse().ok()?))
}

fn summary_of(node: &Node, report: &setstone::Report) -> Report {
    let MemberStatus { start, disk, .. } = MemberStatus::of(&report.status).unwrap_or_default();
    Report {
        history_bytes: AppliedState::of(node).history_bytes(),
        serving: report.serving,
        cluster: disk.cluster,
        node: node_of(&disk.node),
        decided: start.decided,
        snapshot_bytes: disk.snapshot_bytes,
        log_bytes: disk.log_bytes,
        status: report.status.to_string(),
    }
}

/// Checks that no task, open file or reference to the state is left after a clean stop.
async fn check_nothing_is_left(shared: &Shared, pod: &Pod, state: &AppliedState) {
    let tasks = tokio::runtime::Handle::current().metrics();
    // Counts the pauses, because the clock also runs while the process is suspended.
    let mut waited = Duration::ZERO;
    while tasks.num_alive_tasks() > 0 || pod.files.open_files() > 0 || state.holders() > 0 {
        if waited > shared.ground.stretched(TIDY) {
            shared.complain(format!(
                "pod {} has left {} tasks, {} open files and {} holders of its state after its stop",
                pod.ordinal,
                tasks.num_alive_tasks(),
                pod.files.open_files(),
                state.holders()
            ));
            return;
        }
        tokio::time::sleep(TIDY_PAUSE).await; // Simulated time. No event tells when these counts fall.
        waited += TIDY_PAUSE;
    }
}
