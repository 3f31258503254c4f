//! The audit log: a line of JSON for each write, login, denial and administrative call (`docs/sharing.md`).
//!
//! * `subject`: what a call is about, without its values and passwords. Pure
//! * `sink`: the queue of lines, and the thread that writes them
//!
//! A call that is malformed, or lacks the role `root` that it needs, is refused without being read. So its line has no
//! keys or names.
//!
//! The log omits those calls of a standby's copier that only read the role, or carry no keys, users or limits.
//!
//! The member writes the line when the call ends, but logs a backup before its download starts.

mod sink;
mod subject;
#[cfg(test)]
mod tests;

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use serde::Serialize;

use self::sink::{Queue, Writer};
pub(crate) use self::subject::{Operation, Subject};
use crate::env::{Clock, Work};
use crate::json::write_json;
use crate::limits;
use crate::metrics::Metrics;
use crate::mvcc::State;
use crate::mvcc::lease::Lease;

/// Interval at which an audit log that has lost lines tries its sink again, if no call writes a line.
const AUDIT_LOSS_RETRY: Duration = Duration::from_secs(10);
/// Result of a call whose caller did not wait for the answer.
pub(crate) const GIVEN_UP: &str = "the caller gave up; the outcome is unknown";

/// The audit log of a member. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Audit {
    queue: Arc<Queue>,
    /// The prefixes whose keys are logged. Empty for all.
    prefixes: Arc<[Bytes]>,
}

/// Who made a call, and how it ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Action<'a> {
    pub(crate) user: &'a str,
    pub(crate) address: &'a str,
    pub(crate) method: &'a str,
    /// The revision in the answer, if it has one; or the text of the failure.
    pub(crate) result: Result<Option<i64>, &'a str>,
}

#[derive(Serialize)]
struct Line<'a> {
    time: String,
    user: &'a str,
    address: &'a str,
    method: &'a str,
    #[serde(flatten)]
    subject: &'a Subject,
    revision: Option<i64>,
    result: &'a str,
}

impl Audit {
    /// Returns a log, and the work that writes its lines to `sink`, which takes only whole ones. That work ends after [`Audit::close`].
    pub(crate) fn new(
        sink: Box<dyn Write + Send>,
        prefixes: &[String],
        clock: Arc<dyn Clock>,
        metrics: &Metrics,
    ) -> (Self, Box<dyn Work>) {
        let queue = Arc::new(Queue::new(clock, metrics));
        let prefixes = prefixes.iter().cloned().map(Bytes::from).collect();
        (Self { queue: queue.clone(), prefixes }, Box::new(Writer::new(queue, sink)))
    }

    /// Keeps the report of lost lines up to date, also while no call writes a line. Runs until it is dropped.
    pub(crate) async fn review_losses(self) {
        loop {
            // No event announces that the sink works again.
            tokio::time::sleep(AUDIT_LOSS_RETRY).await;
            self.queue.review_loss();
        }
    }

    /// Adds a line, unless it is about keys outside of the prefixes. Never waits for the sink.
    pub(crate) fn log(&self, action: Action<'_>, subject: &Subject) {
        if self.prefixes.is_empty() || self.prefixes.iter().any(|prefix| subject.concerns(prefix)) {
            let shortened = action.result.err().and_then(|_| subject.shortened());
            self.queue.push(&line(&*self.queue.clock, action, shortened.as_ref().unwrap_or(subject)));
        }
    }

    /// Adds the keys that the end of a lease is about to delete.
    pub(crate) fn add_lease_keys(&self, subject: &mut Subject, state: &State, lease: i64) {
        let is_logged = |key: &&[u8]| {
            self.prefixes.is_empty() || self.prefixes.iter().any(|prefix| key.starts_with(prefix))
        };
        subject.add_deleted(state.leases().get(lease).into_iter().flat_map(Lease::keys).filter(is_logged));
    }

    /// Lets the work end after the lines that wait.
    pub(crate) fn close(&self) {
        self.queue.close();
    }
}

/// Returns a line with its line break.
fn line(
    clock: &dyn Clock,
    Action { user, address, method, result }: Action<'_>,
    subject: &Subject,
) -> Vec<u8> {
    let time = i64::try_from(clock.unix_millis()).ok().and_then(DateTime::from_timestamp_millis);
    let time = time.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Millis, true);
    let (revision, result) = (result.ok().flatten(), cut(result.err().unwrap_or("ok")));
    let mut bytes = Vec::with_capacity(256);
    // Writing to memory cannot fail, and all keys of the maps are texts.
    let _ =
        write_json(&mut bytes, &Line { time, user: cut(user), address, method, subject, revision, result });
    bytes.push(b'\n');
    bytes
}

fn cut(text: &str) -> &str {
    text.get(..text.floor_char_boundary(limits::AUDIT_TEXT_BYTES)).unwrap_or(text)
}
