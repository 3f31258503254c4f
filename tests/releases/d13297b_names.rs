//! A program for d13297b (0.4.0) that has added what its work queue lacks, under the obvious names.

#![allow(dead_code)]

use own::*;
use setstone::client::toolkit::*;
use setstone::client::*;

mod own {
    pub struct FailedJob;
    pub struct JobCounts;
    pub struct JobExt;
    pub struct TxExt;

    pub trait QueueExt {
        fn push_after(&self) {}
        fn retry_after(&self) {}
        fn clear(&self) {}
        fn end(&self) {}
        fn put_with_ttl(&self) {}
    }

    impl<T> QueueExt for T {}
}

fn calls(queue: Queue<u8>, job: Job<u8>, tx: Tx<'_>, _: (FailedJob, JobCounts, JobExt, TxExt)) {
    let [(), (), (), (), ()] =
        [queue.push_after(), queue.clear(), job.retry_after(), job.end(), tx.put_with_ttl()];
}
