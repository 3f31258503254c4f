//! Bugs that the simulator does not plant. Each would stand inside a rule of the state machine or of the client,
//! so a test of that rule covers it.

use crate::core::env::simulated::Bug;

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

/// Returns the name of the test that replaces a bug, or `None` if the simulator plants the bug.
pub(crate) fn replacing_test(bug: Bug) -> Option<&'static str> {
    RETIRED.iter().find(|(retired, _)| *retired == bug).map(|(_, test)| *test)
}

/// Returns the bugs that the simulator plants.
pub(crate) fn plantable() -> Vec<Bug> {
    Bug::ALL.iter().copied().filter(|bug| replacing_test(*bug).is_none()).collect()
}
