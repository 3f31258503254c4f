//! The outside world: the package `setstone-env`, and what only a pod has.
//!
//! * `kubernetes`: the `StatefulSet` that a pod belongs to; `owner`: plain values about it

pub mod kubernetes;
pub mod owner;

pub use setstone_env::*;
