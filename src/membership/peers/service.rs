//! The gRPC service between members, which also answers before consensus runs. A pod describes its disk
//! (Describe), takes the identity of a first bootstrap (Prepare), admits a disk (Admit), retires a member
//! (Retire), changes the membership for a client (Change), and tells a process which member it is (Locate).

use std::sync::Arc;

use tokio::sync::Notify;
use tonic::{Request, Response, Status};

use super::locate;
use crate::discovery::{AddressBook, Directory, Peer, Speaker};
use crate::identity::{NodeId, Ordinal};
use crate::limits;
use crate::membership::change_rules::admission::{AdmitRefusal, Applicant, check_listed, may_join};
use crate::membership::ports::local::{Lead, Local, PrepareLock, PrepareRefusal, Prepared};
use crate::membership::ports::wire;
use crate::membership::tasks::journal::Journal;
use crate::membership::tasks::operator;
use crate::membership::tasks::reconcile::{Outlook, Retiring};
use crate::membership::values::facts::Desired;
use crate::membership::values::objection::Objection;
use crate::membership::values::own::Own;
use crate::membership::values::requested_change::{RequestedChange, Update};
use crate::proto::peer;
use crate::proto::peer::membership_server::{Membership, MembershipServer};

/// Implementation of the membership service.
#[derive(Clone)]
pub struct MembershipService {
    pub(in crate::membership) own: Arc<Own>,
    pub(in crate::membership) local: Arc<dyn Local>,
    pub(in crate::membership) lead: Arc<dyn Lead>,
    pub(in crate::membership) outlook: Outlook,
    pub(in crate::membership) hurry: Arc<Notify>,
    pub(in crate::membership) retiring: Arc<Retiring>,
    pub(in crate::membership) prepare_lock: Arc<PrepareLock>,
    pub(in crate::membership) book: Option<Arc<AddressBook>>,
    pub(in crate::membership) wake: Arc<Notify>,
    pub(in crate::membership) journal: Journal,
    pub(in crate::membership) objection: tokio::sync::watch::Receiver<Option<Objection>>,
}

impl MembershipService {
    /// Returns a tonic server with the limits for messages between pods.
    pub(crate) fn into_server(self) -> MembershipServer<Self> {
        MembershipServer::new(self)
            .max_decoding_message_size(limits::HELLO_BYTES)
            .max_encoding_message_size(limits::HELLO_BYTES)
    }

    /// Handles the hello in a Describe request: remembers the sender's address and asks the sender at once.
    /// Ignores what the request says about the sender's disk. Only the answer of a pod that was asked is
    /// evidence.
    fn hello(&self, speaker: &Speaker, request: &peer::DescribeRequest) {
        let Some(book) = &self.book else { return };
        let Some(sender) = book.directory().find(&request.sender) else { return };
        if sender.ordinal == self.own.ordinal || !speaker.speaks_for(sender.ordinal) {
            return;
        }
        if let Ok(address) = request.sender_address.parse() {
            book.lend(&sender, address);
        }
        self.wake.notify_one();
    }

    /// Remembers the address that a hello names, if its sender is a member of this cluster. The address decides only
    /// where to connect: every message still checks the cluster, the node id and the start of its receiver.
    fn note_address(&self, request: &Request<peer::DescribeRequest>) {
        let (Some(book), Some(sender)) = (&self.book, &request.get_ref().description) else { return };
        let Some(address) = wire::peer_address_in(request.metadata()) else { return };
        let (disk, id) = (self.local.disk(), NodeId(sender.node_id));
        let is_member = sender.cluster_id == disk.cluster.0 && disk.membership.contains(id);
        if is_member && let Ok(place) = Peer::parse(id.ordinal(), &address) {
            book.announce(place);
        }
    }

    /// Refuses to answer while the disk is being opened. Silence is evidence of nothing, but a wrong answer
    /// could be.
    fn loaded(&self) -> Result<(), Status> {
        if self.local.is_loading() {
            return Err(Status::unavailable("the disk of this member is being opened"));
        }
        Ok(())
    }

    /// Checks that the caller asked for this pod. Otherwise returns this pod's name.
    fn addressed(&self, asked: &str) -> Result<(), String> {
        if asked == self.own.name { Ok(()) } else { Err(format!("this is {}, not {asked}", self.own.name)) }
    }

    fn same_cluster(&self, id: u64) -> Result<(), Status> {
        let cluster = self.local.disk().cluster;
        if cluster.0 == id {
            Ok(())
        } else {
            Err(Status::failed_precondition(format!("this is cluster {cluster}")))
        }
    }

    /// Checks that `id` is in no committed uniform membership any more. Otherwise records that it wants to
    /// leave.
    fn retire_now(&self, id: NodeId) -> Result<(), String> {
        let view = self.lead.leading().ok_or("this member does not lead")?;
        if !view.members.contains(&id) && view.committed && view.configs.len() == 1 {
            return Ok(());
        }
        if view.members.contains(&id) {
            self.retiring.ask(id);
            self.hurry.notify_one();
        }
        match &self.outlook.desired() {
            desired if desired.excludes(id.ordinal()) => Err("its removal is not committed yet".into()),
            Desired::Known(range) => {
                Err(format!("the desired size ({range}) does not exclude ordinal {}", id.ordinal()))
            }
            Desired::NotUsed => Err("no size is set".into()),
            Desired::Unknown(reason) => Err(format!("the desired size is not known here: {reason}")),
        }
    }

    fn may_admit(&self, applicant: &Applicant) -> Result<(), AdmitRefusal> {
        let view = self.outlook.of(self.lead.as_ref());
        may_join(self.local.disk().cluster, view.as_ref(), &self.outlook.desired(), applicant)?;
        match self.book.as_ref().map(|book| book.directory()) {
            Some(list @ Directory::Fixed { .. }) => {
                let listed = list.peer(applicant.ordinal).map(|peer| peer.to_string());
                check_listed(listed.as_deref(), applicant)
            }
            // The desired size lists the pods, and `member add` the others.
            Some(Directory::Pods(_) | Directory::Members { .. }) | None => Ok(()),
        }
    }

    fn check(&self, asked: &str, prepared: &Prepared) -> Result<(), PrepareRefusal> {
        let wrong = |reason: String| Err(PrepareRefusal::Wrong(reason));
        let (own, id, voters) = (&self.own, prepared.node_id, &prepared.voters);
        self.addressed(asked).map_err(PrepareRefusal::Wrong)?;
        if id.ordinal() != own.ordinal {
            return wrong(format!("node {id} is not for ordinal {}", own.ordinal));
        }
        if prepared.cluster.0 == 0 {
            return wrong("the cluster id is 0".into());
        }
        if !voters.is_uniform() || !voters.is_voter(id) || voters.ids().iter().any(|id| !voters.is_voter(*id))
        {
            return wrong(format!(
                "the voters of a first bootstrap are one set of all members, {id} included"
            ));
        }
        Ok(())
    }
}

/// Checks that a request about this ordinal comes from its pod.
fn speaks_for(speaker: &Speaker, ordinal: u32) -> Result<(), Status> {
    match Ordinal::try_from(ordinal) {
        Ok(ordinal) if !speaker.speaks_for(ordinal) => {
            Err(Status::permission_denied(format!("the certificate is not that of ordinal {ordinal}")))
        }
        _ => Ok(()),
    }
}

#[tonic::async_trait]
impl Membership for MembershipService {
    async fn describe(
        &self,
        request: Request<peer::DescribeRequest>,
    ) -> Result<Response<peer::DescribeResponse>, Status> {
        self.hello(&Speaker::of(request.extensions()), request.get_ref());
        self.loaded()?;
        self.note_address(&request);
        let mut consensus = self.local.consensus();
        let mut disk = self.local.disk();
        if let Some(view) = consensus.as_mut().filter(|view| view.leader == Some(disk.node_id)) {
            view.desired = self.outlook.desired().range();
        }
        if !disk.has_identity() {
            disk.ordinal = self.own.ordinal;
        }
        let objection = self.objection.borrow().clone();
        Ok(Response::new(peer::DescribeResponse {
            objection: objection.map(|Objection { waiting_for, hint }| peer::Objection { waiting_for, hint }),
            pod: self.own.name.clone(),
            description: Some(wire::description(&disk, consensus.as_ref())),
            consensus: consensus.as_ref().map(wire::consensus),
            member_name: self.own.member_name.clone(),
            client_urls: self.own.client_urls.clone(),
            connected: self.book.as_ref().map_or_default(|book| wire::whereabouts(book.connected())),
            token: self.own.token.clone(),
            has_root_password: self.own.has_root_password,
            has_backup_folder: self.own.has_backup_folder,
        }))
    }

    async fn prepare(
        &self,
        request: Request<peer::PrepareRequest>,
    ) -> Result<Response<peer::PrepareResponse>, Status> {
        self.loaded()?;
        let request = request.into_inner();
        let asked = request.asked.clone();
        let prepared =
            wire::from_prepare(request).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let mut taken = self.check(&asked, &prepared);
        if taken.is_ok() {
            // A separate task: if the caller gives up, the identity is still stored completely, and the lock
            // is held until then.
            let (prepare_lock, local) = (Arc::clone(&self.prepare_lock), Arc::clone(&self.local));
            taken =
                tokio::spawn(async move { prepare_lock.hold().await.take(local.as_ref(), prepared).await })
                    .await
                    .map_err(|error| Status::internal(error.to_string()))?;
        }
        let outcome = match taken {
            Ok(()) => peer::prepare_response::Outcome::Accepted(peer::Blank {}),
            Err(refusal) => peer::prepare_response::Outcome::Refused(refusal.to_string()),
        };
        self.wake.notify_one();
        let mut response = Response::new(peer::PrepareResponse { outcome: Some(outcome) });
        wire::set_level(response.metadata_mut());
        Ok(response)
    }

    async fn admit(
        &self,
        request: Request<peer::AdmitRequest>,
    ) -> Result<Response<peer::AdmitResponse>, Status> {
        self.loaded()?;
        let speaker = Speaker::of(request.extensions());
        let request = request.into_inner();
        self.addressed(&request.asked).map_err(Status::failed_precondition)?;
        speaks_for(&speaker, request.ordinal)?;
        let applicant =
            wire::from_admit(request).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let admitted = match self.may_admit(&applicant) {
            Ok(()) => self.lead.admit(applicant).await,
            Err(refusal) => Err(refusal),
        };
        if matches!(admitted, Err(AdmitRefusal::Outside(_))) {
            // The applicant's pod exists, so the size that is known here may be outdated.
            self.hurry.notify_one();
        }
        let outcome = match admitted {
            Ok(id) => peer::admit_response::Outcome::NodeId(id.0),
            Err(refusal @ AdmitRefusal::NotListed(..)) => {
                peer::admit_response::Outcome::Never(refusal.to_string())
            }
            Err(refusal) => peer::admit_response::Outcome::Refused(refusal.to_string()),
        };
        Ok(Response::new(peer::AdmitResponse { outcome: Some(outcome) }))
    }

    async fn retire(
        &self,
        request: Request<peer::RetireRequest>,
    ) -> Result<Response<peer::RetireResponse>, Status> {
        self.loaded()?;
        let speaker = Speaker::of(request.extensions());
        let peer::RetireRequest { asked, cluster_id, node_id } = request.into_inner();
        self.addressed(&asked).map_err(Status::failed_precondition)?;
        speaks_for(&speaker, NodeId(node_id).ordinal().into())?;
        self.same_cluster(cluster_id)?;
        let outcome = match self.retire_now(NodeId(node_id)) {
            Ok(()) => peer::retire_response::Outcome::Retired(peer::Blank {}),
            Err(reason) => peer::retire_response::Outcome::Pending(reason),
        };
        Ok(Response::new(peer::RetireResponse { outcome: Some(outcome) }))
    }

    async fn change(
        &self,
        request: Request<peer::ChangeRequest>,
    ) -> Result<Response<peer::ChangeResponse>, Status> {
        self.loaded()?;
        let speaker = Speaker::of(request.extensions());
        let peer::ChangeRequest { asked, cluster_id, requested } = request.into_inner();
        self.addressed(&asked).map_err(Status::failed_precondition)?;
        self.same_cluster(cluster_id)?;
        let requested = requested.ok_or_else(|| Status::invalid_argument("the request names no change"))?;
        let requested =
            wire::from_requested(requested).map_err(|reason| Status::invalid_argument(reason.to_owned()))?;
        if let RequestedChange::Update(Update { id, published: Some(_), .. }) = &requested {
            speaks_for(&speaker, id.ordinal().into())?;
        }
        let outcome = match self.outlook.of(self.lead.as_ref()) {
            Some(view) => wire::to_change_outcome(
                operator::step(self.lead.as_ref(), &self.journal, view, &requested).await,
            ),
            None => peer::change_response::Outcome::Again("this member does not lead".into()),
        };
        Ok(Response::new(peer::ChangeResponse { outcome: Some(outcome) }))
    }

    async fn locate(
        &self,
        request: Request<peer::LocateRequest>,
    ) -> Result<Response<peer::LocateResponse>, Status> {
        self.loaded()?;
        if request.get_ref().peer_address.len() > crate::limits::URL_BYTES {
            return Err(Status::invalid_argument("the peer address is too long"));
        }
        let view = self.outlook.of(self.lead.as_ref());
        let membership = self.local.disk().membership;
        let found = locate::find(view.as_ref(), &membership, &request.get_ref().peer_address);
        Ok(Response::new(locate::response(found, &membership)))
    }
}
