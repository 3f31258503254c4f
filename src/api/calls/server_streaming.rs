//! Calls with one request and a stream of responses that is made here: receives, counts, sends and ends them.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt as _, Stream, StreamExt as _};
use http::{HeaderMap, Request, Response};
use http_body::{Body, Frame};
use prost::Message;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::account::Account;
use super::leader::{self, LeaderCheck};
use super::refusals;
use crate::api::context::Context;
use crate::api::wire::method_list::Streaming;
use crate::api::wire::request::{Decoded, allowance, decode};
use crate::api::wire::texts;
use crate::dismissal::Ending;
use crate::metrics::{Call, MethodMetrics};
use crate::proto::lists::Listed;
use crate::transport::unread::Answers;
use crate::transport::{AnswerBody, Failure, grpc, status};

/// Messages with gRPC's prefix. An error is the last item.
type Messages = Pin<Box<dyn Stream<Item = Result<Bytes, Failure>> + Send>>;

/// Receives the request and streams what `answer` makes of it. The stream also ends when the member stops
/// or dismisses its clients. One that follows changes ends when the member gets no entries, and one that requires a leader
/// when none was known for some time.
pub(in crate::api) async fn call<M, B, S>(
    api: &Arc<Context>,
    answers: &Answers,
    account: Arc<Account>,
    metrics: &MethodMetrics,
    request: Request<B>,
    answer: impl FnOnce(M) -> S,
) -> Response<AnswerBody>
where
    M: Message + Default + Listed,
    B: Body<Data = Bytes> + Unpin,
    B::Error: std::fmt::Display,
    S: Stream<Item = Result<Bytes, Failure>> + Send + 'static,
{
    let requires_leader = leader::is_required(request.headers());
    let counted = metrics.start();
    let dismissed = match Streaming::of_path(request.uri().path()) {
        Some(Streaming::RangeStream) => api.dismissal.token(),
        _ => api.dismissal.token_for(Ending::Watches),
    };
    let encoded = grpc::receive(request.into_body(), &api.inbound, Some(answers.share())).await;
    let messages: Messages = match encoded.and_then(|encoded| decode(encoded, allowance(&api.requests))) {
        Ok(Decoded { message, size, .. }) => {
            metrics.received();
            account.note_received(size);
            api.metrics.client_bytes_received.inc_by(size as u64);
            Box::pin(answer(message))
        }
        Err(failure) => Box::pin(futures::stream::iter([Err(failure)])),
    };
    let mut stream = ServerStream {
        api: Arc::clone(api),
        counted,
        account,
        uncounted_calls: 1,
        messages,
        leader: LeaderCheck::new(requires_leader),
        dismissed,
        has_ended: false,
        lacks_leader: false,
    };
    // A call can move to another member only before its headers. One that needs the leader fails without a wait here.
    let first = api.dismissal.is_cut_off().then(|| stream.next_frame().now_or_never()).flatten().flatten();
    if stream.lacks_leader {
        return grpc::failure(&texts::NO_LEADER.into());
    }
    let frames = futures::stream::unfold(stream, |mut stream| async move {
        let frame = stream.next_frame().await?;
        Some((Ok::<_, tonic::Status>(frame), stream))
    });
    grpc::stream(tonic::body::Body::new(http_body_util::StreamBody::new(
        futures::stream::iter(first.map(Ok)).chain(frames),
    )))
}

/// One call.
struct ServerStream {
    api: Arc<Context>,
    counted: Call,
    account: Arc<Account>,
    /// 1 until the first message, by which the user is known.
    uncounted_calls: u64,
    messages: Messages,
    leader: LeaderCheck,
    dismissed: CancellationToken,
    has_ended: bool,
    /// Whether it has ended with [`Failure::lacks_leader`].
    lacks_leader: bool,
}

impl ServerStream {
    async fn next_frame(&mut self) -> Option<Frame<Bytes>> {
        if self.has_ended {
            return None;
        }
        let Self { api, messages, leader, dismissed, .. } = self;
        let asked = tokio::time::Instant::now();
        let message = tokio::select! {
            biased;
            // First, because a call that always has something to send must end too.
            () = dismissed.cancelled() => Some(Err(texts::STOPPED.into())),
            failure = leader.lost(api) => Some(Err(failure)),
            message = messages.next() => message,
        };
        let sent = message.iter().flatten().map(Bytes::len).sum();
        self.account.count(&self.api, std::mem::take(&mut self.uncounted_calls), sent, Some(asked));
        Some(match message {
            Some(Ok(bytes)) => {
                self.counted.sent();
                self.api.metrics.client_bytes_sent.inc_by(bytes.len() as u64);
                Frame::data(bytes)
            }
            Some(Err(failure)) => {
                self.lacks_leader = failure.lacks_leader();
                refusals::count(&self.api, &failure, false);
                self.account.log(&self.api, Err(&failure), || None);
                self.end(failure.code, status::trailers(&failure))
            }
            None => self.end(Code::Ok, status::ok()),
        })
    }

    fn end(&mut self, code: Code, trailers: HeaderMap) -> Frame<Bytes> {
        self.has_ended = true;
        self.counted.ends(code as i32);
        Frame::trailers(trailers)
    }
}
