//! The commands that inspect and maintain a cluster.
//!
//! * `admin`: a client of the admin port
//! * `members`: lists and changes the members
//! * `status`, `top`, `events`: their state, load and decisions
//! * `alarm`, `defrag`, `log_level`: maintenance

pub(crate) mod admin;
pub(super) mod alarm;
pub(super) mod defrag;
pub(super) mod events;
pub(super) mod log_level;
pub(super) mod members;
pub(super) mod status;
pub(super) mod top;
