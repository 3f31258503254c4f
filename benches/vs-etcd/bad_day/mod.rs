//! A bad day: what a modest client sees while a sick disk or a heavy client disturbs three members.
//!
//! ```text
//! cargo bench --bench vs-etcd -- --etcd DIR --only bad-day
//! cargo bench --bench vs-etcd -- --etcd DIR --only bad-day/lists,bad-day/flood
//! ```
//!
//! This section runs only by name. Each scenario has a new cluster, and only one cluster runs at a time. The
//! scenarios with a sick disk need `strace`, and the permission to trace the members.
//!
//! * `scenarios`: the list, and the heavy clients; `store`: fills the store
//! * `disk`: delays the syncs of a member
//! * `modest`: the client whose calls are measured
//! * `client`: chooses a member and repeats calls as etcd's Go client does; `calls`: its requests
//! * `gateway`: a list as JSON
//! * `report`: the table

mod calls;
mod client;
mod disk;
mod gateway;
mod modest;
mod report;
mod scenarios;
mod store;

use std::time::Duration;

use setstone::proto::etcdserverpb as pb;
use tokio::time::Instant;

use crate::cluster::{Cluster, System};
use crate::{Arguments, Failure, cost, in_mib, start};
use client::Client;
use modest::Modest;
use report::{Outcome, Report};
use scenarios::{SCENARIOS, Scale, Scenario};
pub use store::Store;

/// Name of this section for `--only`.
const SECTION: &str = "bad-day";
/// Pause after the store is filled, in which followers catch up and write their buffers.
const SETTLE: Duration = Duration::from_secs(2);
/// Time for a member to report its term. A member with a sick disk may not accept the connection.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns whether the command line names this section or one of its scenarios.
pub fn is_wanted(arguments: &Arguments) -> bool {
    arguments.only.iter().any(|text| text.starts_with(SECTION))
}

/// Measures the selected scenarios, and prints their table.
pub fn run(arguments: &Arguments) -> Result<(), Failure> {
    let scenarios = selected(&arguments.only)?;
    let mut report = Report::default();
    for round in 0..arguments.rounds {
        for scenario in &scenarios {
            for system in arguments.systems_in_turn(round) {
                eprintln!("round {}: {}: {}", round + 1, system.name(), scenario.name);
                let outcome = measure(arguments, system, scenario)?;
                eprintln!("  {outcome}");
                report.add(scenario.name, system, outcome);
            }
        }
    }
    let _ = std::fs::remove_dir_all(&arguments.data);
    if let Some(path) = &arguments.json_file {
        std::fs::write(path, report.json().to_string())?;
    }
    print!("{}", report.markdown());
    Ok(())
}

/// Returns the scenarios that `--only` names. Names match exactly, because several contain `lists`.
fn selected(only: &[String]) -> Result<Vec<Scenario>, Failure> {
    let names =
        |text: &str, scenario: &Scenario| text == SECTION || text == format!("{SECTION}/{}", scenario.name);
    if let Some(text) = only.iter().find(|text| !SCENARIOS.iter().any(|scenario| names(text, scenario))) {
        let known = SCENARIOS.map(|scenario| scenario.name).join(", ");
        return Err(format!("{text} is no scenario; name {SECTION}, or {SECTION}/ and one of {known}").into());
    }
    Ok(SCENARIOS.into_iter().filter(|scenario| only.iter().any(|text| names(text, scenario))).collect())
}

/// Runs one scenario on a new cluster.
fn measure(arguments: &Arguments, system: System, scenario: &Scenario) -> Result<Outcome, Failure> {
    let _ = std::fs::remove_dir_all(&arguments.data);
    // The members are killed when this is dropped. An orderly stop would only write data that is removed.
    let cluster = start(arguments, system, 3)?;
    let scale = if arguments.quick { Scale::Quick } else { Scale::Full };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(observe(&cluster, scenario, scale))
}

async fn observe(cluster: &Cluster, scenario: &Scenario, scale: Scale) -> Result<Outcome, Failure> {
    let prepared = scenario.prepare(cluster, scale).await?;
    tokio::time::sleep(SETTLE).await;
    let term_before = highest_term(cluster).await?;
    let resident_before = cluster.resident_bytes()?;
    cluster.process_ids().into_iter().try_for_each(cost::reset_peak)?;

    let modest = Modest::start(cluster.addresses()).await?;
    let heavy = prepared.disturb().await?;
    let modest = modest.finish()?;

    let mut growth = 0;
    for (pid, before) in cluster.process_ids().into_iter().zip(resident_before) {
        growth = growth.max(cost::peak_bytes(pid)?.saturating_sub(before));
    }
    let elections = highest_term(cluster).await?.saturating_sub(term_before);
    Ok(Outcome { modest, heavy, elections, growth_mib: in_mib(growth) })
}

/// Returns the highest term of the members that answer.
async fn highest_term(cluster: &Cluster) -> Result<u64, Failure> {
    let deadline = Instant::now() + STATUS_TIMEOUT;
    let terms = cluster.addresses().iter().map(|address| async move {
        let answer = Client::new(&[*address]).call_until(&calls::status(), deadline).await.ok()?;
        Some(answer.decode::<pb::StatusResponse>().ok()?.raft_term)
    });
    let highest = futures::future::join_all(terms).await.into_iter().flatten().max();
    highest.ok_or_else(|| format!("no member of {} reports its term", cluster.system().name()).into())
}
