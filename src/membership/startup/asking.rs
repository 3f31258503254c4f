//! State of the questions to peers: which pods the starter asks, when, and what they answered. The questions
//! go through `discovery`, which decides when a DNS name may be resolved.
//!
//! The pod asks the members that its disk knows, and the ordinals of the initial size (`--expected`) and of the desired
//! size. Before a bootstrap, it also asks every address behind the headless Service. An answer counts only if it comes
//! from a pod with the name that was asked.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use tokio::time::{Instant, timeout};

use crate::discovery::{Path, Peer, PeerChannels, Presence, ServiceAnswer};
use crate::identity::Ordinal;
use crate::limits;
use crate::membership::ports::local::Local;
use crate::membership::ports::wire;
use crate::membership::start_rules::evidence::{last_membership, peers_to_ask};
use crate::membership::values::answers::{Answer, Answers, Asked, Service};
use crate::membership::values::disk::Disk;
use crate::membership::values::facts::Facts;
use crate::membership::values::objection::Objection;
use crate::membership::values::own::Own;
use crate::proto::peer;
use crate::proto::peer::membership_client::MembershipClient;

/// Interval at which the name of the headless service is resolved.
const SERVICE_INTERVAL: Duration = Duration::from_secs(2);

/// Outcome of one question.
pub(in crate::membership) enum Outcome {
    /// Outcome for a pod, with the names of other pods whose addresses it reported.
    Pod { name: String, answer: Answer, reported: Vec<String>, objection: Option<Objection> },
    /// Outcome for the headless service: the pods behind it, or the reason why not all of them are known.
    Service(Result<Vec<Found>, String>),
}

/// A pod behind the headless service.
pub(in crate::membership) struct Found {
    peer: Peer,
    /// Whether its disk was blank or prepared when it was asked by its address.
    was_fresh: bool,
}

struct Pod {
    peer: Peer,
    since: Instant,
    due: Instant,
    in_flight: bool,
    /// When the last question was sent.
    asked_at: Instant,
    answer: Answer,
    /// When the question was sent to which `answer` belongs.
    answer_from: Instant,
    /// Whether the last disk that it has described was blank or prepared; `None` before the first.
    was_fresh: Option<bool>,
    /// Why it founds no cluster, by its last answer.
    objection: Option<Objection>,
}

/// The pods that the starter asks.
pub(in crate::membership) struct Asking {
    own: Arc<Own>,
    local: Arc<dyn Local>,
    channels: Option<PeerChannels>,
    pods: BTreeMap<String, Pod>,
    /// Ordinals in the newest known membership.
    members: BTreeSet<Ordinal>,
    /// Pods found behind the headless service.
    found: Vec<Found>,
    service: Service,
    service_wanted: bool,
    service_in_flight: bool,
    service_due: Instant,
}

impl Asking {
    pub(in crate::membership) fn new(
        own: Arc<Own>,
        local: Arc<dyn Local>,
        channels: Option<PeerChannels>,
    ) -> Self {
        let has_service =
            channels.as_ref().is_some_and(|channels| channels.book().directory().service().is_some());
        Self {
            own,
            local,
            channels,
            pods: BTreeMap::new(),
            members: BTreeSet::new(),
            found: Vec::new(),
            service: if has_service { Service::NotAsked } else { Service::NotUsed },
            service_wanted: false,
            service_in_flight: false,
            service_due: Instant::now(),
        }
    }

    /// Sets the pods to ask, and forgets all others.
    pub(super) fn select_peers(&mut self, disk: &Disk, facts: &Facts, now: Instant) {
        let Some(channels) = &self.channels else { return };
        let directory = channels.book().directory();
        let answers = self.answers(now);
        let membership = last_membership(disk, &answers);
        self.members = membership.ids().iter().map(|id| id.ordinal()).collect();
        let mut peers: Vec<Peer> = Vec::new();
        for ordinal in peers_to_ask(disk, &answers, facts) {
            // A pod's DNS name takes precedence over an address in the disk of another cluster. A member
            // outside the set has only an address.
            let member = membership.members.iter().rfind(|member| member.node_id.ordinal() == ordinal);
            peers.extend(directory.peer_at(ordinal, member.map(|member| member.peer_address.as_str())));
        }
        if directory.follows_members() {
            peers.extend(reported_members(&disk.membership, &answers));
            for peer in &peers {
                channels.book().moved(peer);
            }
        }
        peers.extend(self.found.iter().map(|found| found.peer.clone()));
        let mut names = BTreeSet::new();
        for peer in peers.into_iter().take(limits::PEERS) {
            let name = directory.name_of(&peer);
            if name == self.own.name || !names.insert(name.clone()) {
                continue;
            }
            let pod = self.pods.entry(name).or_insert_with(|| Pod {
                peer: peer.clone(),
                since: now,
                due: now,
                in_flight: false,
                asked_at: now,
                answer: Answer::NotAsked,
                answer_from: now,
                was_fresh: None,
                objection: None,
            });
            pod.peer = peer;
        }
        self.pods.retain(|name, _| names.contains(name));
    }

    /// Sets whether the addresses behind the headless service are needed now.
    pub(in crate::membership) fn ask_service(&mut self, wanted: bool) {
        self.service_wanted = wanted && self.service != Service::NotUsed;
    }

    /// Returns the newest answers.
    pub(in crate::membership) fn answers(&self, now: Instant) -> Answers {
        let pods = self
            .pods
            .iter()
            .map(|(name, pod)| {
                let asked = Asked {
                    ordinal: pod.peer.ordinal,
                    answer: pod.answer.clone(),
                    asked_for: now.duration_since(pod.since),
                };
                (name.clone(), asked)
            })
            .collect();
        Answers { pods, service: self.service.clone() }
    }

    /// Returns whether a member has not answered yet.
    pub(super) fn lacks_member(&self) -> bool {
        self.pods.values().any(|pod| self.members.contains(&pod.peer.ordinal) && !is_described(&pod.answer))
    }

    /// Returns whether a pod has known a leader at `since` or later. An older answer says nothing about the present.
    pub(super) fn has_seen_leader(&self, since: Instant) -> bool {
        let mut recent = self.pods.values().filter(|pod| pod.answer_from >= since);
        recent.any(|pod| matches!(&pod.answer, Answer::Described(described) if described.leader().is_some()))
    }

    /// Returns why the pod with this ordinal founds no cluster, if it has said so.
    pub(super) fn objection_of(&self, ordinal: Ordinal) -> Option<Objection> {
        self.pods.values().find(|pod| pod.peer.ordinal == ordinal)?.objection.clone()
    }

    /// Returns the address at which a pod is asked.
    pub(in crate::membership) fn peer(&self, name: &str) -> Option<Peer> {
        self.pods.get(name).map(|pod| pod.peer.clone())
    }

    /// Asks every pod without an answer again at once, because a hello shows that a pod can be reached now.
    pub(super) fn retry_now(&mut self) {
        let now = Instant::now();
        for pod in
            self.pods.values_mut().filter(|pod| pod.answer == Answer::NotAsked || !is_described(&pod.answer))
        {
            pod.due = now;
        }
    }

    /// Returns the questions that are due. Each pod is asked again `interval` later.
    pub(super) fn due(&mut self, now: Instant, interval: Duration) -> Vec<BoxFuture<'static, Outcome>> {
        let Some(channels) = &self.channels else { return Vec::new() };
        let mut questions = Vec::new();
        for (name, pod) in &mut self.pods {
            // The interval shrinks when the leader is lost.
            pod.due = pod.due.min(pod.asked_at + interval);
            if !pod.in_flight && pod.due <= now {
                (pod.in_flight, pod.asked_at) = (true, now);
                pod.due = now + interval;
                let question = describe(
                    Arc::clone(&self.own),
                    Arc::clone(&self.local),
                    channels.clone(),
                    pod.peer.clone(),
                    name.clone(),
                );
                questions.push(question.boxed());
            }
        }
        if self.service_wanted && !self.service_in_flight && self.service_due <= now {
            self.service_in_flight = true;
            let survey = survey(Arc::clone(&self.own), Arc::clone(&self.local), channels.clone());
            questions.push(survey.map(Outcome::Service).boxed());
        }
        questions
    }

    /// Returns when the next question is due, ignoring pods whose answer is pending.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.pods.values().filter(|pod| !pod.in_flight).map(|pod| pod.due).min()
    }

    /// Stores the outcome of a question.
    pub(in crate::membership) fn take(&mut self, outcome: Outcome, now: Instant) {
        match outcome {
            Outcome::Pod { name, answer, reported, objection } => {
                if let Some(pod) = self.pods.get_mut(&name) {
                    pod.in_flight = false;
                    pod.objection = objection;
                    if is_described(&pod.answer) && !is_described(&answer) {
                        // Its silence begins now, however long it has answered before.
                        pod.since = now;
                    }
                    if let Answer::Described(described) = &answer {
                        pod.was_fresh = Some(described.disk.is_fresh());
                    }
                    // A pod that was scaled away never answers again. If it had no data, the service is listed anew.
                    let has_left = |found: &Found| {
                        found.peer.ordinal == pod.peer.ordinal && pod.was_fresh.unwrap_or(found.was_fresh)
                    };
                    if matches!(answer, Answer::Absent | Answer::Unlisted) && self.found.iter().any(has_left)
                    {
                        self.found.retain(|found| !has_left(found));
                        self.service = Service::NotAsked;
                    }
                    (pod.answer, pod.answer_from) = (answer, pod.asked_at);
                }
                for name in reported {
                    if let Some(pod) = self.pods.get_mut(&name).filter(|pod| !is_described(&pod.answer)) {
                        pod.due = now;
                    }
                }
            }
            Outcome::Service(found) => {
                self.service_in_flight = false;
                self.service_due = now + SERVICE_INTERVAL;
                match found {
                    Ok(found) => {
                        self.found = found;
                        self.service = Service::Listed;
                    }
                    Err(reason) => self.service = Service::Unknown(reason),
                }
            }
        }
    }
}

/// Returns the members that peers report, if this disk knows none. The leader may be one that the
/// configuration does not name.
fn reported_members(known: &crate::identity::Membership, answers: &Answers) -> Vec<Peer> {
    if !known.members.is_empty() {
        return Vec::new();
    }
    let members = answers.described().flat_map(|(_, _, described)| described.disk.membership.members.iter());
    members.filter_map(|member| Peer::parse(member.node_id.ordinal(), &member.peer_address).ok()).collect()
}

fn is_described(answer: &Answer) -> bool {
    matches!(answer, Answer::Described(_))
}

/// Asks a pod for its disk, and describes this pod's disk in the request.
async fn describe(
    own: Arc<Own>,
    local: Arc<dyn Local>,
    channels: PeerChannels,
    peer: Peer,
    name: String,
) -> Outcome {
    let mut reported = Vec::new();
    let mut objection = None;
    let answer = match hello(&own, local.as_ref(), &channels, &peer, name.clone()).await {
        Ok(response) if response.pod == name => {
            reported = take_addresses(&own, &channels, &response);
            let said = response.objection.clone();
            objection = said.map(|peer::Objection { waiting_for, hint }| Objection { waiting_for, hint });
            let token = response.token.clone();
            match wire::described(response) {
                Ok(described) if described.disk.is_fresh() && token != own.token => Answer::Unknown(format!(
                    "it takes part in another first bootstrap, with the token {token:?}"
                )),
                Ok(described) => Answer::Described(Box::new(described)),
                Err(error) => Answer::Unknown(format!("its answer is invalid: {error}")),
            }
        }
        Ok(response) => {
            channels.misdirected(&peer);
            Answer::Unknown(format!("{} answers at its address", response.pod))
        }
        Err(_) => match channels.book().presence(&peer) {
            Presence::At => Answer::Silent,
            Presence::Absent => Answer::Absent,
            Presence::Unlisted => Answer::Unlisted,
            Presence::Unknown(reason) => Answer::Unknown(reason),
            Presence::NotAsked => Answer::NotAsked,
        },
    };
    Outcome::Pod { name, answer, reported, objection }
}

/// Stores the addresses of other pods from an answer. Returns the names of the pods whose address is new.
fn take_addresses(own: &Own, channels: &PeerChannels, response: &peer::DescribeResponse) -> Vec<String> {
    let book = channels.book();
    let news = |reported: &&peer::Whereabouts| {
        let peer = book.directory().find(&reported.pod).filter(|peer| peer.ordinal != own.ordinal);
        peer.zip(reported.address.parse().ok()).is_some_and(|(peer, address)| book.tell(&peer, address))
    };
    let reported = response.connected.iter().take(limits::PEERS).filter(news);
    reported.map(|reported| reported.pod.clone()).collect()
}

async fn hello(
    own: &Own,
    local: &dyn Local,
    channels: &PeerChannels,
    peer: &Peer,
    asked: String,
) -> Result<peer::DescribeResponse, tonic::Status> {
    let consensus = local.consensus();
    let request = peer::DescribeRequest {
        asked,
        sender: own.name.clone(),
        sender_address: own.reachable_at.map_or_default(|address| address.to_string()),
        description: Some(wire::description(&local.disk(), consensus.as_ref())),
    };
    let mut request = tonic::Request::new(request);
    if channels.book().directory().follows_members() {
        wire::set_peer_address(request.metadata_mut(), &own.peer_address);
    }
    let mut client = MembershipClient::new(channels.channel(peer, Path::Data))
        .max_decoding_message_size(limits::HELLO_BYTES);
    match timeout(limits::HELLO_TIMEOUT, client.describe(request)).await {
        Ok(answer) => answer.map(tonic::Response::into_inner),
        Err(_) => Err(tonic::Status::deadline_exceeded("no answer in time")),
    }
}

/// Asks every address behind the headless service for its pod. Succeeds only if all are pods of the set.
async fn survey(own: Arc<Own>, local: Arc<dyn Local>, channels: PeerChannels) -> Result<Vec<Found>, String> {
    let addresses = match channels.book().service().await {
        ServiceAnswer::Listed(addresses) => {
            one_for_each_pod(addresses, own.reachable_at.is_some_and(|at| at.is_ipv6()))
        }
        ServiceAnswer::Unknown(reason) => return Err(reason),
    };
    let port = channels.book().directory().own().port;
    let (own, local, channels) = (&own, local.as_ref(), &channels);
    let asked = addresses.into_iter().map(|address| async move {
        // Ask by address, because the pod's name is not known yet.
        let peer = Peer { ordinal: own.ordinal, fqdn: address.to_string(), port };
        let answer = hello(own, local, channels, &peer, String::new()).await;
        channels.forget(&peer);
        let answer = answer.map_err(|_| format!("{address} does not answer"))?;
        let pod = &answer.pod;
        let peer = channels
            .book()
            .directory()
            .find(pod)
            .ok_or_else(|| format!("{address} is {pod}, which does not belong to this set"))?;
        Ok(Found {
            peer,
            was_fresh: wire::described(answer).is_ok_and(|described| described.disk.is_fresh()),
        })
    });
    join_all(asked).await.into_iter().collect()
}

/// Returns the addresses to ask. A service with both families lists each pod twice, and its peer port may be open only at
/// its first address. The second family counts too if it shows more pods.
fn one_for_each_pod(mut addresses: Vec<IpAddr>, first_is_ipv6: bool) -> Vec<IpAddr> {
    let is_first = |address: &IpAddr| address.is_ipv6() == first_is_ipv6;
    if 2 * addresses.iter().copied().filter(is_first).count() >= addresses.len() {
        addresses.retain(is_first);
    }
    addresses
}

#[cfg(test)]
mod tests {
    use super::super::starter::tests::fake::Fake;
    use super::*;
    use crate::identity::NodeId;
    use crate::membership::values::answers::{ConsensusView, Described};

    /// Returns the state after a question to the pod `b` was sent at `began`.
    fn asking_b(began: Instant) -> Asking {
        let mut asking = Asking::new(Arc::default(), Fake::member(0, 7, &[0, 1], 9), None);
        let peer = Peer { ordinal: 1, fqdn: "b".into(), port: 1 };
        let answer = Answer::NotAsked;
        let pod = Pod {
            was_fresh: None,
            objection: None,
            peer,
            since: began,
            due: began,
            in_flight: true,
            asked_at: began,
            answer,
            answer_from: began,
        };
        asking.pods.insert("b".into(), pod);
        asking
    }

    #[tokio::test]
    async fn an_answer_shows_a_leader_only_for_the_time_of_its_question() {
        let began = Instant::now();
        let (mut asking, later) = (asking_b(began), began + Duration::from_secs(1));
        assert!(!asking.has_seen_leader(began));
        let consensus = Some(ConsensusView { leader: Some(NodeId::new(1, 1)), ..ConsensusView::default() });
        let answer = Answer::Described(Box::new(Described { consensus, ..Described::default() }));
        asking.take(Outcome::Pod { name: "b".into(), answer, reported: Vec::new(), objection: None }, later);
        assert!(asking.has_seen_leader(began) && !asking.has_seen_leader(later));
    }

    #[tokio::test]
    async fn a_pod_that_leaves_before_its_first_answer_is_forgotten_unless_it_had_data() {
        for was_fresh in [true, false] {
            let now = Instant::now();
            let mut asking = asking_b(now);
            let peer = asking.pods["b"].peer.clone();
            asking.take(Outcome::Service(Ok(vec![Found { peer, was_fresh }])), now);
            asking.take(
                Outcome::Pod {
                    name: "b".into(),
                    answer: Answer::Absent,
                    reported: Vec::new(),
                    objection: None,
                },
                now,
            );
            assert_eq!(asking.found.is_empty(), was_fresh);
        }
    }

    #[test]
    fn pods_with_two_addresses_are_asked_at_their_first_and_none_is_overlooked() {
        let addresses = |text: &str| text.split(' ').flat_map(str::parse).collect::<Vec<IpAddr>>();
        for (listed, first_is_ipv6, asked) in [
            ("10.0.0.1 fd00::1 10.0.0.2 fd00::2", false, "10.0.0.1 10.0.0.2"),
            ("10.0.0.1 fd00::1 10.0.0.2 fd00::2", true, "fd00::1 fd00::2"),
            ("10.0.0.1 fd00::1 fd00::2", false, "10.0.0.1 fd00::1 fd00::2"),
            ("fd00::1", false, "fd00::1"),
        ] {
            assert_eq!(one_for_each_pod(addresses(listed), first_is_ipv6), addresses(asked), "{listed}");
        }
    }

    #[tokio::test]
    async fn silence_counts_from_the_last_answer() {
        let began = Instant::now();
        let mut asking = asking_b(began);
        let mut hear = |seconds, answer| {
            let now = began + Duration::from_secs(seconds);
            asking
                .take(Outcome::Pod { name: "b".into(), answer, reported: Vec::new(), objection: None }, now);
            asking.answers(now).pods["b"].asked_for.as_secs()
        };
        assert_eq!(hear(3, Answer::Silent), 3);
        hear(4, Answer::Described(Box::default()));
        assert_eq!([hear(100, Answer::Silent), hear(105, Answer::Absent)], [0, 5]);
    }
}
