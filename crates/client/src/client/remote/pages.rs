//! Reads a range of a cluster in pages.
//!
//! The client determines the revision before the first page, with a small read of the newest one. If a member
//! fails, another one continues after the last page, and writes in the meantime are not visible. etcd 3.7's
//! `RangeStream` delivers all pages in one call. For a server without that call, the client requests each
//! page separately.

use std::time::Duration;

use futures::StreamExt as _;
use tokio::time::Instant;
use tonic::{Code, Streaming};

use super::retry;
use crate::client::connection::failure::{self, Kind};
use crate::client::connection::wire;
use crate::client::streams::pages::{Page, Pages, Remaining, bytes};
use crate::client::{Client, Consistency, Remote};
use crate::error::Error;
use crate::limits;
use crate::mvcc;
use crate::mvcc::command::Range;
use crate::proto::etcdserverpb as pb;

/// Reads a range of a cluster.
pub(crate) fn open(remote: Remote, range: Range) -> Pages {
    let remaining = match Remaining::new(range) {
        Ok(remaining) => remaining,
        Err(error) => return Pages::new(futures::stream::iter([Err(error)]).boxed()),
    };
    let reader = RemotePages { remote, remaining, open: None, page_limit: None, attempt: 0, deadline: None };
    let pages = futures::stream::try_unfold(reader, |mut reader| async move {
        Ok(reader.next().await?.map(|page| (page, reader)))
    });
    Pages::new(pages.boxed())
}

/// State of reading a range of a cluster.
struct RemotePages {
    remote: Remote,
    remaining: Remaining,
    /// The stream, and the endpoint that sends it.
    open: Option<(usize, Streaming<pb::RangeStreamResponse>)>,
    /// Limit of the next page, if the server cannot stream.
    page_limit: Option<i64>,
    /// Attempts since the last page.
    attempt: u32,
    /// Deadline for the next page, after a failed attempt.
    deadline: Option<Instant>,
}

impl RemotePages {
    async fn next(&mut self) -> Result<Option<Page>, Error> {
        if let Some(probe) = self.remaining.revision_probe() {
            let answer = self.remote.get(probe, Consistency::Linearizable).await?;
            self.remaining.set_revision(answer.header.revision);
        }
        while self.remaining.range.is_some() {
            let page = match self.page_limit {
                Some(limit) => self.single_page(limit).await?,
                None => self.next_part().await?,
            };
            if page.is_some() {
                return Ok(page);
            }
        }
        Ok(None)
    }

    /// Requests a single page.
    async fn single_page(&mut self, limit: i64) -> Result<Option<Page>, Error> {
        let Some(range) = self.remaining.next(limit) else { return Ok(None) };
        let found = self.remote.get(range, Consistency::Linearizable).await?.value;
        self.page_limit = Some(mvcc::next_part_pairs(limit, bytes(&found.kvs)));
        Ok(self.remaining.accept(found.kvs, found.more))
    }

    /// Returns the next part of the stream, and opens a stream if there is none. Returns `None` if the caller
    /// must call again while the range has more.
    async fn next_part(&mut self) -> Result<Option<Page>, Error> {
        match self.receive().await {
            Ok(part) => {
                (self.attempt, self.deadline) = (0, None);
                // Only the last part has a header. Only there is `more` reliable.
                let is_last = part.header.is_some();
                let kvs = part.kvs.into_iter().map(wire::key_value).collect();
                Ok(self.remaining.accept(kvs, !is_last))
            }
            Err(Error::Remote { code, .. }) if code == Code::Unimplemented as i32 => {
                self.open = None;
                self.page_limit = Some(limits::RANGE_PART_FIRST_PAIRS);
                Ok(None)
            }
            Err(error) => self.back_off(error).await.map(|()| None),
        }
    }

    async fn receive(&mut self) -> Result<pb::RangeResponse, Error> {
        let limit = limits::CALLER_ATTEMPT_MIN.max(self.remote.timeout() / 2);
        if self.open.is_none() {
            let range = self
                .remaining
                .next(0)
                .ok_or_else(|| Error::Invalid("the range is already complete".into()))?;
            let (endpoint, connection) =
                self.remote.choose().ok_or_else(|| Error::Invalid("no endpoints".into()))?;
            let opened =
                connection.with_token(limit, |on, limit| on.range_stream(range.clone(), limit)).await;
            if opened.as_ref().is_err_and(retry::is_endpoint_fault) {
                self.remote.blame(endpoint, Some(Instant::now() + limits::CALLER_BLAME));
            }
            self.open = Some((endpoint, opened?));
        }
        let Some((_, parts)) = &mut self.open else { return Err(Error::NoLeader) };
        match tokio::time::timeout(limit, parts.message()).await {
            Ok(Ok(Some(message))) => message
                .range_response
                .ok_or_else(|| failure::malformed("a part of a range has no content", Kind::Read)),
            Ok(Ok(None)) => Err(Error::Remote {
                code: Code::Unavailable as i32,
                text: "the stream of the range ended before its last part".into(),
                outcome_unknown: false,
            }),
            Ok(Err(status)) => Err(failure::from_status(&status, Kind::Read, "a member")),
            Err(_) => Err(Error::TimedOut),
        }
    }

    /// Handles a failed stream: pauses before another one continues after the last page.
    async fn back_off(&mut self, error: Error) -> Result<(), Error> {
        if let Some((endpoint, _)) = self.open.take() {
            self.remote.blame(endpoint, Some(Instant::now() + limits::CALLER_BLAME));
        }
        let timeout: Duration = self.remote.timeout();
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + timeout);
        if !retry::is_safe(&error, Kind::Read) || Instant::now() >= deadline {
            return Err(error);
        }
        self.attempt += 1;
        let pause = self.remote.pause(self.attempt);
        tracing::debug!(%error, attempt = self.attempt, ?pause, "range read interrupted; resuming");
        tokio::time::sleep(pause).await;
        Ok(())
    }
}
