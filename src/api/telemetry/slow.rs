//! Log lines about slow requests: etcd's texts and fields, and the stages in which the time was spent.

use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, SecondsFormat};
use parking_lot::Mutex;
use prost::encoding::{WireType, decode_key, decode_varint};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tracing::field::{DebugValue, debug};

use super::loggable;
use crate::api::wire::method_list::Unary;
use crate::api::wire::response::Answer;
use crate::budget::User;
use crate::config::SlowRequests;
use crate::env::Clock;
use crate::metrics::running::{self, Running, Stage, Stages};
use crate::transport::encoded::PREFIX_BYTES;

/// Maximum number of log lines about slow requests in a second. When a disk stalls, all requests are slow.
const SLOW_REQUEST_LINES: u32 = 10;
/// The target of the log lines, which the manual names for filters.
const TARGET: &str = "setstone::api::slow";

/// Writes the lines of a member.
#[derive(Debug)]
pub(in crate::api) struct SlowLog {
    slow: SlowRequests,
    clock: Arc<dyn Clock>,
    lines: Arc<Mutex<Lines>>,
    stopping: CancellationToken,
}

/// A call that is logged if it is slow: when it ends, or when it is dropped because the client has given up.
pub(in crate::api) struct Watched<'a> {
    log: Option<&'a SlowLog>,
    method: Unary,
    user: UserOf<'a>,
}

/// Returns the user of a call, as far as it is known.
type UserOf<'a> = &'a (dyn Fn() -> Option<Arc<User>> + Sync);

impl SlowLog {
    /// Ends with `stopping`.
    pub(in crate::api) fn new(
        slow: SlowRequests,
        clock: Arc<dyn Clock>,
        stopping: CancellationToken,
    ) -> Self {
        Self { slow, clock, lines: Arc::default(), stopping }
    }

    fn look(&self, running: &Running, call: &Ended<'_>) {
        let took = running.since.elapsed();
        let least = self.slow.apply.map_or(self.slow.request, |apply| apply.min(self.slow.request));
        if took <= least {
            return;
        }
        let stages = running.stages();
        if took > self.slow.request && self.may_log(took) {
            self.request_stats(running, call, took);
        }
        let applying = applying(&stages);
        if let Some(expected) = self.slow.apply.filter(|expected| applying > *expected)
            && self.may_log(took)
        {
            apply_took_too_long(running, call, applying, expected);
        }
    }

    /// Returns whether there may be one more line in this second. Reports at its end how many there would have
    /// been.
    fn may_log(&self, took: Duration) -> bool {
        let turn = self.lines.lock().take(Instant::now(), took);
        if let LineFate::FirstLeftOut { until } = turn {
            let (lines, stopping) = (Arc::clone(&self.lines), self.stopping.clone());
            tokio::spawn(async move {
                let _ = tokio::time::timeout_at(until, stopping.cancelled()).await;
                let (left_out, longest) = lines.lock().end();
                let longest = short(longest);
                tracing::warn!(target: TARGET, left_out, ?longest, "more requests were slow than the log names");
            });
        }
        turn == LineFate::Line
    }

    /// etcd's line about a slow call.
    fn request_stats(&self, running: &Running, call: &Ended<'_>, took: Duration) {
        let came = self.clock.unix_millis().saturating_sub(took.as_millis() as u64);
        let came = i64::try_from(came).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default();
        let message = running.message();
        let counts = call.counts(message.size);
        let stages = running.stages();
        let stage = |stage| shown(stages.of(stage));
        tracing::warn!(
            target: TARGET,
            {
                "start time" = came.to_rfc3339_opts(SecondsFormat::Millis, true),
                "time spent" = ?short(took),
                remote = %running.client,
                user = (call.user)().as_ref().map(|user| user.name.as_str()),
                "response type" = call.path(),
                "request count" = counts.request,
                "request size" = counts.request_bytes,
                "response count" = counts.response,
                "response size" = counts.response_bytes,
                "request content" = loggable::text(call.method, message.bytes()),
                code = (call.code != Code::Ok).then(|| debug(call.code)),
                "read index" = stage(Stage::ReadIndex),
                leader = stage(Stage::Leader),
                queue = stage(Stage::Queue),
                disk = stage(Stage::Disk),
                quorum = stage(Stage::Quorum),
                apply = stage(Stage::Apply),
                read = stage(Stage::Read),
                other = shown(took.saturating_sub(stages.sum())),
            },
            "request stats"
        );
    }
}

/// etcd's line about a request that took long to apply, or to read.
fn apply_took_too_long(running: &Running, call: &Ended<'_>, took: Duration, expected: Duration) {
    let is_read = !running.stages().of(Stage::Read).is_zero();
    let content = loggable::text(call.method, running.message().bytes());
    let (prefix, request) = match (call.method, is_read) {
        (Unary::Range, _) => ("read-only range ", content),
        (Unary::Txn, true) => ("read-only txn ", content),
        (Unary::Put, _) => ("", format!("put:<{content}>")),
        (Unary::DeleteRange, _) => ("", format!("delete_range:<{content}>")),
        (Unary::Txn, _) => ("", format!("txn:<{content}>")),
        _ => ("", call.path()),
    };
    let size = call.size();
    let response = match call.method {
        Unary::Range => {
            let pairs = call.fields(2).count() + call.response.map_or(0, Answer::unread_pairs);
            format!("range_response_count:{pairs} size:{size}")
        }
        _ => format!("size:{size}"),
    };
    tracing::warn!(
        target: TARGET,
        took = ?short(took),
        "expected-duration" = ?expected,
        prefix,
        request,
        response,
        user = (call.user)().as_ref().map(|user| user.name.as_str()),
        error = (call.code != Code::Ok).then(|| debug(call.code)),
        "apply request took too long"
    );
}

/// Returns the time that counts for `--warning-apply-duration`: of a read all stages, of a write only the last one.
fn applying(stages: &Stages) -> Duration {
    match stages.of(Stage::Read) {
        Duration::ZERO => stages.of(Stage::Apply),
        _ => stages.sum(),
    }
}

/// Rounds down to microseconds.
fn short(time: Duration) -> Duration {
    Duration::from_micros(time.as_micros() as u64)
}

/// Returns the time of a stage for the log; `None` if the request was not in it.
fn shown(time: Duration) -> Option<DebugValue<Duration>> {
    Some(short(time)).filter(|time| !time.is_zero()).map(debug)
}

impl<'a> Watched<'a> {
    /// Watches a call. Locks and elections wait for other clients, so these calls are never slow.
    pub(in crate::api) fn new(log: &'a SlowLog, method: Unary, user: UserOf<'a>) -> Self {
        Self { log: (!matches!(method, Unary::Lock | Unary::Campaign)).then_some(log), method, user }
    }

    /// Ends the call with its response, or with a failure and none.
    pub(in crate::api) fn ends(&mut self, code: Code, response: Option<&Answer>) {
        if let Some(log) = self.log.take() {
            let (method, user) = (self.method, self.user);
            running::look(|running| log.look(running, &Ended { method, user, code, response }));
        }
    }
}

impl Drop for Watched<'_> {
    fn drop(&mut self) {
        self.ends(Code::Cancelled, None);
    }
}

/// A call and its response.
struct Ended<'a> {
    method: Unary,
    user: UserOf<'a>,
    code: Code,
    response: Option<&'a Answer>,
}

/// Numbers and sizes as etcd logs them: -1 for calls of other services than KV.
#[derive(Debug, PartialEq)]
struct Counts {
    request: i64,
    request_bytes: i64,
    response: i64,
    response_bytes: i64,
}

impl Ended<'_> {
    fn path(&self) -> String {
        let (service, method) = self.method.names();
        format!("/{service}/{method}")
    }

    /// Returns the size of the response in bytes.
    fn size(&self) -> usize {
        self.response.map_or(0, |answer| answer.length() - PREFIX_BYTES)
    }

    /// Returns the number, or the length, of each field `wanted` of the response.
    fn fields(&self, wanted: u32) -> impl Iterator<Item = u64> {
        let pieces = self.response.into_iter().flat_map(|answer| answer.message.contents());
        pieces.flat_map(move |piece| fields(piece, wanted))
    }

    fn counts(&self, request_bytes: usize) -> Counts {
        let last = |field| self.fields(field).last().unwrap_or(0).cast_signed();
        let (request, response) = match self.method {
            Unary::Range => (0, last(4)),
            Unary::Put => (1, 0),
            Unary::DeleteRange => (0, last(2)),
            // Each operation has a response.
            Unary::Txn => (self.fields(3).count() as i64, 0),
            _ => return Counts { request: -1, request_bytes: -1, response: -1, response_bytes: -1 },
        };
        let response_bytes = self.size() as i64;
        Counts { request, request_bytes: request_bytes as i64, response, response_bytes }
    }
}

/// Returns the same of a piece.
fn fields(mut message: &[u8], wanted: u32) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || {
        while !message.is_empty() {
            let (field, wire) = decode_key(&mut message).ok()?;
            let number = decode_varint(&mut message).ok()?;
            if wire == WireType::LengthDelimited {
                message = message.get(usize::try_from(number).ok()?..)?;
            }
            if field == wanted {
                return Some(number);
            }
        }
        None
    })
}

/// Counts the lines of a second.
#[derive(Debug, Default)]
struct Lines {
    /// End of the second.
    until: Option<Instant>,
    written: u32,
    left_out: u64,
    /// The longest time of a request that was left out.
    longest: Duration,
}

/// What happens to a line.
#[derive(Clone, Copy, Debug, PartialEq)]
enum LineFate {
    Line,
    /// No line, and a report after `until`.
    FirstLeftOut {
        until: Instant,
    },
    LeftOut,
}

impl Lines {
    /// Decides on the line about a request that took `took`.
    fn take(&mut self, now: Instant, took: Duration) -> LineFate {
        let until = match self.until {
            Some(until) if now < until || self.left_out > 0 => until,
            _ => {
                *self = Self::default();
                *self.until.insert(now + Duration::from_secs(1))
            }
        };
        if self.written < SLOW_REQUEST_LINES {
            self.written += 1;
            return LineFate::Line;
        }
        self.left_out += 1;
        self.longest = self.longest.max(took);
        if self.left_out == 1 { LineFate::FirstLeftOut { until } } else { LineFate::LeftOut }
    }

    /// Ends the second. Returns how many lines were left out, and the longest time of their requests.
    fn end(&mut self) -> (u64, Duration) {
        let ended = std::mem::take(self);
        (ended.left_out, ended.longest)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message as _;

    use super::*;
    use crate::proto::{etcdserverpb as pb, mvccpb};
    use crate::transport::grpc;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_second_has_a_few_lines_and_one_report() {
        let (mut lines, start) = (Lines::default(), Instant::now());
        for _ in 0..SLOW_REQUEST_LINES {
            assert_eq!(lines.take(start, SECOND), LineFate::Line);
        }
        assert_eq!(lines.take(start, SECOND), LineFate::FirstLeftOut { until: start + SECOND });
        assert_eq!(lines.take(start, 3 * SECOND), LineFate::LeftOut);
        assert_eq!(lines.take(start + 2 * SECOND, SECOND), LineFate::LeftOut, "the report comes first");
        assert_eq!(lines.end(), (3, 3 * SECOND));
        assert_eq!(lines.take(start + 2 * SECOND, SECOND), LineFate::Line);
        assert_eq!(lines.take(start + 4 * SECOND, SECOND), LineFate::Line);
        assert_eq!(lines.written, 1, "another second");
    }

    #[test]
    fn responses_are_counted_as_in_etcd() {
        let counts = |method, response: Option<Bytes>| {
            let response = response.map(Answer::from);
            let ended = Ended { method, user: &|| None, code: Code::Ok, response: response.as_ref() };
            let Counts { request, response, .. } = ended.counts(9);
            (request, response)
        };
        let header = Some(pb::ResponseHeader { revision: 7, ..pb::ResponseHeader::default() });
        let pair = mvccpb::KeyValue { key: "k".into(), ..mvccpb::KeyValue::default() };
        let range = pb::RangeResponse { header, kvs: vec![pair.clone(), pair], more: true, count: 5 };
        assert_eq!(counts(Unary::Range, Some(grpc::encode(&range))), (0, 5));
        assert_eq!(fields(&range.encode_to_vec(), 2).count(), 2);
        let deleted = pb::DeleteRangeResponse { header, deleted: 3, ..pb::DeleteRangeResponse::default() };
        assert_eq!(counts(Unary::DeleteRange, Some(grpc::encode(&deleted))), (0, 3));
        let responses = vec![pb::ResponseOp::default(); 4];
        let txn = pb::TxnResponse { header, succeeded: true, responses };
        assert_eq!(counts(Unary::Txn, Some(grpc::encode(&txn))), (4, 0));
        assert_eq!(counts(Unary::Put, None), (1, 0));
        assert_eq!(counts(Unary::Status, None), (-1, -1));
        assert_eq!(fields(b"\xff\xff", 1).count(), 0, "nonsense ends");
    }

    #[test]
    fn a_read_counts_in_full_and_a_write_from_when_it_is_applied() {
        let mut stages = Stages::default();
        stages.add(Stage::Queue, SECOND);
        stages.add(Stage::Apply, SECOND);
        assert_eq!(applying(&stages), SECOND);
        stages.add(Stage::Read, SECOND);
        assert_eq!(applying(&stages), 3 * SECOND);
    }
}
