//! CPU usage of the released binary in an idle cluster. (`cargo test` checks that an idle cluster writes
//! nothing.)

use std::time::Duration;

use harness::usage::{cpu, resident};
use setstone_clients::start_cluster;

const SPAN: Duration = Duration::from_secs(10);
/// Maximum share of one core for each member.
const SHARE: f64 = 0.03;
const MEMORY_BYTES: u64 = 60 << 20;

#[test]
fn a_member_that_nobody_asks_takes_little() {
    let cluster = start_cluster();
    let times = || cluster.process_ids().into_iter().map(cpu);
    // The work after the start takes a while.
    harness::blocking::until("idle members compute little", || {
        let before: Vec<Duration> = times().collect();
        // The test measures the CPU time in this period.
        std::thread::sleep(SPAN);
        let shares: Vec<f64> = times()
            .zip(before)
            .map(|(now, before)| (now - before).as_secs_f64() / SPAN.as_secs_f64())
            .collect();
        println!("idle members compute for {shares:.3?} of the time");
        shares.iter().all(|share| *share < SHARE).then_some(())
    });
    let memory: Vec<u64> = cluster.process_ids().into_iter().map(resident).collect();
    println!("idle members have {memory:?} bytes");
    assert!(memory.iter().all(|bytes| *bytes < MEMORY_BYTES), "{memory:?} bytes");
}
