//! Which bugs this build can plant. Some need a patch of the member, and some are retired: a test of the rule covers them.

use crate::core::env::simulated::Bug;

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

/// Each retired bug, and the test that fails with it.
const RETIRED: &[(Bug, &str)] = &[
    (Bug::AcceptGap, "changes_that_do_not_follow_are_refused_as_a_whole"),
    (Bug::CompactLive, "compaction_leaves_the_last_version_and_the_tombstone_at_its_revision"),
    (Bug::GrowWithoutSpace, "under_nospace_what_makes_the_store_grow_is_refused_and_nothing_else"),
    (Bug::LockNeverLost, "a_lock_that_is_lost_says_so"),
    (Bug::PutWhileFollowing, "a_store_that_follows_takes_nothing_else"),
    (Bug::RepeatTwice, "a_change_that_comes_again_is_not_applied_again"),
    (Bug::RestoreOldRevision, "a_restore_of_an_older_backup_raises_the_revision"),
    (Bug::RestoreUntold, "a_restore_is_published_as_a_jump"),
    (Bug::ReuseId, "another_nonce_gets_another_id_and_never_twice_the_same"),
    (Bug::RevokeKeepsRights, "what_was_permitted_when_it_was_asked_is_refused_when_it_is_applied"),
    (Bug::RevokeLeavesKey, "a_revoked_lease_takes_its_keys_along_sorted_at_one_revision"),
    (Bug::ServeCorrupt, "under_corrupt_keys_and_leases_are_neither_read_nor_changed"),
    (Bug::SweepPresent, "all_members_change_from_the_old_content_to_the_new_at_one_entry"),
    (Bug::SwitchEarly, "all_members_change_from_the_old_content_to_the_new_at_one_entry"),
];

/// Fails in a build without the patches.
pub(crate) fn check_patched(name: &str) -> Result<(), String> {
    IS_PATCHED.then_some(()).ok_or_else(|| format!("{name} is a patch; build with `.ci/planted build`"))
}

/// Fails if this build cannot plant a bug.
pub(crate) fn check(bug: Bug) -> Result<(), String> {
    match RETIRED.iter().find(|(retired, _)| *retired == bug) {
        Some((_, test)) => {
            Err(format!("the simulator does not plant {bug}; run `cargo test {test}` instead"))
        }
        None if PATCHES.contains(&bug) => check_patched(&bug.to_string()),
        None => Ok(()),
    }
}

/// Returns the bugs that this build can plant.
pub(crate) fn plantable() -> Vec<Bug> {
    Bug::ALL.iter().copied().filter(|bug| check(*bug).is_ok()).collect()
}
