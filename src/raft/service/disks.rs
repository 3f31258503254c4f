//! The gRPC service `Disks`, by which a member that suspects its disk, or is short of room, asks how the others are
//! doing. A member with a new disk asks for their timers.

use tonic::{Request, Response, Status};

use super::{Service, split_request};
use crate::identity::NodeId;
use crate::limits;
use crate::proto::disks::disks_server::{Disks, DisksServer};
use crate::proto::disks::{ConditionRequest, ConditionResponse, Timers, TimersRequest};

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
        let lifetime = 2 * (limits::DISK_LOOK_INTERVAL + consensus.peers.liveness().election_max);
        consensus.free_space.note_report(caller, message.is_short, lifetime);
        Ok(Response::new(consensus.leadership.condition()))
    }

    async fn read_timers(&self, request: Request<TimersRequest>) -> Result<Response<Timers>, Status> {
        let (speaker, message) = split_request(request);
        let timers = self.admit(&speaker, message.envelope.as_ref())?.peers.offered_timers();
        Ok(Response::new(timers))
    }
}
