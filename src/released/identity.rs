//! The released module `setstone::identity`.

pub use crate::core::identity::{
    Boot, CLIENT_PORT, ClusterId, DiskIdentity, DiskState, FIRST_ADDED, IDENTITY_FORMAT, Identity,
    IdentityError, IdentityFile, LastStop, Level, Lineage, Member, Membership, NodeId, Ordinal, OrdinalRange,
    PEER_PORT, PodError, PodFacts, REQUEST_FILE, Recovery, Request,
};
