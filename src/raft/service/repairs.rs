//! The gRPC service `Repairs`, from which a damaged member takes a state.

use tonic::{Request, Response, Status};

use super::{Service, split_request};
use crate::identity::NodeId;
use crate::proto::peer::Blank;
use crate::proto::repairs::repairs_server::{Repairs, RepairsServer};
use crate::proto::repairs::{FetchStateRequest, OfferStateRequest, StateOffer, StaysRequest};
use crate::raft::snapshot;

impl Service {
    pub(super) fn repairs_server(&self) -> RepairsServer<Self> {
        RepairsServer::new(self.clone())
    }
}

#[tonic::async_trait]
impl Repairs for Service {
    type FetchStateStream = snapshot::Chunks;

    async fn offer_state(&self, request: Request<OfferStateRequest>) -> Result<Response<StateOffer>, Status> {
        let (speaker, message) = split_request(request);
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        let peer = NodeId(message.envelope.map_or(0, |envelope| envelope.from));
        consensus.repairer.offer_state(peer, message.at_least).await.map(Response::new)
    }

    async fn fetch_state(
        &self,
        request: Request<FetchStateRequest>,
    ) -> Result<Response<snapshot::Chunks>, Status> {
        let (speaker, message) = split_request(request);
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        snapshot::stream(consensus.core.snapshots(), consensus.core.id(), &message).await.map(Response::new)
    }

    async fn stays(&self, request: Request<StaysRequest>) -> Result<Response<Blank>, Status> {
        let (speaker, message) = split_request(request);
        self.admit(&speaker, message.envelope.as_ref())?.repairer.check_staying()?;
        Ok(Response::new(Blank {}))
    }
}
