//! Long-term backups: years of a folder with a wrong clock, beside what restic would keep with the true one.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::super::calendar::{Calendar, Period};

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;
/// Saturday, 2026-01-31, 06:00 UTC.
const START: u64 = 1_769_839_200;
const EVERY: u64 = 6 * HOUR;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Made {
    time: u64,
    /// The time in its name.
    dated: u64,
}

/// A folder that keeps nothing but its long-term backups. Both lists have the newest backup first.
#[derive(Default)]
struct Life {
    calendar: Calendar,
    folder: Vec<Made>,
    /// What restic keeps by the true times, each with the backup that followed it.
    wanted: Vec<(Made, Option<Made>)>,
}

impl Life {
    fn back_up(&mut self, made: Made) {
        self.folder.insert(0, made);
        let kept = self.calendar.kept(&self.folder.iter().map(|made| made.dated).collect::<Vec<_>>());
        self.folder = kept.into_iter().map(|at| self.folder[at]).collect();
        if let Some((_, next)) = self.wanted.first_mut() {
            *next = Some(made);
        }
        self.wanted.insert(0, (made, None));
        let rules = self.calendar.rules().into_iter();
        let wanted: BTreeSet<_> = rules.flat_map(|(period, count)| self.wanted_by(period, count)).collect();
        self.wanted = wanted.into_iter().rev().collect();
    }

    fn wanted_by(&self, period: Period, count: u64) -> Vec<(Made, Option<Made>)> {
        let mut last = self.wanted.clone();
        last.dedup_by_key(|(made, _)| period.number(made.time));
        last.truncate(count as usize);
        last
    }

    /// Checks that the folder has each wanted backup whose name tells that it is the last of its period.
    fn check(&self, seed: u64) {
        for (period, count) in self.calendar.rules() {
            for (made, next) in self.wanted_by(period, count) {
                let seems_followed = next.is_some_and(|next| {
                    next.dated >= made.dated && period.number(next.dated) == period.number(made.dated)
                });
                assert!(
                    made.dated != made.time || seems_followed || self.folder.contains(&made),
                    "seed {seed}: {made:?} is one of {count} of {period:?}, but not in {:?}",
                    self.folder
                );
            }
        }
    }

    /// Returns the most backups that a right clock leaves, with `spare` periods more for each rule.
    fn most(&self, spare: u64) -> usize {
        self.calendar.rules().iter().map(|(_, count)| (count + spare) as usize).sum()
    }
}

fn random_life(random: &mut StdRng) -> Life {
    let [days, weeks, months] = [9, 6, 4].map(|most| random.random_range(0..most));
    Life {
        calendar: Calendar { days: days + u16::from(weeks + months == 0), weeks, months },
        ..Life::default()
    }
}

#[test]
fn the_last_backup_of_each_day_week_and_month_stays() {
    let hours_kept = |calendar| {
        let mut life = Life { calendar, ..Life::default() };
        // The last one is of Saturday, 2026-04-11, 06:00.
        for time in (0..=280).map(|number| START + number * EVERY) {
            life.back_up(Made { time, dated: time });
        }
        life.folder.iter().map(|made| super::time(made.time * 1_000)[5..13].to_owned()).collect::<Vec<_>>()
    };
    let none = Calendar::default();
    assert_eq!(hours_kept(Calendar { days: 2, ..none }), ["04-11T06", "04-10T18", "04-09T18"]);
    assert_eq!(hours_kept(Calendar { weeks: 2, ..none }), ["04-11T06", "04-05T18", "03-29T18"]);
    assert_eq!(hours_kept(Calendar { months: 2, ..none }), ["04-11T06", "03-31T18", "02-28T18"]);
    assert!(none.kept(&[START]).is_empty());
}

#[test]
fn periods_without_a_backup_do_not_count() {
    for seed in 0..20 {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut life, mut time) = (random_life(&mut random), START);
        for _ in 0..400 {
            time += if random.random_range(0..10) == 0 { random.random_range(1..90 * DAY) } else { EVERY };
            life.back_up(Made { time, dated: time });
            life.check(seed);
            assert!(life.folder.len() <= life.most(2), "seed {seed}: {:?}", life.folder);
        }
    }
}

fn check_wrong_clocks(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut life, mut time) = (random_life(&mut random), START);
        let most = [DAY, 3 * DAY, 20 * DAY, 70 * DAY, 5_000 * DAY][random.random_range(0..5)] as i64;
        let offset = random.random_range(-most..most);
        // The clock is wrong for one backup, for a while, for good, or whenever one member has the turn.
        let first = random.random_range(0..500);
        let end = (first + [1, 9, 150, 700][random.random_range(0..4)]).min(700);
        let takes_turns = random.random_range(0..4) == 0;
        let outage = (random.random_range(0..1_000), random.random_range(0..50 * DAY));
        for number in 0..700 {
            time += EVERY + random.random_range(0..60) + if number == outage.0 { outage.1 } else { 0 };
            let is_wrong = (first..end).contains(&number) && (!takes_turns || random.random_range(0..9) == 0);
            life.back_up(Made { time, dated: time.saturating_add_signed(if is_wrong { offset } else { 0 }) });
            life.check(seed);
        }
        // Nothing stays for ever because of it.
        let offset = if end == 700 && !takes_turns { offset } else { 0 };
        for _ in 0..260 {
            time += DAY;
            life.back_up(Made { time, dated: time.saturating_add_signed(offset) });
        }
        assert!(life.folder.len() <= life.most(2), "seed {seed}: {:?}", life.folder);
    }
}

#[test]
fn a_wrong_clock_removes_no_long_term_backup() {
    check_wrong_clocks(0..12);
}

#[test]
#[ignore = "slow"]
fn many_wrong_clocks_remove_no_long_term_backup() {
    check_wrong_clocks(12..400);
}
