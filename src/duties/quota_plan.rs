//! Decisions of `--compact-near-quota` (docs/design/quota.md). Pure; [`super::quota`] acts on them.
//!
//! Sizes are bytes in use. *Live* bytes are those that no compaction frees. The rest is history, which may take the
//! room between the live bytes and [`Quota::full`]. History that a retention covers stays until that room is used up.

/// Minimum size of the dead space for which a member defragments, in bytes. The engine's write buffers and its newest
/// file take about this much at any time.
const QUOTA_DEFRAGMENT_MIN_BYTES: u64 = 4 << 20;

/// The quota in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quota(pub(super) u64);

/// What a member knows without reading its history.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Situation {
    pub(super) used: u64,
    /// Cost of a write that waits for room on this member; 0 if there is none.
    pub(super) wanted: u64,
    pub(super) leads: bool,
    /// Whether an alarm is raised that a member has raised for its quota.
    pub(super) has_alarm: bool,
}

/// What a survey has found.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Kept {
    pub(super) live: u64,
    /// The live bytes, and the history that a retention covers.
    pub(super) retained: u64,
}

/// What a member does in a [`Situation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    /// Reads the history to find the live bytes, and asks [`Quota::remedy`].
    Survey,
    /// Disarms the alarms of the quota.
    Disarm,
}

/// What a member does after a survey.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    /// Compaction would free too little.
    Nothing,
    /// Compacts the oldest history of this many bytes.
    Free(u64),
    /// Refuses the waiting write, which is too large. Smaller ones still get room.
    Refuse,
    /// Raises the alarm, because live data fills the store.
    Raise,
}

impl Quota {
    /// Returns the size of live data above which compaction does not help any more. Without this margin, a nearly full
    /// store would be compacted after every few writes.
    fn full(self) -> u64 {
        self.0 - self.0 / 16
    }

    /// Returns the size up to which the alarm is disarmed.
    fn relieved(self) -> u64 {
        self.0 - self.0 / 8
    }

    /// Returns the least growth that is worth a survey, and the least gain that is worth a compaction. Both read the
    /// whole store.
    fn worthwhile(self) -> u64 {
        (self.0 / 32).max(1)
    }

    /// Returns the room for history beside `live` bytes. It is also the largest cost for which compaction makes room.
    pub(super) fn room(self, live: u64) -> u64 {
        self.full().saturating_sub(live)
    }

    /// Returns the size to which a store with room is compacted: history keeps 3/8 of its room, or all that is retained.
    fn usual(self, kept: Kept) -> u64 {
        (kept.live + self.room(kept.live) / 8 * 3).max(kept.retained)
    }

    /// Returns the size to which a store of `used` bytes is compacted. Retained history yields only if it fills the store
    /// by itself, and then only a quarter of its room.
    fn target(self, used: u64, kept: Kept) -> u64 {
        let lacks_room = used >= self.full() && kept.retained.saturating_add(self.worthwhile()) > self.full();
        let most = if lacks_room { kept.live + self.room(kept.live) / 4 * 3 } else { u64::MAX };
        self.usual(Kept { retained: kept.retained.min(most), ..kept })
    }

    /// Returns the size at which the leader makes the next survey, after one that has left `used` bytes. Without a
    /// retention, history then takes three quarters of its room. The rest takes the writes until the compaction has ended.
    pub(super) fn next_survey(self, used: u64, kept: Kept) -> u64 {
        let grown = self.usual(kept).saturating_add(self.room(kept.live) / 8 * 3);
        grown.min(self.full()).max(used.saturating_add(self.worthwhile()))
    }

    fn is_blocked(self, now: Situation) -> bool {
        now.wanted > 0 && now.used.saturating_add(now.wanted) >= self.0
    }

    /// Decides what to do. `next_survey` is the last result of [`Quota::next_survey`]. `has_changed` says whether the
    /// store has changed since the last survey.
    pub(super) fn step(self, now: Situation, next_survey: u64, has_changed: bool) -> Step {
        if now.leads && now.has_alarm && now.used <= self.relieved() {
            return Step::Disarm;
        }
        let is_due = now.leads && has_changed && (now.has_alarm || now.used >= next_survey);
        if is_due || self.is_blocked(now) { Step::Survey } else { Step::Wait }
    }

    /// Decides what to do after a survey.
    pub(super) fn remedy(self, now: Situation, kept: Kept) -> Remedy {
        let live = kept.live;
        if live > self.full() {
            return if self.is_blocked(now) && !now.has_alarm { Remedy::Raise } else { Remedy::Nothing };
        }
        let target = self.target(now.used, kept);
        let needed = if now.has_alarm {
            Some(self.relieved()).filter(|relieved| live <= *relieved)
        } else {
            (self.is_blocked(now) && now.wanted <= self.room(live)).then(|| self.full() - now.wanted)
        };
        match needed {
            Some(most) if now.used > most => Remedy::Free(now.used - target.min(most)),
            // No write needs the room while the alarm stays.
            None if now.has_alarm => Remedy::Nothing,
            _ if now.used.saturating_sub(target) >= self.worthwhile() => Remedy::Free(now.used - target),
            _ if self.is_blocked(now) => Remedy::Refuse,
            _ => Remedy::Nothing,
        }
    }

    /// Returns whether a member should defragment its `files` bytes, of which it can give back `dead`.
    pub(super) fn should_defragment(self, files: u64, dead: u64) -> bool {
        files >= self.0 / 4 * 3 && dead >= (self.0 / 8).max(QUOTA_DEFRAGMENT_MIN_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// It is full at 3,000, and relieved at 2,800.
    const QUOTA: Quota = Quota(3_200);

    fn without_retention(live: u64) -> Kept {
        Kept { live, retained: live }
    }

    fn leader(used: u64) -> Situation {
        Situation { used, leads: true, ..Situation::default() }
    }

    fn alarmed(used: u64) -> Situation {
        Situation { has_alarm: true, ..leader(used) }
    }

    fn writing(used: u64, wanted: u64) -> Situation {
        Situation { used, wanted, ..Situation::default() }
    }

    #[test]
    fn the_leader_acts_early_and_a_follower_only_for_a_write() {
        let first = QUOTA.next_survey(0, Kept::default());
        for (now, has_changed, step) in [
            (leader(2_249), true, Step::Wait),
            (leader(2_250), true, Step::Survey),
            (leader(2_250), false, Step::Wait),
            (writing(3_100, 0), true, Step::Wait),
            (writing(3_100, 99), true, Step::Wait),
            (writing(3_100, 100), false, Step::Survey),
            (alarmed(2_801), true, Step::Survey),
            (alarmed(2_801), false, Step::Wait),
            (alarmed(2_800), false, Step::Disarm),
            (Situation { leads: false, ..alarmed(0) }, true, Step::Wait),
        ] {
            assert_eq!(QUOTA.step(now, first, has_changed), step, "{now:?}");
        }
        assert_eq!(Quota(u64::MAX).step(alarmed(1 << 50), u64::MAX, false), Step::Disarm, "no quota");
    }

    #[test]
    fn no_more_history_goes_than_is_needed() {
        for (now, live, remedy) in [
            (leader(2_250), 0, Remedy::Free(1_125)),
            (leader(2_800), 2_200, Remedy::Free(300)),
            (leader(2_599), 2_200, Remedy::Nothing),
            (leader(2_900), 2_900, Remedy::Nothing),
            (leader(3_199), 3_001, Remedy::Nothing),
            (writing(2_000, 2_500), 0, Remedy::Free(1_500)),
            (writing(2_300, 900), 2_200, Remedy::Refuse),
            (writing(3_199, 1), 3_001, Remedy::Raise),
            (alarmed(3_199), 2_801, Remedy::Nothing),
            (alarmed(2_801), 2_800, Remedy::Free(1)),
            (alarmed(3_199), 0, Remedy::Free(2_074)),
        ] {
            assert_eq!(QUOTA.remedy(now, without_retention(live)), remedy, "{now:?} with {live}");
        }
    }

    #[test]
    fn retained_history_yields_only_when_the_store_is_about_to_lack_room() {
        for (now, live, retained, remedy) in [
            (leader(2_250), 0, 2_250, Remedy::Nothing),
            (leader(2_999), 0, 2_999, Remedy::Nothing),
            (leader(3_000), 0, 3_000, Remedy::Free(750)),
            (leader(3_000), 2_200, 3_000, Remedy::Free(200)),
            (leader(2_250), 0, 500, Remedy::Free(1_125)),
            (leader(2_250), 0, 2_000, Remedy::Free(250)),
            (leader(3_000), 0, 2_900, Remedy::Free(100)),
            (leader(3_000), 0, 2_901, Remedy::Free(750)),
            (writing(2_500, 700), 0, 2_500, Remedy::Free(200)),
            (writing(2_800, 900), 2_200, 2_800, Remedy::Refuse),
            (alarmed(2_900), 0, 2_900, Remedy::Free(100)),
        ] {
            assert_eq!(QUOTA.remedy(now, Kept { live, retained }), remedy, "{now:?}, {live}, {retained}");
        }
        let all = Kept { live: 0, retained: 2_250 };
        assert_eq!(QUOTA.next_survey(2_250, all), QUOTA.full(), "an earlier survey would free nothing");
    }

    #[test]
    fn a_store_that_fills_with_live_data_is_surveyed_a_few_times_and_never_compacted() {
        let (mut next, mut surveys) = (QUOTA.next_survey(0, Kept::default()), 0);
        for used in 0..QUOTA.0 {
            if QUOTA.step(leader(used), next, true) == Step::Survey {
                assert_eq!(QUOTA.remedy(leader(used), without_retention(used)), Remedy::Nothing);
                (next, surveys) = (QUOTA.next_survey(used, without_retention(used)), surveys + 1);
            }
        }
        assert_eq!(surveys, 5);
    }

    #[test]
    fn only_large_files_with_much_dead_space_are_defragmented() {
        for (quota, files, dead, expected) in
            [(800, 600, 100, true), (800, 599, 500, false), (800, 900, 99, false), (8, 9, 3, false)]
        {
            assert_eq!(Quota(quota << 20).should_defragment(files << 20, dead << 20), expected);
        }
    }

    proptest! {
        #[test]
        fn a_waiting_write_gets_room_or_is_refused(
            live in 0..4_000_u64,
            history in 0..4_000_u64,
            covered in 0..4_000_u64,
            wanted in 1..4_000_u64,
        ) {
            let now = writing(live + history, wanted);
            let can_fit = wanted <= QUOTA.room(live);
            match QUOTA.remedy(now, Kept { live, retained: live + covered.min(history) }) {
                Remedy::Free(bytes) => {
                    prop_assert!((QUOTA.worthwhile()..=history).contains(&bytes));
                    prop_assert!(!can_fit || now.used - bytes + wanted < QUOTA.0);
                }
                Remedy::Nothing => prop_assert!(!QUOTA.is_blocked(now)),
                Remedy::Refuse => prop_assert!(!can_fit),
                Remedy::Raise => prop_assert!(!can_fit && live > QUOTA.relieved()),
            }
        }

        #[test]
        fn the_alarm_goes_if_and_only_if_live_data_leaves_room(
            live in 0..4_000_u64,
            history in 0..4_000_u64,
            covered in 0..4_000_u64,
        ) {
            let used = live + history;
            let kept = Kept { live, retained: live + covered.min(history) };
            let freed = if let Remedy::Free(bytes) = QUOTA.remedy(alarmed(used), kept) { bytes } else { 0 };
            prop_assert!(freed <= history);
            prop_assert_eq!(QUOTA.step(alarmed(used - freed), 0, true) == Step::Disarm, live <= QUOTA.relieved());
        }
    }
}
