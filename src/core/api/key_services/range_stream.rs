//! `RangeStream` (etcd 3.7): a range in parts, all read at one revision.
//!
//! The first part determines the revision. Later writes are not seen; if the revision is compacted before the
//! last part, the stream fails with that error. The first part has ten pairs. As in etcd, the next part may
//! have twice or half as many, depending on the size of the last one. A part is read when HTTP/2 has room for
//! it, so a client that does not read costs one part.

use std::sync::Arc;

use bytes::Bytes;
use futures::Stream;
use prost::Message as _;
use tonic::Code;

use super::kv;
use crate::core::api::calls::permission::{self, Caller};
use crate::core::api::calls::standby_reads;
use crate::core::api::context::Context;
use crate::core::api::wire::{convert, texts};
use crate::core::audit::Operation;
use crate::core::budget::Read;
use crate::core::limits;
use crate::core::mvcc;
use crate::core::mvcc::auth::{By, Principal};
use crate::core::mvcc::command::{Range, RangeResult, SortOrder, SortTarget};
use crate::core::proto::etcdserverpb as pb;
use crate::core::raft::partial::whole;
use crate::core::transport::unread::{Answers, counted};
use crate::core::transport::{Failure, grpc};

/// Streams a range in parts.
pub(in crate::core::api) fn parts(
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
    /// The rest of the range. Its limit is that of the next part.
    range: Range,
    /// Pairs that the client still wants.
    wanted: i64,
    sent: i64,
    /// Revision of the store at the first part, for the header; 0 before.
    revision: i64,
}

impl RestOfRange {
    async fn begin(api: Arc<Context>, caller: &Caller, request: pb::RangeRequest) -> Result<Self, Failure> {
        let serializable = request.serializable;
        let mut range = convert::range(request)?;
        check(&range)?;
        caller.account.note_keys(Operation::Get, &range.key, &range.range_end);
        range.revision = range.revision.max(0);
        let wanted = if range.limit > 0 { range.limit } else { i64::MAX };
        range.limit = limits::RANGE_PART_FIRST_PAIRS.min(wanted);
        if kv::needs_barrier(&api, serializable) {
            api.store.barrier().await.map_err(|error| texts::failure(&error))?;
        }
        let may_read =
            |state: &mvcc::State, by: By<'_>| state.auth().may_read(by, &range.key, &range.range_end);
        let by = permission::check(&api, caller, may_read).await?;
        if !serializable {
            standby_reads::admit_range(&api, &range).await?;
        }
        Ok(Self { api, by, answers: caller.account.answers(), range, wanted, sent: 0, revision: 0 })
    }

    /// Reads the next part. Returns it, and whether it is the last.
    async fn next(&mut self) -> Result<(Bytes, bool), Failure> {
        let (key, range_end) = (self.range.key.clone(), self.range.range_end.clone());
        let part = if self.range.count_only { self.count().await } else { self.part().await };
        // Checked for each part, because the stream can last long.
        let goes_on =
            |state: &mvcc::State, _: By<'_>| state.auth().may_go_on_reading(&self.by.user, &key, &range_end);
        permission::check_here(&self.api, &self.by, goes_on)?;
        part
    }

    async fn part(&mut self) -> Result<(Bytes, bool), Failure> {
        let held = self.answers.share().read(Read::List, limits::RANGE_PART_BYTES).await;
        let held = held.ok_or(texts::TOO_MANY_REQUESTS)?;
        let _turn = self.answers.share().step(limits::STEP_PAIRS).await;
        let range = self.range.clone();
        let part = self.api.store.range_part(range, limits::RANGE_PART_BYTES).await;
        let part = part.map_err(|error| texts::failure(&error))?;
        let revision = part.revision;
        if self.revision == 0 {
            self.revision = revision;
            if self.range.revision == 0 {
                self.range.revision = revision;
            }
        }
        let pairs = part.kvs.len() as i64;
        self.sent += pairs;
        self.wanted -= pairs;
        // Without a pair there is no key to continue from, and the stream would never end.
        let next = part.kvs.last().filter(|_| part.more).map(|last| [&last.key[..], b"\0"].concat());
        let is_last = next.is_none() || self.wanted <= 0;
        let mut response = message(part);
        if let Some(next) = next {
            self.range.key = next.into();
        }
        if is_last {
            let mut count = self.sent;
            if response.more {
                let rest = Range { count_only: true, limit: 0, ..self.range.clone() };
                let rest = whole(|| self.api.store.range(rest.clone())).await;
                count += rest.map_err(|error| texts::failure(&error))?.count;
            }
            response.count = count;
            response.header = Some(self.api.header(self.revision, 0));
        } else {
            response.more = false;
            self.range.limit =
                mvcc::next_part_pairs(self.range.limit, response.encoded_len()).min(self.wanted);
        }
        Ok((counted(encode(response), held), is_last))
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

fn message(part: RangeResult) -> pb::RangeResponse {
    pb::RangeResponse {
        header: None,
        kvs: part.kvs.into_iter().map(convert::key_value).collect(),
        more: part.more,
        count: 0,
    }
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
