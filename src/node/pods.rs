//! The reports of all pods, for the web page of the admin port. Every pod reports about itself. This one asks
//! the others at their peer ports, which needs neither a leader nor a quorum.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};
use tonic::{Code, Request, Response, Status};

use super::disk::LocalDisk;
use crate::discovery::{AddressBook, Directory, Path, Peer, PeerChannels, Presence};
use crate::identity::{Membership, Ordinal, OrdinalRange};
use crate::limits;
use crate::membership::{Answers, Local as _, StartState};
use crate::problems;
use crate::proto::peer::reports_client::ReportsClient;
use crate::proto::peer::reports_server::{Reports, ReportsServer};
use crate::proto::peer::{ReportRequest, ReportResponse};
use crate::status::{MemberStatus, Problem};

/// Time for another pod to report its state for the web page. It outlasts a busy machine, and is well below the 10 s for
/// which the page waits.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// Age up to which the reports of the pods are used again, so that many open pages ask the pods as often as one.
const REPORT_AGE: Duration = Duration::from_secs(1);

/// The other pods, and how to ask them.
pub(super) struct Pods {
    disk: Arc<LocalDisk>,
    start: watch::Receiver<StartState>,
    /// `None` for a single node.
    channels: Option<PeerChannels>,
    /// The newest reports, with their time. Held while the pods are asked, so that concurrent callers share the answers.
    newest: Mutex<Option<(Instant, Value)>>,
}

impl Pods {
    pub(super) fn new(
        disk: Arc<LocalDisk>,
        start: watch::Receiver<StartState>,
        channels: Option<PeerChannels>,
    ) -> Self {
        Self { disk, start, channels, newest: Mutex::default() }
    }

    /// Returns the addresses of the other pods; `None` for a single node.
    pub(super) fn book(&self) -> Option<&Arc<AddressBook>> {
        self.channels.as_ref().map(PeerChannels::book)
    }

    /// Returns one object for each pod, by ordinal. `own` is the report of this one.
    pub(super) async fn reports(&self, own: impl FnOnce() -> Value) -> Value {
        let mut newest = self.newest.lock().await;
        if let Some((at, reports)) = &*newest
            && at.elapsed() < REPORT_AGE
        {
            return reports.clone();
        }
        let reports = self.ask(own).await;
        *newest = Some((Instant::now(), reports.clone()));
        reports
    }

    /// Returns the status of each other member that answers.
    pub(super) async fn statuses(&self, membership: &Membership) -> BTreeMap<Ordinal, MemberStatus> {
        let Some(channels) = &self.channels else { return BTreeMap::new() };
        let others = others(channels.book().directory(), membership, None, &Answers::default());
        let answers =
            join_all(others.values().map(|peer| report(channels, peer, limits::SURVEY_TIMEOUT))).await;
        let answers = others.into_keys().zip(answers);
        answers.filter_map(|(ordinal, answer)| Some((ordinal, MemberStatus::of(&answer.ok()?)?))).collect()
    }

    async fn ask(&self, own: impl FnOnce() -> Value) -> Value {
        let Some(channels) = &self.channels else {
            return document(&[json!({ "ordinal": 0, "isAnswering": true, "status": own() })], Vec::new());
        };
        let directory = channels.book().directory();
        let (membership, desired) = (self.disk.disk().membership, self.disk.recorded());
        let others = others(directory, &membership, desired, &self.start.borrow().answers);
        let answers = join_all(others.values().map(|peer| report(channels, peer, REPORT_TIMEOUT))).await;
        let this = directory.own().ordinal;
        let mut pods =
            BTreeMap::from([(this, json!({ "ordinal": this, "isAnswering": true, "status": own() }))]);
        let mut unanswered = Vec::new();
        for (peer, answer) in others.values().zip(answers) {
            let ordinal = peer.ordinal;
            let report = match answer {
                Ok(status) => json!({ "ordinal": ordinal, "status": status }),
                Err(_) if !is_expected(ordinal, &membership, desired) => continue,
                Err(reason) => {
                    let member =
                        membership.members.iter().rfind(|member| member.node_id.ordinal() == ordinal);
                    let name = member.map_or_else(|| peer.to_string(), |member| member.name.clone());
                    unanswered.push(problems::Code::NoAnswer.at(&name, &reason));
                    json!({ "ordinal": ordinal, "address": peer.to_string(), "reason": reason })
                }
            };
            pods.insert(ordinal, report);
        }
        document(&pods.into_values().collect::<Vec<_>>(), unanswered)
    }
}

/// Returns the reports of the pods with the problems of all, and with what the cluster survives.
fn document(pods: &[Value], unanswered: Vec<Problem>) -> Value {
    let statuses: Vec<_> = pods.iter().filter_map(|pod| MemberStatus::of(pod.get("status")?)).collect();
    let statuses: Vec<_> = statuses.iter().collect();
    let survives =
        problems::best_informed(&statuses).and_then(|best| best.survival.as_ref()).map(problems::survives);
    json!({ "problems": problems::merged(&statuses, unanswered), "survives": survives, "pods": pods })
}

/// Returns the other pods that the membership, the desired size or the starter names.
fn others(
    directory: &Directory,
    membership: &Membership,
    desired: Option<OrdinalRange>,
    answers: &Answers,
) -> BTreeMap<Ordinal, Peer> {
    let asked = answers.pods.values().map(|asked| (asked.ordinal, None));
    let desired = desired.into_iter().flat_map(OrdinalRange::ordinals).map(|ordinal| (ordinal, None));
    // The last entry of an ordinal counts, because only a member has an address.
    let members = membership.members.iter();
    let members = members.map(|member| (member.node_id.ordinal(), Some(member.peer_address.as_str())));
    let own = directory.own().ordinal;
    let mut others = BTreeMap::new();
    for (ordinal, address) in asked.chain(desired).chain(members).filter(|(ordinal, _)| *ordinal != own) {
        if let Some(peer) = directory.peer_at(ordinal, address).filter(|_| others.len() < limits::PEERS) {
            others.insert(ordinal, peer);
        }
    }
    others
}

/// Returns whether a pod that does not answer is missing. Before the first bootstrap, every pod counts.
fn is_expected(ordinal: Ordinal, membership: &Membership, desired: Option<OrdinalRange>) -> bool {
    membership.members.is_empty()
        || membership.members.iter().any(|member| member.node_id.ordinal() == ordinal)
        || desired.is_some_and(|desired| desired.contains(ordinal))
}

/// Asks a pod for its report.
///
/// # Errors
/// Returns the reason why there is none, for people.
async fn report(channels: &PeerChannels, peer: &Peer, limit: Duration) -> Result<Value, String> {
    let mut client =
        ReportsClient::new(channels.channel(peer, Path::Data)).max_decoding_message_size(limits::HELLO_BYTES);
    let request = ReportRequest { asked: channels.book().directory().name_of(peer) };
    match timeout(limit, client.report(request)).await {
        Ok(Ok(answer)) => serde_json::from_str(&answer.into_inner().status)
            .map_err(|error| format!("its report is invalid: {error}")),
        Ok(Err(status)) if status.code() == Code::FailedPrecondition => Err(status.message().to_owned()),
        _ => Err(silence(channels.book(), peer)),
    }
}

/// Returns why a pod does not answer, for people.
fn silence(book: &AddressBook, peer: &Peer) -> String {
    match book.presence(peer) {
        Presence::Absent => "DNS has no such name: the pod does not run".into(),
        Presence::Unlisted => "Kubernetes lists no such pod".into(),
        Presence::Unknown(reason) => format!("its address is not known: {reason}"),
        Presence::NotAsked => "its address is not known yet".into(),
        Presence::At => match book.trouble(peer) {
            Some(trouble) => format!("it does not answer: {trouble}"),
            None => "it does not answer".into(),
        },
    }
}

/// Reports this pod's state to the others.
#[derive(Clone)]
pub(super) struct Reporter {
    /// The name under which the others ask for this pod.
    name: String,
    status: Arc<dyn Fn() -> MemberStatus + Send + Sync>,
}

/// Returns the service that sends this member's `status` to its peers.
pub(super) fn reporter(
    channels: Option<&PeerChannels>,
    status: impl Fn() -> MemberStatus + Send + Sync + 'static,
) -> ReportsServer<Reporter> {
    let directory = channels.map(|channels| channels.book().directory());
    let name = directory.map_or_default(|directory| directory.name_of(&directory.own()));
    ReportsServer::new(Reporter { name, status: Arc::new(status) })
}

#[tonic::async_trait]
impl Reports for Reporter {
    async fn report(&self, request: Request<ReportRequest>) -> Result<Response<ReportResponse>, Status> {
        let asked = &request.get_ref().asked;
        if *asked != self.name {
            return Err(Status::failed_precondition(format!("{} answers at its address", self.name)));
        }
        Ok(Response::new(ReportResponse {
            status: serde_json::to_string(&(self.status)()).unwrap_or_default(),
        }))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::identity::{Member, NodeId};
    use crate::membership::Asked;

    fn member(ordinal: Ordinal, address: &str) -> Member {
        Member { node_id: NodeId::new(ordinal, 7), peer_address: address.into(), ..Member::default() }
    }

    #[test]
    fn pods_are_known_from_members_the_size_and_the_start() {
        let peers: Vec<String> = (0..5).map(|ordinal| format!("10.0.0.{ordinal}:2380")).collect();
        let directory = Directory::fixed(1, &peers).unwrap();
        let membership = Membership {
            members: vec![member(1, "a:1"), member(2, "b:1"), member(9, "c:1")],
            ..Membership::default()
        };
        let answers = Answers {
            pods: [("x".to_owned(), Asked { ordinal: 4, ..Asked::default() })].into(),
            ..Answers::default()
        };
        let desired = Some(OrdinalRange { start: 0, size: 3 });
        let others = others(&directory, &membership, desired, &answers);
        let found: Vec<String> = others.iter().map(|(ordinal, peer)| format!("{ordinal} {peer}")).collect();
        assert_eq!(found, ["0 10.0.0.0:2380", "2 10.0.0.2:2380", "4 10.0.0.4:2380", "9 c:1"]);
        let missing = |ordinal| is_expected(ordinal, &membership, desired);
        assert_eq!([0, 2, 4, 9].map(missing), [true, true, false, true]);
        assert!(is_expected(4, &Membership::default(), None));
    }
}
