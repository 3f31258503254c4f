//! Ids, levels and memberships.
//!
//! * `node_id`: ids of clusters and disks, and ordinals of pods
//! * `level`: what the members of a cluster can read
//! * `members`: members and memberships
//! * `member_ids`: the ids under which clients know them
//! * `range`: the desired pods
//! * `lineage`: a cluster and the clusters that it replaced

mod level;
mod lineage;
mod member_ids;
mod members;
mod node_id;
mod range;

pub use level::Level;
pub use lineage::Lineage;
pub use member_ids::MemberIds;
pub use members::{Member, Membership, is_address_of, is_name_of, is_same_or_older};
pub use node_id::{ClusterId, FIRST_ADDED, NodeId, Ordinal};
pub use range::OrdinalRange;

/// The lowest level at which a member serves clients (`docs/design/levels.md`).
pub const FLOOR_LEVEL: Level = Level(5);
