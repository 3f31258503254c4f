//! Protobuf messages and gRPC clients of the client API.
//!
//! The files in `generated` are made from the `.proto` files in the repository's folder `proto`. After a change of
//! those, run `UPDATE_PROTO=1 cargo test -p setstone-generator`.

pub(crate) mod nested;

#[allow(missing_docs, clippy::all, clippy::pedantic, clippy::unwrap_used, clippy::indexing_slicing)]
mod generated {
    /// Package `mvccpb` of etcd's client API.
    pub mod mvccpb {
        include!("generated/mvccpb.rs");
    }

    /// Package `authpb` of etcd's client API.
    pub mod authpb {
        include!("generated/authpb.rs");
    }

    /// Package `etcdserverpb` of etcd's client API.
    pub mod etcdserverpb {
        include!("generated/etcdserverpb.rs");
    }

    /// Package `v3lockpb` of etcd's client API.
    pub mod v3lockpb {
        include!("generated/v3lockpb.rs");
    }

    /// Our own packages, nested as the code generator requires.
    pub mod setstone {
        /// Package `setstone.v1`: client calls that etcd does not have.
        pub mod v1 {
            include!("generated/setstone.v1.rs");
        }
        /// Content of a store.
        pub mod content {
            /// Package `setstone.content.v1`.
            pub mod v1 {
                include!("generated/setstone.content.v1.rs");
            }
        }
    }
}

pub use generated::setstone::content::v1 as content;
pub use generated::setstone::v1 as client;
pub use generated::{authpb, etcdserverpb, mvccpb, setstone, v3lockpb};

impl From<content::item::Item> for content::Item {
    fn from(item: content::item::Item) -> Self {
        Self { item: Some(item), limit_name: String::new() }
    }
}
