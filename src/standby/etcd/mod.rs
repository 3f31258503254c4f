//! The way that needs only etcd's API of the source. Comments here call every such source the etcd.
//!
//! | File | Purpose |
//! |---|---|
//! | `batch`, `mover` | events of a watch as changes to repeat; following the etcd |
//! | `hashes` | whether both stores are equal |
//! | `block` | the alarm that makes the etcd refuse writes, for one cut-over at a time |
//! | `renewals` | the clients that still renew leases at the etcd |
//! | `preflight`, `cut_over` | trying what a cut-over needs; its steps, and what a failure leaves behind |
//!
//! The move loads a new snapshot if the etcd has compacted revisions that the cluster needs, users have changed, one
//! revision exceeds 64 MiB, or the hashes differ although the keys agree. Several instances of the command may run at
//! once.
//!
//! Permissions have the same effect after the move, although several on the same range become one. From etcd 3.4,
//! changes to users arrive only during the cut-over, which then reads a snapshot for each comparison.
//!
//! An etcd has no role and no feed, so the copier uses a watch, and compares etcd's hash instead of the fingerprint. A
//! cut-over replaces a copy that differs from etcd at the same revision, because the administrator has declared etcd
//! the original.

mod batch;
mod block;
pub mod cut_over;
mod hashes;
pub(super) mod mover;
mod preflight;
mod renewals;
