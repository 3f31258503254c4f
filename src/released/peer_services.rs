//! The released gRPC services between members. Each call goes to the core's server in this process, as bytes.

use std::pin::Pin;

use futures::{Stream, StreamExt as _, future};
use tonic::{Request, Response, Status, Streaming};

use super::proto::peer::membership_client::MembershipClient;
use super::proto::peer::raft_client::RaftClient;
use super::proto::peer::raft_server::RaftServer;
use super::proto::peer::{self, membership_server, raft_server};
use crate::core::limits;
use crate::core::membership::MembershipService;
use crate::core::raft::Service;

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Service {
    pub fn into_server(self) -> RaftServer<Self> {
        RaftServer::new(self)
            .max_decoding_message_size(limits::LARGEST_ENTRY_BYTES)
            .max_encoding_message_size(limits::CALLER_ANSWER_BYTES)
    }
}

/// Returns the messages of a request, up to its first error.
fn messages<T>(request: Request<Streaming<T>>) -> Request<impl Stream<Item = T>> {
    request.map(|messages| messages.scan((), |(), message| future::ready(message.ok())))
}

fn boxed<T: 'static>(response: Response<Streaming<T>>) -> Response<Answers<T>> {
    response.map(futures::StreamExt::boxed)
}

/// Implements a service with the client that `$client` returns. `$more` has the methods that are not unary.
macro_rules! relay {
    ($service:path, $server:ty, $client:ident; $($name:ident($request:ident) -> $response:ident;)* { $($more:tt)* }) => {
        #[tonic::async_trait]
        impl $service for $server {
            $(async fn $name(&self, request: Request<peer::$request>) -> Result<Response<peer::$response>, Status> {
                $client(self).$name(request).await
            })*
            $($more)*
        }
    };
}

fn raft(service: &Service) -> RaftClient<crate::core::proto::peer::raft_server::RaftServer<Service>> {
    RaftClient::new(service.clone().raft_server()).max_decoding_message_size(limits::CALLER_ANSWER_BYTES)
}

relay! { raft_server::Raft, Service, raft;
    heartbeat(AppendRequest) -> AppendResponse;
    vote(VoteRequest) -> VoteResponse;
    pre_vote(VoteRequest) -> VoteResponse;
    transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
    snapshot_offset(SnapshotOffsetRequest) -> SnapshotOffsetResponse;
    read_index(ReadIndexRequest) -> ReadIndexResponse;
    hash(HashRequest) -> HashResponse;
    reach(ReachRequest) -> Blank;
    {
        type AppendStream = Answers<peer::AppendResponse>;
        type ForwardStream = Answers<peer::ForwardResponse>;

        async fn append(
            &self,
            request: Request<Streaming<peer::AppendRequest>>,
        ) -> Result<Response<Self::AppendStream>, Status> {
            let mut response = raft(self).append(messages(request)).await?;
            // The released request cannot carry a notice.
            response.metadata_mut().remove(crate::core::raft::messages::wire::NOTICES_HEADER);
            Ok(boxed(response))
        }

        async fn forward(
            &self,
            request: Request<Streaming<peer::ForwardRequest>>,
        ) -> Result<Response<Self::ForwardStream>, Status> {
            raft(self).forward(messages(request)).await.map(boxed)
        }

        async fn install_snapshot(
            &self,
            request: Request<Streaming<peer::SnapshotChunk>>,
        ) -> Result<Response<peer::InstallSnapshotResponse>, Status> {
            raft(self).install_snapshot(messages(request)).await
        }
    }
}

type LiveMembership = crate::core::proto::peer::membership_server::MembershipServer<MembershipService>;

fn membership(service: &MembershipService) -> MembershipClient<LiveMembership> {
    MembershipClient::new(service.clone().into_server())
}

relay! { membership_server::Membership, MembershipService, membership;
    describe(DescribeRequest) -> DescribeResponse;
    prepare(PrepareRequest) -> PrepareResponse;
    admit(AdmitRequest) -> AdmitResponse;
    retire(RetireRequest) -> RetireResponse;
    change(ChangeRequest) -> ChangeResponse;
    locate(LocateRequest) -> LocateResponse;
    {}
}
