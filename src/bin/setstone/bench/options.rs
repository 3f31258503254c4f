//! Command line of `setstone bench`, and the plan that results from it.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use setstone::config::duration;
use setstone_types::limits::REQUEST_BYTES_MAX;

/// Put a load on the endpoints, and measure throughput and latency
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone bench put --clients 128 --duration 30s
  setstone bench get --serializable --prefill --key-space 100000
  setstone bench mixed --reads 90 --rate 5000 --json
  setstone bench put --endpoints etcd-0:2379,etcd-1:2379 --total 200000
  setstone bench put --key-prefix load/ --keep          the keys stay, for a later run of get

At the end, also after Ctrl-C, the command deletes the keys that it has written.

With --rate, requests start at fixed times, and latency counts from the time at which a request was due.
So the time that requests wait for a stalled server is part of their latency. Without --rate, each client
sends its next request when it has the response to the last one. Failed requests are not retried.")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    operation: OperationArguments,
}

#[derive(Clone, Debug, Subcommand)]
enum OperationArguments {
    /// Write keys
    Put(Load),
    /// Read keys
    Get {
        #[command(flatten)]
        load: Load,
        /// Read from one member, without a quorum
        #[arg(long)]
        serializable: bool,
    },
    /// Read ranges of keys
    Range {
        #[command(flatten)]
        load: Load,
        /// Read from one member, without a quorum
        #[arg(long)]
        serializable: bool,
        /// Number of keys per range
        #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(i64).range(1..))]
        limit: i64,
    },
    /// Compare the version of a key, then write the key
    Txn(Load),
    /// Keep leases alive, one per client, each on its own stream
    KeepAlive(Load),
    /// Read and write keys
    Mixed {
        #[command(flatten)]
        load: Load,
        /// Percentage of reads
        #[arg(long, value_name = "PERCENT", default_value_t = 80, value_parser = clap::value_parser!(u64).range(0..=100))]
        reads: u64,
        /// Read from one member, without a quorum
        #[arg(long)]
        serializable: bool,
    },
}

#[derive(Args, Clone, Debug)]
struct Load {
    /// Number of concurrent requests
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    clients: u32,
    /// Number of connections, spread over the endpoints; 0 means one per endpoint
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=10_000))]
    connections: u32,
    /// Number of threads that generate the load
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=256))]
    threads: u32,
    /// Number of different keys
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    key_space: u64,
    /// Size of a key, in bytes (default: 16, or more if the prefix is long)
    #[arg(long, value_name = "BYTES")]
    key_size: Option<usize>,
    /// Prefix of all keys. The run overwrites and deletes keys below it
    #[arg(long, value_name = "TEXT", default_value = KEY_PREFIX)]
    key_prefix: String,
    /// Keep the keys that the run has written. Without this option, they are deleted at the end
    #[arg(long)]
    keep: bool,
    /// Size of a value, in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 256)]
    value_size: usize,
    /// Number of requests to start per second (default: as many as the clients can send)
    #[arg(long, value_name = "N", value_parser = rate)]
    rate: Option<f64>,
    /// Duration of the measurement (default: 10s)
    #[arg(long, value_name = "TIME", value_parser = duration::parse, conflicts_with = "total")]
    duration: Option<Duration>,
    /// Number of requests to measure, instead of a duration
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    total: Option<u64>,
    /// Time to run before the measurement
    #[arg(long, value_name = "TIME", value_parser = duration::parse, default_value = "0s")]
    warmup: Duration,
    /// Seed for the random keys and values. The same seed repeats the same load
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// Write every key once before the measurement
    #[arg(long)]
    prefill: bool,
    /// Use the keys in order instead of at random
    #[arg(long)]
    sequential: bool,
    /// Also write the report to this file, as JSON
    #[arg(long, value_name = "FILE")]
    json_file: Option<PathBuf>,
}

fn rate(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(rate) if (0.001..=10_000_000.0).contains(&rate) => Ok(rate),
        _ => Err("not a rate; use a number from 0.001 to 10000000".into()),
    }
}

/// Operation of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Put,
    Get { serializable: bool },
    Range { serializable: bool, limit: i64 },
    Txn,
    KeepAlive,
    Mixed { reads: u64, serializable: bool },
}

impl Operation {
    /// Returns the name of the operation in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get { serializable: false } => "get",
            Self::Get { serializable: true } => "get, serializable",
            Self::Range { serializable: false, .. } => "range",
            Self::Range { serializable: true, .. } => "range, serializable",
            Self::Txn => "txn",
            Self::KeepAlive => "keep-alive",
            Self::Mixed { .. } => "mixed",
        }
    }
}

/// Complete description of a load.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub operation: Operation,
    pub clients: u32,
    pub connections: u32,
    pub threads: u32,
    pub key_space: u64,
    pub key_size: usize,
    pub key_prefix: String,
    pub value_size: usize,
    pub rate: Option<f64>,
    /// Exactly one of `duration` and `total` is set.
    pub duration: Option<Duration>,
    pub total: Option<u64>,
    pub warmup: Duration,
    pub seed: u64,
    pub prefill: bool,
    pub sequential: bool,
    /// Whether to keep the keys after the load.
    pub keep: bool,
    pub json_file: Option<PathBuf>,
}

/// Default size of a key, in bytes.
const KEY_SIZE: usize = 16;
/// Default prefix of the keys. A run overwrites keys below it, so it is one that no application uses.
const KEY_PREFIX: &str = ".bench/";

impl Arguments {
    /// Returns the plan for these arguments.
    ///
    /// # Errors
    /// The key size is too small for the prefix and the numbers, a request would be too large, or the
    /// duration is zero.
    pub(super) fn plan(&self) -> Result<Plan, String> {
        let (operation, load) = match &self.operation {
            OperationArguments::Put(load) => (Operation::Put, load),
            OperationArguments::Get { load, serializable } => {
                (Operation::Get { serializable: *serializable }, load)
            }
            OperationArguments::Range { load, serializable, limit } => {
                (Operation::Range { serializable: *serializable, limit: *limit }, load)
            }
            OperationArguments::Txn(load) => (Operation::Txn, load),
            OperationArguments::KeepAlive(load) => (Operation::KeepAlive, load),
            OperationArguments::Mixed { load, reads, serializable } => {
                (Operation::Mixed { reads: *reads, serializable: *serializable }, load)
            }
        };
        let digits = (load.key_space - 1).to_string().len();
        let needed = load.key_prefix.len() + digits;
        let key_size = load.key_size.unwrap_or(KEY_SIZE.max(needed));
        if key_size < needed {
            return Err(format!(
                "--key-size {key_size} is too small; {needed} bytes are needed for the prefix and the number"
            ));
        }
        if key_size.saturating_add(load.value_size) > REQUEST_BYTES_MAX {
            return Err(format!(
                "--key-size and --value-size are too large; a request has at most {REQUEST_BYTES_MAX} bytes"
            ));
        }
        let duration = match (load.duration, load.total) {
            (None, None) => Some(Duration::from_secs(10)),
            (duration, _) => duration,
        };
        if duration == Some(Duration::ZERO) {
            return Err("--duration must be longer than 0".into());
        }
        let threads = load.threads.min(load.clients);
        Ok(Plan {
            operation,
            clients: load.clients,
            connections: load.connections,
            threads,
            key_space: load.key_space,
            key_size,
            key_prefix: load.key_prefix.clone(),
            value_size: load.value_size,
            rate: load.rate,
            duration,
            total: load.total,
            warmup: load.warmup,
            seed: load.seed,
            prefill: load.prefill,
            sequential: load.sequential,
            keep: load.keep,
            json_file: load.json_file.clone(),
        })
    }
}

impl Plan {
    /// Returns a plan with default values: 64 clients for ten seconds.
    pub fn of(operation: Operation) -> Self {
        Self {
            operation,
            clients: 64,
            connections: 0,
            threads: 1,
            key_space: 10_000,
            key_size: KEY_SIZE,
            key_prefix: KEY_PREFIX.into(),
            value_size: 256,
            rate: None,
            duration: Some(Duration::from_secs(10)),
            total: None,
            warmup: Duration::ZERO,
            seed: 1,
            prefill: false,
            sequential: false,
            keep: false,
            json_file: None,
        }
    }

    /// Returns whether the load writes keys.
    pub fn writes(&self) -> bool {
        self.prefill
            || match self.operation {
                Operation::Put | Operation::Txn => true,
                Operation::Mixed { reads, .. } => reads < 100,
                Operation::Get { .. } | Operation::Range { .. } | Operation::KeepAlive => false,
            }
    }

    /// Returns the load that writes every key once.
    pub fn prefill_plan(&self) -> Self {
        Self {
            operation: Operation::Put,
            clients: self.clients.max(64),
            rate: None,
            duration: None,
            total: Some(self.key_space),
            warmup: Duration::ZERO,
            sequential: true,
            ..self.clone()
        }
    }
}
