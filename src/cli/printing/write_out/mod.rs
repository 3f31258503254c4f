//! The output formats of etcdctl (`--write-out`).
//!
//! * `document`: documents for `-w json` and `-w fields`
//! * `answers`: the answers of the store as such documents, and as text

pub(in crate::cli) mod answers;
pub(in crate::cli) mod document;

use clap::ValueEnum;

/// Output format of etcdctl.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum Format {
    /// A line for each value
    Fields,
    /// The members' answer as JSON
    Json,
    /// Lines for scripts
    Simple,
    /// A table
    Table,
}
