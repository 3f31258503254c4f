//! How much a member reads for the answer to a request, and what it leaves for later.

use crate::reads::scan::Scan;

/// How a member treats a request of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// It reads all pairs of the answer.
    Whole,
    /// It reads few pairs, and leaves the rest to scans.
    Bounded,
    /// It reads nothing for the answer, because another member gives it.
    Silent,
    /// It does not run the command. The request stays unanswered.
    Void,
}

/// Pairs that a reply lacks.
#[derive(Debug)]
pub struct Deferred {
    /// Position of the request in its entry.
    pub request: usize,
    /// Number of the puts, deletes and ranges of the request that ran before this one.
    pub place: usize,
    pub scan: Scan,
}

/// The reads for the answers of one entry.
#[derive(Debug)]
pub(crate) struct Answering {
    /// Treatment of the running command.
    pub(crate) treatment: Treatment,
    /// Place of its running operation.
    pub(crate) place: usize,
    /// Number of bytes that apply may still read.
    pub(crate) allowance: usize,
    pub(crate) deferred: Vec<Deferred>,
}
