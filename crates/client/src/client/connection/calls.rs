//! Calls by the path of their method, for messages that the generated clients do not know.

use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message;
use tonic::Status;

use super::failure::{self, Kind};
use super::{Authorized, Connection, attempt, timed, wire};
use crate::client::Remote;
use crate::error::Error;
use crate::limits;

/// Returns a client on `channel` that is ready for one call.
async fn ready(channel: Authorized) -> Result<tonic::client::Grpc<Authorized>, Status> {
    let mut grpc = tonic::client::Grpc::new(channel).max_decoding_message_size(limits::CALLER_ANSWER_BYTES);
    grpc.ready().await.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;
    Ok(grpc)
}

impl Connection {
    /// Makes one attempt.
    pub(super) async fn call_within<Q, A>(
        self,
        path: &'static str,
        kind: Kind,
        request: Q,
        limit: Duration,
    ) -> Result<A, Error>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let call = async {
            let mut grpc = ready(self.channel).await?;
            let path = http::uri::PathAndQuery::from_static(path);
            grpc.unary(timed(request, limit), path, tonic_prost::ProstCodec::default()).await
        };
        attempt(kind, limit, &self.endpoint, call).await
    }

    /// Calls a method that only reads.
    pub(crate) async fn read_by_path<Q, A>(&self, path: &'static str, request: Q) -> Result<A, Error>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        self.with_token(self.timeout, |on, limit| on.call_within(path, Kind::Read, request.clone(), limit))
            .await
    }
}

impl Remote {
    pub(crate) async fn stream_by_path<Q, A>(
        &self,
        path: &'static str,
        request: Q,
    ) -> Result<(A, BoxStream<'static, Result<A, Error>>), Error>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let open = async |on: Connection, limit| {
            let Connection { channel, endpoint, .. } = on;
            let call = async {
                let mut grpc = ready(channel).await?;
                let (path, codec) =
                    (http::uri::PathAndQuery::from_static(path), tonic_prost::ProstCodec::default());
                grpc.server_streaming(tonic::Request::new(request.clone()), path, codec).await
            };
            let mut messages: tonic::Streaming<A> = attempt(Kind::Read, limit, &endpoint, call).await?;
            let first = async { messages.message().await.map(tonic::Response::new) };
            let first = attempt(Kind::Read, limits::CALLER_LONG_TIMEOUT, &endpoint, first).await?;
            let first = first.ok_or_else(|| failure::malformed("the stream is empty", Kind::Read))?;
            let others = messages
                .map_err(move |status| failure::from_status(&status, Kind::Read, endpoint.authority()));
            Ok(wire::answer(None, (first, others.boxed())))
        };
        Ok(self.run(Kind::Read, open).await?.value)
    }

    pub(crate) async fn call_by_path<Q, A>(
        &self,
        path: &'static str,
        writes: bool,
        request: Q,
    ) -> Result<A, Error>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let kind = if writes { Kind::Write } else { Kind::Read };
        let call = |on: Connection, limit| {
            let answer = on.call_within(path, kind, request.clone(), limit);
            async move { Ok(wire::answer(None, answer.await?)) }
        };
        Ok(self.run(kind, call).await?.value)
    }
}
