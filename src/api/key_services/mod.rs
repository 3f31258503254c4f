//! The services about keys.
//!
//! * `kv`, `range_stream`, `watch`: reads, writes and watches
//! * `follow`: repeats the changes of another store
//! * `renewal_pace`, `lease`: leases, and which renewals wait for each other
//! * `queue_checks`, `lock`, `election`: locks and elections, and the checks before a call joins their queue
//! * `times`: the times of revisions
//! * `sharing`: calls about clients that share a cluster

pub(super) mod election;
pub(super) mod follow;
pub(super) mod kv;
pub(super) mod lease;
pub(super) mod lock;
pub(super) mod queue_checks;
pub(super) mod range_stream;
pub(super) mod renewal_pace;
pub(super) mod sharing;
pub(super) mod times;
pub(super) mod watch;
