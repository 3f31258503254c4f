//! What a member records about calls.
//!
//! * `load`: tables of recent calls by user, client and prefix
//! * `loggable`, `slow`: requests as text without values; log lines about slow requests
//! * `traced`: spans of calls

pub(super) mod load;
pub(super) mod loggable;
pub(super) mod slow;
pub(super) mod traced;
