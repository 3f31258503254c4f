//! Describes the command line to people and to shells.
//!
//! * `help`: the texts of `--help`
//! * `man`: manual pages
//! * `completion`: completion scripts

pub(super) mod completion;
pub(super) mod help;
pub(super) mod man;
