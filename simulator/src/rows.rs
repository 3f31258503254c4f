//! The client whose keys come and go in rows. It deletes ranges, and has them compacted soon afterwards.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use setstone_fakes::noise;
use setstone_types::hash::mix;

use super::history::Action;
use super::row_check::{RowAction, RowAnswer, RowCall, key};
use super::shared::Shared;
use super::workload::{Caller, patience};
use super::world::{Dice, Pod};
use crate::client::{Client as _, Connection, Consistency};
use crate::error::Error;
use crate::limits;
use crate::mvcc::command::{DeleteRange, Put, Range, SortOrder, Txn, TxnOp};

/// Number of keys. The archivist reads all of them at every revision.
const KEYS: u64 = 14;

type Row = std::ops::Range<u64>;

/// Calls until the simulation heals.
pub(super) async fn run(shared: &Shared, place: &Pod) {
    let mut caller = Caller::new("rows", shared.clone(), place, patience());
    let dice = Dice::new(mix(shared.plan.seed) ^ 0x726f_7773);
    while shared.now.millis() < shared.plan.heal {
        let member = dice.below(u64::from(shared.plan.size)) as usize;
        // Calls side by side compete for the budget of their connection.
        let calls: Vec<_> = (0..if dice.chance(25) { 3 } else { 1 }).map(|_| draw(&dice)).collect();
        let deletes = calls.iter().any(|(_, action)| matches!(action, RowAction::Delete));
        join_all(calls.into_iter().map(|(row, action)| call(shared, &caller, member, row, action))).await;
        tokio::time::sleep(Duration::from_millis(dice.within(50, 300))).await; // Simulated time.
        // The checks need every revision, so only what the archivist has read is compacted.
        let read = shared.states.borrow().keys().next_back().copied();
        if let Some(revision) = read.filter(|_| deletes && dice.chance(10 * shared.plan.compactions)) {
            caller.call(member, Action::Compact(revision)).await;
        }
    }
}

fn draw(dice: &Dice) -> (Row, RowAction) {
    let first = if dice.chance(50) { 0 } else { dice.below(KEYS) };
    let row = first..dice.within(first + 1, KEYS);
    match dice.below(100) {
        0..2 => (0..1, RowAction::Put(large_value(dice.next()))),
        2..35 => (row, RowAction::Put(dice.next().to_string().into())),
        35..80 => (row, RowAction::Delete),
        _ => (row, RowAction::List { is_descending: dice.chance(50) }),
    }
}

/// Returns a value that needs several records although it is compressed.
fn large_value(seed: u64) -> Bytes {
    [noise(seed, limits::RECORD_BYTES), vec![0; limits::RECORD_BYTES / 4].into()].concat().into()
}

/// Makes one call, and records it. Returns whether it was answered.
pub(super) async fn call(
    shared: &Shared,
    caller: &Caller,
    member: usize,
    row: Row,
    action: RowAction,
) -> bool {
    let Ok(connection) = caller.member(member) else { return false };
    let what = match action {
        RowAction::Put(_) => "rows written",
        RowAction::Delete => "rows deleted",
        RowAction::List { .. } => "rows listed",
    };
    let floor = shared
        .row_calls
        .borrow()
        .iter()
        .filter_map(|call| Some(call.answer.as_ref()?.revision))
        .fold(1, i64::max);
    let answer = execute(connection, row.clone(), &action).await;
    let outcome = answer
        .as_ref()
        .map_or_else(ToString::to_string, |it| format!("{} keys at {}", it.count, it.revision));
    shared.trace.add(&format!("{what}@{member} {row:?}: {outcome}"));
    let is_answered = answer.is_ok();
    if is_answered {
        shared.count(what);
    }
    if answer.as_ref().err().is_none_or(Error::is_outcome_unknown) {
        shared.row_calls.borrow_mut().push(RowCall { row, action, floor, answer: answer.ok() });
    }
    is_answered
}

async fn execute(on: &Connection, row: Row, action: &RowAction) -> Result<RowAnswer, Error> {
    let (first, range_end) = (key(row.start), key(row.end));
    let (header, count, pairs) = match action {
        RowAction::Put(value) => {
            let put = |number| TxnOp::Put(Put { key: key(number), value: value.clone(), ..Put::default() });
            let done = on.txn(Txn { success: row.map(put).collect(), ..Txn::default() }).await?;
            (done.header, done.value.outcomes.len() as i64, Vec::new())
        }
        RowAction::Delete => {
            let done = on.delete(DeleteRange { key: first, range_end, prev_kv: true }).await?;
            (done.header, done.value.deleted, done.value.previous)
        }
        RowAction::List { is_descending } => {
            let sort_order = if *is_descending { SortOrder::Descend } else { SortOrder::None };
            let range = Range { key: first, range_end, sort_order, ..Range::default() };
            let done = on.get(range, Consistency::Linearizable).await?;
            (done.header, done.value.count, done.value.kvs)
        }
    };
    Ok(RowAnswer { revision: header.revision, count, pairs })
}
