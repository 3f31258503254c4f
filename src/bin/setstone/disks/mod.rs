//! The commands for data directories.
//!
//! * `check`: verifies one offline
//! * `recover`: recovers from lost disks, or allows a first bootstrap

pub(super) mod check;
pub(super) mod recover;
