//! Checks the calls of the client that writes and deletes keys in rows, against the state at every revision. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::history::State;
use crate::mvcc::KeyValue;

/// Prefix of that client's keys. It is below all other keys, so that the first blocks of the index come and go.
pub(super) const PREFIX: &str = "a/";

pub(super) fn key(number: u64) -> Bytes {
    format!("{PREFIX}{number:02}").into()
}

#[derive(Clone, Debug)]
pub(super) enum RowAction {
    /// Writes a value that no other call writes.
    Put(Bytes),
    Delete,
    List {
        is_descending: bool,
    },
}

/// A call that was not refused.
#[derive(Clone, Debug)]
pub(super) struct RowCall {
    /// Numbers of its keys.
    pub(super) row: Range<u64>,
    pub(super) action: RowAction,
    /// The newest revision that was answered before the call.
    pub(super) floor: i64,
    /// `None` if the outcome is unknown.
    pub(super) answer: Option<RowAnswer>,
}

#[derive(Clone, Debug)]
pub(super) struct RowAnswer {
    pub(super) revision: i64,
    /// Number of keys that were written, deleted or listed.
    pub(super) count: i64,
    /// The pairs that were deleted or listed.
    pub(super) pairs: Vec<KeyValue>,
}

fn values(state: &State) -> BTreeMap<Bytes, Bytes> {
    let rows = state.iter().filter(|(key, _)| key.starts_with(PREFIX.as_bytes()));
    rows.map(|(key, pair)| (key.clone(), pair.value.clone())).collect()
}

impl RowCall {
    /// Returns the revision that the call has made, by its answer.
    fn made(&self) -> Option<i64> {
        let writes = !matches!(self.action, RowAction::List { .. });
        self.answer.as_ref().filter(|answer| writes && answer.count > 0).map(|answer| answer.revision)
    }

    fn leads(&self, from: &State, to: &State) -> bool {
        let mut expected = values(from);
        for key in self.row.clone().map(key) {
            match &self.action {
                RowAction::Put(value) => drop(expected.insert(key, value.clone())),
                RowAction::Delete => drop(expected.remove(&key)),
                RowAction::List { .. } => {}
            }
        }
        expected == values(to)
    }

    fn is_answered_by(&self, answer: &RowAnswer, before: &State) -> bool {
        let mut pairs: Vec<_> = self.row.clone().filter_map(|number| before.get(&key(number))).collect();
        match self.action {
            RowAction::Put(_) => return true,
            RowAction::List { is_descending: true } => pairs.reverse(),
            RowAction::List { is_descending: false } | RowAction::Delete => {}
        }
        answer.count == pairs.len() as i64 && answer.pairs.iter().eq(pairs)
    }
}

/// Returns everything that is wrong with the calls.
pub(super) fn check(calls: &[RowCall], states: &BTreeMap<i64, State>) -> Vec<String> {
    let mut wrong = Vec::new();
    for (call, answer) in calls.iter().filter_map(|call| Some((call, call.answer.as_ref()?))) {
        let began = answer.revision - i64::from(call.made().is_some());
        let both = states.get(&began).zip(states.get(&answer.revision));
        let is_right = |(before, after)| call.leads(before, after) && call.is_answered_by(answer, before);
        if began < call.floor || !both.is_some_and(is_right) {
            wrong.push(format!("ROWS: {call:?} does not fit the states around it, {both:?}"));
        }
    }
    for (before, (revision, after)) in states.values().zip(states.iter().skip(1)) {
        let explains = |call: &RowCall| {
            call.made() == Some(*revision) || call.answer.is_none() && call.leads(before, after)
        };
        if values(before) != values(after) && !calls.iter().any(explains) {
            wrong.push(format!("ROWS: no call explains revision {revision}, which left {:?}", values(after)));
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(number: u64) -> KeyValue {
        KeyValue { key: key(number), value: "v".into(), ..KeyValue::default() }
    }

    /// Checks one call on the keys 0 and 1. Both exist at revision 1, and those in `left` at revision 2.
    fn passes(action: RowAction, answer: Option<(i64, &[u64])>, left: &[u64]) -> bool {
        let state = |numbers: &[u64]| numbers.iter().map(|number| (key(*number), pair(*number))).collect();
        let answer = answer.map(|(revision, numbers)| RowAnswer {
            revision,
            count: numbers.len() as i64,
            pairs: numbers.iter().copied().map(pair).collect(),
        });
        check(
            &[RowCall { row: 0..2, action, floor: 1, answer }],
            &[(1, state(&[0, 1])), (2, state(left))].into(),
        )
        .is_empty()
    }

    #[test]
    fn a_deletion_takes_its_whole_row_and_reports_it() {
        assert!(passes(RowAction::Delete, Some((2, &[0, 1])), &[]));
        assert!(passes(RowAction::Delete, None, &[]));
        assert!(!passes(RowAction::Delete, Some((2, &[0, 1])), &[0, 1]));
        assert!(!passes(RowAction::Delete, Some((1, &[])), &[0, 1]));
        assert!(!passes(RowAction::Delete, Some((2, &[0])), &[]));
        assert!(!passes(RowAction::Delete, None, &[1]));
    }

    #[test]
    fn a_list_has_its_order() {
        for is_descending in [false, true] {
            assert_eq!(passes(RowAction::List { is_descending }, Some((1, &[1, 0])), &[0, 1]), is_descending);
        }
    }
}
