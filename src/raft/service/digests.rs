//! The gRPC service `Digests`, by which members tell each other the digests of their contents, and its client.

use std::collections::BTreeMap;

use tonic::{Request, Response, Status};

use super::{Service, split_request};
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::mvcc::Digest;
use crate::proto::digests::digests_client::DigestsClient;
use crate::proto::digests::digests_server::{Digests, DigestsServer};
use crate::proto::digests::{DigestAt, RecentRequest, RecentResponse};
use crate::raft::handle::Consensus;
use crate::raft::peers::connections::with_deadline;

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
        let recent = consensus.machine().recent_digests();
        let recent = recent.map_err(|error| Status::unavailable(error.to_string()))?;
        let digests =
            recent.iter().map(|(index, digest)| DigestAt { index: *index, numbers: digest.numbers() });
        Ok(Response::new(RecentResponse { digests: digests.collect() }))
    }
}

impl Consensus {
    /// Returns the digests that the content of a member, also of this one, had after some recent log entries.
    pub(crate) async fn digests_of(&self, member: NodeId) -> Result<BTreeMap<u64, Digest>, Error> {
        if member == self.id() {
            return self.machine().recent_digests();
        }
        let peers = &self.inner.peers;
        let (channel, envelope) = peers.channel(member)?;
        let mut client = DigestsClient::new(channel).max_decoding_message_size(limits::DIGESTS_MESSAGE_BYTES);
        let request = with_deadline(RecentRequest { envelope: Some(envelope) }, limits::DIGESTS_TIMEOUT);
        let answer = tokio::time::timeout(limits::DIGESTS_TIMEOUT, client.recent(request)).await;
        let answer =
            answer.map_err(|_| Error::NotServing(format!("{member} did not send its digests in time")))?;
        let answer = answer.map_err(|status| {
            peers.note_refusal(member, &status);
            Error::NotServing(status.message().to_owned())
        })?;
        let decode = |at: &DigestAt| Some((at.index, Digest::from_numbers(&at.numbers)?));
        let digests: Option<_> = answer.get_ref().digests.iter().map(decode).collect();
        digests.ok_or_else(|| Error::NotServing(format!("{member} sent a digest of an unknown form")))
    }
}
