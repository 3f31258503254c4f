//! A cluster for clients in other languages, and their sessions, which can have its leader killed and
//! restarted.
//!
//! * `cluster`: three processes, started like etcd
//! * `balancer`: one address for them
//! * `languages`: how programs are built and started
//! * `control`: requests of a session, over TCP
//! * `session`: one program and its cluster, with a deadline
// Each test program uses only a part of this module.
#![allow(dead_code)]

pub mod balancer;
pub mod cluster;
pub mod control;
pub mod languages;
pub mod session;
