//! The output formats of etcdctl (`--write-out`).
//!
//! * `document`: documents for `-w json` and `-w fields`
//! * `answers`: the answers of the store as such documents, and as text

pub(crate) mod answers;
pub(crate) mod document;

use clap::ValueEnum;

/// Output format of etcdctl.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// A line for each value
    Fields,
    /// The members' answer as JSON
    Json,
    /// Lines for scripts
    Simple,
    /// A table
    Table,
}
