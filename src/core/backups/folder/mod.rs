//! The folder of automatic backups: full backups, the changes between them, and the way to any state that they hold.
//! `docs/design/changes.md` has the design.
//!
//! | File | Contents |
//! |---|---|
//! | `names` | names of chains, their parts and pieces, and descents |
//! | `piece` | the format of a piece |
//! | `decoder` | reads a piece as its bytes arrive |
//! | `ledger` | the changes of leases and users that go into a piece |
//! | `catalog` | what a folder holds, and which cluster descends from which |
//! | `choice` | the uploads that lead to a time or a revision |
//! | `replay` | a full backup and pieces as one content |
//! | `saved` | a state on this machine, and the forms in which it is read |
//! | `fetch` | the requests to a folder |
//! | `trouble` | failed uploads as events |

// Only the command line lists and exports.
#![cfg_attr(not(feature = "cli"), allow(dead_code, unused_imports))]

mod catalog;
mod choice;
mod decoder;
mod fetch;
mod ledger;
pub(crate) mod names;
pub(crate) mod piece;
mod replay;
mod saved;
#[cfg(test)]
mod tests;
mod trouble;

pub(crate) use catalog::Catalog;
pub(crate) use choice::{At, Reach, Wanted, parse_cluster, reachable};
pub(crate) use fetch::{FetchError, Folder, fetch};
pub(crate) use ledger::Ledger;
pub(crate) use saved::Saved;
#[cfg(feature = "simulation")]
pub(crate) use saved::existing;
pub(crate) use trouble::Uploads;
