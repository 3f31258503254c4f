//! Tests Setstone on a real Kubernetes, and prints a table with a row for each test.
//!
//! ```text
//! KUBECTL="kubectl" cargo run -p setstone-kubernetes --bin kubernetes-tests -- [GROUP…]
//! ```
//!
//! Each group installs Setstone in its own namespace, and runs its rows one after another under a load that
//! records its calls. A failed row ends its group, and the logs of the pods, the events and the objects are
//! saved as text. `CLUSTER` is the script that started the cluster. Without it, rows that need more than
//! `kubectl` are skipped and listed. These images must be on the nodes: `setstone:dev`, `setstone:next`
//! (another image), `setstone-load:dev`, `bystander:dev`, `counters:dev`.
//!
//! Four groups run at a time. A group that changes nodes, the name server or the API server affects all
//! others, and so does `lists`, which fills the machine. These groups run at the end, one by one, and so do
//! `embedded` and `paced`. The groups of `tour` run only by name. They cover the daily operation of an installation in a few
//! minutes.
//!
//! * `kubectl`: processes with a deadline
//! * `world`: one installation
//! * `report`: rows, and what is saved after a failure
//! * `bystander`: a client without retries
//! * `certificates`: certificate authorities and their certificates
//! * `pods`, `scaling`, `volumes`, `outside`, `zones`, `limits`, `lists`, `embedded`, `tls`, `tour`: the groups

#![allow(clippy::pedantic)]
#![allow(clippy::indexing_slicing, clippy::disallowed_methods, clippy::disallowed_types)]

mod bystander;
mod certificates;
mod embedded;
mod kubectl;
mod limits;
mod lists;
mod outside;
mod pods;
mod report;
mod scaling;
mod tls;
mod tour;
mod volumes;
mod world;
mod zones;

// Only for its features; see Cargo.toml.
use setstone_test_features as _;

use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};

use kubectl::Tool;
use report::Run;
use world::Step;

/// Number of groups that run at a time. Most of the time they wait.
const LANES: usize = 4;

struct Group {
    name: &'static str,
    steps: fn(&mut Run) -> Step,
    /// Whether the group changes or uses up what all groups share.
    alone: bool,
}

const fn beside_others(name: &'static str, steps: fn(&mut Run) -> Step) -> Group {
    Group { name, steps, alone: false }
}

const fn alone(name: &'static str, steps: fn(&mut Run) -> Step) -> Group {
    Group { name, steps, alone: true }
}

/// The groups in the order of their start, long ones first.
const GROUPS: [Group; 22] = [
    // Short versions of all others, which run only by name.
    beside_others("tour", tour::unoptimized),
    beside_others("tour-ordered", tour::ordered),
    beside_others("tour-parallel", tour::parallel),
    beside_others("ordered", pods::ordered),
    beside_others("tls", tls::tls),
    beside_others("scale-ordered", scaling::ordered),
    beside_others("scale-parallel", scaling::parallel),
    beside_others("volumes", volumes::lost),
    beside_others("parallel", pods::parallel),
    beside_others("rbac", outside::rbac),
    beside_others("recover", volumes::recover),
    beside_others("memory", pods::memory),
    beside_others("once", volumes::once),
    // These two keep the machine busy, so they run together.
    beside_others("limits", limits::limits),
    beside_others("full", limits::full),
    // It keeps all processors busy, and an election fails it.
    alone("lists", lists::lists),
    // Its pods are not optimized, and an election on a busy machine would leave outcomes unknown.
    alone("embedded", embedded::embedded),
    // An election on a busy machine would fail calls.
    alone("paced", pods::paced),
    alone("nodes", outside::nodes),
    alone("zones", zones::zones),
    alone("dns", outside::dns),
    // The last one, because the cluster's own controllers are slow for a while afterwards.
    alone("api-server", outside::api_server),
];

fn main() -> ExitCode {
    let wanted: Vec<String> = std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    let unknown = wanted.iter().find(|word| !GROUPS.iter().any(|group| group.name == *word));
    if let Some(word) = unknown {
        println!("{word:?} is no group; there are {:?}", GROUPS.map(|group| group.name));
        return ExitCode::from(2);
    }
    let is_wanted = |group: &Group| {
        wanted.iter().any(|word| word == group.name) || (wanted.is_empty() && !group.name.starts_with("tour"))
    };
    let done = run_all(is_wanted);
    report::print(&done);
    if done.iter().all(|run| run.failures() == 0) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs the selected groups. Returns their results in the order of the list.
fn run_all(is_wanted: impl Fn(&Group) -> bool) -> Vec<Run> {
    let kubectl = Tool::new(&std::env::var("KUBECTL").unwrap_or_else(|_| "kubectl".into()));
    let cluster = std::env::var("CLUSTER").ok().map(|script| Tool::new(&script));
    let (alone, beside): (Vec<_>, Vec<_>) = GROUPS
        .into_iter()
        .enumerate()
        .filter(|(_, group)| is_wanted(group))
        .partition(|(_, group)| group.alone);
    let mut done = Vec::new();
    for (groups, lanes) in [(beside, LANES), (alone, 1)] {
        let (queue, ended) = (Mutex::new(groups.into_iter()), Mutex::new(Vec::new()));
        let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
        let lane = || {
            while let Some((place, group)) = next() {
                let run = Run::new(group.name, kubectl.clone(), cluster.clone()).through(group.steps);
                ended.lock().unwrap_or_else(PoisonError::into_inner).push((place, run));
            }
        };
        // If a lane panics, this panics, too.
        std::thread::scope(|scope| (0..lanes).for_each(|_| drop(scope.spawn(lane))));
        done.extend(ended.into_inner().unwrap_or_else(PoisonError::into_inner));
    }
    done.sort_by_key(|(place, _)| *place);
    done.into_iter().map(|(_, run)| run).collect()
}
