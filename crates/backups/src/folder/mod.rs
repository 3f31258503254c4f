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
//! | `times` | the state that a time selects |
//! | `at`, `choice` | what a user asks for, and the uploads that lead to it |
//! | `calendar` | the age of backups, and those that stay for their day, week or month |
//! | `audit`, `retention` | whether a restore gives a cluster's newest upload; what may be removed |
//! | `form` | whether the names show that a folder is encrypted |
//! | `ledger`, `backlog`, `tip` | what goes into the next pieces, and their names |
//! | `uploader` | the decisions of a leader: when a chain ends, when to mend the folder, and what to report |
//! | `replay`, `saved` | a full backup and pieces as one content; a state on this machine |
//! | `last_changes` | the changes that decide the state after some pieces |
//! | `requests`, `fetch` | the requests to a folder; the download of a state |

// Only the command line lists and exports.

mod at;
mod audit;
mod backlog;
mod calendar;
mod catalog;
mod choice;
mod decoder;
mod fetch;
pub mod form;
mod history;
mod last_changes;
mod ledger;
mod lineage;
pub mod names;
pub mod notes;
pub mod piece;
mod replay;
mod requests;
pub mod retention;
mod saved;
#[cfg(test)]
mod tests;
mod times;
mod tip;
pub mod uploader;

pub use at::{At, Only, Wanted};
pub use audit::{Expected, Verdict, audit};
pub use backlog::{Backlog, Batch};
pub use calendar::Calendar;
pub use catalog::Catalog;
pub use choice::reachable;
pub use fetch::{FetchError, fetch};
pub use history::History;
pub use ledger::Ledger;
pub use lineage::Lineage;
pub use replay::read_exactly;
pub use requests::{Folder, manual_file};
pub use saved::Saved;
pub use saved::existing;
pub use times::RestorableRange;
pub use tip::Tip;
