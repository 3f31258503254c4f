//! The folder of automatic backups: full backups, the changes between them, and the way to any state that they hold.
//! `docs/design/changes.md` has the design. Only `requests` and `fetch` act; the others decide.
//!
//! | File | Contents |
//! |---|---|
//! | `names`, `notes` | names of chains, parts, pieces and descents; the empty files that tell the lineage |
//! | `piece`, `decoder` | the format of a piece, and its reading as its bytes arrive |
//! | `catalog` | what a folder holds |
//! | `lineage` | which history continues which, and which one a restore takes |
//! | `history` | the backups and pieces of one history |
//! | `windows`, `times` | which times in the names can be trusted; the state that a time selects |
//! | `at`, `choice` | what a user asks for, and the uploads that lead to it |
//! | `audit`, `retention` | whether a restore gives a cluster's newest upload; what may be removed |
//! | `founding` | whether a new cluster would give up what the folder holds |
//! | `ledger`, `backlog`, `tip` | what goes into the next pieces, and their names |
//! | `replay`, `saved` | a full backup and pieces as one content; a state on this machine |
//! | `last_changes` | the changes that decide the state after some pieces |
//! | `requests`, `fetch` | the requests to a folder; the download of a state |

// Only the command line lists and exports.
#![cfg_attr(not(feature = "cli"), allow(dead_code, unused_imports))]

mod at;
mod audit;
mod backlog;
mod catalog;
mod choice;
mod decoder;
mod fetch;
pub(crate) mod founding;
mod history;
mod last_changes;
mod ledger;
mod lineage;
pub(crate) mod names;
pub(crate) mod notes;
pub(crate) mod piece;
mod replay;
mod requests;
pub(crate) mod retention;
mod saved;
#[cfg(test)]
mod tests;
mod times;
mod tip;
mod windows;

pub(crate) use at::{At, Only, Wanted};
pub(crate) use audit::{Expected, Verdict, audit};
pub(crate) use backlog::{Backlog, Batch};
pub(crate) use catalog::Catalog;
pub(crate) use choice::reachable;
pub(crate) use fetch::{FetchError, fetch};
pub(crate) use history::History;
pub(crate) use ledger::Ledger;
pub(crate) use lineage::Lineage;
pub(crate) use replay::read_exactly;
pub(crate) use requests::Folder;
pub(crate) use saved::Saved;
#[cfg(feature = "simulation")]
pub(crate) use saved::existing;
pub(crate) use times::RestorableRange;
pub(crate) use tip::Tip;
