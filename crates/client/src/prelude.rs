//! The traits and types that most programs need, for `use setstone::prelude::*`.
//!
//! It omits [`Client`](crate::client::Client), whose methods have the same names as those of [`Kv`].

// After a release, a further name here could collide with one that a program imports from another crate.

#[doc(no_inline)]
pub use bytes::Bytes;

#[doc(no_inline)]
pub use crate::client::toolkit::{FailedJob, Job, JobCounts, Queue, Ranges, Text};
#[doc(no_inline)]
pub use crate::client::{
    Change, Fence, KeptLease, KeyValue, Keyspace, Kv, Leadership, Lock, Options, Remote, Tx, View,
};
#[doc(no_inline)]
pub use crate::error::{Error, ErrorKind};
