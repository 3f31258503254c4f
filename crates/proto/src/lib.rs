//! Generated protobuf types. Their sources, with comments, are in the repository's folder `proto`. After a change of
//! those, run `UPDATE_PROTO=1 cargo test -p setstone-generator`.
//! It is not a public API.
//!
//! The messages and gRPC clients of the client API are those of `setstone-client`. This package adds their servers.
#![allow(
    missing_docs,
    clippy::all,
    clippy::pedantic,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    unreachable_pub
)]

pub mod lists;
pub mod nested;
mod role_state;

pub use setstone_client::proto::{authpb, mvccpb};

/// Package `etcdserverpb` of etcd's client API.
pub mod etcdserverpb {
    pub use setstone_client::proto::etcdserverpb::*;
    include!("generated/etcdserverpb.rs");
}

/// Package `v3lockpb` of etcd's client API.
pub mod v3lockpb {
    pub use setstone_client::proto::v3lockpb::*;
    include!("generated/v3lockpb.rs");
}

/// Package `v3electionpb` of etcd's client API.
pub mod v3electionpb {
    include!("generated/v3electionpb.rs");
}

/// Messages for collectors of traces.
pub mod traces {
    include!("generated/opentelemetry.proto.collector.trace.v1.rs");
}

/// Descriptors of the client API, both the part of etcd and our own. Reflection and the JSON gateway use
/// them.
pub const CLIENT_DESCRIPTORS: &[u8] = include_bytes!("generated/client_descriptors.bin");

/// Our own packages, nested as the code generator requires.
pub mod setstone {
    /// Package `setstone.v1`: client calls that etcd does not have.
    pub mod v1 {
        pub use setstone_client::proto::setstone::v1::*;
        include!("generated/setstone.v1.rs");
    }
    pub use setstone_client::proto::setstone::content;
    /// Changes between two full backups.
    pub mod changes {
        /// Package `setstone.changes.v1`.
        pub mod v1 {
            include!("generated/setstone.changes.v1.rs");
        }
    }
    /// Comparison of the members' contents.
    pub mod digests {
        /// Package `setstone.digests.v1`.
        pub mod v1 {
            include!("generated/setstone.digests.v1.rs");
        }
    }
    /// Streams of heartbeats and read indexes.
    pub mod confirmations {
        /// Package `setstone.confirmations.v1`.
        pub mod v1 {
            include!("generated/setstone.confirmations.v1.rs");
        }
    }
    /// Condition of the members' disks.
    pub mod disks {
        /// Package `setstone.disks.v1`.
        pub mod v1 {
            include!("generated/setstone.disks.v1.rs");
        }
    }
    /// Content of log entries.
    pub mod log {
        /// Package `setstone.log.v1`.
        pub mod v1 {
            include!("generated/setstone.log.v1.rs");
        }
    }
    /// Messages between members.
    pub mod peer {
        /// Package `setstone.peer.v1`.
        pub mod v1 {
            include!("generated/setstone.peer.v1.rs");
        }
    }
    /// Usage, load, and the limits of prefixes.
    pub mod sharing {
        /// Package `setstone.sharing.v1`.
        pub mod v1 {
            include!("generated/setstone.sharing.v1.rs");
        }
    }
    /// Roles of clusters, and the changes that a standby takes.
    pub mod standby {
        /// Package `setstone.standby.v1`.
        pub mod v1 {
            include!("generated/setstone.standby.v1.rs");
        }
    }
    /// The status of a member, and findings about a standby.
    pub mod status {
        /// Package `setstone.status.v1`.
        pub mod v1 {
            include!("generated/setstone.status.v1.rs");
        }
    }
    /// When revisions were written.
    pub mod times {
        /// Package `setstone.times.v1`.
        pub mod v1 {
            include!("generated/setstone.times.v1.rs");
        }
    }
    /// The drain of a member before its removal.
    pub mod departures {
        /// Package `setstone.departures.v1`.
        pub mod v1 {
            include!("generated/setstone.departures.v1.rs");
        }
    }
    /// Transfer of a state to a damaged member.
    pub mod repairs {
        /// Package `setstone.repairs.v1`.
        pub mod v1 {
            include!("generated/setstone.repairs.v1.rs");
        }
    }
}

pub use setstone::changes::v1 as changes;
pub use setstone::confirmations::v1 as confirmations;
pub use setstone::content::v1 as content;
pub use setstone::departures::v1 as departures;
pub use setstone::digests::v1 as digests;
pub use setstone::disks::v1 as disks;
pub use setstone::log::v1 as log;
pub use setstone::peer::v1 as peer;
pub use setstone::repairs::v1 as repairs;
pub use setstone::sharing::v1 as sharing;
pub use setstone::standby::v1 as standby;
pub use setstone::status::v1 as status;
pub use setstone::times::v1 as times;
pub use setstone::v1 as client;
