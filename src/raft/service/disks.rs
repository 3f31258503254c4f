//! The gRPC service `Disks`, by which a member that suspects its disk, or is short of room, asks how the others are
//! doing. A member with a new disk asks for their timers.

use tonic::{Request, Response, Status};

use super::{Service, split_request};
use crate::identity::NodeId;
use crate::limits;
use crate::proto::disks::disks_client::DisksClient;
use crate::proto::disks::disks_server::{Disks, DisksServer};
use crate::proto::disks::{ConditionRequest, ConditionResponse, Timers, TimersRequest};
use crate::raft::handle::Consensus;

impl Service {
    pub(super) fn disks_server(&self) -> DisksServer<Self> {
        DisksServer::new(self.clone()).max_decoding_message_size(limits::HELLO_BYTES)
    }
}

#[tonic::async_trait]
impl Disks for Service {
    async fn condition(
        &self,
        request: Request<ConditionRequest>,
    ) -> Result<Response<ConditionResponse>, Status> {
        let (speaker, message) = split_request(request);
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        let caller = NodeId(message.envelope.map_or(0, |envelope| envelope.from));
        // Twice the longest time between two reports.
        let lifetime = 2 * (limits::DISK_LOOK_INTERVAL + consensus.inner.liveness.election_max);
        consensus.free_space().note_report(caller, message.is_short, lifetime);
        Ok(Response::new(consensus.condition()))
    }

    async fn read_timers(&self, request: Request<TimersRequest>) -> Result<Response<Timers>, Status> {
        let (speaker, message) = split_request(request);
        let timers = self.admit(&speaker, message.envelope.as_ref())?.inner.offered_timers.lock().clone();
        Ok(Response::new(timers))
    }
}

impl Consensus {
    /// Sets the timers that peers get.
    pub(crate) fn offer_timers(&self, timers: Timers) {
        *self.inner.offered_timers.lock() = timers;
    }

    /// Returns what this member has last offered.
    pub(crate) fn offered_timers(&self) -> Timers {
        self.inner.offered_timers.lock().clone()
    }

    /// Returns the timers of a peer; `None` if it does not answer.
    pub(crate) async fn timers_of(&self, peer: NodeId) -> Option<Timers> {
        let (channel, envelope) = self.inner.peers.channel(peer).ok()?;
        let mut client = DisksClient::new(channel).max_decoding_message_size(limits::PROGRESS_FILE_BYTES);
        let answer = client.read_timers(TimersRequest { envelope: Some(envelope) });
        Some(tokio::time::timeout(limits::REQUEST_TIMEOUT, answer).await.ok()?.ok()?.into_inner())
    }
}
