//! A coarse model of the votes among up to seven pods, in zones, with lasting deaths. The leader's `next_step` is real.
//!
//! Consensus is only its quorums: a step of a change needs a living majority of each set of voters, and any living voter
//! of such a majority may lead. Logs and starts are left to the other model. A timeout may expire at any moment.

use std::collections::BTreeSet;

use setstone::internal::membership::{Change, Desired, Leading};
use setstone::internal::membership::{Observed, next_step};
use setstone_mvcc::cluster::Admission;
use setstone_types::identity::{NodeId, OrdinalRange};
use stateright::{Checker, HasDiscoveries, Model, Property};

use super::rules::locations;

const SURVIVES: &str = "a majority of the voters lives";
const FIT: &str = "an exchange swaps one voter, and has a living majority";
const BOUNDED: &str = "the number of exchanges is bounded";
const SPREAD: &str = "at rest, no living spare would help";
const ENDS: &str = "all planned deaths happen";

/// Pods, as a bit for each ordinal.
type Pods = u8;

fn each(pods: Pods) -> impl Iterator<Item = u16> {
    (0..8).filter(move |ordinal| pods >> ordinal & 1 == 1)
}

fn ids(pods: Pods) -> BTreeSet<NodeId> {
    each(pods).map(|ordinal| NodeId::new(ordinal, 1)).collect()
}

fn pods(ids: &BTreeSet<NodeId>) -> Pods {
    ids.iter().map(|id| 1_u8 << id.ordinal()).sum()
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    zones: &'static str,
    /// One set of voters, or two during a joint change.
    configs: Vec<Pods>,
    leader: Option<u16>,
    alive: Pods,
    steady: Pods,
    silent: Pods,
    /// Number of pods that have died, and that have returned.
    deaths: u32,
    returns: u32,
    exchanges: u32,
    is_broken: bool,
}

impl World {
    fn all(&self) -> Pods {
        Pods::MAX >> (8 - self.zones.len())
    }

    fn has_majority(&self, voters: Pods) -> bool {
        2 * (voters & self.alive).count_ones() > voters.count_ones()
    }

    fn has_quorum(&self) -> bool {
        self.configs.iter().all(|voters| self.has_majority(*voters))
    }

    fn zone(&self, name: char) -> Pods {
        self.zones.match_indices(name).map(|(ordinal, _)| 1_u8 << ordinal).sum()
    }

    fn largest_share(&self, voters: Pods) -> Option<u32> {
        self.zones.chars().map(|name| (self.zone(name) & voters).count_ones()).max()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Act {
    Die(Pods),
    Return(u16),
    Elect(u16),
    BecomeSteady(u16),
    BecomeSilent(u16),
    Step,
}

#[derive(Clone, Default)]
struct Votes {
    /// The zones of the pods in each initial world. The lowest ordinals vote.
    layouts: Vec<&'static str>,
    voters: usize,
    deaths: u32,
    returns: u32,
    /// The first to die are the pods of one zone.
    loses_zone: bool,
    /// Pods die at any moment, and not only when the leader has nothing left to do.
    is_hasty: bool,
    /// The mistake: the leader takes every member for fit.
    trusts_all: bool,
}

impl Votes {
    fn step(&self, world: &World) -> Option<Change> {
        let leader = world.leader.filter(|_| world.has_quorum())?;
        let (fit, steady) =
            if self.trusts_all { (world.all(), world.all()) } else { (world.alive, world.steady) };
        let members = ids(world.all());
        let view = Leading {
            id: NodeId::new(leader, 1),
            configs: world.configs.iter().copied().map(ids).collect(),
            committed: true,
            answering: ids(fit),
            caught_up: ids(fit),
            admissions: members
                .iter()
                .map(|id| (id.ordinal(), Admission { id: *id, ..Admission::default() }))
                .collect(),
            desired: Desired::Known(OrdinalRange { start: 0, size: members.len() as u16 }),
            members,
            max_voters: self.voters,
            ..Leading::default()
        };
        let (silent, locations) = (ids(world.silent), locations(world.zones));
        let observed = Observed { silent, steady: ids(steady), locations, ..Observed::default() };
        next_step(&view, &observed).map(|(change, _)| change)
    }

    fn is_at_rest(&self, world: &World) -> bool {
        let has_waited = world.steady | world.silent == world.all();
        has_waited && world.leader.is_some() && world.has_quorum() && self.step(world).is_none()
    }

    /// The first spreading may exchange each spare once. A death or a return moves at most two votes.
    fn is_bounded(&self, world: &World) -> bool {
        world.exchanges <= (world.zones.len() - self.voters) as u32 + 2 * (world.deaths + world.returns)
    }

    /// Returns whether a living spare could replace a dead voter, or lessen the largest share of a zone.
    fn could_be_better(world: &World) -> bool {
        let voters = world.configs[0];
        let spreads =
            |next| !world.zones.contains('?') && world.largest_share(next) < world.largest_share(voters);
        each(world.alive & !voters).any(|spare| {
            voters & !world.alive != 0
                || each(voters).any(|voter| spreads(voters ^ (1 << voter) ^ (1 << spare)))
        })
    }
}

impl Model for Votes {
    type State = World;
    type Action = Act;

    fn init_states(&self) -> Vec<World> {
        let world = |zones: &&'static str| {
            let world =
                World { zones, configs: vec![(1 << self.voters) - 1], leader: Some(0), ..World::default() };
            World { alive: world.all(), steady: world.all(), ..world }
        };
        self.layouts.iter().map(world).collect()
    }

    fn actions(&self, world: &World, acts: &mut Vec<Act>) {
        if world.is_broken || !self.is_bounded(world) {
            return;
        }
        let dead = world.all() & !world.alive;
        if world.deaths < self.deaths && (self.is_hasty || self.is_at_rest(world)) {
            if self.loses_zone && world.deaths == 0 {
                acts.extend(world.zones.chars().map(|name| Act::Die(world.zone(name))));
            } else {
                acts.extend(each(world.alive).map(|pod| Act::Die(1 << pod)));
            }
        }
        acts.extend(each(dead).filter(|_| world.returns < self.returns).map(Act::Return));
        if world.leader.is_none() && world.has_quorum() {
            acts.extend(world.configs.iter().flat_map(|voters| each(voters & world.alive)).map(Act::Elect));
        }
        acts.extend(each(world.alive & !world.steady).map(Act::BecomeSteady));
        acts.extend(each(dead & !world.silent).map(Act::BecomeSilent));
        acts.push(Act::Step);
    }

    fn next_state(&self, before: &World, act: Act) -> Option<World> {
        let mut world = before.clone();
        match act {
            Act::Die(dead) => {
                world.deaths += dead.count_ones();
                (world.alive, world.steady) = (world.alive & !dead, world.steady & !dead);
                world.leader.take_if(|leader| dead >> *leader & 1 == 1);
            }
            Act::Return(pod) => {
                world.returns += 1;
                (world.alive, world.silent) = (world.alive | (1 << pod), world.silent & !(1 << pod));
            }
            Act::Elect(pod) => world.leader = Some(pod),
            Act::BecomeSteady(pod) => world.steady |= 1 << pod,
            Act::BecomeSilent(pod) => world.silent |= 1 << pod,
            Act::Step => match (self.step(before)?, &before.configs[..]) {
                (Change::Demote(next), [voters]) => {
                    let next = pods(&next);
                    let swaps_one =
                        next.count_ones() == voters.count_ones() && (next ^ voters).count_ones() == 2;
                    world.is_broken = !swaps_one || !world.has_majority(next);
                    world.exchanges += 1;
                    world.configs.push(next);
                }
                (Change::Demote(next), _) => {
                    world.configs = vec![pods(&next)];
                    world.leader.take_if(|leader| !next.contains(&NodeId::new(*leader, 1)));
                }
                (Change::HandOver(to), _) => world.leader = each(pods(&to) & world.alive).last(),
                (other, _) => panic!("no member joins or leaves here: {other:?}"),
            },
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SURVIVES, |model: &Self, world: &World| model.is_hasty || world.has_quorum()),
            Property::always(FIT, |_, world: &World| !world.is_broken),
            Property::always(BOUNDED, Self::is_bounded),
            Property::always(SPREAD, |model: &Self, world| {
                !Self::could_be_better(world) || !model.is_at_rest(world)
            }),
            Property::sometimes(ENDS, |model: &Self, world: &World| {
                world.deaths == model.deaths && model.is_at_rest(world)
            }),
        ]
    }
}

fn explore(model: Votes) {
    let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    println!("{} worlds", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn seven_pods_survive_four_deaths() {
    let layouts = vec!["abcabca", "aaabbcc", "aaaaabc", "ab?ab?c", "???????"];
    explore(Votes { layouts, voters: 5, deaths: 4, ..Votes::default() });
}

#[test]
fn six_pods_survive_a_zone_and_then_one_more() {
    explore(Votes {
        layouts: vec!["abcabc", "aabbcc"],
        voters: 5,
        deaths: 3,
        loses_zone: true,
        ..Votes::default()
    });
}

#[test]
fn pods_die_and_return_at_any_moment() {
    let hasty = Votes {
        layouts: vec!["abca", "aabc", "aab?c"],
        voters: 3,
        deaths: 2,
        returns: 1,
        is_hasty: true,
        ..Votes::default()
    };
    explore(hasty.clone());
    let mistaken =
        Votes { trusts_all: true, ..hasty }.checker().finish_when(HasDiscoveries::AnyOf([FIT].into()));
    assert!(
        mistaken.spawn_bfs().join().discovery(FIT).is_some(),
        "an exchange without a fit majority was not found"
    );
}
