//! The gRPC service `Digests`, by which members tell each other the digests of their contents.

use tonic::{Request, Response, Status};

use super::{Service, split_request};
use crate::limits;
use crate::proto::digests::digests_server::{Digests, DigestsServer};
use crate::proto::digests::{DigestAt, RecentRequest, RecentResponse};

impl Service {
    /// Returns the server of the digests.
    pub(super) fn digests_server(&self) -> DigestsServer<Self> {
        DigestsServer::new(self.clone()).max_decoding_message_size(limits::DIGESTS_MESSAGE_BYTES)
    }
}

#[tonic::async_trait]
impl Digests for Service {
    async fn recent(&self, request: Request<RecentRequest>) -> Result<Response<RecentResponse>, Status> {
        let (speaker, message) = split_request(request);
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        let recent = consensus.core.machine().recent_digests();
        let recent = recent.map_err(|error| Status::unavailable(error.to_string()))?;
        let digests =
            recent.iter().map(|(index, digest)| DigestAt { index: *index, numbers: digest.numbers() });
        Ok(Response::new(RecentResponse { digests: digests.collect() }))
    }
}
