//! The counter and the usage of each prefix limit must equal a recount.

use bytes::Bytes;

use crate::client::prefix_end;
use crate::mvcc::command::Range;
use crate::mvcc::prefix_limits::{Amount, Limit};
use crate::mvcc::usage::{UsageQuery, UsageWalk};
use crate::mvcc::{History, State};

/// Returns the first limit whose counter or usage differs from its values. An unreadable state has none.
pub(super) fn miscounted(state: &State, history: &dyn History) -> Option<String> {
    state.limits().iter().find_map(|(Limit { prefix, .. }, counted)| {
        let (read, walked) = (read(state, history, prefix)?, walk(state, prefix)?);
        ((*counted, walked) != (read, read))
            .then(|| format!("{prefix:?} has {read:?}, counts {counted:?} and uses {walked:?}"))
    })
}

fn read(state: &State, history: &dyn History, prefix: &Bytes) -> Option<Amount> {
    let range = Range { key: prefix.clone(), range_end: prefix_end(prefix), ..Range::default() };
    let mut plan = state.plan_range(&range).ok()?;
    while !plan.step(history, usize::MAX).ok()? {}
    Some(
        plan.finish()
            .kvs
            .iter()
            .map(|kv| Amount { keys: 1, bytes: (kv.key.len() + kv.value.len()) as u64 })
            .sum(),
    )
}

fn walk(state: &State, prefix: &Bytes) -> Option<Amount> {
    let query =
        UsageQuery { prefix: prefix.clone(), separator: "/".into(), depth: 1, by_revisions: false, rows: 1 };
    let mut walk = UsageWalk::new(query);
    while !state.usage_step(&mut walk, None, 3).ok()? {}
    let total = walk.finish().total;
    Some(Amount { keys: total.keys, bytes: total.live_bytes })
}
