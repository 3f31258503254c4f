//! The gRPC service `Disks`, by which a member that suspects its disk asks how those of the others are doing.

use tonic::{Request, Response, Status};

use super::{Service, split_request};
use crate::core::limits;
use crate::core::proto::disks::disks_server::{Disks, DisksServer};
use crate::core::proto::disks::{ConditionRequest, ConditionResponse};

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
        Ok(Response::new(self.admit(&speaker, message.envelope.as_ref())?.condition()))
    }
}
