//! Random commands and ranges. They have few keys, so that they meet.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::command::{
    Command, Compact, Compare, CompareResult, DeleteRange, Operand, Put, Range, SortOrder, SortTarget, Txn,
    TxnOp,
};
use crate::lease::{Granted, LeaseCommand, MAX_TTL};
use crate::testing::values::noise;
use crate::testing::values::text as prose;

/// Small revisions, so that they hit existing ones.
const REVISIONS: std::ops::Range<i64> = -2..40;

/// Number of the keys that come and go in rows.
const ROW_KEYS: u8 = 12;

/// Returns a key of the rows. Few other keys are lower.
fn row_key(number: u8) -> Bytes {
    format!("a{number:02}").into()
}

pub(super) fn key() -> impl Strategy<Value = Bytes> {
    let long = Bytes::from(vec![b'b'; 9_000]);
    prop_oneof![
        8 => "[a-c]{1,2}".prop_map(Bytes::from),
        2 => Just(Bytes::from_static(b"\0")),
        1 => Just(Bytes::from_static(b"b-is-longer-than-the-inline-keys-are")),
        1 => Just(long),
        2 => (0..ROW_KEYS).prop_map(row_key),
    ]
}

pub(super) fn range_end() -> impl Strategy<Value = Bytes> {
    prop_oneof![3 => Just(Bytes::new()), 2 => Just(Bytes::from_static(b"\0")), 2 => key()]
}

fn value() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        8 => "[x-z]{0,3}".prop_map(Bytes::from),
        1 => (any::<u64>(), 100..700_usize).prop_map(|(seed, length)| prose(seed, length)),
        // It needs several records even if it is compressed.
        1 => Just([noise(1, 9_000), vec![0; 9_000].into()].concat().into()),
        3 => (any::<u8>(), 100..2_000_usize).prop_map(|(byte, length)| Bytes::from(vec![byte; length])),
        1 => (any::<u8>(), 8_100..30_000_usize).prop_map(|(byte, length)| Bytes::from(vec![byte; length])),
    ]
}

fn put() -> impl Strategy<Value = Put> {
    let lease = prop_oneof![6 => Just(0), 3 => LEASES];
    let often = || prop::bool::weighted(0.25);
    (key(), value(), lease, often(), often(), often()).prop_map(
        |(key, value, lease, prev_kv, ignore_value, ignore_lease)| Put {
            key,
            value,
            lease,
            prev_kv,
            ignore_value,
            ignore_lease,
        },
    )
}

/// Few ids, so that commands meet. One is negative, and one is 0, which no lease has.
const LEASES: std::ops::Range<i64> = -1..3;

fn lease() -> impl Strategy<Value = LeaseCommand> {
    // Entries are counted from 1, and the commands in them from 0, so some of these positions are real
    // grants.
    let granted =
        || (LEASES, 1..12_u64, 0..4_u32).prop_map(|(id, index, position)| (id, Granted { index, position }));
    let term = || prop_oneof![4 => Just(1_u64), 1 => Just(2)];
    prop_oneof![
        6 => (LEASES, prop_oneof![9 => 1..90_i64, 1 => Just(MAX_TTL + 1)])
            .prop_map(|(id, ttl)| LeaseCommand::Grant { id, ttl }),
        2 => LEASES.prop_map(|id| LeaseCommand::Revoke { id }),
        3 => (term(), vec(granted(), 0..20)).prop_map(|(term, leases)| LeaseCommand::Expire { term, leases }),
        2 => (term(), vec((granted(), 0..50_i64), 0..20)).prop_map(|(term, leases)| {
            let remaining = leases.into_iter().map(|((id, granted), left)| (id, granted, left)).collect();
            LeaseCommand::Checkpoint { term, remaining }
        }),
    ]
}

fn delete() -> impl Strategy<Value = DeleteRange> {
    (key(), range_end(), any::<bool>()).prop_map(|(key, range_end, prev_kv)| DeleteRange {
        key,
        range_end,
        prev_kv,
    })
}

fn filter() -> impl Strategy<Value = i64> {
    prop_oneof![6 => Just(0), 1 => REVISIONS]
}

prop_compose! {
    pub(super) fn range()(
        key in key(),
        range_end in range_end(),
        limit in prop_oneof![2 => Just(0), 3 => -1..5_i64],
        revision in prop_oneof![2 => Just(0), 2 => REVISIONS],
        sort_order in prop::sample::select(vec![SortOrder::None, SortOrder::Ascend, SortOrder::Descend]),
        sort_target in prop::sample::select(vec![
            SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value,
        ]),
        keys_only in prop::bool::weighted(0.2),
        count_only in prop::bool::weighted(0.2),
        filters in (filter(), filter(), filter(), filter()),
    ) -> Range {
        let (min_mod_revision, max_mod_revision, min_create_revision, max_create_revision) = filters;
        Range {
            key, range_end, limit, revision, sort_order, sort_target, keys_only, count_only,
            min_mod_revision, max_mod_revision, min_create_revision, max_create_revision,
        }
    }
}

pub(super) fn compare() -> impl Strategy<Value = Compare> {
    let result = prop::sample::select(vec![
        CompareResult::Equal,
        CompareResult::NotEqual,
        CompareResult::Greater,
        CompareResult::Less,
    ]);
    let operand = prop_oneof![
        (0..4_i64).prop_map(Operand::Version),
        REVISIONS.prop_map(Operand::Create),
        REVISIONS.prop_map(Operand::Mod),
        value().prop_map(Operand::Value),
        (0..2_i64).prop_map(Operand::Lease),
    ];
    (key(), range_end(), result, operand).prop_map(|(key, range_end, result, operand)| Compare {
        key,
        range_end,
        result,
        operand,
    })
}

fn txn() -> impl Strategy<Value = Txn> {
    let leaf = prop_oneof![
        2 => range().prop_map(TxnOp::Range),
        3 => put().prop_map(TxnOp::Put),
        2 => delete().prop_map(TxnOp::DeleteRange),
    ];
    let op = leaf.prop_recursive(3, 12, 3, |op| {
        (vec(compare(), 0..2), vec(op.clone(), 0..3), vec(op, 0..3))
            .prop_map(|(compares, success, failure)| TxnOp::Txn(Txn { compares, success, failure }))
    });
    (vec(compare(), 0..3), vec(op.clone(), 0..4), vec(op, 0..4))
        .prop_map(|(compares, success, failure)| Txn { compares, success, failure })
}

/// Returns writes of neighbouring keys.
pub(super) fn row() -> impl Strategy<Value = Vec<TxnOp>> {
    (0..ROW_KEYS, 1..8_u8, 0..80_usize).prop_map(|(first, count, length)| {
        let put = |number| Put { key: row_key(number), value: vec![number; length].into(), ..Put::default() };
        (first..ROW_KEYS.min(first + count)).map(put).map(TxnOp::Put).collect()
    })
}

/// Returns the deletion of neighbouring keys, often the lowest of the store.
pub(super) fn row_deletion() -> impl Strategy<Value = DeleteRange> {
    let first = prop_oneof![Just(Bytes::from_static(b"\0")), (0..ROW_KEYS / 2).prop_map(row_key)];
    (first, 1..=ROW_KEYS, any::<bool>()).prop_map(|(key, end, prev_kv)| DeleteRange {
        key,
        range_end: row_key(end),
        prev_kv,
    })
}

pub(super) fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        6 => put().prop_map(Command::Put),
        2 => delete().prop_map(Command::DeleteRange),
        2 => row().prop_map(|success| Command::Txn(Txn { success, ..Txn::default() })),
        2 => row_deletion().prop_map(Command::DeleteRange),
        3 => txn().prop_map(Command::Txn),
        4 => lease().prop_map(Command::Lease),
        1 => REVISIONS.prop_map(|revision| Command::Compact(Compact { revision, physical: false })),
    ]
}
