//! The commands that an operator runs at a region.

use std::time::Duration;

use crate::standby::etcd::cut_over::CutOver;
use crate::standby::request::Request;

/// A request with its flags.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Command {
    pub request: Request,
    pub cut_over: CutOver,
}

impl Command {
    pub const MOVE: Self = Self::new(Request::Move, false);
    pub const CHECK: Self = Self::new(Request::Check, false);
    pub const CHECK_CUT_OVER: Self = Self::new(Request::CheckCutOver, false);
    pub const CUT_OVER: Self = Self::new(Request::CutOver, false);
    /// `migrate --cut-over --stop-writes`
    pub const STOP_WRITES: Self = Self::new(Request::CutOver, true);
    pub const ABORT: Self = Self::new(Request::Abort, false);
    pub const FOLLOW: Self = Self::new(Request::Follow, false);
    pub const PROMOTE: Self = Self::new(Request::Promote, true);
    pub const FORCE: Self = Self::new(Request::Force, true);
    pub const DRILL: Self = Self::new(Request::Drill, true);
    pub const DEMOTE: Self = Self::new(Request::Demote, false);
    pub const RELOAD: Self = Self::new(Request::Reload, false);

    const fn new(request: Request, stops_writes: bool) -> Self {
        let limit = Duration::from_mins(1);
        Self { request, cut_over: CutOver { stops_writes, leaves_open: false, ignores_leases: false, limit } }
    }

    /// Adds `--cut-over-timeout`.
    pub fn within(mut self, limit: Duration) -> Self {
        self.cut_over.limit = limit;
        self
    }

    /// Adds `--ignore-leases`.
    pub fn ignoring_leases(mut self) -> Self {
        self.cut_over.ignores_leases = true;
        self
    }
}
