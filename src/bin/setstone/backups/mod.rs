//! `setstone snapshot` with its subcommands, and `setstone import`.
//!
//! * `restore_keys`, `restore`: restores some keys, or the whole content
//! * `import`: writes the keys of an export
//! * `snapshot_status`: verifies a backup
//! * `store_warnings`: prints the warnings about the variables of an object store
//! * `snapshot`: the command, and its other subcommands

pub(crate) mod import;
pub(super) mod restore;
pub(super) mod restore_keys;
pub(super) mod snapshot;
pub(super) mod snapshot_status;
pub(super) mod store_warnings;
