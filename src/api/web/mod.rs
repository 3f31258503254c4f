//! Routes and checks of plain HTTP.
//!
//! * `http`: health, version and metrics
//! * `log_level`: the log level
//! * `callers`: tells web pages from programs
//! * `hosts`, `redirect`: allowed host names; redirected paths

pub(super) mod callers;
pub(super) mod hosts;
pub(super) mod http;
pub(super) mod log_level;
pub(super) mod redirect;
