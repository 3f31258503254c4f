//! TLS on real ports: who is admitted on the client port and the peer port, and certificates that are
//! replaced under load.
//!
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

mod clients;
mod etcd;
mod peers;
mod pods;
mod strangers;
mod world;
