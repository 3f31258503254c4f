//! Reports of the members from their admin ports: role, node id and latest decision.
//!
//! They are for display only; the playground itself relies only on `/readyz`. Invariant: a member that does
//! not respond, or sends an invalid response, has no report and does not delay the others' reports.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;
use setstone::client::Endpoint;
use setstone::internal::status::MemberStatus;
use setstone_playground::naming::ADMIN_PORT;
use setstone_playground::{PodStatus, Status};
use setstone_types::identity::Ordinal;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;
use tokio_util::task::AbortOnDropHandle;

use crate::cluster::admin;

/// Timeout for one report. A member on this machine that takes longer is shown without a report.
const TIMEOUT: Duration = Duration::from_millis(500);
/// Interval between two rounds of requests. It is short enough for a person, and costs an idle member almost
/// nothing.
const PERIOD: Duration = Duration::from_secs(1);

/// Roles of members.
const LEADER: &str = "leader";
const VOTER: &str = "voter";
const LEARNER: &str = "learner";

/// Report of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    /// Leader, voter or learner. For a disk that is not a member, the state of the disk.
    pub role: String,
    /// Node id, including the incarnation.
    pub node: String,
    /// Latest decision at start, or the reason why the member is not ready.
    pub decision: String,
}

/// Reports by ordinal, of the members that responded.
pub(super) type Reports = BTreeMap<Ordinal, Report>;

/// Requests the reports of all running members in parallel.
pub(super) async fn request_reports(status: &Status) -> Reports {
    join_all(status.pods.iter().map(request_report)).await.into_iter().flatten().collect()
}

/// Returns whether every pod is a member. One of an even number of pods stays a learner.
pub(super) fn all_joined(status: &Status, reports: &Reports) -> bool {
    let is_member = |report: &Report| [LEADER, VOTER, LEARNER].contains(&report.role.as_str());
    status.pods.iter().all(|pod| reports.get(&pod.ordinal).is_some_and(is_member))
}

/// Requests reports regularly until the handle is dropped. Does nothing if `enabled` is false.
pub(super) fn follow(
    status: watch::Receiver<Status>,
    enabled: bool,
) -> (watch::Receiver<Reports>, Option<AbortOnDropHandle<()>>) {
    let (reports, received) = watch::channel(Reports::new());
    let requests = async move {
        let mut rounds = tokio::time::interval(PERIOD);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            let status = status.borrow().clone();
            reports.send_replace(request_reports(&status).await);
        }
    };
    (received, enabled.then(|| AbortOnDropHandle::new(tokio::spawn(requests))))
}

async fn request_report(pod: &PodStatus) -> Option<(Ordinal, Report)> {
    let address = SocketAddr::from((pod.address?, ADMIN_PORT));
    pod.pid?;
    let endpoint: Endpoint = address.to_string().parse().ok()?;
    let (_, text) = admin::get(&endpoint, "/status", TIMEOUT).await.ok()?;
    Some((pod.ordinal, parse(&serde_json::from_str(&text).ok()?)))
}

fn parse(status: &Value) -> Report {
    let status = MemberStatus::of(status).unwrap_or_default();
    let role = match status.member(&status.disk.node) {
        Some(member) if member.leader => LEADER,
        Some(member) if member.learner => LEARNER,
        Some(_) => VOTER,
        None => &status.disk.is,
    };
    Report { role: role.to_owned(), node: status.disk.node, decision: status.start.decided }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_that_waits_for_its_admission_has_not_joined() {
        let status = super::super::tests::status();
        let role = |role: &str| Report { role: role.to_owned(), ..Report::default() };
        let mut reports: Reports = status.pods.iter().map(|pod| (pod.ordinal, role("voter"))).collect();
        assert!(all_joined(&status, &reports));
        let last = *reports.keys().last().unwrap();
        reports.insert(last, role("blank"));
        assert!(!all_joined(&status, &reports));
        reports.remove(&last);
        assert!(!all_joined(&status, &reports), "it did not answer");
    }

    #[test]
    fn a_role_is_that_of_the_own_node_and_else_what_the_disk_is() {
        let members = json!([
            { "id": "0#1", "learner": false, "leader": true },
            { "id": "1#1", "learner": false, "leader": false },
            { "id": "2#9", "learner": true, "leader": false },
        ]);
        let said = |node: &str| {
            parse(&json!({
                "disk": { "is": "a member", "node": node }, "start": { "decided": "resumed" }, "members": members,
            }))
        };
        for (node, role) in [("0#1", "leader"), ("1#1", "voter"), ("2#9", "learner"), ("2#1", "a member")] {
            let expected =
                Report { role: role.to_owned(), node: node.to_owned(), decision: "resumed".to_owned() };
            assert_eq!(said(node), expected);
        }
        assert_eq!(parse(&json!("nonsense")), Report::default());
    }
}
