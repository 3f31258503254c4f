//! `RangeStream` (etcd 3.7): a range in parts, all read at one revision.
//!
//! The first part determines the revision. Later writes are not seen; if the revision is compacted before the
//! last part, the stream fails with that error. The first part has ten pairs. As in etcd, the next part may
//! have twice or half as many, depending on the size of the last one. Pairs are read when HTTP/2 has room for
//! a part, so a client that does not read costs one such read.
//!
//! Neighbours by name lie in different pages, so each read may pass over the whole history. While the budget has room,
//! one read therefore takes several parts.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures::Stream;
use tonic::Code;

use super::kv;
use crate::api::calls::permission::{self, Caller};
use crate::api::calls::standby_reads;
use crate::api::context::Context;
use crate::api::wire::{convert, texts};
use crate::audit::Operation;
use crate::budget::{Charge, Read};
use crate::limits;
use crate::mvcc::auth::{By, Principal};
use crate::mvcc::command::{Range, SortOrder, SortTarget};
use crate::mvcc::{self, KeyValue};
use crate::proto::etcdserverpb as pb;
use crate::raft::partial::whole;
use crate::transport::unread::{Answers, counted_with};
use crate::transport::{Failure, grpc};

/// Number of pairs of such a read, as a multiple of those of its first part. It fits three parts that double.
const RANGE_READ_PARTS: i64 = 7;

/// Streams a range in parts.
pub(in crate::api) fn parts(
    api: Arc<Context>,
    caller: Caller,
    request: pb::RangeRequest,
) -> impl Stream<Item = Result<Bytes, Failure>> + Send {
    let reading = async move { RestOfRange::begin(api, &caller, request).await };
    futures::stream::try_unfold(State::Begin(Box::pin(reading)), |state| async move {
        let mut reading = match state {
            State::Begin(reading) => Box::new(reading.await?),
            State::RestOfRange(reading) => reading,
            State::Done => return Ok(None),
        };
        let (message, is_last) = reading.next().await?;
        Ok(Some((message, if is_last { State::Done } else { State::RestOfRange(reading) })))
    })
}

enum State<F> {
    Begin(std::pin::Pin<Box<F>>),
    RestOfRange(Box<RestOfRange>),
    Done,
}

/// A range of which parts are still to be read.
struct RestOfRange {
    api: Arc<Context>,
    by: Principal,
    answers: Answers,
    /// The rest of the range, after the pairs that were read.
    range: Range,
    unsent: Option<Unsent>,
    /// Maximum number of pairs in the next part.
    part_pairs: i64,
    /// Pairs that the client still wants.
    wanted: i64,
    sent: i64,
    /// Revision of the store at the first part, for the header; 0 before.
    revision: i64,
}

/// Pairs that were read for the next parts.
struct Unsent {
    pairs: VecDeque<KeyValue>,
    /// Whether the range has further pairs.
    has_more: bool,
    /// Counts the pairs until their last part is written.
    held: Arc<Charge>,
}

impl Unsent {
    /// Removes the pairs of a part.
    fn take(&mut self, most: i64) -> Vec<crate::proto::mvccpb::KeyValue> {
        let mut bytes = 0;
        let next = || {
            let pair = self.pairs.pop_front_if(|_| bytes < limits::RANGE_PART_BYTES)?;
            bytes += pair.key.len() + pair.value.len();
            Some(convert::key_value(pair))
        };
        std::iter::from_fn(next).take(most as usize).collect()
    }
}

impl RestOfRange {
    async fn begin(api: Arc<Context>, caller: &Caller, request: pb::RangeRequest) -> Result<Self, Failure> {
        let serializable = request.serializable;
        let mut range = convert::range(request)?;
        check(&range)?;
        caller.account.note_keys(Operation::Get, &range.key, &range.range_end);
        range.revision = range.revision.max(0);
        let wanted = if range.limit > 0 { range.limit } else { i64::MAX };
        if kv::needs_barrier(&api, caller, serializable) {
            api.store.barrier().await.map_err(|error| texts::failure(&error))?;
        }
        let may_read =
            |state: &mvcc::State, by: By<'_>| state.auth().may_read(by, &range.key, &range.range_end);
        let by = permission::check(&api, caller, may_read).await?;
        if !serializable {
            standby_reads::admit_range(&api, &range).await?;
        }
        let (answers, part_pairs) = (caller.account.answers(), limits::RANGE_PART_FIRST_PAIRS);
        Ok(Self { api, by, answers, range, unsent: None, part_pairs, wanted, sent: 0, revision: 0 })
    }

    /// Reads the next part. Returns it, and whether it is the last.
    async fn next(&mut self) -> Result<(Bytes, bool), Failure> {
        let first = self.unsent.as_ref().and_then(|unsent| unsent.pairs.front());
        let key = first.map_or(&self.range.key, |pair| &pair.key).clone();
        let range_end = self.range.range_end.clone();
        let part = if self.range.count_only { self.count().await } else { self.part().await };
        // Checked for each part, because the stream can last long.
        let goes_on =
            |state: &mvcc::State, _: By<'_>| state.auth().may_go_on_reading(&self.by.user, &key, &range_end);
        permission::check_here(&self.api, &self.by, goes_on)?;
        part
    }

    /// Reads the pairs of the next parts.
    async fn read(&mut self) -> Result<Unsent, Failure> {
        let share = self.answers.share();
        let mut held =
            share.read(Read::List, limits::RANGE_PART_BYTES).await.ok_or(texts::TOO_MANY_REQUESTS)?;
        if !(held.try_resize(limits::RANGE_READ_BYTES) && held.leaves_as_much()) {
            held.resize(limits::RANGE_PART_BYTES);
        }
        let limit = (self.part_pairs * RANGE_READ_PARTS).min(self.wanted);
        let part =
            self.api.store.range_part(Range { limit, ..self.range.clone() }, held.bytes(), Some(share));
        let part = part.await.map_err(|error| texts::failure(&error))?;
        if self.revision == 0 {
            self.revision = part.revision;
            if self.range.revision == 0 {
                self.range.revision = part.revision;
            }
        }
        if let Some(last) = part.kvs.last().filter(|_| part.more) {
            self.range.key = [&last.key[..], b"\0"].concat().into();
        }
        held.resize(part.kvs.iter().map(|pair| size_of_val(pair) + pair.key.len() + pair.value.len()).sum());
        Ok(Unsent { pairs: part.kvs.into(), has_more: part.more, held: Arc::new(held) })
    }

    async fn part(&mut self) -> Result<(Bytes, bool), Failure> {
        let mut unsent = match self.unsent.take() {
            Some(unsent) => unsent,
            None => self.read().await?,
        };
        let turn = self.answers.share().step(limits::STEP_PAIRS).await;
        let mut response =
            pb::RangeResponse { kvs: unsent.take(self.part_pairs), ..pb::RangeResponse::default() };
        self.sent += response.kvs.len() as i64;
        self.wanted -= response.kvs.len() as i64;
        let is_last = unsent.pairs.is_empty() && (!unsent.has_more || self.wanted <= 0);
        if is_last {
            drop(turn);
            (response.count, response.more) = (self.sent, unsent.has_more);
            if response.more {
                let rest = Range { count_only: true, limit: 0, ..self.range.clone() };
                let rest = whole(|| self.api.store.range(rest.clone())).await;
                response.count += rest.map_err(|error| texts::failure(&error))?.count;
            }
            response.header = Some(self.api.header(self.revision, 0));
        }
        let message = counted_with(encode(response), unsent.held.clone());
        self.part_pairs = mvcc::next_part_pairs(self.part_pairs, message.len());
        self.unsent = Some(unsent).filter(|unsent| !unsent.pairs.is_empty());
        Ok((message, is_last))
    }

    async fn count(&mut self) -> Result<(Bytes, bool), Failure> {
        let counted = whole(|| self.api.store.range(self.range.clone())).await;
        let result = counted.map_err(|error| texts::failure(&error))?;
        let header = Some(self.api.header(result.revision, 0));
        let response = pb::RangeResponse { header, count: result.count, ..pb::RangeResponse::default() };
        Ok((encode(response), true))
    }
}

fn encode(response: pb::RangeResponse) -> Bytes {
    grpc::encode(&pb::RangeStreamResponse { range_response: Some(response) })
}

/// Refuses ranges that cannot be read in parts. Clients then ask for the whole range.
fn check(range: &Range) -> Result<(), Failure> {
    // A target without an order means ascending.
    let text = if range.sort_target != SortTarget::Key || range.sort_order == SortOrder::Descend {
        texts::RANGE_STREAM_SORTED
    } else if [
        range.min_mod_revision,
        range.max_mod_revision,
        range.min_create_revision,
        range.max_create_revision,
    ]
    .iter()
    .any(|filter| *filter != 0)
    {
        texts::RANGE_STREAM_FILTERED
    } else {
        return Ok(());
    };
    Err(Failure::new(Code::Unimplemented, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_read_in_parts_is_unimplemented() {
        let fine = [
            Range::default(),
            Range { sort_order: SortOrder::Ascend, ..Range::default() },
            Range { keys_only: true, count_only: true, limit: 3, revision: 9, ..Range::default() },
        ];
        for range in fine {
            assert_eq!(check(&range), Ok(()), "{range:?}");
        }
        let refused = [
            (Range { sort_target: SortTarget::Mod, ..Range::default() }, texts::RANGE_STREAM_SORTED),
            (Range { sort_order: SortOrder::Descend, ..Range::default() }, texts::RANGE_STREAM_SORTED),
            (
                Range { sort_order: SortOrder::Ascend, sort_target: SortTarget::Version, ..Range::default() },
                texts::RANGE_STREAM_SORTED,
            ),
            (Range { min_mod_revision: 1, ..Range::default() }, texts::RANGE_STREAM_FILTERED),
            (Range { max_create_revision: -1, ..Range::default() }, texts::RANGE_STREAM_FILTERED),
        ];
        for (range, text) in refused {
            assert_eq!(check(&range), Err(Failure::new(Code::Unimplemented, text)), "{range:?}");
        }
    }
}
