//! The cluster and its source, as both ways see them.
//!
//! | File | Purpose |
//! |---|---|
//! | `errors`, `samples` | which errors end a command; the lag. Pure |
//! | `local`, `progress` | what the caller provides: the machine, and the display |
//! | `source_cluster`, `target`, `roles` | the calls to the source, to the cluster, and to either if it has a role |
//! | `snapshot`, `load` | reading a snapshot, and loading it into the cluster |
//! | `descent` | whether a snapshot continues the history of the cluster |
//! | `verdict` | what the roles of both permit. Pure |

pub(super) mod descent;
pub mod errors;
pub(super) mod load;
pub mod local;
pub mod progress;
pub mod roles;
pub(super) mod samples;
mod snapshot;
pub mod source_cluster;
pub mod target;
pub(super) mod verdict;
