//! A model of Raft, in which `rule` answers one read in every reachable state.
//!
//! Every entry counts as a write, which is acknowledged when a leader commits it. A witness tells the term that it had when
//! the read began, which is the lowest that it can tell. Any leader answers at any later time, from any earlier metrics.

#![allow(clippy::indexing_slicing)]

use std::collections::BTreeSet;

use stateright::{Checker as _, Model, Property};

use super::rule::{self, Witness};
use crate::identity::NodeId;
use crate::raft::peers::majority::is_majority;
use crate::storage::LogId;

/// A condition of the rule that is left out.
#[derive(Clone, Copy, PartialEq)]
enum Bug {
    /// A witness tells its term from before the read, as if the read shared an earlier confirmation.
    EarlyWitness,
    IgnoreTerm,
    /// Any one witness is enough: a spare, or one of five voters.
    AnyWitness,
    /// During a change, only the new voters count.
    HalfOfJoint,
    /// A new leader answers before it has committed an entry.
    NoOwnEntry,
    /// The commit index is that of old metrics, or was read before the request came.
    OldCommit,
    OldVoters,
    /// A restarted leader trusts the vote in its log.
    LeadsAfterRestart,
}

#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
struct Entry {
    term: u64,
    /// Place of the membership that holds from here on, in [`Raft::memberships`].
    membership: usize,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq)]
struct Member {
    term: u64,
    log: Vec<Entry>,
    /// The term that this process has led, as its metrics may still show.
    led: Option<u64>,
    /// Number of entries that it has committed as a leader, and that each peer has acknowledged to it.
    committed: usize,
    matched: [usize; 5],
}

impl Member {
    fn leads(&self) -> bool {
        self.led == Some(self.term)
    }

    fn id(&self, entries: usize) -> LogId {
        LogId { term: self.log[entries - 1].term, index: entries as u64 }
    }

    fn last(&self) -> LogId {
        self.id(self.log.len())
    }

    fn membership(&self) -> usize {
        self.log[self.log.len() - 1].membership
    }

    fn forget_leading(&mut self) {
        (self.led, self.committed, self.matched) = (None, 1, [0; 5]);
    }
}

#[derive(Clone, Debug, Hash, PartialEq, Eq)]
struct State {
    members: Vec<Member>,
    /// The leader of each term.
    leaders: Vec<usize>,
    acknowledged: usize,
    /// The terms, and the number of acknowledged entries, when the read began.
    read: Option<(Vec<u64>, usize)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    /// The second field has a bit for each member that grants its vote.
    Elect(usize, u8),
    Append(usize),
    Replicate(usize, usize),
    Commit(usize),
    Restart(usize),
    BeginRead,
}

struct Raft {
    members: usize,
    /// The sets of voters of one membership after the other.
    memberships: Vec<Vec<BTreeSet<NodeId>>>,
    terms: usize,
    /// Length of a log up to which a leader appends.
    entries: usize,
    restarts: bool,
    bug: Option<Bug>,
}

fn node(member: usize) -> NodeId {
    NodeId(member as u64)
}

impl Raft {
    fn new(members: usize, memberships: &[&[&[usize]]], terms: usize, entries: usize) -> Self {
        let sets =
            |sets: &&[&[usize]]| sets.iter().map(|set| set.iter().copied().map(node).collect()).collect();
        let memberships = memberships.iter().map(sets).collect();
        Self { members, memberships, terms, entries, restarts: false, bug: None }
    }

    fn is_majority(&self, of: &Member, has: impl Fn(usize) -> bool) -> bool {
        is_majority(&self.memberships[of.membership()], |id| has(id.0 as usize))
    }

    /// Returns the smallest sets of members that would elect a candidate.
    fn electors(&self, state: &State, candidate: usize) -> impl Iterator<Item = u8> {
        let order = |member: usize| (state.members[member].last().term, state.members[member].log.len());
        let wins = move |set: u8| {
            let grants = |member: usize| set & (1 << member) != 0 && order(member) <= order(candidate);
            grants(candidate) && self.is_majority(&state.members[candidate], grants)
        };
        let is_smallest =
            move |set: u8| (0..5_u8).all(|bit| set & (1 << bit) == 0 || !wins(set ^ (1 << bit)));
        (0..1 << self.members).filter(move |set| wins(*set) && is_smallest(*set))
    }

    /// Returns the number of entries that a leader may commit.
    fn committable(&self, state: &State, leader: usize) -> Option<usize> {
        let it = &state.members[leader];
        (it.committed + 1..=it.log.len()).rev().find(|count| {
            it.id(*count).term == it.term
                && self.is_majority(it, |peer| peer == leader || it.matched[peer] >= *count)
        })
    }

    /// Returns the lowest index that a member may give to the read.
    fn lowest_answer(&self, state: &State, member: usize, terms: &[u64]) -> Option<u64> {
        let (it, has) = (&state.members[member], |bug| self.bug == Some(bug));
        let has_voted_for_itself = state.leaders[it.term as usize - 1] == member;
        let led = it.led.or((has(Bug::LeadsAfterRestart) && has_voted_for_itself).then_some(it.term))?;
        let told = |term: &u64| match self.bug {
            Some(Bug::EarlyWitness) => term - 1,
            Some(Bug::IgnoreTerm) => 0,
            _ => *term,
        };
        let witnesses: Vec<Witness> = (0..).map(node).zip(terms.iter().map(told)).collect();
        let answer = |committed: usize, length: usize| {
            let id = it.id(committed);
            let id = if has(Bug::NoOwnEntry) { id } else { rule::own_commit(Some(led), Some(id))? };
            let voters = &self.memberships[it.log[length - 1].membership];
            let voters = if has(Bug::HalfOfJoint) { &voters[voters.len() - 1..] } else { &voters[..] };
            let has_any = witnesses.iter().any(|(id, term)| *id != node(member) && *term <= led);
            (rule::confirms(voters, (node(member), led), &witnesses) || has(Bug::AnyWitness) && has_any)
                .then_some(id)
        };
        let metrics = (1..=it.committed)
            .flat_map(|committed| (committed..=it.log.len()).map(move |at| (committed, at)));
        let answers = metrics.filter_map(|(committed, length)| {
            if rule::is_current(it.id(committed), Some(it.last()), it.term) {
                return answer(committed, length);
            }
            let committed = if has(Bug::OldCommit) { committed } else { it.committed };
            let length = if has(Bug::OldVoters) { length } else { it.log.len() };
            answer(committed, length).filter(|_| led == it.term)
        });
        answers.map(|id| id.index).min()
    }

    /// Returns the lowest index that the read may get, and the one that it needs.
    fn outcome(&self, state: &State) -> Option<(u64, u64)> {
        let (terms, needed) = state.read.as_ref()?;
        let lowest = (0..self.members).filter_map(|member| self.lowest_answer(state, member, terms)).min()?;
        Some((lowest, *needed as u64))
    }
}

impl Model for Raft {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let log = vec![Entry { term: 1, membership: 0 }];
        let mut members =
            vec![Member { term: 1, log, led: None, committed: 1, matched: [0; 5] }; self.members];
        members[0].led = Some(1);
        vec![State { members, leaders: vec![0], acknowledged: 1, read: None }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        // Every index covers the first entry.
        steps.extend((state.read.is_none() && state.acknowledged > 1).then_some(Step::BeginRead));
        for (member, it) in state.members.iter().enumerate() {
            if !it.leads() {
                if state.leaders.len() < self.terms {
                    steps.extend(self.electors(state, member).map(|set| Step::Elect(member, set)));
                }
                continue;
            }
            // openraft changes the membership only when the last change and an entry of its own term are committed.
            let is_due = it.committed == it.log.len() && it.log.len() < self.entries;
            steps.extend(is_due.then_some(Step::Append(member)));
            steps.extend(self.committable(state, member).map(|_| Step::Commit(member)));
            steps.extend(self.restarts.then_some(Step::Restart(member)));
            let takes =
                |peer: &usize| state.members[*peer].term <= it.term && state.members[*peer].log != it.log;
            steps.extend((0..self.members).filter(takes).map(|peer| Step::Replicate(member, peer)));
        }
    }

    fn next_state(&self, before: &State, step: Step) -> Option<State> {
        let mut state = before.clone();
        match step {
            Step::Elect(member, voters) => {
                state.leaders.push(member);
                let term = state.leaders.len() as u64;
                for voter in (0..self.members).filter(|voter| voters & (1 << voter) != 0) {
                    state.members[voter].term = term;
                }
                let it = &mut state.members[member];
                it.forget_leading();
                it.led = Some(term);
                it.log.push(Entry { term, membership: it.membership() });
            }
            Step::Append(member) => {
                let it = &mut state.members[member];
                let membership = (it.membership() + 1).min(self.memberships.len() - 1);
                it.log.push(Entry { term: it.term, membership });
            }
            Step::Replicate(member, peer) => {
                let (leader, it) = (&before.members[member], &mut state.members[peer]);
                (it.term, it.log) = (leader.term, leader.log.clone());
                it.forget_leading();
                state.members[member].matched[peer] = leader.log.len();
            }
            Step::Commit(member) => {
                state.members[member].committed = self.committable(before, member)?;
                state.acknowledged = state.acknowledged.max(state.members[member].committed);
            }
            Step::Restart(member) => state.members[member].forget_leading(),
            Step::BeginRead => {
                state.read =
                    Some((state.members.iter().map(|member| member.term).collect(), state.acknowledged));
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no stale read", |raft: &Self, state| {
                raft.outcome(state).is_none_or(|(index, needed)| index >= needed)
            }),
            Property::sometimes("an answer", |raft: &Self, state| raft.outcome(state).is_some()),
        ]
    }
}

/// Checks that the rule gives no stale read in a cluster, and that each of the bugs does.
fn check(cluster: impl Fn() -> Raft, bugs: &[Bug]) {
    cluster().checker().spawn_dfs().join().assert_properties();
    for bug in bugs {
        Raft { bug: Some(*bug), ..cluster() }
            .checker()
            .spawn_dfs()
            .join()
            .assert_any_discovery("no stale read");
    }
}

#[test]
fn three_voters_with_restarts_and_two_changes_of_leader() {
    let bugs = [Bug::EarlyWitness, Bug::IgnoreTerm, Bug::NoOwnEntry, Bug::OldCommit, Bug::LeadsAfterRestart];
    check(|| Raft { restarts: true, ..Raft::new(3, &[&[&[0, 1, 2]]], 3, 3) }, &bugs);
}

#[test]
fn five_voters() {
    check(|| Raft::new(5, &[&[&[0, 1, 2, 3, 4]]], 2, 2), &[Bug::AnyWitness]);
}

#[test]
fn a_spare_takes_the_vote_of_a_follower() {
    let memberships: &[&[&[usize]]] = &[&[&[0, 1, 2]], &[&[0, 1, 2], &[0, 1, 3]], &[&[0, 1, 3]]];
    check(|| Raft::new(4, memberships, 2, 3), &[Bug::AnyWitness, Bug::HalfOfJoint, Bug::OldVoters]);
}

#[test]
fn a_spare_takes_the_vote_of_the_leader() {
    let memberships: &[&[&[usize]]] = &[&[&[0, 1, 2]], &[&[0, 1, 2], &[1, 2, 3]], &[&[1, 2, 3]]];
    check(|| Raft::new(4, memberships, 2, 3), &[Bug::OldVoters]);
}
