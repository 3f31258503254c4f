//! The documented items that e8a0646 (0.5.0) has beyond those of d13297b, by their paths in both packages.

#![allow(unused_imports)]

// A block for each package, because names repeat.
const _: () = {
    use ::setstone::client::toolkit::queue_ext::{FailedJob, JobCounts, JobExt, QueueExt};
    use ::setstone::client::toolkit::tx_ext::TxExt;
};
const _: () = {
    use ::setstone_client::client::toolkit::queue_ext::{FailedJob, JobCounts, JobExt, QueueExt};
    use ::setstone_client::client::toolkit::tx_ext::TxExt;
};
