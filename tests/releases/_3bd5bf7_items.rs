//! The documented items that 3bd5bf7 (0.6.0) has beyond those of e8a0646, by their paths in both packages.

#![allow(unused_imports)]

// A block for each package, because names repeat.
const _: () = {
    use ::setstone::prelude::{
        Bytes, Change, Embedded, Error, ErrorKind, FailedJob, Fence, Job, JobCounts, JobExt, KeptLease,
        KeyValue, Keyspace, Kv, KvExt, Leadership, Lock, Node, Options, Queue, QueueExt, Ranges, Remote,
        Text, Tx, TxExt, View, ViewExt,
    };
};
const _: () = {
    use ::setstone_client::prelude::{
        Bytes, Change, Error, ErrorKind, FailedJob, Fence, Job, JobCounts, JobExt, KeptLease, KeyValue,
        Keyspace, Kv, KvExt, Leadership, Lock, Options, Queue, QueueExt, Ranges, Remote, Text, Tx, TxExt,
        View, ViewExt,
    };
};
