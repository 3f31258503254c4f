//! The released module `setstone::discovery`.

pub use crate::core::discovery::{
    AddressBook, Directory, Path, Peer, PeerChannels, PeerError, Presence, ServiceAnswer, Speaker,
};
