//! Messages between the benchmark and its members: one line of JSON each, on standard input and output.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub enum System {
    Hiqlite,
    Setstone,
}

/// Departures from the standard comparison.
#[derive(Clone, Copy, Default, Deserialize, Serialize)]
pub struct Variant {
    /// Whether hiqlite acknowledges writes before it syncs them, as it does by default.
    pub hiqlite_default_sync: bool,
    /// Whether Setstone runs on the program's runtime, as hiqlite does.
    pub caller_runtime: bool,
}

/// First message to a member, which answers when the cluster has three voters.
#[derive(Deserialize, Serialize)]
pub struct Start {
    pub system: System,
    pub variant: Variant,
    pub ordinal: u16,
    pub peers: Vec<SocketAddr>,
    /// Addresses at which hiqlite's members receive forwarded writes. Setstone needs no second port.
    pub apis: Vec<SocketAddr>,
    pub directory: PathBuf,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub enum Request {
    /// Answered with a `bool`.
    IsLeader,
    /// Writes every key.
    Fill,
    /// Waits until this member has every key.
    Verify,
    /// Answered with a [`Measurement`].
    Measure(Load, Duration),
    /// Fills a further store without peers, and reads it with this number of tasks. Answered with a [`Measurement`].
    MeasureAlone(Alone, usize, Duration),
}

/// A store without peers.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub enum Alone {
    Redb,
    /// A single member, whose reads are linearizable.
    Setstone,
}

/// A workload, with its number of tasks or threads.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub enum Load {
    Write(usize),
    LocalRead(usize),
    ViewRead(usize),
    MapRead(usize),
}

#[derive(Clone, Copy, Deserialize, Serialize)]
pub struct Measurement {
    pub per_second: f64,
    /// `None` for reads that are faster than the clock.
    pub latency: Option<Latency>,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
pub struct Latency {
    pub p50: Duration,
    pub p99: Duration,
}
