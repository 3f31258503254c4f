//! The way that needs only etcd's API of the source. Comments here call every such source the etcd.
//!
//! | File | Purpose |
//! |---|---|
//! | `batch`, `mover` | events of a watch as changes to repeat; following the etcd |
//! | `hashes` | whether both stores are equal |
//! | `block` | the alarm that makes the etcd refuse writes, for one cut-over at a time |
//! | `renewals` | the clients that still renew leases at the etcd |
//! | `preflight`, `cut_over` | trying what a cut-over needs; its steps, and what a failure leaves behind |

mod batch;
mod block;
pub mod cut_over;
mod hashes;
pub(super) mod mover;
mod preflight;
mod renewals;
