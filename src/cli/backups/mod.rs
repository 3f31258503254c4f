//! `setstone snapshot` with its subcommands, and `setstone import`.
//!
//! * `restore_keys`, `restore`: restores some keys, or the whole content
//! * `import`: writes the keys of an export
//! * `snapshot_status`: verifies a backup
//! * `snapshot`: the command, and its other subcommands

pub(crate) mod import;
pub(super) mod restore;
pub(super) mod restore_keys;
pub(super) mod snapshot;
pub(super) mod snapshot_status;
