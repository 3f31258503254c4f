//! The upload of a backup that replaces the content of the cluster.

use std::sync::Arc;

use futures::{FutureExt as _, Stream, StreamExt as _};
use tonic::Code;

use crate::api::calls::account::Accounted;
use crate::api::calls::permission::{self, Caller, Rule};
use crate::api::context::Context;
use crate::api::wire::request;
use crate::api::wire::texts;
use crate::error::Error;
use crate::limits;
use crate::mvcc::restore::RestoreMode;
use crate::proto::client as pb;
use crate::proto::content::{Head, Item};
use crate::proto::lists::Allowance;
use crate::raft::access::AccessState;
use crate::transport::messages::Messages;
use crate::transport::unread::Answers;
use crate::transport::{AnswerBody, Failure, RequestBody, grpc};

/// Restores a backup while the client sends it. `--max-request-bytes` does not apply, because a store may hold larger
/// values: from a seed, from a followed etcd, or from the time before the setting was lowered.
pub(in crate::api) async fn restore(
    api: &Arc<Context>,
    caller: Caller,
    answers: &Answers,
    request: http::Request<RequestBody>,
) -> http::Response<AnswerBody> {
    api.counters.restore.started();
    let counted = Counted { api: Arc::clone(api), code: Code::Cancelled };
    let mut accounted = Accounted::new(api, &caller.account);
    let result = tokio::select! {
        result = receive(api, &caller, Messages::with_values(request.into_body(), answers.share())) => result,
        // The restore is abandoned, unless its last step is on its way: the client counts the outcome as unknown.
        () = api.dismissal.token().cancelled_owned() => Err(texts::STOPPED.into()),
    };
    accounted.ends_with(result.as_ref().map(|_| 0), || Some(result.as_ref().ok()?.header?.revision));
    counted.finish(result.as_ref().map_or_else(|failure| failure.code, |_| Code::Ok));
    match result {
        Ok(response) => grpc::success(grpc::encode(&response).into()),
        Err(failure) => grpc::failure(&failure),
    }
}

/// Counts the end of a call, also if the client breaks it off.
struct Counted {
    api: Arc<Context>,
    code: Code,
}

impl Counted {
    fn finish(mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.api.counters.restore.handled(self.code as i32);
    }
}

async fn receive(
    api: &Context,
    caller: &Caller,
    mut messages: Messages<RequestBody>,
) -> Result<pb::RestoreResponse, Failure> {
    let by = caller.identity(api).await?;
    let first = tokio::time::timeout(limits::RESTORE_IDLE, next(&mut messages)).await;
    let (first, _) = first.map_err(|_| early())??.ok_or_else(early)?;
    let head: Head = first.head.ok_or_else(early)?;
    let mode = RestoreMode::new(false, first.follow);
    let last_check = check_again(api, caller, by.revision).into_stream();
    let items =
        items(first, messages).chain(last_check.filter_map(async |checked| checked.err().map(Err))).boxed();
    let restored = api.store.restore(by, mode, head, items).await;
    let (reply, term) = restored.map_err(|error| texts::failure(&error))?;
    Ok(pb::RestoreResponse { header: Some(api.header(reply.revision, term)) })
}

async fn next(messages: &mut Messages<RequestBody>) -> Result<Option<(pb::RestoreRequest, usize)>, Failure> {
    request::next(messages, Allowance::Content).await
}

/// Checks the caller again if users have changed since the auth revision `began`. A token that has merely expired
/// during a long upload does not end it.
async fn check_again(api: &Context, caller: &Caller, began: u64) -> Result<(), Error> {
    api.store.barrier().await?;
    if api.store.access().map(AccessState::revision) == Some(began) {
        return Ok(());
    }
    permission::admit(api, Rule::Root, caller).await.map_err(refused)
}

/// Converts a failure that ends the upload before its last step.
fn refused(Failure { code, text, .. }: Failure) -> Error {
    Error::Remote { code: code as i32, text: text.into(), outcome_unknown: false }
}

fn early() -> Failure {
    Failure::new(Code::InvalidArgument, "etcdserver: the backup ended early; nothing was changed")
}

/// Returns the items of all messages. If the client does not say that they are complete, the last one is an
/// error.
fn items(
    first: pb::RestoreRequest,
    messages: Messages<RequestBody>,
) -> impl Stream<Item = Result<Item, Error>> + Send {
    let state = (first.items.into_iter(), first.complete, messages);
    futures::stream::try_unfold(state, |(mut items, mut complete, mut messages)| async move {
        loop {
            if let Some(item) = items.next() {
                return Ok(Some((item, (items, complete, messages))));
            }
            if complete {
                return Ok(None);
            }
            let next = next(&mut messages).await.map_err(refused)?;
            let (next, _) = next.ok_or_else(|| refused(early()))?;
            (items, complete) = (next.items.into_iter(), next.complete);
        }
    })
}
