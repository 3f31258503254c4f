//! Which flaws this build can have. Some need a patch of the member, and some are retired: a test of the rule covers them.

use setstone::simulation::Bug;

use super::scenarios::Flaw;
use crate::cures::Cure;

/// Whether `.ci/planted` has applied the patches in `tests/planted` to this build.
const IS_PATCHED: bool = false;

/// The bugs that have a patch.
const PATCHES: &[Bug] = &[
    Bug::AcceptForeignMessage,
    Bug::AlarmStays,
    Bug::BootstrapAlone,
    Bug::CompactYoung,
    Bug::CorruptMisnamed,
    Bug::CorruptUntold,
    Bug::ExpireOfDeposedLeader,
    Bug::ForgetBoot,
    Bug::ForgetLastPages,
    Bug::IgnoreMarks,
    Bug::IgnoreOrdinal,
    Bug::KeepAllInMemory,
    Bug::KeepState,
    Bug::LinkUnsynced,
    Bug::LockAfterAnyEnd,
    Bug::NeverExpire,
    Bug::NoWaitForApply,
    Bug::PromiseUnconfirmed,
    Bug::PutWhileFollowing,
    Bug::ReadWithoutQuorum,
    Bug::RemoveSilent,
    Bug::RestoreHalf,
    Bug::ShortLeases,
    Bug::ShortLeasesAfterMove,
    Bug::StartEmpty,
    Bug::WatchForgetLost,
    Bug::WatchProgressTooEarly,
    Bug::WatchQueueEndless,
    Bug::WatchSkipOldest,
    Bug::WatchTellTwice,
];

/// Each retired flaw, and the test that fails with it.
const RETIRED: &[(Flaw, &str)] = &[
    (Flaw::Reverted(Cure::LateAnswers), "late_answers_to_an_earlier_write_confirm_no_read"),
    (Flaw::Planted(Bug::AcceptGap), "changes_that_do_not_follow_are_refused_as_a_whole"),
    (Flaw::Planted(Bug::CompactLive), "compaction_leaves_the_last_version_and_the_tombstone_at_its_revision"),
    (
        Flaw::Planted(Bug::GrowWithoutSpace),
        "under_nospace_what_makes_the_store_grow_is_refused_and_nothing_else",
    ),
    (Flaw::Planted(Bug::LockNeverLost), "a_lock_that_is_lost_says_so"),
    (Flaw::Planted(Bug::RepeatTwice), "a_change_that_comes_again_is_not_applied_again"),
    (Flaw::Planted(Bug::RestoreOldRevision), "a_restore_of_an_older_backup_raises_the_revision"),
    (Flaw::Planted(Bug::RestoreUntold), "a_restore_is_published_as_a_jump"),
    (Flaw::Planted(Bug::ReuseId), "another_nonce_gets_another_id_and_never_twice_the_same"),
    (
        Flaw::Planted(Bug::RevokeKeepsRights),
        "what_was_permitted_when_it_was_asked_is_refused_when_it_is_applied",
    ),
    (Flaw::Planted(Bug::RevokeLeavesKey), "a_revoked_lease_takes_its_keys_along_sorted_at_one_revision"),
    (Flaw::Planted(Bug::ServeCorrupt), "under_corrupt_keys_and_leases_are_neither_read_nor_changed"),
    (Flaw::Planted(Bug::SweepPresent), "all_members_change_from_the_old_content_to_the_new_at_one_entry"),
    (Flaw::Planted(Bug::SwitchEarly), "all_members_change_from_the_old_content_to_the_new_at_one_entry"),
];

/// Fails if this build cannot have a flaw.
pub fn check(flaw: Flaw) -> Result<(), String> {
    if let Some((_, test)) = RETIRED.iter().find(|(retired, _)| *retired == flaw) {
        return Err(format!("{flaw} is retired from the simulator; run `cargo test {test}` instead"));
    }
    let is_patch = match flaw {
        Flaw::Planted(bug) => PATCHES.contains(&bug),
        Flaw::Reverted(_) => true,
    };
    if is_patch && !IS_PATCHED {
        return Err(format!("{flaw} is a patch; build with `.ci/planted build`"));
    }
    Ok(())
}

/// Returns the bugs that this build can plant.
pub fn plantable() -> Vec<Bug> {
    Bug::ALL.iter().copied().filter(|bug| check(Flaw::Planted(*bug)).is_ok()).collect()
}
