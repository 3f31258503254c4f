//! TLS on real ports: who is admitted on the client port and the peer port, and certificates that are
//! replaced under load.
//!
//! * `tls/shelf.rs`: the files of certificates
//! * `tls/strangers.rs`, `tls/clients.rs`: the client port
//! * `tls/pods.rs`, `tls/peers.rs`: the peer port of pods with DNS names
//! * `tls/etcd.rs`: etcd's command line

#![allow(clippy::pedantic)]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    clippy::panic,
    missing_docs
)]

#[path = "tls/clients.rs"]
mod clients;
#[path = "tls/etcd.rs"]
mod etcd;
#[path = "tls/peers.rs"]
mod peers;
#[path = "tls/pods.rs"]
mod pods;
#[path = "tls/shelf.rs"]
mod shelf;
#[path = "tls/strangers.rs"]
mod strangers;
#[path = "tls/world.rs"]
mod world;
