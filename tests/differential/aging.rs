//! Random calls that make a store large and old.
//!
//! The keys stand in rows, like the jobs of queues: new ones come at the end, and the oldest go. No key stays below the
//! first row, so compaction also removes the lowest blocks of the key index.

use std::ops::Range;

use bytes::Bytes;
use harness::{Dice, noise, prose};
use setstone_proto::etcdserverpb::{self as pb, compare::TargetUnion, request_op::Request as Op};

use super::program::{Call, World};

/// Prefixes of the rows, in ascending order. The index stores short and long keys differently.
const ROWS: [&str; 4] = ["a", "events/of/a/namespace/with/a/long/name", "jobs", "pods/fifteen-b"];
/// etcd's default for the operations of a transaction.
const TXN_OPERATIONS: usize = 128;
/// Just below etcd's default for the size of a request.
const LARGEST_VALUE_BYTES: usize = 1_400_000;

pub struct Aging {
    dice: Dice,
    /// Maximum number of keys that one step writes or deletes.
    stride: usize,
    /// Numbers of the keys of each row. Some of them are deleted.
    rows: [Range<usize>; ROWS.len()],
    /// Values are slices of these. The first compresses, the second does not.
    pools: [Bytes; 2],
}

fn key(row: usize, number: usize) -> Bytes {
    format!("{}/{number:07}", ROWS[row]).into()
}

fn txn(operations: impl IntoIterator<Item = Op>) -> pb::TxnRequest {
    let success = operations.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

impl Aging {
    /// Returns the calls for a store of about `keys` keys.
    pub fn new(seed: u64, keys: usize) -> Self {
        let pools = [prose(seed, LARGEST_VALUE_BYTES).into(), noise(LARGEST_VALUE_BYTES).into()];
        Self { dice: Dice(seed), stride: keys / 10, rows: Default::default(), pools }
    }

    /// Returns the calls of one step.
    pub fn next(&mut self, world: &World) -> Vec<Call> {
        // The lowest row changes most often.
        let row = self.dice.below(ROWS.len() + 2).saturating_sub(2);
        let call = match self.dice.below(100) {
            0..18 => return self.append(row, 0),
            18..26 => {
                let numbers = self.part(row).step_by(self.dice.one_of(&[1, 3, 70]));
                return self.write(row, numbers, 0);
            }
            26..32 => return self.lease(row, world),
            32..52 => Call::Delete(self.delete_oldest(row)),
            52..57 => Call::Delete(self.delete_part(row)),
            57..65 => Call::Txn(self.delete_and_read(row, world)),
            65..77 => {
                let revision = world.revision - self.dice.between(0, 3);
                Call::Compact(pb::CompactionRequest { revision, physical: true })
            }
            77..82 => {
                let (number, bytes) = (self.part(row).start, self.dice.below(LARGEST_VALUE_BYTES));
                let (key, value) = (key(row, number), self.value(bytes));
                Call::Put(pb::PutRequest { key, value, prev_kv: true, ..Default::default() })
            }
            _ => Call::Range(self.list(world)),
        };
        vec![call]
    }

    /// Returns calls that add keys to the shortest row.
    pub fn grow(&mut self) -> Vec<Call> {
        self.append((0..ROWS.len()).min_by_key(|row| self.rows[*row].len()).unwrap(), 0)
    }

    /// Returns a watcher that begins in the past.
    pub fn watch(&mut self, world: &World) -> pb::WatchCreateRequest {
        let (key, range_end) = self.span();
        pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: self.dice.between(world.compacted + 1, world.revision),
            prev_kv: self.dice.chance(50),
            fragment: self.dice.chance(30),
            ..Default::default()
        }
    }

    /// Returns a list at any revision. It sorts only by key, because etcd's sort is not stable.
    pub fn list(&mut self, world: &World) -> pb::RangeRequest {
        let (key, range_end) = self.span();
        let past = self.dice.between(world.compacted, world.revision);
        pb::RangeRequest {
            key,
            range_end,
            revision: self.dice.one_of(&[0, past]),
            limit: self.dice.one_of(&[0, 0, 1, self.stride as i64]),
            sort_order: self.dice.one_of(&[0, 0, 1, 2]),
            keys_only: self.dice.chance(30),
            count_only: self.dice.chance(10),
            max_mod_revision: if self.dice.chance(15) { self.dice.between(1, past) } else { 0 },
            ..Default::default()
        }
    }

    /// Returns the bounds of one key, of a part of a row, of a row, or of all keys from one on.
    fn span(&mut self) -> (Bytes, Bytes) {
        let row = self.dice.below(ROWS.len());
        let Range { start, end } = self.part(row);
        match self.dice.below(7) {
            0 => (key(row, start), Bytes::new()),
            1 | 2 => (key(row, start), key(row, end)),
            3 | 4 => (ROWS[row].into(), format!("{}0", ROWS[row]).into()),
            _ => (key(row, start), "\0".into()),
        }
    }

    fn part(&mut self, row: usize) -> Range<usize> {
        let start = self.rows[row].start + self.dice.below(self.rows[row].len());
        start..self.rows[row].end.min(start + self.dice.below(self.stride)) + 1
    }

    fn value(&mut self, bytes: usize) -> Bytes {
        let start = self.dice.below(LARGEST_VALUE_BYTES - bytes);
        self.dice.one_of(&self.pools).slice(start..start + bytes)
    }

    fn append(&mut self, row: usize, lease: i64) -> Vec<Call> {
        let start = self.rows[row].end;
        self.rows[row].end += 1 + self.dice.below(self.stride);
        self.write(row, start..self.rows[row].end, lease)
    }

    fn write(&mut self, row: usize, numbers: impl Iterator<Item = usize>, lease: i64) -> Vec<Call> {
        let together = self.dice.one_of(&[30, TXN_OPERATIONS]);
        let puts = numbers.map(|number| {
            // Members compress from 2 KiB on, and divide what is left into parts of 8 KiB.
            let most = match self.dice.below(100) {
                0..2 => 40_000,
                2..7 => 4_000,
                _ => 100,
            };
            let bytes = self.dice.below(most);
            let (key, value) = (key(row, number), self.value(bytes));
            Op::RequestPut(pb::PutRequest { key, value, lease, ..Default::default() })
        });
        puts.collect::<Vec<_>>().chunks(together).map(|puts| Call::Txn(txn(puts.to_vec()))).collect()
    }

    /// Adds keys with a new lease, or revokes the oldest lease.
    fn lease(&mut self, row: usize, world: &World) -> Vec<Call> {
        if let Some(&id) = world.leases.first().filter(|_| world.leases.len() > 1) {
            return vec![Call::Revoke(pb::LeaseRevokeRequest { id })];
        }
        let id = world.revision;
        [vec![Call::Grant(pb::LeaseGrantRequest { id, ttl: 100_000 })], self.append(row, id)].concat()
    }

    /// Deletes from the prefix on, which is below all keys of the row.
    fn delete_oldest(&mut self, row: usize) -> pb::DeleteRangeRequest {
        self.rows[row].start += self.dice.below(self.stride).min(self.rows[row].len());
        let range_end = key(row, self.rows[row].start);
        pb::DeleteRangeRequest { key: ROWS[row].into(), range_end, prev_kv: self.dice.chance(30) }
    }

    fn delete_part(&mut self, row: usize) -> pb::DeleteRangeRequest {
        let (Range { start, end }, prev_kv) = (self.part(row), self.dice.chance(30));
        pb::DeleteRangeRequest { key: key(row, start), range_end: key(row, end), prev_kv }
    }

    /// Returns a transaction that compares many keys, deletes in either branch, and then lists.
    fn delete_and_read(&mut self, row: usize, world: &World) -> pb::TxnRequest {
        let (key, range_end) = self.span();
        let compare = pb::Compare {
            key,
            range_end,
            result: pb::compare::CompareResult::Less.into(),
            target: pb::compare::CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(self.dice.between(world.compacted, world.revision))),
        };
        let [success, failure] = [self.delete_oldest(row), self.delete_part(row)]
            .map(|delete| txn([Op::RequestDeleteRange(delete), Op::RequestRange(self.list(world))]).success);
        pb::TxnRequest { compare: vec![compare], success, failure }
    }
}
