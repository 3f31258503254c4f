//! File descriptors, which connections and storage share.

/// Smallest number of descriptors that a program may give a member: the default limit of macOS.
pub const FEWEST_DESCRIPTORS: usize = 256;
