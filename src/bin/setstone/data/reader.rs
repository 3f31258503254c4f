//! Reads for commands that only show keys: linearizable ones, or serializable ones at a standby.

use std::io::Write as _;
use std::time::Duration;

use futures::stream::{self, StreamExt as _};
use setstone::client::{Answer, Client as _, Consistency, Range, RangeResult, Refusal, Remote};
use setstone::{Error, ErrorKind};
use setstone_client::internal::pages::{Pages, Remaining, bytes};
use tokio::time::{Instant, sleep};

use crate::Global;
use crate::exit::Failure;
use setstone_mvcc as mvcc;
use setstone_types::limits;

/// A client that changes to serializable reads when a standby refuses the others.
#[derive(Clone)]
pub(super) struct Reader {
    pub(super) client: Remote,
    is_at_standby: bool,
    /// The highest revision that a member has reported.
    newest: i64,
    timeout: Duration,
}

impl Reader {
    pub(super) fn new(global: &Global) -> Result<Self, Failure> {
        Ok(Self { client: global.client()?, is_at_standby: false, newest: 0, timeout: global.timeout })
    }

    /// Reads a range. Says on standard error when it changes to serializable reads.
    pub(super) async fn get(&mut self, range: Range) -> Result<Answer<RangeResult>, Error> {
        let is_refused = |answer: &Result<_, Error>| {
            answer.as_ref().is_err_and(|error| error.is_remote_refusal(Refusal::Following))
        };
        if self.is_at_standby {
            return self.get_serializable(range).await;
        }
        let answer = self.client.get(range.clone(), Consistency::Linearizable).await;
        if !is_refused(&answer) {
            return answer;
        }
        let answer = self.get_serializable(range).await;
        // A demoted cluster refuses both.
        if !is_refused(&answer) {
            self.is_at_standby = true;
            let note =
                "setstone: this cluster is a standby, so the reads are serializable, and may show old data";
            let _ = writeln!(std::io::stderr(), "{note}");
        }
        answer
    }

    async fn get_serializable(&mut self, range: Range) -> Result<Answer<RangeResult>, Error> {
        let deadline = Instant::now() + self.timeout;
        loop {
            let answer = self.client.get(range.clone(), Consistency::Serializable).await;
            // Calls go to each endpoint in turn, and this member may lack a revision that another one has.
            let member_lags = range.revision <= self.newest
                && answer
                    .as_ref()
                    .is_err_and(|error| error.kind() == ErrorKind::Refused(Refusal::FutureRevision));
            if !member_lags || Instant::now() >= deadline {
                return answer.inspect(|answer| self.newest = self.newest.max(answer.header.revision));
            }
            sleep(limits::HEARTBEAT).await;
        }
    }

    /// Reads a range at its revision in pages. An earlier [`Reader::get`] has found out whether the cluster is a standby.
    pub(super) fn pages(self, range: Range) -> Result<Pages, Error> {
        if !self.is_at_standby {
            return Ok(self.client.pages(range));
        }
        let first = (self, Remaining::new(range)?, limits::RANGE_PART_FIRST_PAIRS);
        let pages = stream::try_unfold(first, |(mut reader, mut remaining, limit)| async move {
            let Some(range) = remaining.next(limit) else { return Ok(None) };
            let found = reader.get(range).await?.value;
            let limit = mvcc::next_part_pairs(limit, bytes(&found.kvs));
            Ok(remaining.accept(found.kvs, found.more).map(|page| (page, (reader, remaining, limit))))
        });
        Ok(Pages::new(pages.boxed()))
    }
}
