//! Helpers of several test programs that need the library or the binary. All others are in the package `harness`.
// Each test program uses only a part of this module.
#![allow(dead_code, clippy::unwrap_used, clippy::indexing_slicing, clippy::disallowed_methods)]

pub mod cluster;
pub mod network;
pub mod shelf;
pub mod volume;

use std::fmt::Display;
use std::process::Command;

use harness::status::MemberStatus;
use harness::waiting::{DEADLINE, until};
use setstone::client::{Client, Options, Remote, Snapshot};
use setstone::{Config, Node};
use tonic::transport::Channel;

/// Path of the binary.
pub const SETSTONE: &str = env!("CARGO_BIN_EXE_setstone");

/// Returns the path of the binary for a test that measures it: `SETSTONE_BIN`, or else that of this build.
pub fn measured_binary() -> String {
    std::env::var("SETSTONE_BIN").unwrap_or_else(|_| SETSTONE.into())
}

/// Returns a command of the binary, without the settings in the test's environment.
pub fn setstone(arguments: &[&str]) -> Command {
    harness::command::command(SETSTONE, arguments)
}

/// Starts a member in this process, and waits until it is ready.
pub async fn started(config: Config) -> Node {
    let node = Box::pin(Node::start(config)).await.unwrap();
    ready(&node).await;
    node
}

/// Waits until a member is ready.
pub async fn ready(node: &Node) {
    node.ready(tokio::time::Instant::now() + DEADLINE).await.unwrap();
}

/// Returns the status of a member.
pub fn member_status(node: &Node) -> MemberStatus {
    MemberStatus::of(&node.health().status).unwrap()
}

/// Returns the value of a member's series, which must exist.
pub fn metric(node: &Node, series: &str) -> f64 {
    let text = node.metrics().encode();
    harness::metrics::value(&text, series).unwrap_or_else(|| panic!("no {series} in\n{text}"))
}

/// Connects to a port without TLS.
pub async fn channel(address: impl Display) -> Channel {
    Channel::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap()
}

/// Returns whether the member of a client reports that it is the leader.
pub async fn leads(member: &impl Client) -> bool {
    member.status().await.is_ok_and(|status| status.value.leader == Some(status.header.member))
}

/// Waits until a member knows the leader, and returns its ordinal. A member knows none while the leader is late.
pub async fn known_leader(member: &impl Client) -> usize {
    usize::from(until("a leader", async || member.status().await.unwrap().value.leader).await.ordinal())
}

/// Returns the position of the member that reports that it is the leader.
pub async fn leader_among(members: &[impl Client]) -> Option<usize> {
    for (position, member) in members.iter().enumerate() {
        if leads(member).await {
            return Some(position);
        }
    }
    None
}

/// Reads a backup to its end.
pub async fn bytes_of(mut snapshot: Snapshot) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let Some(piece) = snapshot.next().await.unwrap() {
        bytes.extend_from_slice(&piece);
    }
    bytes
}

/// A member with a client port, in this process or in its own.
pub trait ClientPort {
    /// Returns a client of the port, with the default options.
    fn remote(&self) -> Remote;
}

impl ClientPort for Node {
    fn remote(&self) -> Remote {
        Remote::new(&self.addresses().client.to_string(), &Options::default()).unwrap()
    }
}

impl ClientPort for harness::Member {
    fn remote(&self) -> Remote {
        Remote::new(&self.client.to_string(), &Options::default()).unwrap()
    }
}
