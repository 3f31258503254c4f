//! Tests of the plans that seeds make.

use std::collections::BTreeSet;

use setstone_simulator::plan::{FAULTS_MILLIS, Plan};

/// Every fault, size, mode and policy occurs, and no plan damages more disks than a cluster can lose.
#[test]
fn the_seeds_plan_everything() {
    let mut seen = BTreeSet::new();
    let mut sizes = BTreeSet::new();
    let (mut followed, mut disasters) = (0, 0);
    let (mut upkeep, mut spoiled) = (0, 0);
    for plan in (0..4_000).map(Plan::of) {
        sizes.insert(plan.size);
        let tampered: BTreeSet<u16> =
            plan.faults.iter().flat_map(|(_, fault)| fault.tampers_with()).collect();
        assert!(tampered.len() <= usize::from((plan.size - 1) / 2), "{plan:?}");
        assert!(plan.rollback.is_none() || tampered.is_empty(), "{plan:?}");
        let (left, all) = (usize::from(plan.size) - plan.lost.len(), usize::from(plan.size));
        assert!(plan.lost.is_empty() || left > 0 && left * 2 <= all && tampered.is_empty(), "{plan:?}");
        disasters += usize::from(!plan.lost.is_empty());
        upkeep += usize::from(plan.upkeep);
        spoiled += usize::from(plan.spoiled.is_some());
        assert!(!plan.upkeep || plan.lost.is_empty(), "{plan:?}");
        followed += usize::from(
            plan.follows && plan.faults.iter().any(|(_, fault)| fault.name() == "scaled and back"),
        );
        seen.extend(plan.faults.iter().map(|(_, fault)| fault.name()));
        seen.extend(plan.rollback.map(|old| if old.made.is_some() { "rollback" } else { "young rollback" }));
        let begin = plan.faults.first().map_or(plan.heal, |(at, _)| *at);
        // Every eighth seed has one fault that lasts longer.
        assert!(plan.heal - begin <= FAULTS_MILLIS || plan.seed % 8 == 7, "{plan:?}");
    }
    assert!(followed > 50, "{followed} of 4000 change their size");
    assert!(disasters > 30, "{disasters} of 4000 lose a majority of their volumes");
    assert_eq!(sizes, (1..=7).collect());
    assert_eq!(seen.len(), 40, "{seen:?}");
    assert!(upkeep > 200, "{upkeep} of 4000 have stores that are looked after");
    assert!(spoiled > 10, "{spoiled} of 4000 have a store that is spoiled");
}
