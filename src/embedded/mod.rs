//! The client for the member in this process. From bottom to top:
//!
//! * `local`: the calls at one instance of a member; `local_pages`, `local_snapshot`: their streams
//! * `link`: the instance that runs at present; `executor`: the threads on which calls run
//! * `local_watch`: watches, which continue after a restart
//! * `store`: `Client` for the member in this process
//! * `users`, `backup`: what else the embedded client can do
//! * `cluster_calls`: remote calls that the commands and the standby share

mod backup;
#[cfg(test)]
mod cached_tests;
#[cfg(feature = "cli")]
pub mod cluster_calls;
#[cfg(test)]
mod daily_tests;
mod executor;
mod link;
mod local;
mod local_audit;
mod local_pages;
mod local_snapshot;
mod local_watch;
#[cfg(test)]
mod remote_pages_tests;
mod store;
#[cfg(test)]
mod tests;
mod users;

pub(crate) use backup::{destination, of_place};
pub(crate) use executor::Executor;
pub(crate) use link::Link;
pub(crate) use local::{Local, NodeServices};
pub(crate) use setstone_client::internal::SingleTasks;
pub(crate) use setstone_client::internal::starting::Starting;
use setstone_client::internal::{pages, watch, wire};
pub use store::Embedded;
