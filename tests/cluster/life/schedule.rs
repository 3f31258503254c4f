//! Draws the events of a round, and prefers pairs that no life has had. Pure.
//!
//! | Event | What happens |
//! |---|---|
//! | `Restore` | a wrong delete, and the restore of the whole store |
//! | `Recover`, `TotalLoss` | all disks but one are lost, or all of them |
//! | `Switchover` | the standby is promoted |
//! | `Restart` | a rollout, or all pods are deleted or killed |
//! | `Scale` | to three or five pods, and back |
//! | `Secrets` | new certificates and authorities, and a new password for the clients |
//! | `Upkeep` | etcd's usual maintenance: compact, defragment, disarm, save |
//! | `FullQuota`, `FullVolume` | a client fills the store; a foreign file fills one volume |
//! | `LostDisk`, `LostZone` | one pod gets an empty volume; the pods of a zone are suspended |
//! | `BrokenLink` | a firewall drops the connections of peers into one pod, out of it, or between it and another |
//! | `BucketOutage`, `LinkOutage` | for 5 to 40 seconds, connections are refused, or get no answer |
//! | `SlowBucket` | each connection to the bucket uploads 1 kB/s, which is less than the clients write |

use std::fmt;

use harness::Dice;
use setstone_types::identity::Ordinal;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    Restore,
    Recover,
    Switchover,
    TotalLoss,
    Restart,
    Scale,
    Secrets,
    Upkeep,
    FullQuota,
    FullVolume,
    LostDisk,
    LostZone,
    BucketOutage,
    SlowBucket,
    LinkOutage,
    BrokenLink,
    Encrypt,
    RotateKey,
}

use Event::*;

/// The events that are drawn. The others happen once in a life.
const ALL: [Event; 16] = [
    Restore,
    Recover,
    Switchover,
    TotalLoss,
    Restart,
    Scale,
    Secrets,
    Upkeep,
    FullQuota,
    FullVolume,
    LostDisk,
    LostZone,
    BucketOutage,
    SlowBucket,
    LinkOutage,
    BrokenLink,
];

/// The planned events within one cluster. The restart is last, so that the upkeep's memory does not raise the first
/// samples, against which `growth` measures a trend.
pub const UNNOTICED: [Event; 4] = [Upkeep, Secrets, Scale, Restart];

impl Event {
    /// Returns whether the manual allows it to lose acknowledged writes.
    pub fn may_lose(self) -> bool {
        matches!(self, Restore | Recover | TotalLoss)
    }

    pub fn is_major(self) -> bool {
        self.may_lose() || self == Switchover
    }

    pub fn is_planned(self) -> bool {
        matches!(self, Switchover | Restart | Scale | Secrets | Upkeep | RotateKey)
    }
}

/// How a `Restart` ends the pods. Only a rollout keeps a quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestartBy {
    #[default]
    Rollout,
    Deletion,
    Kill,
}

/// One event, or two at once.
#[derive(Clone, Debug, Default)]
pub struct Round {
    pub events: Vec<Event>,
    /// Whether the events strike the standby, as far as they can.
    pub at_standby: bool,
    /// The pod that keeps its disk, unless the loss is total.
    pub survivor: Ordinal,
    pub restart: RestartBy,
    /// Seed of the events' details.
    pub seed: u64,
}

impl Round {
    pub fn draw(dice: &mut Dice, events: Vec<Event>) -> Self {
        let restart =
            dice.one_of(&[RestartBy::Rollout, RestartBy::Rollout, RestartBy::Deletion, RestartBy::Kill]);
        Self {
            events,
            at_standby: dice.chance(35),
            survivor: dice.below(3) as Ordinal,
            restart,
            seed: dice.roll(),
        }
    }

    /// Returns whether the manual promises that clients see no error.
    pub fn is_unnoticed(&self) -> bool {
        self.events.iter().all(|event| UNNOTICED.contains(event))
            && (self.restart == RestartBy::Rollout || !self.events.contains(&Restart))
    }

    pub fn may_lose(&self) -> bool {
        self.events.iter().any(|event| event.may_lose())
    }

    pub fn has_two_majors(&self) -> bool {
        self.events.iter().filter(|event| event.is_major()).count() > 1
    }
}

/// Returns a name such as `Restore+Scale`.
pub fn name(events: &[Event]) -> String {
    Vec::from_iter(events.iter().map(|event| format!("{event:?}"))).join("+")
}

/// Reads names that are separated by white space.
pub fn parse(text: &str) -> Vec<Vec<Event>> {
    let event = |word| ALL.into_iter().find(|event| name(&[*event]) == word).expect(word);
    text.split_whitespace().map(|round| round.split('+').map(event).collect()).collect()
}

/// Each pair of events, with the number of its rounds that have passed.
pub struct Coverage(Vec<([Event; 2], usize)>);

impl Coverage {
    pub fn of(record: &str) -> Self {
        let rounds = parse(record);
        let pairs = (0..ALL.len()).flat_map(|at| ALL[at + 1..].iter().map(move |other| [ALL[at], *other]));
        let count = |pair: [Event; 2]| {
            rounds.iter().filter(|round| pair.iter().all(|one| round.contains(one))).count()
        };
        Self(pairs.map(|pair| (pair, count(pair))).collect())
    }

    pub fn draw(&self, dice: &mut Dice) -> Vec<Event> {
        if dice.chance(10) {
            return vec![dice.one_of(&ALL)];
        }
        let rank = |(pair, count): &([Event; 2], usize)| (*count, !pair[0].is_major());
        let best = self.0.iter().map(rank).min();
        dice.one_of(&Vec::from_iter(self.0.iter().filter(|one| Some(rank(one)) == best))).0.into()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (title, is_covered) in [("covered", true), ("not covered", false)] {
            let pairs = self.0.iter().filter(|(_, count)| (*count > 0) == is_covered);
            let names = Vec::from_iter(pairs.map(|(pair, _)| name(pair)));
            writeln!(f, "{} pairs are {title}: {}", names.len(), names.join(" "))?;
        }
        Ok(())
    }
}

#[test]
fn major_pairs_come_first_and_none_repeats_before_all_are_covered() {
    let (mut dice, mut record) = (Dice(1), String::new());
    for drawn in 0..120 {
        let coverage = Coverage::of(&record);
        let pair =
            std::iter::repeat_with(|| coverage.draw(&mut dice)).find(|events| events.len() == 2).unwrap();
        assert_eq!(pair[0].is_major(), drawn < 54);
        record += &(name(&pair) + "\n");
    }
    assert!(Coverage::of(&record).to_string().starts_with("120 pairs are covered"));
}
