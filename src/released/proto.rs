//! The released module `setstone::proto`. The messages between members and in the log come from the frozen copies in
//! `proto/released`.
#![allow(clippy::all, clippy::pedantic, clippy::unwrap_used, clippy::indexing_slicing)]

pub use self::setstone::log::v1 as log;
pub use self::setstone::peer::v1 as peer;
pub use crate::core::proto::{
    CLIENT_DESCRIPTORS, authpb, client, content, etcdserverpb, mvccpb, traces, v3electionpb, v3lockpb,
};

pub mod setstone {
    pub use crate::core::proto::setstone::{content, v1};

    pub mod log {
        pub mod v1 {
            tonic::include_proto!("released/setstone.log.v1");
        }
    }

    pub mod peer {
        pub mod v1 {
            tonic::include_proto!("released/setstone.peer.v1");
        }
    }
}
