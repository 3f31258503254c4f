//! The documented items that d13297b (0.4.0) has beyond those of 14cec6d, by their paths in both packages.

#![allow(unused_imports)]

// A block for each module, because names repeat.
const _: () = {
    use ::setstone::DataDir;
};
const _: () = {
    use ::setstone::client::toolkit::{Job, KeyRange, KvExt, Queue, Ranges, Runner, Scan, Text, ViewExt};
};
const _: () = {
    use ::setstone_client::client::toolkit::{
        Job, KeyRange, KvExt, Queue, Ranges, Runner, Scan, Text, ViewExt,
    };
};
