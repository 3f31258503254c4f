//! The ground of a run: the round trips, flush times and bandwidths that its members have from the begin to the end, and
//! the bounds that follow from them. Pure. Times are simulated milliseconds.

use std::time::Duration;

use setstone_types::hash::mix;

use super::fault::Fault;
use super::later::{Backup, Restore};
use super::plan::Plan;
use super::world::Dice;
use crate::config::{AutoCompaction, Tuning};
use crate::limits;

/// The slowest ground on which a cluster must serve.
const LONGEST_ROUND_TRIP: u64 = 400;
const LONGEST_FLUSH: u64 = 600;
/// Bandwidths of narrow links, in Mbit/s.
const MEGABITS: [u64; 7] = [4, 4, 4, 5, 8, 20, 100];
/// Time after which a cluster mostly runs on fast ground.
const BOOTSTRAP: u64 = 4_000;
/// Step of time on slow ground. A run costs by its steps, and slow ground makes it longer.
const SLOW_TICK: u64 = 4;
/// Time that a round trip and a flush may take on any ground: the latency of the plan, some steps of time, and the
/// wait of a heartbeat for the disk.
const LEAST_ROUND: u64 = 60;

/// What one member has. Zero is as fast as the simulator gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Site {
    /// Round trip to the other members. The longer one of two members counts.
    pub(super) round_trip: u64,
    /// Longest time of an fdatasync.
    pub(super) flush: u64,
    /// Bytes per second that it can send to all other members together, and the same for receiving; `None` is unlimited.
    pub(super) rate: Option<u64>,
}

/// The ground of all members. Clients are near to every member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ground {
    /// By ordinal; empty on fast ground.
    sites: Vec<Site>,
    /// Length of the queue of a narrow link, in which a small message waits behind the data of other connections.
    pub(super) queue: u64,
    /// Whether the run has a ground of its own, which the trace shows.
    pub(super) is_drawn: bool,
}

/// Returns a value for each member: none, the same for all, one for a single member, or its own for each.
fn spread(dice: &Dice, size: u16, draw: impl Fn() -> u64) -> Vec<u64> {
    let (shape, single, common) = (dice.below(5), dice.below(u64::from(size)), draw());
    let of = |member| match shape {
        0 => common,
        1 if member == single => common,
        2 if dice.chance(75) => draw(),
        _ => 0,
    };
    (0..u64::from(size)).map(of).collect()
}

impl Ground {
    /// Returns the ground that a seed draws for `size` members.
    pub(super) fn of(seed: u64, size: u16) -> Self {
        let dice = &Dice::new(mix(seed) ^ 0x6772_6f75);
        let up_to = |most| move || if dice.chance(25) { most } else { dice.within(10, most) };
        let round_trips = spread(dice, size, up_to(LONGEST_ROUND_TRIP));
        let flushes = spread(dice, size, up_to(LONGEST_FLUSH));
        let rates = spread(dice, size, || dice.pick(&MEGABITS).map_or(0, |megabits| megabits * 125_000));
        let site = |((round_trip, flush), rate)| Site { round_trip, flush, rate: (rate > 0).then_some(rate) };
        let sites: Vec<Site> = round_trips.into_iter().zip(flushes).zip(rates).map(site).collect();
        if dice.chance(30) || sites.iter().all(|site| *site == Site::default()) {
            return Self { is_drawn: true, ..Self::default() };
        }
        Self { sites, queue: dice.within(20, 200), is_drawn: true }
    }

    /// Returns a ground with these members.
    pub(super) fn with(sites: &[Site], queue: u64) -> Self {
        Self { sites: sites.to_vec(), queue, is_drawn: true }
    }

    pub(super) fn is_fast(&self) -> bool {
        self.sites.is_empty()
    }

    pub(super) fn site(&self, member: u16) -> Site {
        self.sites.get(usize::from(member)).copied().unwrap_or_default()
    }

    /// Returns the time that a byte travels between two members.
    pub(super) fn one_way(&self, one: u16, other: u16) -> u64 {
        self.site(one).round_trip.max(self.site(other).round_trip) / 2
    }

    /// Returns the bytes per second between two members.
    pub(super) fn rate(&self, one: u16, other: u16) -> Option<u64> {
        [one, other].into_iter().filter_map(|member| self.site(member).rate).min()
    }

    /// Returns the step in which time advances.
    pub(super) fn tick(&self) -> u64 {
        if self.is_fast() { 1 } else { SLOW_TICK }
    }

    fn longest_flush(&self) -> u64 {
        self.sites.iter().map(|site| site.flush).max().unwrap_or(0)
    }

    /// Returns the longest round trip plus the longest flush: what the ground adds to one step of consensus.
    pub(super) fn round(&self) -> u64 {
        self.sites.iter().map(|site| site.round_trip).max().unwrap_or(0) + self.longest_flush()
    }

    /// Lengthens a time that suits fast ground, up to three times. The result is a multiple of the tick.
    pub(super) fn stretch(&self, millis: u64) -> u64 {
        (millis + millis * self.round() / 500).next_multiple_of(self.tick())
    }

    /// The same for a duration.
    pub(super) fn stretched(&self, time: Duration) -> Duration {
        Duration::from_millis(self.stretch(millis(time)))
    }

    /// Returns the moment on this ground for one of a plan. Faults that are meant for a running cluster also wait for
    /// its longer bootstrap.
    pub(super) fn moment(&self, at: u64) -> u64 {
        let bootstrap = if at < BOOTSTRAP { 0 } else { 12 * self.round() };
        self.stretch(at) + bootstrap.next_multiple_of(self.tick())
    }

    /// Returns whether a disk may count as sick beside another one: by half the factor, because flush times vary.
    fn stands_out(site: &Site, other: &Site) -> bool {
        site.flush + SLOW_TICK >= millis(limits::SLOW_SYNC)
            && 2 * site.flush >= other.flush * u64::from(limits::SICK_DISK_FACTOR)
    }

    /// Returns whether a member may be sick without a fault, at some size of the cluster.
    pub(super) fn has_unequal_disks(&self) -> bool {
        self.sites.iter().any(|site| self.sites.iter().any(|other| Self::stands_out(site, other)))
    }

    /// Returns the number of members whose disks may be sick beside a majority of the voters. Each may hand over once.
    pub(super) fn slow_disks(&self) -> u64 {
        let faster = |site: &Site| self.sites.iter().filter(|other| Self::stands_out(site, other)).count();
        self.sites.iter().filter(|site| 2 * faster(site) >= self.sites.len()).count() as u64
    }

    /// Returns a plan for this ground: its times are stretched, and its members have the default timeouts.
    pub(super) fn fit(&self, mut plan: Plan) -> Plan {
        if self.is_fast() {
            return plan;
        }
        let (mut moments, mut durations) = (vec![&mut plan.heal], Vec::new());
        for (at, fault) in &mut plan.faults {
            moments.push(at);
            durations.extend(duration_of(fault));
        }
        match &mut plan.backup {
            Some(Backup::Follow { until }) => moments.push(until),
            Some(Backup::Restore(exchange)) => {
                durations.push(&mut exchange.millis);
                for (after, fault) in &mut exchange.faults {
                    durations.extend([Some(after), duration_of(fault)].into_iter().flatten());
                }
            }
            Some(Backup::Seed) | None => {}
        }
        moments.extend(plan.rollback.as_mut().and_then(|rollback| rollback.made.as_mut()));
        if let Some(Restore::AtOnce(at)) = &mut plan.restored {
            moments.push(at);
        }
        for at in moments {
            *at = self.moment(*at);
        }
        for time in durations {
            *time = self.stretch(*time);
        }
        // Calls that are refused at once would be most of a long run's work.
        plan.pause = plan.pause.max(self.round() / 5);
        plan.spec.grace = self.stretched(plan.spec.grace);
        if let Some(AutoCompaction::Periodic(period)) = &mut plan.tuning.maintenance.auto_compaction {
            *period = self.stretched(*period);
        }
        let Tuning { heartbeat, election_min, election_max, .. } = Tuning::default();
        plan.tuning = Tuning { heartbeat, election_min, election_max, ..plan.tuning };
        plan
    }

    /// Returns the bounds of a plan on this ground.
    pub(super) fn bounds(&self, plan: &Plan) -> Bounds {
        let is_narrow = self.sites.iter().any(|site| site.rate.is_some());
        let round = LEAST_ROUND + self.round() + if is_narrow { self.queue } else { 0 };
        // The slowest call is a read at a follower. It waits for the read before it, and each takes a trip to the leader and
        // up to three heartbeats. A write takes fewer trips, but waits for the flushes of two entries on two members.
        let call = 100 + 8 * round - 4 * self.longest_flush();
        // A client with a user may have to log in first, which is a read.
        let call = if plan.has_users { 2 * call } else { call };
        // The silence with its slack of two rounds, a turn for each voter, and a pre-vote, a vote and a first entry,
        // twice if the votes split.
        let election = 3 * millis(plan.tuning.election_max) + (8 + u64::from(plan.size)) * round;
        Bounds {
            call,
            failover: election + 4 * round,
            hang: u64::from(limits::SICK_DISK_FACTOR) * self.longest_flush(),
            // The kubelet's longest back-off, the files that a start writes, and the first calls to the peers.
            restart: millis(plan.spec.back_off.max) + 5_000 + 20 * round,
        }
    }

    /// Returns the time that `bytes` may take from `from` to each member of `to`. It is twice what the links need, because
    /// a transfer may begin from the log and be overtaken by a snapshot.
    pub(super) fn transfer(&self, from: u16, to: &[u16], bytes: u64) -> u64 {
        let time = |bytes: u64, member: u16| self.site(member).rate.map_or(0, |rate| bytes * 1_000 / rate);
        let receiving = to.iter().map(|member| time(bytes, *member)).max().unwrap_or(0);
        2 * receiving.max(time(bytes * to.len() as u64, from))
    }

    /// Returns the time within which `leader` cuts an entry that it may cut, and reports that: three checks of the log's
    /// size, a probe, and the flushes of the state, the snapshot and the log.
    pub(super) fn cut(&self, plan: &Plan, leader: u16) -> u64 {
        1_500 + plan.probe + 12 * self.site(leader).flush
    }
}

/// Times within which a sound cluster does its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    /// A small write or a linearizable read at any member, under a steady leader.
    pub(super) call: u64,
    /// From the end of a leader to the next successful write at any member.
    pub(super) failover: u64,
    /// From the begin of a disk's hang until it stands out among the other disks.
    pub(super) hang: u64,
    /// From the return of a machine's power until its member serves, if it lacks little.
    pub(super) restart: u64,
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns for how long a fault lasts, unless it is a single event.
fn duration_of(fault: &mut Fault) -> Option<&mut u64> {
    match fault {
        Fault::PowerLoss { down: time, .. }
        | Fault::Scale { time, .. }
        | Fault::NoOwner { time }
        | Fault::Partition { time, .. }
        | Fault::Flapping { time, .. }
        | Fault::Cut { time, .. }
        | Fault::OneWay { time, .. }
        | Fault::Stall { time, .. }
        | Fault::Lossy { time, .. }
        | Fault::Resets { time, .. }
        | Fault::Repeats { time, .. }
        | Fault::Paused { time, .. }
        | Fault::Stopped { time, .. }
        | Fault::SlowNetwork { time, .. }
        | Fault::SlowPod { time, .. }
        | Fault::SlowDisk { time, .. }
        | Fault::StuckDisk { time, .. }
        | Fault::FullDisk { time, .. }
        | Fault::Filling { time, .. }
        | Fault::NoNames { time }
        | Fault::SilentNames { time }
        | Fault::Unpublished { time, .. }
        | Fault::StaleName { time, .. } => Some(time),
        Fault::PowerLossInWrite { .. }
        | Fault::Kill { .. }
        | Fault::DeletePod { .. }
        | Fault::FailedSync { .. }
        | Fault::BitFlip { .. }
        | Fault::Engine { .. }
        | Fault::Replace { .. }
        | Fault::ClockJump { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOWEST: Site = Site { round_trip: 400, flush: 600, rate: Some(500_000) };

    #[test]
    fn seeds_draw_every_kind_of_ground() {
        let grounds: Vec<Ground> = (8_000..9_000).map(|seed| Ground::of(seed, 3)).collect();
        let count = |is: &dyn Fn(&Ground) -> bool| grounds.iter().filter(|ground| is(ground)).count();
        assert!((300..400).contains(&count(&Ground::is_fast)));
        for value in
            [|site: &Site| site.round_trip, |site: &Site| site.flush, |site: &Site| site.rate.unwrap_or(0)]
        {
            let values = |ground: &Ground| [0, 1, 2].map(|member| value(&ground.site(member)));
            assert!(count(&|ground| values(ground) == [value(&SLOWEST); 3]) > 10, "all are slowest");
            assert!(count(&|ground| values(ground) == [0, value(&SLOWEST), 0]) > 3, "one is slowest");
            assert!(count(&|ground| values(ground).is_sorted_by(|one, other| one < other)) > 3, "all differ");
        }
        let is_within = |site: &Site| {
            site.round_trip <= 400 && site.flush <= 600 && site.rate.is_none_or(|rate| rate >= 500_000)
        };
        assert!(grounds.iter().flat_map(|ground| &ground.sites).all(is_within));
    }

    #[test]
    fn only_slow_ground_changes_a_plan() {
        let plan = Plan::of(8_003);
        assert_eq!(format!("{:?}", Ground::default().fit(plan.clone())), format!("{plan:?}"));
        let slow = Ground::with(&[SLOWEST; 3], 20).fit(plan.clone());
        assert_eq!(slow.heal, (3 * plan.heal + 12_000).next_multiple_of(SLOW_TICK));
        assert!(slow.faults.is_sorted_by_key(|(at, _)| *at));
        assert_eq!(slow.tuning.election_max, limits::ELECTION_MAX);
    }

    #[test]
    fn only_a_disk_that_stands_out_is_a_cause_for_an_election() {
        let of = |flushes: [u64; 3]| {
            Ground::with(&flushes.map(|flush| Site { flush, ..Site::default() }), 20).slow_disks()
        };
        assert_eq!(
            [[600; 3], [600, 300, 200], [50, 0, 0], [600, 0, 0], [600, 300, 0]].map(of),
            [0, 0, 0, 1, 0]
        );
    }

    #[test]
    fn followers_share_the_link_of_their_leader() {
        let ground = Ground::with(&[SLOWEST, Site::default(), Site::default()], 20);
        let time = |from, to: &[u16]| ground.transfer(from, to, 500_000);
        assert_eq!([time(0, &[1, 2]), time(1, &[0, 2]), time(1, &[2])], [4_000, 2_000, 0]);
    }
}
