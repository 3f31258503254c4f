//! Snapshots of this member's store for clients, in pieces as etcd sends them.

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tonic::codec::CompressionEncoding;
use tonic::server::ServerStreamingService;
use tonic::{Code, Status};

use crate::api::calls::account::Accounted;
use crate::api::calls::permission::{self, Caller, Rule};
use crate::api::calls::refusals;
use crate::api::context::Context;
use crate::api::wire::texts;
use crate::api::wire::version::STORAGE_VERSION;
use crate::error::Error;
use crate::limits;
use crate::metrics::Call;
use crate::proto::etcdserverpb as pb;
use crate::raft::backup::Backup;
use crate::raft::store::Origin;
use crate::transport::body::until;
use crate::transport::{AnswerBody, Failure, RequestBody};

/// Streams a snapshot at the client's pace, until this member stops or dismisses its clients.
pub(in crate::api) async fn snapshot(
    api: &Arc<Context>,
    caller: Caller,
    request: http::Request<RequestBody>,
) -> http::Response<AnswerBody> {
    let codec = tonic_prost::ProstCodec::<pb::SnapshotResponse, pb::SnapshotRequest>::default();
    let mut grpc = tonic::server::Grpc::new(codec).accept_compressed(CompressionEncoding::Gzip);
    let counted = Some(api.counters.snapshot.start());
    let response = grpc.server_streaming(Snapshot { api: Arc::clone(api), caller, counted }, request).await;
    let stopped = api.dismissal.token().cancelled_owned();
    response.map(|body| AnswerBody::Stream(until(body, stopped, texts::STOPPED.into())))
}

/// Adds the way to a backup of a member that has had no quorum since its start. It does not know the users, and so admits
/// no caller; but it may hold the last copy.
pub(in crate::api) fn explained(failure: Failure) -> Failure {
    if !failure.lacks_leader() {
        return failure;
    }
    let advice =
        "to back up a member without a quorum, stop it and run `setstone snapshot save --data-dir DIR FILE`";
    Failure::new(failure.code, format!("{}; {advice}", failure.text))
}

struct Snapshot {
    api: Arc<Context>,
    caller: Caller,
    /// Counts the call, which happens once.
    counted: Option<Call>,
}

type Pieces = Pin<Box<dyn Stream<Item = Result<pb::SnapshotResponse, Status>> + Send>>;
type Opening = Pin<Box<dyn Future<Output = Result<tonic::Response<Pieces>, Status>> + Send>>;

impl ServerStreamingService<pb::SnapshotRequest> for Snapshot {
    type Response = pb::SnapshotResponse;
    type ResponseStream = Pieces;
    type Future = Opening;

    fn call(&mut self, _: tonic::Request<pb::SnapshotRequest>) -> Self::Future {
        let (api, caller, counted) = (Arc::clone(&self.api), self.caller.clone(), self.counted.take());
        Box::pin(async move {
            let mut counted = counted.ok_or_else(|| Status::internal("a call is answered once"))?;
            api.counters.snapshot.received();
            let backup = {
                let mut accounted = Accounted::new(&api, &caller.account);
                let backup = permitted_backup(&api, &caller).await;
                let size = backup.as_ref().map(|backup| backup.padded() as usize);
                accounted.ends_with(size, || backup.as_ref().ok().map(Backup::revision));
                backup
            };
            let backup = backup.map_err(|failure| {
                counted.ends(failure.code as i32);
                Status::from(failure)
            })?;
            let pieces = futures::stream::unfold(Some(SnapshotStream::new(api, backup, counted)), next);
            Ok(tonic::Response::new(Box::pin(pieces) as Pieces))
        })
    }
}

/// Makes a backup, if the caller may still have it then: it may hold users that did not exist when the call came.
async fn permitted_backup(api: &Context, caller: &Caller) -> Result<Backup, Failure> {
    // The call may wait for its turn for minutes.
    let made = api.dismissal.token().run_until_cancelled(api.store.backup()).await;
    let backup = made.ok_or(texts::STOPPED)?.map_err(|error| texts::failure(&error))?;
    let admitted = permission::admit(api, Rule::Root, caller).await;
    admitted.inspect_err(|failure| refusals::count(api, failure, false))?;
    Ok(backup)
}

/// The snapshot between two pieces. It is dropped if the client takes no piece within
/// [`limits::SNAPSHOT_STALL`]: it keeps another client from its turn, and nothing else reveals a client that has
/// stopped reading.
struct HeldBackup {
    /// `None` while a piece is read from it, and after the time-out.
    backup: Option<Backup>,
    deadline: Instant,
}

struct SnapshotStream {
    api: Arc<Context>,
    held: Arc<Mutex<HeldBackup>>,
    /// For the headers.
    origin: Origin,
    counted: Call,
    since: Instant,
    watchdog: AbortHandle,
}

impl SnapshotStream {
    fn new(api: Arc<Context>, backup: Backup, counted: Call) -> Self {
        let origin = api.store.origin();
        let deadline = Instant::now() + limits::SNAPSHOT_STALL;
        let held = Arc::new(Mutex::new(HeldBackup { backup: Some(backup), deadline }));
        let watchdog = tokio::spawn(drop_when_late(held.clone())).abort_handle();
        Self { api, held, origin, counted, since: Instant::now(), watchdog }
    }
}

impl Drop for SnapshotStream {
    fn drop(&mut self) {
        self.watchdog.abort();
        self.api.metrics.store.backup_seconds.observe(self.since.elapsed().as_secs_f64());
    }
}

/// Drops the snapshot when its deadline has passed.
async fn drop_when_late(held: Arc<Mutex<HeldBackup>>) {
    loop {
        let deadline = held.lock().deadline;
        tokio::time::sleep_until(deadline).await;
        let mut held = held.lock();
        if held.deadline <= Instant::now() {
            held.backup = None;
            return;
        }
    }
}

fn status(error: &Error) -> Status {
    texts::failure(error).into()
}

/// Returns the next piece. Called when the client has room for more.
async fn next(
    stream: Option<SnapshotStream>,
) -> Option<(Result<pb::SnapshotResponse, Status>, Option<SnapshotStream>)> {
    let mut stream = stream?;
    let backup = stream.held.lock().backup.take();
    let Some(mut backup) = backup else {
        let late = Status::deadline_exceeded("the client did not read the snapshot in time");
        stream.counted.ends(late.code() as i32);
        return Some((Err(late), None));
    };
    match backup.next().await {
        Ok(Some(piece)) => {
            let header = Some(stream.api.headers.at(
                stream.origin,
                stream.api.store.member_ids(),
                backup.revision(),
                0,
            ));
            let deadline = Instant::now() + limits::SNAPSHOT_STALL;
            *stream.held.lock() = HeldBackup { backup: Some(backup), deadline };
            stream.counted.sent();
            stream.api.metrics.client_bytes_sent.inc_by(piece.blob.len() as u64);
            let response = pb::SnapshotResponse {
                header,
                remaining_bytes: piece.remaining,
                blob: piece.blob,
                version: STORAGE_VERSION.into(),
            };
            Some((Ok(response), Some(stream)))
        }
        Ok(None) => {
            stream.counted.ends(Code::Ok as i32);
            None
        }
        Err(error) => {
            let status = status(&error);
            stream.counted.ends(status.code() as i32);
            Some((Err(status), None))
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_message_fits_the_small_buffers_of_grpc_for_go() {
        let (id, revision) = (u64::MAX, i64::MAX);
        let response = pb::SnapshotResponse {
            header: Some(pb::ResponseHeader { cluster_id: id, member_id: id, revision, raft_term: id }),
            remaining_bytes: u64::MAX,
            blob: vec![0; limits::SNAPSHOT_PIECE_BYTES].into(),
            version: STORAGE_VERSION.into(),
        };
        assert!(prost::Message::encoded_len(&response) <= 32 << 10);
    }

    #[tokio::test(start_paused = true)]
    async fn what_nobody_takes_is_let_go_and_what_is_taken_is_not() {
        let backup = || Some(Backup::of_bytes(bytes::Bytes::from_static(b"snapshot"), 1));
        let deadline = || Instant::now() + limits::SNAPSHOT_STALL;
        let held = Arc::new(Mutex::new(HeldBackup { backup: backup(), deadline: deadline() }));
        let watchdog = tokio::spawn(drop_when_late(held.clone()));
        for _ in 0..3 {
            tokio::time::sleep(limits::SNAPSHOT_STALL / 2).await;
            *held.lock() = HeldBackup { backup: backup(), deadline: deadline() };
        }
        assert!(held.lock().backup.is_some() && !watchdog.is_finished());
        tokio::time::timeout(2 * limits::SNAPSHOT_STALL, watchdog).await.unwrap().unwrap();
        assert!(held.lock().backup.is_none());
    }
}
