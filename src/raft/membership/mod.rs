//! Changes of the cluster that the leader makes. The folder `src/membership` decides who should be a member.
//!
//! * `change`: adds, promotes and removes members
//! * `levels`: raises the level of the cluster after an upgrade

pub(super) mod change;
pub(super) mod levels;
