//! Consensus: the only folder that names openraft.
//!
//! It knows the state machine, the storage and the connections to peers, but not the API, the membership
//! rules or the watchers: `node` binds the sink for events.
//!
//! The modules from bottom to top. Each one uses only the rows before its own, and each folder's `mod.rs` lists
//! its files. One exception remains: `types` names the runtime and the state storage of `crate::seams`, which is
//! `adapters::plain` in the product, because openraft's types are generic over them.
//!
//! | Module | Layer | Purpose |
//! |---|---|---|
//! | `entry_times` | values | how long a write waits for each stage of its entry |
//! | `types`, `codec` | | openraft's types; the bytes of log entries |
//! | `messages` | | the messages between members |
//! | `machine` | state | the applied state: apply, and local reads |
//! | `snapshot` | | snapshots on disk and on their way to a peer |
//! | `store` | | the values that callers exchange with the store |
//! | `adapters` | | log and state as openraft requires them |
//! | `migrations` | | a log from below the floor: the entry that raises it, and the writes that no member may apply again |
//! | `core` | | [`Core`]: openraft, the log, the state, and the tasks of all parts |
//! | `peers` | | [`Peers`]: connections and messages to peers |
//! | `sickness`, `partition` | rules | whether a member's disk is sick; whether it is cut off from the leader |
//! | `fitness` | | the judge: whether a member is ready, serves, dismisses its clients, or hands over |
//! | `compaction_pace` | | when compaction pauses for writes |
//! | `callers` | | which callers wait for a sick disk or a broken link |
//! | `space` | | whether a write fits on the volume, and below the quota |
//! | `proposals` | | forwarding and group commit |
//! | `lease_timers` | | when leases expire |
//! | `reads` | parts | [`Reads`]: local and linearizable reads |
//! | `quota` | | [`QuotaKeeper`]: admits writes below the quota |
//! | `writes` | | [`Writes`]: proposals, alarms and events |
//! | `leases` | | `Leases`: grants, renewals and expiry |
//! | `log_keeper` | | `LogKeeper`: makes snapshots, and cuts the log |
//! | `reclaiming` | | the steps and rounds that give space back |
//! | `state_keeper` | | [`StateKeeper`]: compaction, defragmentation, and copies of the key index |
//! | `backups` | | [`Backups`]: backups, restores, and the feed |
//! | `membership` | | `Members`: changes of the members and of the level; marks |
//! | `leadership` | | [`Leadership`]: elections and hand-overs |
//! | `disk` | | opening a disk, its first state, and recovery; [`Repairer`] |
//! | `volume` | | the task that owns the volume |
//! | `member` | assembly | [`Consensus`]: launches and stops the parts |
//! | `gate`, `service` | entrances | [`Gate`], the store as `api` and the embedded client call it; messages from peers |
//!
//! A part has private fields, starts its own tasks, and takes the parts that it needs as arguments.

pub(crate) mod adapters;
mod backups;
mod callers;
pub mod codec;
mod compaction_pace;
mod core;
mod disk;
mod entry_times;
pub(crate) mod fitness;
pub mod gate;
mod leadership;
mod lease_timers;
mod leases;
mod log_keeper;
pub mod machine;
mod member;
mod membership;
pub(crate) mod messages;
mod migrations;
mod partition;
mod peers;
mod proposals;
mod quota;
mod reads;
mod reclaiming;
pub mod service;
mod sickness;
pub mod snapshot;
mod space;
mod state_keeper;
pub mod store;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod types;
mod volume;
mod writes;

pub(crate) use self::core::{Core, CoreSetup};
pub(crate) use crate::seams::consensus::founding_level;
pub(crate) use adapters::log_store;
pub(crate) use backups::Backups;
pub use backups::backup_offline;
pub(crate) use disk::open::{Damaged, Opening, open};
pub use disk::open::{OpenError, Opened, Recovered};
pub use disk::recovery::recovery_entries;
pub(crate) use disk::repair::Repairer;
pub(crate) use disk::seed;
pub use gate::Gate;
pub(crate) use leadership::{Clients, Leadership};
pub(crate) use machine::access;
pub use member::Consensus;
pub(crate) use member::Launch;
pub use membership::change::MembersSeen;
pub use messages::boots::{self, Sender};
pub(crate) use migrations::cut_old_writes;
pub(crate) use peers::Peers;
pub use peers::connections::{Dial, Lane};
pub(crate) use quota::QuotaKeeper;
pub(crate) use reads::Reads;
pub use service::Service;
pub(crate) use space::free_space::FreeSpace;
pub(crate) use state_keeper::StateKeeper;
pub(crate) use store::{backup, partial};
pub use types::{PeerNode, peer_node};
pub(crate) use writes::Writes;

/// Start of a log filter. It silences the module of openraft that logs each refused change of members as an error, although
/// the caller gets the refusal and plans anew.
pub const HANDLED_ERRORS: &str = "openraft::raft::api::management=off,";
