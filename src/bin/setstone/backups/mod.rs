//! `setstone snapshot` with its subcommands, `setstone import` and `setstone cp`.
//!
//! * `restore_keys`, `restore`: makes a prefix equal to a source, or restores the whole content
//! * `import`, `copy`: write the keys of an export, a directory or another prefix
//! * `snapshot_status`: verifies a backup
//! * `store_warnings`: prints the warnings about the variables of an object store
//! * `snapshot`: the command, and its other subcommands

pub(super) mod copy;
pub(crate) mod import;
pub(super) mod restore;
pub(super) mod restore_keys;
pub(super) mod snapshot;
pub(super) mod snapshot_status;
pub(super) mod store_warnings;
