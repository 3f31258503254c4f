//! Loads that `setstone bench` puts on the clusters.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::Failure;
use crate::cluster::Cluster;
use crate::cost::Cost;
use crate::sample_of;

/// Size of each value in bytes.
const VALUE_BYTES: &str = "256";
const KEY_SPACE: &str = "10000";
/// Time for caches and connections to warm up before each measurement.
const WARMUP: Duration = Duration::from_secs(1);

/// A load.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Name in the table.
    pub name: &'static str,
    operation: &'static [&'static str],
    clients: u32,
    prefill: bool,
}

/// Writes of many clients.
pub const PUT: Load = Load { name: "put, 128 clients", operation: &["put"], clients: 128, prefill: false };

/// Reads of many clients.
pub const GET: Load = Load {
    name: "serializable get, 128 clients",
    operation: &["get", "--serializable"],
    clients: 128,
    prefill: true,
};

const RANGE: Load = Load {
    name: "first 100 keys of an open range, 32 clients",
    operation: &["range", "--serializable"],
    clients: 32,
    prefill: true,
};

/// All loads. A single client calls the leader; many clients are spread over the members. The last ones fill the store.
pub const LOADS: [Load; 12] = [
    Load { name: "put, 1 client", operation: &["put"], clients: 1, prefill: false },
    PUT,
    Load { name: "put, 512 clients", operation: &["put"], clients: 512, prefill: false },
    Load { name: "linearizable get, 128 clients", operation: &["get"], clients: 128, prefill: true },
    GET,
    Load { name: "serializable get, 10000 clients", clients: 10_000, ..GET },
    RANGE,
    Load { name: "txn (compare, put), 128 clients", operation: &["txn"], clients: 128, prefill: false },
    Load { name: "lease keep-alive, 128 clients", operation: &["keep-alive"], clients: 128, prefill: false },
    // An API server lists its objects so after a start.
    Load {
        name: "list of 10000 keys of 3 KB, 2 clients",
        operation: &["range", "--limit", "10000", "--value-size", "3000", "--key-prefix", "list/"],
        clients: 2,
        prefill: true,
    },
    Load {
        name: "put of 1 MB, 8 clients",
        operation: &["put", "--value-size", "1000000", "--key-space", "100"],
        clients: 8,
        prefill: false,
    },
    Load {
        name: "get of 1 MB, 8 clients",
        operation: &["get", "--value-size", "1000000", "--key-space", "100"],
        clients: 8,
        prefill: false,
    },
];

/// Loads on a store with many keys.
pub const LARGE_LOADS: [Load; 2] = [
    Load { name: "serializable get in a large store, 128 clients", ..GET },
    Load { name: "first 100 keys of an open range in a large store, 32 clients", ..RANGE },
];

/// Figures of one run.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub per_second: f64,
    pub p50_us: f64,
    pub p99_us: f64,
    /// CPU time of all members per request, in microseconds.
    pub cpu_us: f64,
    /// Bytes that the disk wrote, per request.
    pub disk_bytes: f64,
    pub errors: f64,
}

impl Load {
    /// Puts the load on a cluster for `length`, and measures it.
    pub fn run(&self, cluster: &Cluster, client: &Path, length: Duration) -> Result<Sample, Failure> {
        let warmup: &[&str] = if self.prefill { &["--prefill"] } else { &[] };
        self.bench(&self.endpoints(cluster)?, client, WARMUP.min(length), warmup)?;
        self.measure(cluster, client, length, &[])
    }

    /// Measures the load with `more` options, on keys that exist.
    pub fn measure(
        &self,
        cluster: &Cluster,
        client: &Path,
        length: Duration,
        more: &[&str],
    ) -> Result<Sample, Failure> {
        let before = cluster.cost()?;
        let report = self.bench(&self.endpoints(cluster)?, client, length, more)?;
        sample_of(&report, cluster.cost()?.since(before))
    }

    /// Returns the requests per second at some endpoints.
    pub fn rate(&self, endpoints: &str, client: &Path, length: Duration) -> Result<f64, Failure> {
        let report = self.bench(endpoints, client, length, &[])?;
        if is_without_success(&report) {
            return Ok(0.0);
        }
        Ok(sample_of(&report, Cost::default())?.per_second)
    }

    fn endpoints(&self, cluster: &Cluster) -> Result<String, Failure> {
        if self.clients == 1 { cluster.leader() } else { Ok(cluster.endpoints()) }
    }

    fn bench(
        &self,
        endpoints: &str,
        client: &Path,
        length: Duration,
        more: &[&str],
    ) -> Result<Value, Failure> {
        let (clients, time) = (self.clients.to_string(), format!("{}ms", length.as_millis()));
        let load = [self.operation, &["--clients", &clients, "--duration", &time], more].concat();
        bench(client, endpoints, &load)
    }
}

/// Writes `puts` different keys.
pub fn put_all(cluster: &Cluster, client: &Path, puts: u32, value_bytes: &str) -> Result<(), Failure> {
    let puts = puts.to_string();
    let load = ["put", "--sequential", "--clients", "128", "--total", &puts, "--key-space", &puts];
    let report = bench(client, &cluster.endpoints(), &[&load[..], &["--value-size", value_bytes]].concat())?;
    match report.pointer("/errors").and_then(Value::as_u64) {
        Some(0) => Ok(()),
        _ => Err(format!("not all puts succeeded: {report}").into()),
    }
}

fn bench(client: &Path, endpoints: &str, arguments: &[&str]) -> Result<Value, Failure> {
    let mut all = arguments.to_vec();
    for (option, value) in [("--key-space", KEY_SPACE), ("--value-size", VALUE_BYTES)] {
        if !arguments.contains(&option) {
            all.extend([option, value]);
        }
    }
    let output = Command::new(client)
        .arg("bench")
        .args(all)
        .args(["--json", "--keep", "--endpoints", endpoints])
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()?;
    let report = serde_json::from_slice(&output.stdout);
    if !output.status.success() && !report.as_ref().is_ok_and(is_without_success) {
        return Err(format!("setstone bench {arguments:?} ended with {}", output.status).into());
    }
    Ok(report?)
}

/// Returns whether no request succeeded in time. The client then exits with a failure, but a stall is a result.
fn is_without_success(report: &Value) -> bool {
    report.pointer("/requests").and_then(Value::as_u64) == Some(0)
}
