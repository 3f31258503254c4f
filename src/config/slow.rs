//! Log lines about slow requests.

use std::time::Duration;

use crate::limits;

/// Times from which on the log names a request as slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowRequests {
    /// Time from the arrival of a unary call until its answer: etcd's `--warning-unary-request-duration`.
    pub request: Duration,
    /// Time to apply a write or to run a read: etcd's `--warning-apply-duration`. `None` logs no such lines.
    pub apply: Option<Duration>,
}

impl Default for SlowRequests {
    fn default() -> Self {
        Self { request: limits::SLOW_REQUEST, apply: None }
    }
}
