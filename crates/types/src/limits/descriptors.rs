//! File descriptors, which connections and storage share.

use std::time::Duration;

/// Number of descriptors that no connection gets, beside those for the open files. They cover the runtime, the
/// listening sockets, DNS, the API server, object stores, and the files that storage opens within
/// [`DESCRIPTOR_CHECK_INTERVAL`].
pub const SPARE_DESCRIPTORS: usize = 128;
/// Interval in which a port closes the connections whose descriptors storage needs.
pub const DESCRIPTOR_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Smallest number of descriptors that a program may give a member: the default limit of macOS.
pub const FEWEST_DESCRIPTORS: usize = 256;
/// Number of open files that no store reaches. With files of 16 MiB, it would have a terabyte.
pub const MOST_OPEN_FILES: usize = 65_536;
