//! Identities: the ids of `setstone-types`, the identity file of `setstone-storage`, and what the environment states
//! about this pod (`pod`).

mod pod;

pub use pod::{CLIENT_PORT, PEER_PORT, PodFacts};
pub use setstone_storage::identity::*;
