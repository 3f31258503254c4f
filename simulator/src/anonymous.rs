//! A client without a user, in plans with users. It calls every process from the begin of a run to its end, and must
//! get nothing that authentication protects.
//!
//! A member that was running when authentication was enabled may not know of it yet, and may still answer from its
//! older state. It never answers from a newer one, and passes on no change. A process that starts later serves nothing.

use std::net::IpAddr;
use std::time::Duration;

use setstone_types::hash::mix;

use super::later::Restore;
use super::shared::{Enabled, Phase, Process, Shared};
use super::world::{Dice, Pod};
use crate::client::{
    Answer, Client, Compact, Connection, Consistency, Dial, Endpoint, Options, Put, Range, Watch, Watched,
};
use crate::error::Error;
use crate::identity::NodeId;

/// Timeout for one call.
const PATIENCE: Duration = Duration::from_millis(1_500);
/// Longest pause between two calls to one address, in milliseconds.
const PAUSE_MILLIS: u64 = 60;

#[derive(Clone, Copy, Debug)]
enum Call {
    LocalRead,
    Watch,
    Status,
    Hash,
    Members,
    Read,
    Snapshot,
    Put,
    Compact,
    RemoveMember,
}

impl Call {
    /// Calls that do not disturb the other clients while authentication is disabled.
    const HARMLESS: [Self; 6] =
        [Self::LocalRead, Self::Watch, Self::Status, Self::Hash, Self::Members, Self::Read];
    const HARMFUL: [Self; 4] = [Self::Snapshot, Self::Put, Self::Compact, Self::RemoveMember];

    /// Returns whether a member answers from its own state, without the rest of the cluster.
    fn is_local(self) -> bool {
        match self {
            Self::LocalRead | Self::Watch | Self::Status | Self::Hash | Self::Members | Self::Snapshot => {
                true
            }
            Self::Read | Self::Put | Self::Compact | Self::RemoveMember => false,
        }
    }

    /// Makes the call. Returns the revision of its answer.
    async fn make(self, member: &Connection) -> Result<i64, Error> {
        fn revision<T>(answer: &Answer<T>) -> i64 {
            answer.header.revision
        }
        let range = Range { key: "k0".into(), ..Range::default() };
        Ok(match self {
            Self::LocalRead => revision(&member.get(range, Consistency::Serializable).await?),
            Self::Read => revision(&member.get(range, Consistency::Linearizable).await?),
            Self::Watch => match member.watch(Watch { key: range.key, ..Watch::default() }).next().await {
                Some(Ok(Watched::Began(revision))) => revision,
                Some(Ok(_)) => 0,
                Some(Err(error)) => return Err(error),
                None => return Err(Error::Stopped),
            },
            Self::Status => revision(&member.status().await?),
            Self::Hash => revision(&member.hash(0).await?),
            Self::Members => revision(&member.members().await?),
            Self::Snapshot => revision(&member.snapshot().await?),
            Self::Put => revision(&member.put(Put { key: "anonymous".into(), ..Put::default() }).await?),
            // These two name what does not exist. Only a caller that has passed the check learns that.
            Self::Compact => {
                revision(&member.compact(Compact { revision: i64::MAX, physical: false }).await?)
            }
            Self::RemoveMember => revision(&member.remove_member(NodeId::new(999, 1)).await?),
        })
    }
}

/// Calls the processes at all addresses. Never returns.
pub(super) async fn run(shared: &Shared, place: &Pod) {
    if shared.plan.has_users {
        let dice = Dice::new(mix(shared.plan.seed) ^ 0x616e_6f6e);
        let calls = shared.addresses().into_iter().map(|address| call_at(shared, place, address, &dice));
        futures::future::join_all(calls).await;
    }
    std::future::pending::<()>().await;
}

/// Makes all harmless calls at one pod, side by side.
pub(super) async fn call_once(shared: &Shared, place: &Pod, pod: u16) {
    let Some(process) = shared.processes.borrow().get(&pod).cloned() else { return };
    let Some(member) = connect(shared, place, process.address) else { return };
    futures::future::join_all(Call::HARMLESS.map(|call| check(shared, &member, &process, call))).await;
}

/// Connects by address, because a name may lead to another pod.
fn connect(shared: &Shared, place: &Pod, address: IpAddr) -> Option<Connection> {
    let dial = Dial::Env(place.env(&shared.now, &shared.zone));
    let options = Options { timeout: shared.ground.stretched(PATIENCE), dial, ..Options::default() };
    let endpoint = format!("{address}:2379").parse::<Endpoint>();
    let endpoint = endpoint.inspect_err(|error| shared.complain(format!("{address}: {error}"))).ok()?;
    Some(Connection::new(endpoint, &options))
}

async fn call_at(shared: &Shared, place: &Pod, address: IpAddr, dice: &Dice) {
    let Some(member) = connect(shared, place, address) else { return };
    loop {
        tokio::time::sleep(Duration::from_millis(dice.within(1, PAUSE_MILLIS))).await;
        let Some(process) = shared.process_at(address) else { continue };
        let calls: &[Call] =
            if enabled(shared).is_some() && dice.chance(40) { &Call::HARMFUL } else { &Call::HARMLESS };
        let Some(&call) = dice.pick(calls) else { return };
        check(shared, &member, &process, call).await;
    }
}

/// Makes a call, and complains if the process serves it although it must know better.
async fn check(shared: &Shared, member: &Connection, process: &Process, call: Call) {
    let before = enabled(shared);
    let revision = match tokio::time::timeout(shared.ground.stretched(PATIENCE), call.make(member)).await {
        Ok(Ok(revision)) => revision,
        Ok(Err(error))
            if ["future revision", "member not found"]
                .iter()
                .any(|text| error.to_string().contains(text)) =>
        {
            0
        }
        Ok(Err(_)) | Err(_) => return shared.count("calls without a user refused"),
    };
    let Some(now) = enabled(shared) else { return };
    let must_know = before.is_some_and(|before| !call.is_local() || process.started > before.millis);
    if must_know || revision > now.revision {
        shared.complain(format!(
            "NO USER: process {}, started at {} ms, served {call:?} at revision {revision} to a client without a user; \
             authentication is enabled since {} ms and revision {}",
            process.container, process.started, now.millis, now.revision
        ));
    }
}

/// Returns when authentication was enabled. `None` before, and after all volumes went back to a time that may be earlier.
fn enabled(shared: &Shared) -> Option<Enabled> {
    let went_back =
        matches!(shared.plan.restored, Some(Restore::AtOnce(_))) && shared.phase.get() >= Phase::Restore;
    shared.enabled.get().filter(|_| !went_back)
}
