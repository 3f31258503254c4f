//! Consensus: the only folder that names openraft.
//!
//! It knows the state machine, the storage and the connections to peers, but not the API, the membership
//! rules or the watchers: `node` binds the sink for events.
//!
//! The modules from bottom to top. Each one uses only the rows before its own, and each folder's `mod.rs` lists
//! its files. One exception remains: `types` names the runtime and the state storage of `crate::core::seams`, which is
//! `adapters::plain` in the product, because openraft's types are generic over them.
//!
//! | Layer | Module | Purpose |
//! |---|---|---|
//! | values | `values` | what the API and several layers share |
//! | | `types`, `codec` | openraft's types; the bytes of log entries |
//! | | `messages` | the messages between members |
//! | state | `machine` | the applied state: apply, and local reads |
//! | | `snapshot` | snapshots on disk and on their way to a peer |
//! | | `store` | the trait [`store::Store`] |
//! | | `adapters` | log and state as openraft requires them |
//! | core | `peers` | connections and messages to peers |
//! | | `queues` | group commit, forwarding, free space, the timers of the leases |
//! | | `handle` | [`Consensus`]: a running member, its state and accessors |
//! | jobs | `reads` | linearizable reads |
//! | | `writes` | writes, and the quota |
//! | | `leases` | grants, renewals and expiry |
//! | | `backups` | backups and restores |
//! | | `maintenance` | a client's requests for a backup, a hash or a defragmentation |
//! | | `housekeeping` | periodic tasks for the log and the state |
//! | | `membership` | changes of the members and of the level |
//! | | `leadership` | elections and hand-overs |
//! | | `disk` | opening a disk; its first state, marks, repair and recovery |
//! | assembly | `member` | builds the parts, starts the tasks, implements [`store::Store`] |
//! | entrances | `gate`, `service` | calls before consensus runs; messages from peers |
//!
//! Each job adds its own methods to [`Consensus`].

pub(crate) mod adapters;
mod backups;
pub mod codec;
mod disk;
pub mod gate;
pub mod handle;
mod housekeeping;
mod leadership;
mod leases;
pub mod machine;
mod maintenance;
mod member;
mod membership;
pub(crate) mod messages;
mod peers;
mod queues;
mod reads;
pub mod service;
pub mod snapshot;
pub mod store;
#[cfg(test)]
mod tests;
pub(crate) mod types;
mod values;
mod writes;

pub(crate) use crate::core::seams::consensus::founding_level;
pub(crate) use adapters::log_store;
#[cfg(feature = "cli")]
pub(crate) use backups::backup_offline;
pub(crate) use disk::open::{Damaged, Opening, open};
pub use disk::open::{OpenError, Opened, Recovered};
pub use disk::recovery::recovery_entries;
pub(crate) use disk::seed;
pub use gate::Gate;
pub use handle::{Consensus, Parts};
pub use membership::change::MembersSeen;
pub(crate) use membership::levels::level_held_back;
pub use messages::boots::{self, Sender};
pub use peers::connections::{Dial, Lane};
pub use peers::network;
pub(crate) use queues::room::RoomForCopies;
pub use service::Service;
pub(crate) use store::lists;
pub use types::{PeerNode, peer_node};
pub use values::{access, backup};
