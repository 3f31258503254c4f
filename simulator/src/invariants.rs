//! Invariants that must hold inside the members at every moment. Pure.
//!
//! * At most one member leads in a term, and its log holds every entry that was committed before (leader
//!   completeness, checked by the last entries; log matching implies the rest).
//! * An entry with the same term and index is equal on all members (log matching).
//! * Members apply the same entries in order, each once, and then have equal states (state machine safety).
//! * An applied entry is on the disk of the member that applies it, and on a majority of the disks.
//! * A log is purged only up to a snapshot on disk.
//! * A disk that is opened again holds what it acknowledged: the vote, and the log up to the last durable
//!   entry.
//! * A disk is lost only if the simulation damaged or replaced it.
//! * When a change of the voters begins, a majority of the new voters is alive.
//! * No member keeps serving while a majority of three or five voters is down.
//! * Nothing exceeds its limit.

use std::collections::{BTreeMap, BTreeSet};

use super::ground::Ground;
use crate::env::observer::{EntryId, Seen, VoteSeen};
use crate::identity::NodeId;

/// Time after which a leader may still take a silent member for alive, in milliseconds.
pub const THERE_MILLIS: u64 = 4_000;

/// Time for which a member may serve without a quorum, in milliseconds: the leader's timeout, a step of an election and the
/// follower's timeout, each with the longest slack.
pub const UNAWARE_MILLIS: u64 = 15_000;

/// What the members reported so far.
#[derive(Debug, Default)]
pub struct Invariants {
    /// Number of voters; 0 if it is unknown.
    voters: usize,
    /// Ordinals that have been outside the desired range.
    dismissed: BTreeSet<u16>,
    leaders: BTreeMap<u64, u64>,
    /// Digest of each entry, by term and index.
    logged: BTreeMap<EntryId, u64>,
    /// Applied entry and its digest, by index.
    applied: BTreeMap<u64, (EntryId, u64)>,
    /// Digest of the state after each entry, by index.
    states: BTreeMap<u64, u64>,
    /// Last index that each member has applied since its start.
    positions: BTreeMap<u64, u64>,
    disks: BTreeMap<u64, Acknowledged>,
    /// Ordinals whose disk was damaged or replaced, with the newest node id before that.
    tampered: BTreeMap<u16, u64>,
    /// Ordinals that have applied an entry, and so are members.
    members: BTreeSet<u16>,
    /// Last index in the snapshots on each member's disk.
    kept: BTreeMap<u64, u64>,
    /// Index up to which each ordinal has cut its log.
    cuts: BTreeMap<u16, u64>,
    /// Time of the last sign of life of each member, in milliseconds, to within the probe interval.
    there: BTreeMap<u64, u64>,
    /// What slow ground adds to [`THERE_MILLIS`].
    slack: u64,
    /// Time of the last sign of life of any member.
    now: u64,
    /// Ordinal of the member whose state is corrupted on purpose.
    spoiled: Option<u16>,
    /// Time for which each ordinal has served since the majority went down, in milliseconds.
    unaware: BTreeMap<u16, u64>,
    /// Number of installed snapshots.
    installed: u64,
    /// Number of changes of the voters that have begun.
    voter_changes: u64,
    wrong: Vec<String>,
}

/// What a disk has acknowledged.
#[derive(Clone, Copy, Debug, Default)]
struct Acknowledged {
    vote: VoteSeen,
    last: EntryId,
    /// Last entry that remains after a truncation that is not finished.
    truncating: Option<EntryId>,
}

impl Invariants {
    /// Returns the invariants for a cluster with this number of voters.
    pub fn of(voters: u16) -> Self {
        Self { voters: usize::from(voters), ..Self::default() }
    }

    /// Returns these invariants for a cluster on `ground`.
    pub(super) fn on(self, ground: &Ground) -> Self {
        Self { slack: ground.stretch(THERE_MILLIS) - THERE_MILLIS, ..self }
    }

    /// Returns the ordinal of the leader in the newest term that has one.
    pub fn leader(&self) -> Option<u16> {
        self.leaders.values().next_back().map(|leader| NodeId(*leader).ordinal())
    }

    /// Notes that a process starts. Its state begins at whatever its disk holds.
    pub fn started(&mut self, ordinal: u16) {
        self.positions.retain(|node, _| NodeId(*node).ordinal() != ordinal);
    }

    /// Notes that the process of a member runs at this time.
    pub fn runs(&mut self, node: NodeId, millis: u64) {
        self.now = self.now.max(millis);
        self.there.insert(node.0, millis);
    }

    /// Checks a probe of a pod. `served` is the time since its last probe if it serves, and else 0. A sum of these leaves
    /// out the time for which the process was suspended. `running` has the ordinals whose processes run.
    pub fn probed(&mut self, ordinal: u16, served: u64, running: &BTreeSet<u16>) {
        // The member of a replaced disk may have been removed, which makes the majority smaller.
        let excused = self.tampered.keys().chain(&self.dismissed);
        let there = running.iter().chain(excused).collect::<BTreeSet<_>>().len();
        if !matches!(self.voters, 3 | 5) || 2 * there > self.voters {
            return self.unaware.clear();
        }
        let time = self.unaware.entry(ordinal).or_default();
        *time += served;
        if *time > UNAWARE_MILLIS {
            self.complain(format!(
                "QUORUM: pod {ordinal} keeps serving, and only {there} of {} voters run",
                self.voters
            ));
        }
    }

    /// Starts a new history after a majority of the disks was lost. Terms continue.
    pub fn recovers(&mut self) {
        self.voters = 0;
        self.logged.clear();
        self.applied.clear();
        self.states.clear();
        self.positions.clear();
        self.there.clear();
    }

    /// Starts a new history, including its terms, after all disks were restored from older copies.
    pub fn begins_anew(&mut self) {
        self.recovers();
        self.leaders.clear();
    }

    /// Notes that a pod is outside the desired range. Its member may be removed, and its disk is lost then.
    pub fn dismiss(&mut self, ordinal: u16) {
        self.dismissed.insert(ordinal);
    }

    /// Notes that a disk was damaged or replaced. It may lack what it acknowledged.
    pub fn tamper(&mut self, ordinal: u16) {
        let newest = self.disks.keys().copied().filter(|node| NodeId(*node).ordinal() == ordinal).max();
        self.tampered.insert(ordinal, newest.unwrap_or_default());
    }

    /// From now on, only this member may have a different state.
    pub fn spoil(&mut self, ordinal: Option<u16>) {
        self.spoiled = ordinal;
    }

    /// Returns whether a node id was admitted after the ordinal's disk was damaged or replaced.
    pub fn is_successor(&self, node: NodeId) -> bool {
        self.tampered
            .get(&node.ordinal())
            .is_some_and(|before| node.0 > (*before).max(NodeId::new(node.ordinal(), 1).0))
    }

    /// Returns whether a disk was damaged or replaced.
    pub fn is_tampered(&self, ordinal: u16) -> bool {
        self.tampered.contains_key(&ordinal)
    }

    /// Returns whether a pod was ever a member of a cluster that had a leader.
    pub fn has_applied(&self, ordinal: u16) -> bool {
        self.members.contains(&ordinal)
    }

    /// Returns the index of the newest entry that any member has applied.
    pub(super) fn newest_applied(&self) -> u64 {
        self.applied.keys().next_back().copied().unwrap_or_default()
    }

    /// Returns the number of changes of the voters that have begun.
    pub(super) fn voter_changes(&self) -> u64 {
        self.voter_changes
    }

    /// Returns whether a pod has cut an entry off its log.
    pub(super) fn has_cut(&self, ordinal: u16, index: u64) -> bool {
        self.cuts.get(&ordinal).is_some_and(|cut| *cut >= index)
    }

    /// Returns whether the pod `source` has applied all entries that the pod `ordinal` has cut off its log.
    pub(super) fn has_applied_cut(&self, source: u16, ordinal: u16) -> bool {
        let cut = self.cuts.get(&ordinal).copied().unwrap_or_default();
        self.positions.iter().any(|(node, applied)| NodeId(*node).ordinal() == source && *applied >= cut)
    }

    /// Returns the number of terms with a leader, and of installed snapshots.
    pub fn counts(&self) -> [(&'static str, u64); 2] {
        [("terms with a leader", self.leaders.len() as u64), ("snapshots installed", self.installed)]
    }

    /// Checks a report of a member. Returns true if the trace should show it.
    pub fn take(&mut self, seen: Seen) -> bool {
        if let Seen::Opened { node, .. } | Seen::Logged { node, .. } | Seen::Applied { node, .. } = seen {
            self.there.insert(node, self.now);
        }
        match seen {
            Seen::Leads { node, term, leader, last } => return self.leads(node, term, leader, last),
            Seen::Logged { node, id, digest } => {
                let known = *self.logged.entry(id).or_insert(digest);
                if known != digest {
                    self.complain(format!(
                        "log matching: entry {id:?} of {} differs from that of another member",
                        NodeId(node)
                    ));
                }
                return false;
            }
            Seen::Durable { node, id } => {
                let disk = self.disks.entry(node).or_default();
                // What is being truncated may be gone at the next start.
                disk.last = disk.last.max(disk.truncating.map_or(id, |left| left.min(id)));
                return false;
            }
            Seen::Truncated { node, id, done } => {
                let disk = self.disks.entry(node).or_default();
                disk.last = disk.last.min(id);
                disk.truncating = (!done).then_some(id);
            }
            Seen::Voted { node, vote } => self.disks.entry(node).or_default().vote = vote,
            Seen::Opened { node, vote, last } => self.opened(node, vote, last),
            Seen::Installed { node, id } => {
                self.installed += 1;
                self.positions.insert(node, id.1);
                self.keep(node, id.1);
                let disk = self.disks.entry(node).or_default();
                disk.last = disk.last.max(id);
            }
            Seen::Kept { node, index } => self.keep(node, index),
            Seen::Cut { node, index } => self.cut(node, index),
            Seen::Applied { node, id, digest } => self.applied(node, id, digest),
            Seen::State { node, .. } if self.spoiled == Some(NodeId(node).ordinal()) => return false,
            Seen::State { node, index, digest } => {
                if *self.states.entry(index).or_insert(digest) != digest {
                    self.complain(format!(
                        "the state of {} after entry {index} is not that of another member",
                        NodeId(node)
                    ));
                }
                return false;
            }
            Seen::Votes { node, voters } => self.votes(node, &voters),
            Seen::Holds { what, held, limit } => {
                if held > limit {
                    self.complain(format!("LIMIT: {held} {what}, and there may be {limit}"));
                }
                return false;
            }
            // The ledger of leases and the book of upkeep check these.
            Seen::LeaseEnded { .. } | Seen::Stored { .. } | Seen::Compacts { .. } => return false,
            Seen::Lost { node } => {
                let ordinal = NodeId(node).ordinal();
                if !self.is_tampered(ordinal) && !self.dismissed.contains(&ordinal) {
                    self.complain(format!(
                        "the disk of {} is lost, although it was not damaged or replaced",
                        NodeId(node)
                    ));
                }
            }
        }
        true
    }

    fn leads(&mut self, node: u64, term: u64, leader: u64, last: EntryId) -> bool {
        let first = !self.leaders.contains_key(&term);
        let known = *self.leaders.entry(term).or_insert(leader);
        if known != leader {
            self.complain(format!("two leaders in term {term}: {} and {}", NodeId(known), NodeId(leader)));
        }
        let committed = self.applied.values().map(|(id, _)| *id).filter(|id| id.0 < term).max();
        if node == leader
            && let Some(committed) = committed
            && last < committed
        {
            self.complain(format!(
                "{} leads term {term} with a log that ends at {last:?}, and entry {committed:?} was committed",
                NodeId(leader)
            ));
        }
        first
    }

    fn opened(&mut self, node: u64, vote: VoteSeen, last: EntryId) {
        let known =
            self.disks.insert(node, Acknowledged { vote, last, truncating: None }).unwrap_or_default();
        if self.is_tampered(NodeId(node).ordinal()) {
            return;
        }
        let order = |vote: VoteSeen| (vote.0, vote.2);
        // A candidate may still follow another leader of its term.
        let led = vote.2 && !known.vote.2;
        let other = vote.0 == known.vote.0 && vote.1 != known.vote.1 && !led;
        if order(vote) < order(known.vote) || other {
            self.complain(format!(
                "{} has forgotten a vote: {:?} was acknowledged, {vote:?} is on the disk",
                NodeId(node),
                known.vote
            ));
        }
        if last < known.last {
            self.complain(format!(
                "{} has forgotten entries: up to {:?} was acknowledged, {last:?} is the last on the disk",
                NodeId(node),
                known.last
            ));
        }
    }

    fn keep(&mut self, node: u64, index: u64) {
        let kept = self.kept.entry(node).or_default();
        *kept = index.max(*kept);
    }

    fn cut(&mut self, node: u64, index: u64) {
        self.cuts.insert(NodeId(node).ordinal(), index);
        let kept = self.kept.get(&node).copied().unwrap_or_default();
        if index > kept && !self.is_tampered(NodeId(node).ordinal()) {
            self.complain(format!(
                "{} cuts its log up to {index}, and its snapshots on disk reach up to {kept}",
                NodeId(node)
            ));
        }
    }

    /// Checks that a member's own disk has an entry that it applies, and that a majority of the disks has a
    /// committed one.
    fn is_on_disks(&mut self, node: u64, id: EntryId) {
        let has = |node: u64| self.disks.get(&node).is_some_and(|disk| disk.last >= id);
        let own = has(node);
        let first = !self.applied.contains_key(&id.1);
        let on = self.disks.keys().filter(|node| has(**node) || self.is_tampered(NodeId(**node).ordinal()));
        let count = on.count();
        if !own {
            self.complain(format!("{} applied {id:?}, and its own disk does not have it", NodeId(node)));
        }
        if first && self.voters > 0 && count * 2 <= self.voters {
            self.complain(format!(
                "{} applied {id:?}, and only {count} disks of {} have it",
                NodeId(node),
                self.voters
            ));
        }
    }

    fn applied(&mut self, node: u64, id: EntryId, digest: u64) {
        self.members.insert(NodeId(node).ordinal());
        self.is_on_disks(node, id);
        let known = *self.applied.entry(id.1).or_insert((id, digest));
        if known != (id, digest) {
            self.complain(format!(
                "{} applied {id:?} with digest {digest:x}; another applied {:?} with {:x}",
                NodeId(node),
                known.0,
                known.1
            ));
        }
        if let Some(last) = self.positions.insert(node, id.1)
            && id.1 != last + 1
        {
            self.complain(format!("{} applied entry {} after entry {last}", NodeId(node), id.1));
        }
    }

    fn votes(&mut self, node: u64, voters: &[u64]) {
        self.voter_changes += 1;
        // A member that reports is alive, even if it was paused until now.
        self.there.insert(node, self.now);
        let is_there = |voter: &&u64| {
            self.there.get(voter).is_some_and(|seen| seen + THERE_MILLIS + self.slack >= self.now)
        };
        let there = voters.iter().filter(is_there).count();
        if there * 2 <= voters.len() {
            let voters: Vec<String> = voters.iter().map(|voter| NodeId(*voter).to_string()).collect();
            self.complain(format!(
                "{} lets {} vote, and only {there} of them are there",
                NodeId(node),
                voters.join(", ")
            ));
        }
    }

    fn complain(&mut self, text: String) {
        self.wrong.push(text);
    }

    /// Returns the violations.
    pub fn wrong(&self) -> &[String] {
        &self.wrong
    }
}
