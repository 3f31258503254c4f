//! The released module `setstone::identity`.

pub use crate::core::identity::DiskIdentity as Identity;
pub use crate::core::identity::{
    Boot, CLIENT_PORT, ClusterId, DiskIdentity, DiskState, FIRST_ADDED, IDENTITY_FORMAT, IdentityError,
    IdentityFile, LastStop, Level, Lineage, Member, Membership, NodeId, Ordinal, OrdinalRange, PEER_PORT,
    PodError, PodFacts, REQUEST_FILE, Recovery, Request,
};

impl Membership {
    pub fn knows_ordinal(&self, ordinal: Ordinal) -> bool {
        self.ids().iter().any(|id| id.ordinal() == ordinal)
    }
}
