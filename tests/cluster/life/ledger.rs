//! Nothing is lost: the writes since the last check, and the contents that they allow. Pure.
//!
//! A restore may take the writes since its revision, `recover` those that the survivor lacked, and a total loss those
//! of the reported lag. A round that has two of these events, or one and a switchover, may lose all of its writes.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use tokio::time::Instant;

pub type Content = BTreeMap<Bytes, Bytes>;

/// A write that the store has not refused.
struct Write {
    /// `None` deletes the key.
    value: Option<Bytes>,
    /// Time from the call to its acknowledgement; `None` if its outcome is unknown.
    acknowledged: Option<RangeInclusive<Instant>>,
}

#[derive(Default)]
pub struct Ledger {
    /// Content at the last check.
    pub content: Content,
    /// Time and revision of every acknowledgement.
    acknowledgements: Vec<(Instant, i64)>,
    writes: BTreeMap<Bytes, Vec<Write>>,
    /// Times whose writes may be lost, according to the manual.
    excuses: Vec<RangeInclusive<Instant>>,
}

impl Ledger {
    /// Records a write. It has no revision if its outcome is unknown.
    pub fn note(
        &mut self,
        key: Bytes,
        value: Option<Bytes>,
        time: RangeInclusive<Instant>,
        revision: Option<i64>,
    ) {
        self.acknowledgements.extend(revision.map(|revision| (*time.end(), revision)));
        self.writes.entry(key).or_default().push(Write { value, acknowledged: revision.map(|_| time) });
    }

    pub fn excuse(&mut self, time: RangeInclusive<Instant>) {
        self.excuses.push(time);
    }

    /// Returns the revision of the last write that was acknowledged before this time.
    pub fn revision_at(&self, time: Instant) -> i64 {
        self.acknowledgements.iter().rfind(|(at, _)| *at <= time).map_or(0, |(_, revision)| *revision)
    }

    fn must_last(&self, write: &Write) -> bool {
        let Some(time) = &write.acknowledged else { return false };
        self.excuses.iter().all(|excuse| time.end() < excuse.start() || excuse.end() < time.start())
    }

    /// Takes a content as the start of the next check, if the writes allow it.
    pub fn settle(&mut self, found: Content) -> Result<(), String> {
        for key in self.content.keys().chain(self.writes.keys()).chain(found.keys()) {
            let mut allowed = vec![self.content.get(key)];
            for write in self.writes.get(key).into_iter().flatten() {
                if self.must_last(write) {
                    allowed.clear();
                }
                allowed.push(write.value.as_ref());
            }
            if !allowed.contains(&found.get(key)) {
                return Err(format!("{key:?} is {:?}, and not one of {allowed:?}", found.get(key)));
            }
        }
        (self.content, self.writes, self.excuses) = (found, BTreeMap::new(), Vec::new());
        Ok(())
    }
}

#[test]
fn only_unanswered_and_excused_writes_may_be_missing() {
    let begin = Instant::now();
    let at = |second: u32| begin + second * super::SECOND;
    let allows = |value: &'static str| {
        let mut ledger = Ledger::default();
        for (value, second, revision) in
            [("old", 0, Some(1)), ("safe", 2, Some(2)), ("excused", 4, Some(3)), ("unknown", 8, None)]
        {
            ledger.note("k".into(), Some(value.into()), at(second)..=at(second + 1), revision);
        }
        ledger.excuse(at(5)..=at(6));
        assert!(ledger.settle(Content::new()).is_err());
        ledger.settle([("k".into(), value.into())].into()).is_ok()
    };
    assert_eq!(
        ["old", "safe", "excused", "unknown", "refused"].map(allows),
        [false, true, true, true, false]
    );
}
