//! Every task in the supervisor's list panics, and every duty hangs. The member fails, or its status has a problem.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::Cluster;
use super::stateful_sets::ApiServer;
use super::uploads::Folder;
use crate::client::Kv as _;
use crate::config::{AutoCompaction, Config, Identity, SizeFrom, Tls, Traces};
use crate::limits;
use crate::node::Node;
use crate::problems::Code;
use crate::status::{MemberStatus, Problem, Severity};
use crate::supervisor::faults::Fault;
use crate::supervisor::{ShortDuty, Supervised, Task};
use crate::world::{MOMENT, PATIENCE, advance, apply, story};

const MINUTE: Duration = Duration::from_mins(1);

fn with_upkeep(config: &mut Config) {
    config.internal.compact_near_quota = true;
    config.tuning.maintenance.auto_compaction = Some(AutoCompaction::Periodic(MINUTE));
    config.tuning.maintenance.corrupt_check_interval = Some(MINUTE);
}

fn all_supervised() -> impl Iterator<Item = Supervised> {
    Task::ALL
        .iter()
        .copied()
        .map(Supervised::from)
        .chain(ShortDuty::ALL.iter().copied().map(Supervised::from))
}

/// Starts a member that runs `task`, and nearly all others.
async fn member_with(task: Supervised) -> (Cluster, Node) {
    let cluster = Folder::new().prepare(1, with_upkeep);
    let (host, mut config) = (&cluster.hosts[0], cluster.configs[0].clone());
    config.size_from = SizeFrom::StatefulSet;
    config.listen_admin = Some(host.address(9090));
    config.client_tls = Some(Tls::with(Identity::SelfSigned { validity: Duration::from_hours(9_000) }));
    config.internal.memory_limit = Some(|| Ok(None));
    config.internal.audit_log = Some("/dev/null".into());
    let collector = host.address(4317).to_string();
    config.traces = Some(Traces { collector, service: "s".into(), instance: "i".into(), per_million: 0 });
    let password = super::strangers::password_file();
    match task {
        Supervised::Task(Task::Seed) => config.seed = Some("s3://backups/none".parse().unwrap()),
        Supervised::Task(Task::RootUser) | Supervised::ShortDuty(ShortDuty::RootPassword) => {
            config.root_password_file = Some(password.path().into());
        }
        Supervised::ShortDuty(ShortDuty::OldReports) => config.tuning.maintenance.backups = None,
        _ => {}
    }
    let api = Arc::new(ApiServer(Mutex::default(), 1.into()));
    let node = Box::pin(Node::start_as_pod(config, host.env(), Some(api))).await.unwrap();
    // These two have ended when the member serves.
    if !matches!(task, Supervised::Task(Task::Seed | Task::Job)) {
        node.ready(Instant::now() + PATIENCE).await.unwrap();
    }
    (cluster, node)
}

fn status(node: &Node) -> MemberStatus {
    MemberStatus::of(&node.health().status).unwrap()
}

/// Returns the problems for which `status --check` fails.
fn problems(node: &Node) -> Vec<Problem> {
    status(node).problems.into_iter().filter(|problem| problem.severity > Severity::Info).collect()
}

fn reports(node: &Node, code: Code, task: Supervised) -> bool {
    let name = format!(" {} ", task.name());
    problems(node).iter().any(|problem| code.is(problem) && problem.text.contains(&name))
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_panic_of_any_task_fails_the_member_or_the_check_at_once() {
    for task in all_supervised() {
        let (_cluster, node) = member_with(task).await;
        node.supervisor().faults.set([(task, Fault::Panic)]);
        let failure = timeout(Duration::from_secs(1), node.failure()).await;
        assert_eq!(failure.is_ok(), task.is_vital(), "{task:?}: {failure:?}");
        assert!(reports(&node, Code::TaskFailed, task), "{task:?}: {:?}", problems(&node));
        if !task.is_vital() && !matches!(task, Supervised::Task(Task::Seed | Task::Job)) {
            node.client().put("still", "serves").await.unwrap();
        }
        if task == Task::Size.into() {
            let scale = status(&node).scale.concat();
            assert!(scale.contains("panicked"), "the leader must not trust its last size: {scale}");
        }
        node.shutdown().await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_duty_that_hangs_fails_the_check_after_its_patience_until_it_continues() {
    let (_cluster, node) = member_with(Task::Backups.into()).await;
    advance(MINUTE / 2).await;
    assert_eq!(problems(&node), []);
    let (rows, begin) = (status(&node).duties, Instant::now());
    let overdue_after = |task: Supervised| {
        let patience = task.patience()?;
        let row = rows.iter().find(|row| row.name == task.name()).expect("every duty has a row");
        // The status has whole seconds.
        Some((patience + Duration::from_secs(row.due_in_seconds + 2), task))
    };
    let mut duties: Vec<_> = all_supervised().filter_map(overdue_after).collect();
    duties.sort();
    node.supervisor().faults.set(duties.iter().map(|(_, task)| (*task, Fault::Hang)));
    for (after, task) in duties {
        assert!(after <= limits::DUTY_PATIENCE_LONG + 6 * MINUTE, "{task:?}: {after:?}");
        advance(after.saturating_sub(begin.elapsed())).await;
        assert!(reports(&node, Code::DutyOverdue, task), "{task:?}: {:?}", problems(&node));
    }
    node.supervisor().faults.set([]);
    advance(MINUTE).await;
    assert_eq!(problems(&node), []);
    node.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn no_duty_of_a_sound_cluster_is_late() {
    let mut cluster = Cluster::new(3);
    cluster.configs.iter_mut().skip(1).for_each(with_upkeep);
    cluster.start_all().await;
    for round in 0..15 {
        if round < 5 {
            cluster.node(0).client().put("key", "value").await.unwrap();
        }
        advance(MINUTE / 6 + MOMENT).await;
        for duty in (0..3).flat_map(|member| status(cluster.node(member)).duties) {
            assert!(duty.late_seconds <= 1 && duty.last_error.is_none(), "{duty:?}");
        }
    }
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn an_outage_does_not_count_against_a_duty() {
    let cluster = Cluster::start(3).await;
    let latest = || status(cluster.node(0)).duties.iter().map(|duty| duty.late_seconds).max().unwrap();
    cluster.node(0).supervisor().faults.set([(ShortDuty::Cache.into(), Fault::Hang)]);
    cluster.partition(0);
    advance(MINUTE / 2).await;
    assert!(latest() > 20 && !cluster.node(0).health().serving);
    cluster.rejoin(0);
    cluster.serves(0).await;
    assert_eq!(latest(), 0);
}
