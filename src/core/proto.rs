//! Generated protobuf types. Their sources, with comments, are in `proto/`.
//!
//! The messages and gRPC clients of the client API are those of `setstone-client`. This module adds their servers.
#![allow(
    missing_docs,
    clippy::all,
    clippy::pedantic,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    unreachable_pub
)]

pub(crate) mod lists;
pub(crate) mod nested;

pub use setstone_client::proto::{authpb, mvccpb};

/// Package `etcdserverpb` of etcd's client API.
pub mod etcdserverpb {
    pub use setstone_client::proto::etcdserverpb::*;
    tonic::include_proto!("etcdserverpb");
}

/// Package `v3lockpb` of etcd's client API.
pub mod v3lockpb {
    pub use setstone_client::proto::v3lockpb::*;
    tonic::include_proto!("v3lockpb");
}

/// Package `v3electionpb` of etcd's client API.
pub mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}

/// Messages for collectors of traces.
pub mod traces {
    tonic::include_proto!("opentelemetry.proto.collector.trace.v1");
}

/// Descriptors of the client API, both the part of etcd and our own. Reflection and the JSON gateway use
/// them.
pub const CLIENT_DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/client_descriptors.bin"));

/// Our own packages, nested as the code generator requires.
pub mod setstone {
    /// Package `setstone.v1`: client calls that etcd does not have.
    pub mod v1 {
        pub use setstone_client::proto::setstone::v1::*;
        tonic::include_proto!("setstone.v1");
    }
    pub use setstone_client::proto::setstone::content;
    /// Changes between two full backups.
    pub(crate) mod changes {
        /// Package `setstone.changes.v1`.
        pub mod v1 {
            tonic::include_proto!("setstone.changes.v1");
        }
    }
    /// Comparison of the members' contents.
    pub(crate) mod digests {
        /// Package `setstone.digests.v1`.
        pub mod v1 {
            tonic::include_proto!("setstone.digests.v1");
        }
    }
    /// Streams of heartbeats and read indexes.
    pub(crate) mod confirmations {
        /// Package `setstone.confirmations.v1`.
        pub mod v1 {
            tonic::include_proto!("setstone.confirmations.v1");
        }
    }
    /// Condition of the members' disks.
    pub(crate) mod disks {
        /// Package `setstone.disks.v1`.
        pub mod v1 {
            tonic::include_proto!("setstone.disks.v1");
        }
    }
    /// Content of log entries.
    pub mod log {
        /// Package `setstone.log.v1`.
        pub mod v1 {
            tonic::include_proto!("setstone.log.v1");
        }
    }
    /// Messages between members.
    pub mod peer {
        /// Package `setstone.peer.v1`.
        pub mod v1 {
            tonic::include_proto!("setstone.peer.v1");
        }
    }
    /// Usage, load, and the limits of prefixes.
    pub(crate) mod sharing {
        /// Package `setstone.sharing.v1`.
        pub mod v1 {
            tonic::include_proto!("setstone.sharing.v1");
        }
    }
    /// Roles of clusters, and the changes that a standby takes.
    pub(crate) mod standby {
        /// Package `setstone.standby.v1`.
        pub mod v1 {
            tonic::include_proto!("setstone.standby.v1");
        }
    }
    /// The status of a member, and findings about a standby.
    pub(crate) mod status {
        /// Package `setstone.status.v1`.
        pub mod v1 {
            tonic::include_proto!("setstone.status.v1");
        }
    }
    /// The drain of a member before its removal.
    pub(crate) mod departures {
        /// Package `setstone.departures.v1`.
        pub mod v1 {
            tonic::include_proto!("setstone.departures.v1");
        }
    }
    /// Transfer of a state to a damaged member.
    pub(crate) mod repairs {
        /// Package `setstone.repairs.v1`.
        pub mod v1 {
            tonic::include_proto!("setstone.repairs.v1");
        }
    }
}

pub(crate) use setstone::changes::v1 as changes;
pub(crate) use setstone::confirmations::v1 as confirmations;
pub use setstone::content::v1 as content;
pub(crate) use setstone::departures::v1 as departures;
pub(crate) use setstone::digests::v1 as digests;
pub(crate) use setstone::disks::v1 as disks;
pub use setstone::log::v1 as log;
pub use setstone::peer::v1 as peer;
pub(crate) use setstone::repairs::v1 as repairs;
pub(crate) use setstone::sharing::v1 as sharing;
pub(crate) use setstone::standby::v1 as standby;
pub(crate) use setstone::status::v1 as status;
pub use setstone::v1 as client;
