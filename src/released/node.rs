//! The released module `setstone::node`.

pub use crate::core::node::{Addresses, AdminService, Builder, ETCD_VERSION, Node};
