//! Tests that call whole members over the network. They share one program, because each program links the
//! whole library.

#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod auth;
mod client;
mod kube_shapes;
mod parts;
mod restore;
#[path = "../support/mod.rs"]
mod support;
mod tls;

/// Connects to the client port of a member.
async fn channel(cluster: &setstone::testing::TestCluster, index: usize) -> tonic::transport::Channel {
    support::channel(cluster.node(index).unwrap().addresses().client).await
}
