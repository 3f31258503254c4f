//! Identities: the facts of this pod, node ids, and the identity file. Every part of the crate may use these
//! values. All I/O goes through `env`. Ids, ordinals and levels are those of `setstone-client`.
//!
//! * `members`: members and memberships
//! * `member_ids`: the ids under which clients know them
//! * `range`: the desired pods
//! * `lineage`: a cluster and the clusters that it replaced
//! * `pod`: what the environment states about this pod
//! * `disk`: contents of the identity file
//! * `file`: the identity file
//! * `request`: requests of an administrator, through the data directory

mod disk;
mod file;
mod lineage;
mod member_ids;
mod members;
mod pod;
mod range;
mod request;

pub use disk::{Boot, DiskIdentity, DiskState, LastStop};
pub use file::{IDENTITY_FORMAT, IdentityError, IdentityFile};
pub use file::{MAGIC as IDENTITY_MAGIC, SPARE_NAME as SPARE_IDENTITY};
pub use lineage::Lineage;
pub use member_ids::MemberIds;
pub use members::{Member, Membership};
pub use members::{is_address_of, is_name_of, is_same_or_older};
pub use pod::{CLIENT_PORT, PEER_PORT, PodError, PodFacts};
pub use range::OrdinalRange;
pub use request::{REQUEST_FILE, Recovery, Request};
pub use setstone_client::identity::{ClusterId, FIRST_ADDED, Level, NodeId, Ordinal};

/// The lowest level at which a member serves clients (`docs/design/levels.md`).
pub const FLOOR_LEVEL: Level = Level(5);
