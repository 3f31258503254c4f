//! Model check of membership. The crate's own pure functions (start table, readiness, plan, admission, stop,
//! replicated cluster state) run in a small abstract world of three ordinals. stateright explores this world
//! in full, one scenario after another.
//!
//! These properties must hold in every reachable world:
//!
//! * At most one cluster ever acknowledges anything, and acknowledged writes stay.
//! * A node id names one disk, and a sound disk is never declared lost.
//! * No member is removed while its ordinal is wanted and has no successor. No change starts that leaves
//!   fewer live voters than a majority.
//! * With a known size, the rollout of a template whose pods cannot reach their peers replaces one pod at most.
//! * The world heals (see `heal`): if a majority of the volumes is intact and faults stop, the cluster
//!   serves, every pod in the range is ready, and every pod outside is gone. "Eventually" here means that one
//!   fair scheduler gets there from every world in a bounded number of steps. It does not mean every
//!   schedule, nor the checker's own "eventually", which overlooks cycles.
//!
//! `votes` is a second, coarser model. It has up to seven pods in zones, which die for good.
//!
//! Deliberate mistakes replace single functions to prove that the check can fail. Each must be found.
//!
//! These functions are real: `decide`, `peers_to_ask`, `needed`, `readiness`, `next_step`, `may_join`, `verdict`,
//! `below_mark`, `Disk::from_identity`, `DiskIdentity::settled`, `Cluster`. The rest is abstract:
//!
//! * Consensus (`consensus`): logs are whole and never purged, an election with all its votes is one step,
//!   and a leader sends everything it has or nothing. A leader without a quorum is silent. Candidates that
//!   lose do not raise terms.
//! * Time: a timeout may expire at any moment (2 s, 15 s without a leader, 60 s since ready), for all peers
//!   at once, and stays expired. An answer is current or lost. In some scenarios, one pod uses the last
//!   answer that it got from each pod, however old. DNS has no cache: a pod that does not exist is absent.
//! * Joining: an admission that changes nothing is not written again, and its requests are repeated instead
//!   of kept.
//! * Left out: more than three ordinals, another `ordinals.start`, the size as recorded in the
//!   state, `recover`, fixed lists of members, snapshots of the state, `MemberAdd` and `MemberRemove`,
//!   volume claims. Pods do not know their policy, so with `Parallel` they are ready more often than real ones.
//! * A rolled-back volume may take part although every pod was asked and none held any evidence. This cannot
//!   be noticed (see `docs/design/identity.md`), so such worlds are skipped.
//! * The volume of a zombie process is taken away from it, so that it can no longer write. Two processes that
//!   write to copies of one disk can lose acknowledged writes while no peer knows the newer boot. The model
//!   shows that, too.
//!
//! The budgets of faults in `scenarios` bound the search. Sets that sleep and wake are explored with
//! `OrderedReady`; with `Parallel` this equals a cold start. One of these scenarios hides something: if pods
//! are scaled away before the cluster could release them, it may lack a quorum. Then it heals once an
//! operator scales to all its members, as `status` advises.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic, missing_docs)]

mod consensus;
mod heal;
mod leading;
mod model;
mod pods;
mod rules;
mod scenarios;
mod start;
mod state;
mod votes;

use model::{Model, property};
use rules::Mistake;
use stateright::{Checker, HasDiscoveries, Model as _};

/// Explores all worlds of a scenario. No property may be violated, and at least one world must be healthy.
fn explore(model: Model) {
    let checker = model.checker().threads(2).finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    println!("{} worlds, {} deep", checker.unique_state_count(), checker.max_depth());
    for (what, path) in checker.discoveries() {
        if what != property::ALL_IS_WELL {
            let world = path.last_state().clone();
            let way: Vec<_> = path.into_actions().iter().map(|act| format!("  {act:?}")).collect();
            panic!("not always: {what}\n{}\n{world:#?}", way.join("\n"));
        }
    }
    assert!(checker.is_done(), "not every world was looked at");
    assert!(checker.discovery(property::ALL_IS_WELL).is_some(), "all is never well");
}

/// Checks that a scenario with a mistake violates the property.
fn finds(what: &'static str, model: Model) {
    let checker =
        model.checker().threads(2).finish_when(HasDiscoveries::AnyOf([what].into())).spawn_bfs().join();
    assert!(checker.discovery(what).is_some(), "{what}: a mistake was not found");
}

#[test]
fn first_bootstrap() {
    for parallel in [true, false] {
        explore(scenarios::bootstrap(parallel, Mistake::None));
    }
}

#[test]
fn first_bootstrap_by_late_answers() {
    for late in [0, 2] {
        explore(scenarios::bootstrap_late(late));
    }
}

#[test]
fn letters_of_two_bootstraps_out_of_order_found_one_cluster_at_most() {
    explore(scenarios::bootstrap_reordered());
}

#[test]
fn lost_volumes() {
    for parallel in [true, false] {
        explore(scenarios::replace(parallel, Mistake::None));
    }
}

#[test]
fn a_join_that_breaks_off() {
    explore(scenarios::join(Mistake::None));
}

#[test]
fn a_volume_that_was_rolled_back() {
    explore(scenarios::rolled_back(Mistake::None));
}

#[test]
fn a_volume_of_another_cluster() {
    for parallel in [true, false] {
        explore(scenarios::foreign_volume(parallel));
    }
}

#[test]
fn a_zombie() {
    explore(scenarios::zombie(false));
}

#[test]
fn scaled_down_and_up() {
    for parallel in [true, false] {
        explore(scenarios::scaling(parallel, Mistake::None));
    }
}

#[test]
fn scaled_up_and_down() {
    for parallel in [true, false] {
        for top in [2, 3] {
            explore(scenarios::growing(parallel, top, Mistake::None));
        }
    }
}

#[test]
fn the_last_volume_of_a_small_cluster_is_lost() {
    explore(scenarios::scaled_down_and_lost());
}

#[test]
fn a_bad_rollout_stops_after_any_scaling() {
    for parallel in [true, false] {
        finds(property::ROLLOUT_STOPS, scenarios::bad_rollout(parallel, 3, Mistake::ReadyForAnyPod));
        for first in [1, 3] {
            explore(scenarios::bad_rollout(parallel, first, Mistake::None));
        }
    }
}

#[test]
fn hibernation() {
    explore(scenarios::hibernation());
}

#[test]
fn cold_start() {
    for parallel in [true, false] {
        explore(scenarios::cold_start(parallel, Mistake::None));
    }
}

#[test]
fn a_vote_moves_to_another_zone() {
    explore(scenarios::exchange());
}

#[test]
fn mistakes_are_found() {
    use property::{ALL_STAYS, HEALS, MAJORITY_LIVES, NONE_REMOVED, ONE_CLUSTER};
    finds(ONE_CLUSTER, scenarios::cold_start(true, Mistake::SilenceIsEverybody));
    finds(ALL_STAYS, scenarios::rolled_back(Mistake::ResumeWithoutQuorum));
    finds(ALL_STAYS, scenarios::rolled_back(Mistake::IgnoreMarks));
    // This is not a mistake in a function: two processes write to copies of one disk, and neither learns of
    // the other in time.
    finds(ALL_STAYS, scenarios::zombie(true));
    finds(NONE_REMOVED, scenarios::join(Mistake::SilenceIsRemoval));
    finds(NONE_REMOVED, scenarios::scaling(false, Mistake::SizeUnknownIsOne));
    finds(MAJORITY_LIVES, scenarios::growing(true, 2, Mistake::EverybodyIsFit));
    finds(HEALS, scenarios::bootstrap(false, Mistake::NeverReadyWithoutLeader));
}
