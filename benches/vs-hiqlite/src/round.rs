//! One round: all measurements of one system, in a new cluster.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::load::KEY_COUNT;
use crate::protocol::{Alone, Load, Measurement, Request, System};
use crate::{CALLERS, MEMBERS, Options, Result};

/// Time without calls before memory is measured.
const IDLE_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
enum Role {
    Leader,
    Follower,
}

/// Figures of one round, each with the name of its row.
#[derive(Default)]
pub struct Round {
    pub calls: Vec<(String, Measurement)>,
    /// Resident memory of a member, in MiB.
    pub memory: Vec<(String, f64)>,
    /// Reads of a `BTreeMap` and of a view, by number of threads. Only Setstone has them.
    pub views: BTreeMap<usize, [Measurement; 2]>,
    /// Reads of redb and of Setstone. Only Setstone's rounds have them.
    pub beside_redb: Vec<(String, [Measurement; 2])>,
}

pub async fn run(cluster: &mut Cluster, system: System, options: &Options) -> Result<Round> {
    let mut round = Round::default();
    cluster.start(system, options.variant).await?;
    round.memory.push(("empty".into(), idle_memory(cluster).await?));

    let leader = cluster.leader().await?;
    cluster.members[leader].ask::<()>(Request::Fill).await?;
    for member in &mut cluster.members {
        member.ask::<()>(Request::Verify).await?;
    }
    round.memory.push((format!("with {KEY_COUNT} keys"), idle_memory(cluster).await?));

    // Reads come first, so that they find the same state in both systems, whatever their rates of writes.
    let mut local_reads = Vec::new();
    for (callers, text) in [(1, "1 caller".to_owned()), (CALLERS, format!("{CALLERS} callers"))] {
        let reads = measure(cluster, Role::Follower, Load::LocalRead(callers), options).await?;
        local_reads.push((callers, text.clone(), reads));
        round.calls.push((format!("local read, {text}"), reads));
    }
    for (role, place) in [(Role::Leader, "the leader"), (Role::Follower, "a follower")] {
        for (callers, text) in [(1, "1 caller".to_owned()), (CALLERS, format!("{CALLERS} callers"))] {
            let writes = measure(cluster, role, Load::Write(callers), options).await?;
            round.calls.push((format!("write on {place}, {text}"), writes));
        }
    }
    round.memory.push(("after the writes".into(), idle_memory(cluster).await?));

    if system == System::Setstone {
        for threads in [1, cores()] {
            let map = measure(cluster, Role::Follower, Load::MapRead(threads), options).await?;
            let view = measure(cluster, Role::Follower, Load::ViewRead(threads), options).await?;
            round.views.insert(threads, [map, view]);
        }
        for (callers, text, of_follower) in local_reads {
            let (member, duration) = (&mut cluster.members[0], options.duration);
            let redb = member.ask(Request::MeasureAlone(Alone::Redb, callers, duration)).await?;
            let single = member.ask(Request::MeasureAlone(Alone::Setstone, callers, duration)).await?;
            round.beside_redb.push((format!("serializable, on a follower, {text}"), [redb, of_follower]));
            round.beside_redb.push((format!("linearizable, on a single member, {text}"), [redb, single]));
        }
    }
    Ok(round)
}

pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

async fn idle_memory(cluster: &Cluster) -> Result<f64> {
    tokio::time::sleep(IDLE_TIME).await;
    cluster.memory()
}

async fn measure(cluster: &mut Cluster, role: Role, load: Load, options: &Options) -> Result<Measurement> {
    let leader = cluster.leader().await?;
    let position = match role {
        Role::Leader => leader,
        Role::Follower => (leader + 1) % usize::from(MEMBERS),
    };
    let measurement = cluster.members[position].ask(Request::Measure(load, options.duration)).await?;
    if cluster.leader().await? != leader {
        return Err(format!("the leader changed during {load:?}; repeat the run on an idle machine").into());
    }
    Ok(measurement)
}
