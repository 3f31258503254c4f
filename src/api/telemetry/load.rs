//! Who loads this member: calls, bytes and time by user, client and prefix, in tables of bounded size. Pure.
//!
//! Each slot of time has its own tables. A full table moves its lighter half to one sum, so invented names displace
//! only rows that are as light as they are.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::limits;
use crate::mvcc::usage::segments_length;
use crate::proto::sharing::load_request::By;
use crate::proto::sharing::{LoadPeriod, LoadRow};

/// Time that one set of the tables of load covers.
const LOAD_SLOT: Duration = Duration::from_secs(10);
/// Number of rows that such a table keeps. The table that is being written has up to twice as many. With the longest
/// names, all tables take 8 MB.
const LOAD_ROWS: usize = 128;
/// Length to which the name of a row is cut, in bytes.
const LOAD_NAME_BYTES: usize = 128;

/// What some calls have cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::api) struct Load {
    pub(in crate::api) calls: u64,
    pub(in crate::api) bytes_in: u64,
    pub(in crate::api) bytes_out: u64,
    pub(in crate::api) micros: u64,
    pub(in crate::api) grants: u64,
}

impl Load {
    fn add(&mut self, other: Self) {
        self.calls += other.calls;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.micros += other.micros;
        self.grants += other.grants;
    }

    fn row(self, name: Vec<u8>) -> LoadRow {
        let Self { calls, bytes_in, bytes_out, micros, grants } = self;
        LoadRow { name: name.into(), calls, bytes_in, bytes_out, micros, grants }
    }
}

/// Returns the prefix for which a call on this key counts: its first two segments, as far as it has them.
pub(in crate::api) fn prefix_of(key: &[u8]) -> &[u8] {
    let key = cut(key);
    let length = segments_length(key, b"/", 2).or_else(|| segments_length(key, b"/", 1));
    key.get(..length.unwrap_or(0)).unwrap_or_default()
}

fn cut(name: &[u8]) -> &[u8] {
    name.get(..LOAD_NAME_BYTES).unwrap_or(name)
}

#[derive(Debug, Default)]
struct Table {
    rows: BTreeMap<Vec<u8>, Load>,
    others: Load,
}

impl Table {
    fn add(&mut self, name: &[u8], load: Load) {
        match self.rows.get_mut(name) {
            Some(row) => row.add(load),
            None => drop(self.rows.insert(name.into(), load)),
        }
    }

    /// Removes all rows, and returns the heaviest. The rest is added to the others.
    fn take_heaviest(&mut self) -> Vec<(Vec<u8>, Load)> {
        let mut rows: Vec<_> = std::mem::take(&mut self.rows).into_iter().collect();
        rows.sort_by_key(|(_, load)| {
            Reverse(load.calls * limits::LOAD_BYTES_PER_CALL + load.bytes_in + load.bytes_out)
        });
        rows.drain(rows.len().min(LOAD_ROWS)..).for_each(|(_, load)| self.others.add(load));
        rows
    }

    fn shrink_above(&mut self, rows: usize) {
        if self.rows.len() > rows {
            self.rows = self.take_heaviest().into_iter().collect();
        }
    }
}

/// The tables of the recent slots, each with the number of its slot. The oldest is the first.
#[derive(Debug, Default)]
pub(in crate::api) struct LoadTables(VecDeque<(u64, [Table; 3])>);

/// Returns the number of the slot at this time since the start.
fn slot(time: Duration) -> u64 {
    time.as_secs() / LOAD_SLOT.as_secs()
}

impl LoadTables {
    /// Adds a load at a time since the start. `names` are in the order of [`By`].
    pub(in crate::api) fn add(&mut self, now: Duration, names: [&[u8]; 3], load: Load) {
        if self.0.back().is_none_or(|(last, _)| *last < slot(now)) {
            let [.., longest] = limits::LOAD_PERIODS;
            self.0.retain(|(number, _)| *number >= slot(now.saturating_sub(longest)));
            self.0
                .back_mut()
                .into_iter()
                .flat_map(|(_, tables)| tables)
                .for_each(|table| table.shrink_above(LOAD_ROWS));
            self.0.push_back((slot(now), Default::default()));
        }
        for (table, name) in self.0.back_mut().into_iter().flat_map(|(_, tables)| tables).zip(names) {
            table.add(cut(name), load);
            table.shrink_above(2 * LOAD_ROWS);
        }
    }

    /// Returns the load of the period that ends now. It reaches back to the start of a slot.
    pub(in crate::api) fn period(&self, now: Duration, length: Duration, by: By) -> LoadPeriod {
        let mut sum = Table::default();
        let slots = self.0.iter().filter(|(number, _)| *number >= slot(now.saturating_sub(length)));
        for table in slots.filter_map(|(_, tables)| tables.get(by as usize)) {
            table.rows.iter().for_each(|(name, load)| sum.add(name, *load));
            sum.others.add(table.others);
        }
        let rows = sum.take_heaviest().into_iter().map(|(name, load)| load.row(name)).collect();
        LoadPeriod { seconds: length.as_secs(), rows, others: Some(sum.others.row(Vec::new())) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: Load = Load { calls: 1, bytes_in: 10, bytes_out: 20, micros: 30, grants: 0 };

    fn calls(tables: &LoadTables, seconds: u64) -> [Vec<u64>; 2] {
        limits::LOAD_PERIODS.map(|length| {
            let period = tables.period(Duration::from_secs(seconds), length, By::User);
            period.rows.iter().map(|row| row.calls).collect()
        })
    }

    #[test]
    fn a_burst_leaves_the_minute_and_later_the_quarter() {
        let mut tables = LoadTables::default();
        (0..7).for_each(|_| tables.add(Duration::from_secs(5), [b"burst"; 3], CALL));
        tables.add(Duration::from_secs(65), [b"calm"; 3], CALL);
        assert_eq!(calls(&tables, 65), [vec![7, 1], vec![7, 1]]);
        assert_eq!(calls(&tables, 70), [vec![1], vec![7, 1]]);
        assert_eq!(calls(&tables, 910), [vec![], vec![1]]);
    }

    #[test]
    fn invented_names_neither_grow_the_tables_nor_hide_a_heavy_one() {
        let mut tables = LoadTables::default();
        for number in 0..100_000 {
            let (now, invented) =
                (Duration::from_millis(10 * number), format!("{number}{}", "x".repeat(200)));
            tables.add(now, [invented.as_bytes(); 3], CALL);
            if number % 10 == 0 {
                tables.add(now, [b"zealous"; 3], CALL);
            }
        }
        let names = || tables.0.iter().flat_map(|(_, tables)| tables).flat_map(|table| table.rows.keys());
        assert!(names().count() <= 92 * 3 * LOAD_ROWS && names().all(|name| name.len() <= 128));
        let LoadPeriod { rows, others, .. } =
            tables.period(Duration::from_secs(999), Duration::from_mins(1), By::Prefix);
        assert_eq!((&rows[0].name[..], rows[0].calls), (&b"zealous"[..], 700));
        assert_eq!(rows.iter().chain(&others).map(|row| row.calls).sum::<u64>(), 7_700);
    }

    #[test]
    fn a_prefix_has_two_segments_and_is_never_a_whole_name() {
        for (key, prefix) in
            [("/registry/pods/default/a", "/registry/pods/"), ("jobs/7", "jobs/"), ("/a", ""), ("", "")]
        {
            assert_eq!(prefix_of(key.as_bytes()), prefix.as_bytes());
        }
    }
}
