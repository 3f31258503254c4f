//! Random commands on keys, leases and prefix limits. Keys come at the end of their row and go at its beginning, so
//! blocks of the key index fill, split and vanish.

use bytes::Bytes;
use harness::{Dice, noise, prose};
use setstone_fakes::store::Store;

use crate::mvcc::command::{
    Command, Compact, Compare, CompareResult, DeleteRange, Operand, Put, Range, SortOrder, SortTarget, Txn,
    TxnOp,
};
use crate::mvcc::lease::{Granted, LeaseCommand};
use crate::mvcc::prefix_limits::{Amount, Limit, LimitCommand};
use crate::mvcc::{KeyValue, check};

/// Prefixes of the rows, in ascending order.
pub(super) const ROWS: [&str; 3] = ["a/", "b/", "c/longer/than/an/inline/key/"];

/// What the choice of a command depends on.
pub(super) struct Draw<'a> {
    pub dice: &'a mut Dice,
    /// The next number of each row.
    pub ends: &'a mut [usize; ROWS.len()],
    /// The state before the batch.
    pub store: &'a Store,
    pub term: u64,
}

pub(super) fn key(row: usize, number: usize) -> Bytes {
    format!("{}{number:05}", ROWS[row]).into()
}

impl Draw<'_> {
    /// Returns a command that the API would accept.
    pub fn write(&mut self) -> Command {
        match self.dice.below(100) {
            0..24 => Command::Put(self.put()),
            24..28 => self.append(),
            28..40 => Command::DeleteRange(self.delete()),
            40..70 => loop {
                let txn = self.txn(2);
                if check::txn(&txn, 128).is_ok() && check::overlaps(&txn).is_ok() {
                    return Command::Txn(txn);
                }
            },
            70..75 => Command::Compact(Compact { revision: self.revision(), physical: self.dice.chance(50) }),
            75..92 => Command::Lease(self.lease_command()),
            92..95 => Command::Limit(LimitCommand::Set(self.limit())),
            _ => Command::Limit(LimitCommand::Remove(self.limit().prefix)),
        }
    }

    /// Returns `right`, and sometimes the next number.
    pub fn mostly(&mut self, right: u64) -> u64 {
        right.wrapping_add(self.dice.chance(10).into())
    }

    /// Returns up to `most` values.
    pub fn some<T>(&mut self, most: usize, mut draw: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.dice.below(most + 1)).map(|_| draw(self)).collect()
    }

    /// Returns one of the newest keys of a row, which may not exist.
    pub fn key(&mut self) -> Bytes {
        let row = self.dice.below(ROWS.len());
        self.recent(row, 8)
    }

    fn recent(&mut self, row: usize, among: usize) -> Bytes {
        key(row, self.ends[row].saturating_sub(self.dice.below(among)))
    }

    /// Returns the present pair of a key. A demoted store shows none.
    pub fn pair(&self, key: &Bytes) -> Option<KeyValue> {
        self.store.range(&Range { key: key.clone(), ..Range::default() }).ok()?.kvs.pop()
    }

    /// Large values repeat, so that the fixture stays small. Some need several records, also when they are compressed.
    pub fn value(&mut self) -> Bytes {
        match self.dice.below(200) {
            0 => prose(1, 60_000).into(),
            1 => noise(9_000).into(),
            2..8 => prose(1, 2_100).into(),
            _ => self.dice.one_of(&["", "u", "v", "a longer value"]).into(),
        }
    }

    fn span(&mut self) -> (Bytes, Bytes) {
        let row = self.dice.below(ROWS.len());
        match self.dice.below(40) {
            0 => (self.key(), "\0".into()),
            1..7 => (ROWS[row].into(), self.recent(row, 200)),
            7..18 => (self.recent(row, 20), self.recent(row, 8)),
            _ => (self.key(), Bytes::new()),
        }
    }

    pub fn revision(&mut self) -> i64 {
        let state = &self.store.state;
        let near = if self.dice.chance(80) { state.revision() } else { state.compacted() };
        near + self.dice.between(-3, 1)
    }

    fn lease(&mut self) -> i64 {
        self.dice.one_of(&[1, 2, 3, 4, -5])
    }

    fn put(&mut self) -> Put {
        let (ignore_value, ignore_lease) = (self.dice.chance(6), self.dice.chance(6));
        let value = if ignore_value { Bytes::new() } else { self.value() };
        let lease = if !ignore_lease && self.dice.chance(25) { self.lease() } else { 0 };
        Put { key: self.key(), value, lease, prev_kv: self.dice.chance(30), ignore_value, ignore_lease }
    }

    fn append(&mut self) -> Command {
        let row = self.dice.one_of(&[0, 0, 1, 2]);
        let (start, lease) = (self.ends[row], if self.dice.chance(20) { self.lease() } else { 0 });
        self.ends[row] += 40 + self.dice.below(89);
        let put =
            |number| TxnOp::Put(Put { key: key(row, number), value: "v".into(), lease, ..Put::default() });
        let success = (start..self.ends[row]).map(put).collect();
        Command::Txn(Txn { compares: Vec::new(), success, failure: Vec::new() })
    }

    fn delete(&mut self) -> DeleteRange {
        let (key, range_end) = self.span();
        DeleteRange { key, range_end, prev_kv: self.dice.chance(25) }
    }

    fn range(&mut self) -> Range {
        use SortTarget::{Create, Key, Mod, Value, Version};
        let (key, range_end) = self.span();
        let [revision, min_mod_revision, max_mod_revision, min_create_revision, max_create_revision] =
            [20, 5, 5, 5, 5].map(|percent| if self.dice.chance(percent) { self.revision() } else { 0 });
        Range {
            key,
            range_end,
            limit: self.dice.between(0, 5),
            revision,
            sort_order: self.dice.one_of(&[SortOrder::None, SortOrder::Ascend, SortOrder::Descend]),
            sort_target: self.dice.one_of(&[Key, Version, Create, Mod, Value]),
            keys_only: self.dice.chance(20),
            count_only: self.dice.chance(20),
            min_mod_revision,
            max_mod_revision,
            min_create_revision,
            max_create_revision,
        }
    }

    /// Returns a compare whose operand is at or beside the key's present figure.
    fn compare(&mut self) -> Compare {
        use CompareResult::{Equal, Greater, Less, NotEqual};
        let (key, range_end) = self.span();
        let (pair, off) = (self.pair(&key).unwrap_or_default(), self.dice.between(-1, 1));
        let operand = self.dice.one_of(&[
            Operand::Version(pair.version + off),
            Operand::Create(pair.create_revision + off),
            Operand::Mod(pair.mod_revision + off),
            Operand::Lease(pair.lease + off),
            Operand::Value(if off == 0 { pair.value } else { "u".into() }),
        ]);
        Compare { key, range_end, result: self.dice.one_of(&[Equal, Greater, Less, NotEqual]), operand }
    }

    fn txn(&mut self, depth: usize) -> Txn {
        let op = |draw: &mut Self| match draw.dice.below(10) {
            0 if depth > 0 => TxnOp::Txn(draw.txn(depth - 1)),
            0..5 => TxnOp::Put(draw.put()),
            5..8 => TxnOp::DeleteRange(draw.delete()),
            _ => TxnOp::Range(draw.range()),
        };
        Txn { compares: self.some(2, Self::compare), success: self.some(4, op), failure: self.some(2, op) }
    }

    fn lease_command(&mut self) -> LeaseCommand {
        let (id, term) = (self.lease(), self.mostly(self.term));
        let leases = self.some(2, |draw| {
            let id = draw.lease();
            let granted = draw.store.state.leases().get(id).map_or_default(|lease| lease.granted);
            (id, Granted { index: draw.mostly(granted.index), ..granted })
        });
        match self.dice.below(10) {
            0 => LeaseCommand::Revoke { id },
            1 | 2 => LeaseCommand::Expire { term, leases },
            3 | 4 => {
                let left = self.dice.one_of(&[0, 500, 5_000]);
                let remaining = leases.into_iter().map(|(id, granted)| (id, granted, left)).collect();
                LeaseCommand::Checkpoint { term, remaining }
            }
            _ => LeaseCommand::Grant {
                id,
                ttl: self.dice.one_of(&[2, 900, 900, 9_000_000_000, 9_000_000_001]),
            },
        }
    }

    /// Returns a limit that is often at the present number of keys.
    pub fn limit(&mut self) -> Limit {
        let prefix = self.dice.one_of(&["b/", "b/0", "c/"]);
        let (key, range_end) = (prefix.into(), format!("{prefix}~").into());
        let used = self
            .store
            .range(&Range { key, range_end, count_only: true, ..Range::default() })
            .map_or(0, |found| found.count);
        let keys = (used + self.dice.one_of(&[-2, 0, 1, 100])).max(1) as u64;
        let most = Amount { keys, bytes: self.dice.one_of(&[0, 0, 3_000]) };
        Limit { prefix: prefix.into(), most, name: self.dice.one_of(&["", "team"]).into() }
    }
}
