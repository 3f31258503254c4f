//! Users, roles and permissions on real members, over the network: every refusal, tokens, passwords, and what
//! survives a restart.

#![allow(clippy::pedantic)]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    clippy::panic,
    missing_docs
)]

mod access;
mod anonymous;
mod clients;
mod durable;
mod locks;
mod outdated;
mod phases;
mod tokens;
mod watching;
mod world;
