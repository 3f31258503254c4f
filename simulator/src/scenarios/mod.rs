//! Named scenarios. A script takes the place of a seed's clients and faults: it waits for states, and then causes one
//! fault. The audit and all checks follow as in any run.
//!
//! A scenario passes, unless a flaw is planted that it lists. Then a check must make the listed complaint, whatever the
//! seed.
//!
//! * `stage`: what a script can do
//! * `replication`, `disks`, `clients`, `zones`: the scripts and their settings

mod clients;
mod disks;
mod replication;
mod stage;
mod zones;

use std::fmt;

use futures::future::LocalBoxFuture;
use setstone::simulation::Bug;

use self::Flaw::{Planted, Reverted};
use self::stage::{Checked, Stage};
use super::setup::Setup;
use super::shared::Shared;
use super::world::Pod;
use crate::cures::Cure;

/// What a run can get wrong on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    Planted(Bug),
    Reverted(Cure),
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Planted(bug) => write!(f, "{bug}"),
            Reverted(cure) => write!(f, "{cure:?}"),
        }
    }
}

#[derive(Debug)]
pub struct Scenario {
    pub name: &'static str,
    pub(super) setup: fn(&mut Setup),
    script: fn(&mut Stage) -> LocalBoxFuture<'_, Checked>,
    /// Each flaw that it shows, and a part of the complaint. `|` separates alternatives.
    pub shows: &'static [(Flaw, &'static str)],
}

impl Scenario {
    /// Runs the script, and then ends its faults.
    pub(super) async fn play(&self, shared: &Shared, place: &Pod) {
        let mut stage = Stage::new(shared, place);
        if let Err(what) = (self.script)(&mut stage).await {
            shared.complain(format!("SCRIPT: {what}"));
        }
        if !stage.leaves_faults {
            stage.heal().await;
        }
    }
}

/// Returns the scenario that shows a flaw.
pub fn showing(flaw: Flaw) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.shows.iter().any(|(shown, _)| *shown == flaw))
}

/// Returns the scenario that takes the place of a seed's plan, if one does.
pub(super) fn drawn(seed: u64) -> Option<&'static Scenario> {
    let name = match seed % 64 {
        31 | 63 => "drawn_pods_die_one_after_another",
        55 => "a_snapshot_passes_a_link_that_breaks",
        _ => return None,
    };
    ALL.iter().find(|scenario| scenario.name == name)
}

macro_rules! scenarios {
    ($($module:ident::$name:ident($setup:expr) [$($flaw:expr => $complaint:literal),* $(,)?])+) => {
        pub const ALL: &[Scenario] = &[$(Scenario {
            name: stringify!($name),
            setup: $setup,
            script: |stage| Box::pin($module::$name(stage)),
            shows: &[$(($flaw, $complaint)),*],
        }),+];
    };
}

fn three_pods(_: &mut Setup) {}

fn one_pod(setup: &mut Setup) {
    setup.plan.size = 1;
}

fn five_pods(setup: &mut Setup) {
    setup.plan.size = 5;
}

scenarios! {
    replication::a_client_writes_and_compares(three_pods) [
        Planted(Bug::BootstrapAlone) => "disks of 3 have it",
        Planted(Bug::UnequalApply) => "with digest",
        Planted(Bug::SkipApply) => "the state of",
        Planted(Bug::ApplyTwice) => "nobody can have done that",
        Planted(Bug::ForwardTwice) => "nobody can have done that",
        Planted(Bug::IgnoreCompare) => "Swapped(true)",
        Planted(Bug::KeepAllInMemory) => "LIMIT: ",
    ]
    replication::one_disk_after_another_hangs(three_pods) [
        Planted(Bug::NoReadIndex) => "STALE",
        Planted(Bug::NoWaitForApply) => "STALE",
        Planted(Bug::ApplyBeforeSync) => "its own disk does not have it",
    ]
    replication::a_write_outlasts_its_client(three_pods) [
        Planted(Bug::UnknownIsRefused) => "nobody can have done that",
    ]
    replication::clients_stay_with_a_deposed_leader(three_pods) [
        Planted(Bug::ReadWithoutQuorum) => "STALE",
        Planted(Bug::ForgetTruncation) => "another applied",
    ]
    replication::a_follower_returns_after_the_log_was_cut(replication::short_log) [
        Planted(Bug::CutTooFar) => "cuts its log",
        Planted(Bug::InstallHalf) => "the state of",
    ]
    replication::a_snapshot_passes_a_link_that_breaks(replication::small_chunks) []
    replication::an_election_needs_the_slow_voter(replication::one_slow_of_four) []
    replication::a_follower_is_away(three_pods) [
        Planted(Bug::RemoveSilent) => "is lost, although",
    ]
    replication::a_name_leads_to_another_member(five_pods) [
        Planted(Bug::AcceptForeignMessage) => "disks of 5 have it",
    ]
    replication::two_of_three_voters_die(three_pods) []
    replication::three_of_five_voters_die(five_pods) [
        Reverted(Cure::QuorumReport) => "QUORUM: ",
    ]
    replication::a_leader_is_cut_off_with_one_follower(five_pods) []
    replication::the_leader_vanishes_under_a_write(three_pods) [
        Reverted(Cure::SendAgain) => "UNKNOWN: sound member",
    ]
    replication::the_disk_of_the_leader_stays_stuck(three_pods) [
        Reverted(Cure::SickDisks) => "UNAVAILABLE: sound member",
    ]
    replication::members_are_far_apart(replication::far_apart) [
        Reverted(Cure::FixedDeadlines) => "LIVENESS",
    ]
    replication::a_follower_cannot_keep_up(replication::load_beside_a_narrow_link) [
        Reverted(Cure::PostponedPurge) => "LOG: ",
    ]
    replication::large_values_pass_narrow_links(replication::narrow_links) [
        Reverted(Cure::AssumedRate) => "TRANSFER: ",
    ]

    disks::all_machines_lose_power(three_pods) [
        Planted(Bug::AcknowledgeBeforeSync) => "not damaged or replaced|has forgotten",
        Planted(Bug::NoDirectorySync) => "has forgotten that it is a member",
        Planted(Bug::ForgetVote) => "has forgotten a vote",
        Planted(Bug::FlushedTooEarly) => "has forgotten entries",
    ]
    disks::only_the_snapshot_outlasts_a_power_loss(disks::linked_snapshots) [
        Planted(Bug::UnsyncedSnapshot) => "is lost, although",
        Planted(Bug::LinkUnsynced) => "is lost, although",
    ]
    disks::a_follower_restarts_under_load(disks::small_pages) [
        Planted(Bug::LeaveFileOpen) => "open files and 0 holders",
        Planted(Bug::KeepState) => "and 1 holders of its state",
        Planted(Bug::ForgetBoot) => "is lost, although",
        Planted(Bug::LoseApplied) => "the state of",
        Planted(Bug::ForgetLastPages) => "the state of",
    ]
    disks::a_bit_flips_in_a_new_tree(disks::small_pages) [
        Reverted(Cure::WholeTree) => "the state of",
    ]
    disks::a_volume_is_rolled_back(three_pods) [
        Planted(Bug::IgnoreMarks) => "a disk that is not its own",
    ]
    disks::two_volumes_are_exchanged(five_pods) [
        Planted(Bug::IgnoreOrdinal) => "a disk that is not its own",
    ]
    disks::a_replaced_volume_gets_a_harmless_fault(three_pods) []
    disks::every_member_is_late_for_the_audit(one_pod) []
    disks::power_fails_at_each_step_of_a_first_bootstrap(disks::lone_founder) [
        Reverted(Cure::IdentityFirst) => "does not recognise its disk",
    ]
    disks::a_first_bootstrap_takes_two_attempts(disks::from_a_backup) [
        Reverted(Cure::SecondAttempt) => "LIVENESS",
    ]
    disks::a_cluster_starts_from_a_backup(disks::from_a_backup) [
        Planted(Bug::StartEmpty) => "LOST: the backup",
    ]
    disks::a_store_ages_and_its_volume_fills(disks::upkeep) [
        Planted(Bug::CompactYoung) => "YOUNG",
        Planted(Bug::NeverCompact) => "owes automatic compaction",
        Planted(Bug::FillUnnoticed) => "owes a refusal",
        Planted(Bug::AlarmStays) => "every volume has had room for long",
    ]
    disks::three_voters_write_while_two_have_room(disks::watched_volumes) []
    disks::five_voters_write_while_three_have_room(disks::five_watched_volumes) []
    disks::one_store_differs(disks::spoiled_store) [
        Planted(Bug::CorruptUntold) => "owes the alarm CORRUPT",
        Planted(Bug::CorruptMisnamed) => "is wrong, and the alarms are",
    ]

    zones::seven_pods_survive_four_deaths(zones::seven_pods) []
    zones::six_pods_survive_a_zone_and_one_more(zones::six_pods) []
    zones::drawn_pods_die_one_after_another(zones::drawn_pods) []
    zones::a_leader_returns_its_vote(zones::distant_spare) []
    zones::a_better_spare_dies_with_a_voter(zones::one_zone) [
        Reverted(Cure::FitMajority) => "only 1 of them are there",
    ]

    clients::the_lowest_keys_are_deleted_twice(clients::small_blocks) [
        Reverted(Cure::RangeBelowBlocks) => "ROWS: ",
    ]
    clients::a_lease_is_abandoned(one_pod) [
        Planted(Bug::NeverExpire) => "LATE",
    ]
    clients::a_leader_with_leases_is_cut_off(three_pods) [
        Planted(Bug::PromiseUnconfirmed) => "EARLY: lease 1 ",
        Planted(Bug::ExpireOfDeposedLeader) => "EARLY: lease 2 ",
        Planted(Bug::ShortLeases) => "EARLY",
    ]
    clients::a_watcher_begins_in_the_past_and_falls_behind(clients::short_queue) [
        Planted(Bug::WatchSkipOldest) => "WATCH: ",
        Planted(Bug::WatchForgetLost) => "WATCH: ",
        Planted(Bug::WatchTellTwice) => "after everything up to",
        Planted(Bug::WatchProgressTooEarly) => "was told that it has all up to",
        Planted(Bug::WatchQueueEndless) => "bytes of events for one stream",
    ]
    clients::a_waiter_leaves_the_middle_of_a_queue(one_pod) [
        Planted(Bug::LockAfterAnyEnd) => "TWICE",
    ]
    clients::a_lock_call_ends_after_its_repetition(three_pods) [
        Reverted(Cure::Adoption) => "TAKEN",
    ]
    clients::users_write_without_the_right(clients::users) [
        Planted(Bug::ReadersWrite) => "FORBIDDEN",
        Planted(Bug::AskOnlyAtTheDoor) => "REVOKED",
    ]
    clients::a_member_has_missed_the_first_user(clients::users) [
        Reverted(Cure::KnownUsers) => "NO USER",
    ]
    clients::a_restore_is_cancelled_and_repeated(clients::restores) [
        Planted(Bug::MissRestore) => "the state of",
        Planted(Bug::RestoreHalf) => "RESTORE: ",
    ]
    clients::clients_call_a_store_that_follows(one_pod) [
        Planted(Bug::PutWhileFollowing) => "FOLLOW: ",
        Planted(Bug::ShortLeasesAfterMove) => "EARLY",
    ]
}
