//! The cluster of the tests in `tests/`.

use harness::Cluster;

/// Starts three members of the binary in `SETSTONE_BIN`, or of the program in `SETSTONE_STORE`.
pub fn start_cluster() -> Cluster {
    let binary = || std::env::var("SETSTONE_BIN").expect("SETSTONE_BIN must name the binary");
    Cluster::on_three_hosts(&harness::etcd::program(binary))
}
