//! The gRPC service `Departures`, by which the leader drains a member before it removes it.

use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::{Service, split_request};
use crate::identity::NodeId;
use crate::limits;
use crate::proto::departures::DrainRequest;
use crate::proto::departures::departures_server::{Departures, DeparturesServer};
use crate::proto::peer::Blank;

/// The drain of this member before its removal. Each token is cancelled at its event.
#[derive(Clone, Default)]
pub(crate) struct Departure {
    pub(crate) requested: CancellationToken,
    pub(crate) drained: CancellationToken,
}

impl Service {
    /// Returns the departure of this member. The caller must drain the member when that is requested.
    pub(crate) fn departure(&self) -> Departure {
        self.departure.get_or_init(Departure::default).clone()
    }

    pub(super) fn departures_server(&self) -> DeparturesServer<Self> {
        DeparturesServer::new(self.clone()).max_decoding_message_size(limits::HELLO_BYTES)
    }
}

#[tonic::async_trait]
impl Departures for Service {
    async fn drain(&self, request: Request<DrainRequest>) -> Result<Response<Blank>, Status> {
        let (speaker, DrainRequest { envelope }) = split_request(request);
        let leader = self.admit(&speaker, envelope.as_ref())?.peers.route().leader();
        if leader != envelope.map(|envelope| NodeId(envelope.from)) {
            return Err(Status::failed_precondition("only the leader may drain this member"));
        }
        if let Some(departure) = self.departure.get() {
            departure.requested.cancel();
            departure.drained.cancelled().await;
        }
        Ok(Response::new(Blank {}))
    }
}
