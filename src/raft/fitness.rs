//! The judge of whether a member can serve and lead (`docs/design/fitness.md`). Pure: observations in, a verdict out.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

pub(crate) use super::peers::leader::KnownLeader;
use super::peers::majority::is_majority;
use crate::dismissal::{Faults, Partition};
use crate::identity::NodeId;
use crate::limits;

/// Minimum time between two leadership transfers that happen because followers cannot connect to the leader.
const REACH_PAUSE: Duration = Duration::from_secs(10);
/// Minimum time between two such hand-overs of one member. So leadership does not circle if all members stall.
const STALL_PAUSE: Duration = Duration::from_mins(10);

/// What the probes of a member observe. The texts are for people.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observed {
    pub(crate) leader: KnownLeader,
    pub(crate) sick_disk: Option<SickDisk>,
    /// The setting that keeps clients at a sick disk until it fails their calls.
    pub(crate) serves_when_slow: bool,
    pub(crate) waits_for_space: bool,
    pub(crate) quarantine: Option<String>,
    pub(crate) partition: Option<Partition>,
    /// `Some` if this member leads.
    pub(crate) leadership: Option<LeaderState>,
}

/// A disk that hangs or is slow, while those of a majority are sound.
#[derive(Clone, Debug)]
pub(crate) struct SickDisk {
    pub(crate) text: String,
    /// Whether it has hung for longer than a call waits.
    pub(crate) fails_calls: bool,
}

/// What only a leader observes.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderState {
    /// The voters: one set, or two during a joint change.
    pub(crate) voters: Vec<BTreeSet<NodeId>>,
    /// The other voters that are not in quarantine.
    pub(crate) eligible: BTreeSet<NodeId>,
    /// The peers that answer, and have nearly every entry.
    pub(crate) caught_up: BTreeSet<NodeId>,
    /// The peers that answer, and say that they cannot reach this leader.
    pub(crate) complaining: BTreeSet<NodeId>,
    pub(crate) is_stalled: bool,
    pub(crate) shortage: Shortage,
    /// The hand-over that another part of this member asks for.
    pub(crate) request: Option<StepDown>,
    /// Time since the last attempt for each cause began.
    pub(crate) attempts: BTreeMap<Cause, Duration>,
}

/// The members whose volumes are short of space.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shortage {
    /// Whether this member is short.
    pub(crate) is_short: bool,
    /// The voters that are short, including this one.
    pub(crate) voters: BTreeSet<NodeId>,
}

/// A request for a hand-over.
#[derive(Clone, Debug)]
pub(crate) struct StepDown {
    pub(crate) cause: Cause,
    /// The members that may take over; `None` for any voter.
    pub(crate) to: Option<BTreeSet<NodeId>>,
}

/// The reason for a hand-over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// A change of the members, a preferred zone, or an operator.
    Membership,
    DamagedState,
    MissingKey,
    SickDisk,
    Quarantine,
    Unreachable,
    Stalled,
    ShortOfSpace,
}

impl Cause {
    /// Returns the least time between the beginnings of two attempts.
    fn pause(self) -> Duration {
        match self {
            // Their requests come at the pace of a plan or a scrub.
            Self::Membership | Self::DamagedState => Duration::ZERO,
            Self::MissingKey => limits::MISSING_KEY_INTERVAL,
            Self::SickDisk | Self::Quarantine => limits::HANDOVER_TIMEOUT,
            Self::Unreachable => REACH_PAUSE,
            Self::Stalled => STALL_PAUSE,
            Self::ShortOfSpace => limits::SHORTAGE_PAUSE,
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Membership => "the membership plan or a person has chosen another leader",
            Self::DamagedState => "the state of this leader is damaged",
            Self::MissingKey => "this leader has no key for the backups",
            Self::SickDisk => "the disk of this leader is sick",
            Self::Quarantine => "this leader is in quarantine",
            Self::Unreachable => {
                "a majority of the members cannot reach this leader, or only with small packets (a wrong MTU?)"
            }
            Self::Stalled => {
                "this leader hears its peers, but commits nothing; its entries may not arrive (a wrong MTU?)"
            }
            Self::ShortOfSpace => "the volume of this leader is short of space",
        })
    }
}

/// What a member does. An empty field means that nothing speaks against the usual course.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    /// Why the pod is not ready, even if Kubernetes waits for it.
    pub(crate) unready: Vec<Reason>,
    /// Why the member does not serve.
    pub(crate) not_serving: Vec<Reason>,
    /// The faults because of which clients must use other members.
    pub(crate) dismisses: Faults,
    pub(crate) hands_over: Option<HandOver>,
}

/// A reason against readiness or serving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reason {
    /// Name of the clause in the probes. Stable, because programs read it.
    pub(crate) clause: &'static str,
    pub(crate) detail: String,
}

/// A hand-over that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HandOver {
    pub(crate) cause: Cause,
    /// The voters to ask first. Never empty.
    pub(crate) to: BTreeSet<NodeId>,
}

const FULL_VOLUME: &str =
    "the volume is full or has no inodes, and no reserve is left; make room on it, or enlarge it";
const NO_QUORUM: &str = "the leader that this member hears has no majority";

/// Returns the verdict on a member.
pub(crate) fn judge(observed: &Observed) -> Verdict {
    let sick_disk = observed.sick_disk.as_ref().filter(|disk| disk.fails_calls || !observed.serves_when_slow);
    let faults = [
        ("disk_sound", sick_disk.map(|disk| disk.text.clone())),
        ("volume_has_room", observed.waits_for_space.then(|| FULL_VOLUME.into())),
        ("store_agrees", observed.quarantine.clone()),
        ("leader_linked", observed.partition.map(|partition| partition.to_string())),
    ];
    let unready: Vec<_> =
        faults.into_iter().filter_map(|(clause, detail)| Some(Reason { clause, detail: detail? })).collect();
    // Without a leader a pod may have to be ready, so that `OrderedReady` creates the next one.
    let leaderless = match observed.leader {
        KnownLeader::None => Some(Reason { clause: "leader known", detail: "no leader is known".into() }),
        KnownLeader::WithoutQuorum => Some(Reason { clause: "leader_has_quorum", detail: NO_QUORUM.into() }),
        KnownLeader::WithQuorum => None,
    };
    Verdict {
        not_serving: leaderless.into_iter().chain(unready.clone()).collect(),
        unready,
        dismisses: Faults {
            has_sick_disk: sick_disk.is_some(),
            is_quarantined: observed.quarantine.is_some(),
            partition: observed.partition,
        },
        hands_over: observed.leadership.as_ref().and_then(|leadership| hand_over(observed, leadership)),
    }
}

/// Returns the first hand-over that has a successor, and whose pause is over. A request comes first, because its caller waits.
fn hand_over(observed: &Observed, leadership: &LeaderState) -> Option<HandOver> {
    let LeaderState { voters, complaining, request, attempts, .. } = leadership;
    let is_unreachable = !complaining.is_empty() && is_majority(voters, |id| complaining.contains(&id));
    let causes = [
        request.as_ref().map(|request| (request.cause, request.to.as_ref())),
        observed.sick_disk.is_some().then_some((Cause::SickDisk, None)),
        observed.quarantine.is_some().then_some((Cause::Quarantine, None)),
        is_unreachable.then_some((Cause::Unreachable, Some(complaining))),
        leadership.is_stalled.then_some((Cause::Stalled, None)),
        leadership.shortage.is_short.then_some((Cause::ShortOfSpace, None)),
    ];
    causes
        .into_iter()
        .flatten()
        .filter(|(cause, _)| attempts.get(cause).is_none_or(|since| *since >= cause.pause()))
        .map(|(cause, wanted)| HandOver { cause, to: successors(leadership, cause, wanted) })
        .find(|hand_over| !hand_over.to.is_empty())
}

/// Returns the voters that may take over. One that is short of space would hand over again, so it is the last resort of a
/// leader that must go.
pub(crate) fn successors(
    leadership: &LeaderState,
    cause: Cause,
    wanted: Option<&BTreeSet<NodeId>>,
) -> BTreeSet<NodeId> {
    let all = wanted.map_or_else(|| leadership.eligible.clone(), |wanted| wanted & &leadership.eligible);
    let with_room = &all - &leadership.shortage.voters;
    let is_one_ready = !with_room.is_disjoint(&leadership.caught_up);
    match cause {
        _ if is_one_ready => with_room,
        Cause::MissingKey | Cause::ShortOfSpace => BTreeSet::new(),
        Cause::Membership
        | Cause::DamagedState
        | Cause::SickDisk
        | Cause::Quarantine
        | Cause::Unreachable
        | Cause::Stalled => all,
    }
}

#[cfg(test)]
#[path = "fitness_tests.rs"]
mod tests;
