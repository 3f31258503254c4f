//! The list of all targets. [`TARGETS`] is released with its length, so further targets go here.

use super::{TARGETS, Target};

const FURTHER: &[Target] = &[
    #[cfg(feature = "cli")]
    ("import", super::import::file),
    #[cfg(feature = "cli")]
    ("txn", super::txn::script),
    #[cfg(feature = "encryption")]
    ("keys", super::keys::key_file),
    ("folder", super::folder::objects),
];

/// Returns all fuzz targets.
pub fn fuzz_targets() -> impl Iterator<Item = Target> {
    TARGETS.into_iter().chain(FURTHER.iter().copied())
}
