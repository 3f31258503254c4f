//! The range and the errors of a read of a prefix that takes many calls.

use bytes::Bytes;
use setstone::client::{Range, Refusal, prefix_end};
use setstone::{Error, ErrorKind};

use crate::exit::{Exit, Failure};
use crate::printing::output::counted;

/// Returns the range of all keys with a prefix, which may be empty.
pub(super) fn range(prefix: &Bytes, revision: i64) -> Range {
    let key = if prefix.is_empty() { Bytes::from_static(b"\0") } else { prefix.clone() };
    Range { key, range_end: prefix_end(prefix), revision, ..Range::default() }
}

/// Converts the error of a read at `revision`, which came after `printed` keys.
pub(super) fn failure(error: Error, revision: i64, printed: i64) -> Failure {
    let failure = if error.kind() == ErrorKind::Refused(Refusal::Compacted) {
        let text = format!(
            "the store has compacted revision {revision}; run the command again at a newer revision, \
             or let the store keep more history"
        );
        Failure::new(Exit::Failed, text)
    } else {
        error.into()
    };
    if printed == 0 {
        return failure;
    }
    Failure::new(
        failure.exit,
        format!("the output is incomplete after {}: {failure}", counted(printed, "key")),
    )
}
