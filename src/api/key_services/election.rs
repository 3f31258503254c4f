//! etcd's Election service.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures::Stream;
use prost::Message as _;

use super::queue_checks;
use crate::api::calls::permission::{self, Caller};
use crate::api::calls::standby_reads;
use crate::api::context::Context;
use crate::api::queue;
use crate::api::wire::response::wait_for_memory;
use crate::api::wire::{convert, texts};
use crate::audit::Operation;
use crate::budget::Slot;
use crate::mvcc::State;
use crate::mvcc::auth::{By, Principal};
use crate::mvcc::command::RangeResult;
use crate::mvcc::queue::{self as keys, Place};
use crate::mvcc::{EventKind, KeyValue, WatchOptions, WatchedKeys, check};
use crate::proto::mvccpb;
use crate::proto::v3electionpb as pb;
use crate::raft::partial::whole;
use crate::transport::unread::Answers;
use crate::transport::{Failure, grpc};
use crate::watch::{Create, Delivery, Session, Update};

/// Waits until the caller is the leader of the election.
pub(in crate::api) async fn campaign(
    api: &Context,
    caller: &Caller,
    request: pb::CampaignRequest,
    size: usize,
) -> Result<Bytes, Failure> {
    queue_checks::check_size(api, size, &request.name)?;
    let lease = queue_checks::lease(api, caller, request.lease).await?;
    let place = Place::new(&request.name, lease);
    caller.account.note_keys(Operation::Put, place.key(), &Bytes::new());
    // Copied, because a slice would keep the whole request message in memory during the wait.
    let name = Bytes::copy_from_slice(&request.name);
    let value = Bytes::copy_from_slice(&request.value);
    drop(request);
    let key = place.key().clone();
    let held = queue_checks::acquire(api, caller, &place, Some(value)).await?;
    let leader = pb::LeaderKey { name, key, rev: held.created, lease };
    // As in etcd, the header is that of the moment when the candidate joined.
    Ok(grpc::encode(&pb::CampaignResponse {
        header: Some(api.header(held.joined.revision, held.joined.term)),
        leader: Some(leader),
    }))
}

/// Changes the value of the leader's key.
pub(in crate::api) async fn proclaim(
    api: &Context,
    caller: &Caller,
    request: pb::ProclaimRequest,
    size: usize,
) -> Result<Bytes, Failure> {
    convert::check_size(size, api.requests.request_bytes).map_err(queue::without_code)?;
    let leader = leader_key(request.leader)?;
    let lease = queue_checks::lease(api, caller, leader.lease).await?;
    caller.account.note_keys(Operation::Put, &leader.key, &Bytes::new());
    let write = keys::rewrite(&leader.key, leader.rev, request.value, lease);
    let (result, at) = queue_checks::transact(api, caller, &write).await?;
    if !result.succeeded {
        return Err(texts::ELECTION_NOT_LEADER.into());
    }
    Ok(grpc::encode(&pb::ProclaimResponse { header: Some(api.header(at.revision, at.term)) }))
}

/// Gives up leadership. It is no error if the leadership has ended already.
pub(in crate::api) async fn resign(
    api: &Context,
    caller: &Caller,
    request: pb::ResignRequest,
) -> Result<Bytes, Failure> {
    let leader = leader_key(request.leader)?;
    caller.account.note_keys(Operation::Delete, &leader.key, &Bytes::new());
    let leave = keys::leave(&leader.key, leader.rev);
    let (_, at) = queue_checks::transact(api, caller, &leave).await?;
    Ok(grpc::encode(&pb::ResignResponse { header: Some(api.header(at.revision, at.term)) }))
}

/// Returns the leader key of a request, after a check of its form.
fn leader_key(leader: Option<pb::LeaderKey>) -> Result<pb::LeaderKey, Failure> {
    let leader = leader.ok_or_else(|| Failure::from(texts::ELECTION_LEADER_MISSING))?;
    check::key(&leader.key).map_err(|invalid| queue::without_code(texts::invalid(invalid)))?;
    Ok(leader)
}

/// Returns the current leader of an election.
pub(in crate::api) async fn leader(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::LeaderRequest,
) -> Result<Bytes, Failure> {
    let by = check_read(api, caller, &request.name).await?;
    api.store.barrier().await.map_err(|error| queue::failed(&error))?;
    standby_reads::admit(api).await.map_err(queue::without_code)?;
    let (found, revision) = first_here(api, answers, &request.name).await?;
    check_still_reads(api, &by, &request.name)?;
    let kv = keys::holder(found.kvs).ok_or_else(|| Failure::from(texts::ELECTION_NO_LEADER))?;
    Ok(response(api, revision, convert::key_value(kv)))
}

/// Returns the caller if it may read the whole queue of `name`.
async fn check_read(api: &Context, caller: &Caller, name: &[u8]) -> Result<Principal, Failure> {
    let (key, end) = keys::all(name);
    caller.account.note_keys(Operation::Get, &key, &end);
    let checked = permission::check(api, caller, |state, by| state.auth().may_read(by, &key, &end)).await;
    checked.map_err(queue::without_code)
}

/// Checks that a caller whom [`check_read`] has admitted may still read the queue of `name`.
fn check_still_reads(api: &Context, by: &Principal, name: &[u8]) -> Result<(), Failure> {
    let (key, end) = keys::all(name);
    let goes_on = |state: &State, _: By<'_>| state.auth().may_go_on_reading(&by.user, &key, &end);
    permission::check_here(api, by, goes_on).map_err(queue::without_code)
}

/// Returns the first candidate of the queue and the revision of the store, after a linearizable read.
async fn first(api: &Context, answers: &Answers, name: &[u8]) -> Result<(RangeResult, i64), Failure> {
    api.store.barrier().await.map_err(|error| queue::failed(&error))?;
    first_here(api, answers, name).await
}

/// Returns the same from this member's state.
async fn first_here(api: &Context, answers: &Answers, name: &[u8]) -> Result<(RangeResult, i64), Failure> {
    wait_for_memory(answers).await?;
    let found = whole(|| api.store.range(keys::first(name))).await.map_err(|error| queue::failed(&error))?;
    let revision = found.revision;
    Ok((found, revision))
}

fn response(api: &Context, revision: i64, kv: mvccpb::KeyValue) -> Bytes {
    let header = api.header(revision, 0);
    grpc::encode(&pb::LeaderResponse { header: Some(header), kv: Some(kv) })
}

/// Streams the leader and its values, then those of each next leader. Once a leader was reported, none of its
/// later values is skipped.
pub(in crate::api) fn observe(
    api: Arc<Context>,
    caller: Caller,
    answers: Answers,
    name: &[u8],
) -> impl Stream<Item = Result<Bytes, Failure>> + Send + use<> {
    let name = Bytes::copy_from_slice(name);
    let observer = Observer {
        api,
        caller,
        by: None,
        answers,
        name,
        ready: VecDeque::new(),
        watching: Watching::Nothing,
    };
    futures::stream::try_unfold(observer, |mut observer| async move {
        let message = observer.next().await?;
        Ok(Some((message, observer)))
    })
}

struct Observer {
    api: Arc<Context>,
    caller: Caller,
    /// The caller, once its permission was checked, and its place among the waiting calls.
    by: Option<(Principal, Slot)>,
    answers: Answers,
    name: Bytes,
    /// Responses that are ready to be sent.
    ready: VecDeque<Bytes>,
    watching: Watching,
}

/// What the observer watches.
enum Watching {
    /// Nothing; the leader must be looked up first.
    Nothing,
    /// The whole queue, which was empty.
    Queue(Session),
    /// The key of the leader.
    Leader(Session),
}

impl Observer {
    async fn next(&mut self) -> Result<Bytes, Failure> {
        loop {
            self.check().await?;
            if let Some(message) = self.ready.pop_front() {
                return Ok(message);
            }
            let update = match &mut self.watching {
                Watching::Nothing => {
                    self.find_leader().await?;
                    continue;
                }
                Watching::Queue(session) | Watching::Leader(session) => session.next().await,
            };
            match update.map_err(|_| Failure::from(texts::STOPPED))? {
                Update::Created { .. } | Update::Progress { .. } => {}
                Update::Events(delivery) => self.handle(delivery)?,
                Update::Refused { .. } => return Err(texts::TOO_MANY_REQUESTS.into()),
                // The watched revisions were compacted, or an event was too large. Look the leader up again.
                _ => self.watching = Watching::Nothing,
            }
        }
    }

    /// Checks that the caller may read the queue, the first time and whenever users have changed.
    async fn check(&mut self) -> Result<(), Failure> {
        let Some((by, _)) = &self.by else {
            let by = check_read(&self.api, &self.caller, &self.name).await?;
            self.answers = self.caller.account.answers();
            self.by = Some((by, self.api.queues.enter(self.answers.share())?));
            return Ok(());
        };
        check_still_reads(&self.api, by, &self.name)
    }

    /// Reports the leader and watches its key. Without a leader, watches the queue.
    async fn find_leader(&mut self) -> Result<(), Failure> {
        let (found, revision) = first(&self.api, &self.answers, &self.name).await?;
        if let Some(kv) = keys::holder(found.kvs) {
            return self.follow(convert::key_value(kv), revision);
        }
        let (key, end) = keys::all(&self.name);
        self.watching = Watching::Queue(self.watch(&key, &end, revision + 1, WatchOptions::NO_DELETE)?);
        Ok(())
    }

    /// Reports a leader, and watches its key after `revision`.
    fn follow(&mut self, kv: mvccpb::KeyValue, revision: i64) -> Result<(), Failure> {
        let session = self.watch(&kv.key, b"", revision + 1, WatchOptions::default())?;
        self.watching = Watching::Leader(session);
        self.ready.push_back(response(&self.api, revision, kv));
        Ok(())
    }

    fn watch(
        &self,
        key: &[u8],
        end: &[u8],
        start_revision: i64,
        options: WatchOptions,
    ) -> Result<Session, Failure> {
        let session = self.api.hub.open_for(self.answers.share());
        let mut session = session.ok_or_else(|| Failure::from(texts::STOPPED))?;
        session.create(Create { keys: WatchedKeys::new(key, end), watch_id: 0, start_revision, options });
        Ok(session)
    }

    fn handle(&mut self, delivery: Delivery) -> Result<(), Failure> {
        let revision = delivery.revision;
        for (kind, kv) in changes(delivery)? {
            match (&self.watching, kind) {
                (Watching::Queue(_), EventKind::Put) => {
                    // The first candidate leads. The watcher of its key delivers what follows.
                    let at = kv.mod_revision;
                    return self.follow(kv, at);
                }
                (Watching::Leader(_), EventKind::Put) => {
                    self.ready.push_back(response(&self.api, revision, kv));
                }
                (Watching::Leader(_), EventKind::Delete) => {
                    self.watching = Watching::Nothing;
                    return Ok(());
                }
                (Watching::Queue(_), EventKind::Delete) | (Watching::Nothing, _) => {}
            }
        }
        Ok(())
    }
}

/// Returns the changes in a delivery to one watcher, in order.
fn changes(mut delivery: Delivery) -> Result<Vec<(EventKind, mvccpb::KeyValue)>, Failure> {
    let mut changes = Vec::new();
    while let Some((receiver, _)) = delivery.next_receiver() {
        for message in delivery.messages(&receiver) {
            for outgoing in &message.events {
                let event = mvccpb::Event::decode(outgoing.event.encoded().clone());
                let event = event.map_err(|_| convert::unexpected())?;
                let kv = event.kv.unwrap_or_else(|| convert::key_value(KeyValue::default()));
                changes.push((outgoing.event.kind, kv));
            }
        }
    }
    Ok(changes)
}
