//! Answers to the liveness and readiness probes (docs/design/ready.md). Pure. Each answer lists its reasons,
//! so that a pod explains itself.

use std::time::Duration;

use super::needed::Needed;
use crate::identity::NodeId;
use crate::limits;

/// Inputs of the probes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools)] // Observations, each by itself.
pub struct Look {
    /// Whether the storage thread makes progress or is idle.
    pub storage_moves: bool,
    /// Why the storage is unhealthy; `None` if it is healthy.
    pub storage_failure: Option<String>,
    /// Whether this pod still opens its log and state, or rebuilds the state.
    pub loading: bool,
    /// Whether the pod was told to stop.
    pub draining: bool,
    /// Whether a leader with a quorum is known: this member heard from it, or a quorum acknowledged this member as
    /// leader, within one election time-out. On a pod without consensus, whether another pod knows a leader.
    pub leader_known: bool,
    /// Time without a leader; zero if one is known.
    pub leaderless_for: Duration,
    /// Whether this disk is in the committed membership.
    pub is_member: bool,
    /// An older disk of the same ordinal that is still a member.
    pub older_member: Option<NodeId>,
    /// Index of the last applied entry.
    pub applied_index: u64,
    /// Read index taken when this process joined or resumed; `None` until then.
    pub read_index: Option<u64>,
    /// Whether the leader reports this ordinal as outside the desired range, and this disk is in no
    /// membership.
    pub retired: bool,
    /// Missing pods that the cluster needs while it has no leader.
    pub needed: Needed,
}

/// A reason for or against readiness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clause {
    /// Short name. Stable, because programs read it.
    pub name: &'static str,
    /// Whether the condition is met.
    pub holds: bool,
    /// Explanation, for people.
    pub detail: String,
}

/// Answers to the probes, with their reasons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readiness {
    /// Liveness: Kubernetes need not restart the process. Independent of peers.
    pub live: bool,
    /// Readiness: Kubernetes may continue with the next pod.
    pub ready: bool,
    /// Whether this member can serve requests, as gRPC health reports. A pod can be ready without serving, so
    /// that Kubernetes creates the next pod.
    pub serving: bool,
    /// The reasons, in the order in which they were examined.
    pub clauses: Vec<Clause>,
}

/// Name of the clause that only concerns Kubernetes. It is no reason why a member does not serve.
pub(crate) const NEXT_POD_NEEDED: &str = "next pod needed";

/// Returns whether the pod is live, ready and serving.
pub fn readiness(look: &Look) -> Readiness {
    let mut clauses = Vec::new();
    let mut clause = |name, holds: bool, detail: String| {
        clauses.push(Clause { name, holds, detail });
        holds
    };
    let storage = if look.storage_moves {
        "the storage thread moves or is idle"
    } else {
        "the storage thread is stuck"
    };
    let live = clause("live", look.storage_moves, storage.into());
    let staying = clause(
        "not draining",
        !look.draining,
        if look.draining { "the member was told to stop" } else { "the member was not told to stop" }.into(),
    );
    if look.loading {
        clause("disk open", false, "the log is being read, and the state opened or rebuilt".into());
        return Readiness { live, ready: false, serving: false, clauses };
    }
    let led = clause(
        "leader known",
        look.leader_known,
        if look.leader_known {
            "a leader is known".into()
        } else {
            format!("no leader for {} s", look.leaderless_for.as_secs())
        },
    );
    if !led {
        let ready = staying & clause(NEXT_POD_NEEDED, may_need_next(look), next_detail(look));
        return Readiness { live, ready, serving: false, clauses };
    }
    if look.retired && !look.is_member {
        clause("retired", true, "the leader says that this ordinal is outside the desired range".into());
        return Readiness { live, ready: staying, serving: false, clauses };
    }
    let serving = staying
        & clause(
            "storage healthy",
            look.storage_failure.is_none(),
            look.storage_failure.clone().unwrap_or_else(|| "the storage is healthy".into()),
        )
        & clause(
            "member",
            look.is_member,
            if look.is_member { "a member" } else { "not a member yet" }.into(),
        )
        & clause(
            "no older disk",
            look.older_member.is_none(),
            match look.older_member {
                Some(id) => format!("its old disk {id} is still a member"),
                None => "no older disk of this ordinal is a member".into(),
            },
        )
        & clause(
            "caught up",
            look.read_index.is_some_and(|index| look.applied_index >= index),
            match look.read_index {
                Some(index) if look.applied_index >= index => "it has caught up".into(),
                Some(index) => format!("catching up, at entry {} of {index}", look.applied_index),
                None => "catching up".into(),
            },
        );
    Readiness { live, ready: serving, serving, clauses }
}

/// Returns whether the pod should be ready without a leader, so that `OrderedReady` creates a missing pod.
fn may_need_next(look: &Look) -> bool {
    !look.needed.absent.is_empty()
        && (look.needed.cannot_do_without || look.leaderless_for >= limits::LEADERLESS_PATIENCE)
}

fn next_detail(look: &Look) -> String {
    let absent = look.needed.absent.join(", ");
    match (absent.is_empty(), may_need_next(look)) {
        (true, _) => {
            "no other pod is known to wait for this one, so it is ready only once it has a leader".into()
        }
        (false, true) => format!("{absent} must be created before there can be a leader"),
        (false, false) => format!("{absent} is absent, but the pods that are there may do without"),
    }
}

#[cfg(test)]
#[path = "ready_tests.rs"]
mod tests;
