//! Tests of the parts of plans that have dice of their own.

use std::time::Duration;

use setstone_simulator::fault::Fault;
use setstone_simulator::later::{Backup, Restore};
use setstone_simulator::plan::Plan;

#[test]
fn many_seeds_have_each_part() {
    let (mut standing, mut resized, mut users) = (0, 0, 0);
    let (mut at_once, mut older) = (0, 0);
    for plan in (0..4_000).map(Plan::of) {
        let stops = plan.faults.iter().any(|(_, fault)| matches!(fault, Fault::Stopped { .. }));
        assert!(plan.restored.is_none() || plan.lost.is_empty() && plan.rollback.is_none(), "{plan:?}");
        if let Some(resize) = plan.resized {
            assert!(plan.follows && !plan.lost.is_empty() && resize.replicas < plan.size, "{plan:?}");
            resized += 1;
        }
        match &plan.restored {
            Some(Restore::AtOnce(at)) => {
                assert!(*at <= plan.heal, "{plan:?}");
                at_once += 1;
            }
            Some(Restore::Older(pods)) => {
                assert!(!pods.is_empty() && pods.len() < usize::from(plan.size), "{plan:?}");
                older += 1;
            }
            None => {}
        }
        standing += usize::from(stops);
        users += usize::from(plan.has_users);
    }
    let counts = [standing, resized, users, at_once, older];
    assert!(counts.iter().all(|count| *count > 5), "{counts:?}");
}

#[test]
fn most_clusters_get_the_newest_level_during_the_faults() {
    let soon = |seeds: std::ops::Range<u64>| {
        let plans = seeds.map(Plan::of).filter(|plan| !matches!(plan.backup, Some(Backup::Restore(_))));
        plans.filter(|plan| plan.tuning.level_delay < Duration::from_secs(5)).count()
    };
    assert!(soon(0..400) > 150);
}

#[test]
fn a_tenth_of_the_clusters_whose_level_rises_begins_below_the_floor() {
    // The other plans are undisturbed, and begin at the highest level.
    let rising = (0..).map(Plan::of).filter(|plan| !plan.tuning.level_delay.is_zero());
    let count = rising.take(1_000).filter(Plan::migrates).count();
    assert!((70..130).contains(&count), "{count}");
}

#[test]
fn backups_leave_most_plans_their_faults() {
    let (mut seeded, mut restoring, mut faulty) = (0, 0, 0);
    for plan in (0..1_000).map(Plan::of) {
        match &plan.backup {
            Some(Backup::Restore(exchange)) => {
                assert!(plan.faults.is_empty() && plan.lost.is_empty() && !plan.upkeep, "{plan:?}");
                assert!(exchange.faults.iter().all(|(_, fault)| fault.tampers_with().is_empty()), "{plan:?}");
                assert!(exchange.faults.iter().all(|(at, _)| *at < exchange.millis), "{plan:?}");
                restoring += 1;
            }
            Some(Backup::Seed) => seeded += 1,
            Some(Backup::Follow { .. }) | None => {}
        }
        faulty += usize::from(!plan.faults.is_empty());
    }
    assert_eq!((seeded, restoring), (250, 250));
    assert!(faulty > 700, "only {faulty} of 1000 have the usual faults");
}

#[test]
fn a_follower_takes_its_content_before_anything_else_and_keeps_the_usual_faults() {
    let plans = (0..1_000).map(Plan::of);
    let (mut followers, mut faulty) = (0, 0);
    for plan in plans {
        let Some(Backup::Follow { until }) = plan.backup else { continue };
        assert!(until <= plan.heal && plan.restored.is_none(), "{plan:?}");
        assert!(plan.lockers == 0 && !plan.has_users && !plan.upkeep, "{plan:?}");
        followers += 1;
        faulty += usize::from(!plan.faults.is_empty());
    }
    assert_eq!(followers, 250);
    assert!(faulty > 230, "only {faulty} of {followers} have faults");
}
