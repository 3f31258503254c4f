//! Tests that call whole members over the network. They share one program, because each program links the
//! whole library.

#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

#[path = "members/auth.rs"]
mod auth;
#[path = "members/client.rs"]
mod client;
#[path = "members/kube_shapes.rs"]
mod kube_shapes;
#[path = "members/parts.rs"]
mod parts;
#[path = "members/restore.rs"]
mod restore;
mod support;
#[path = "members/tls.rs"]
mod tls;

/// Connects to the client port of a member.
async fn channel(cluster: &setstone::testing::TestCluster, index: usize) -> tonic::transport::Channel {
    support::channel(cluster.node(index).unwrap().addresses().client).await
}
