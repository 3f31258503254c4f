//! Whether a new cluster would give up what its own folder holds (docs/design/start.md). Pure.

use super::catalog::Catalog;
use super::lineage::Lineage;
use super::notes::{Point, SeedState};
use crate::identity::ClusterId;
use crate::place::name::Name;

/// The content with which a cluster is about to be founded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beginning {
    Empty,
    /// A file, or the newest state of a folder.
    Whole(SeedState),
    /// The state that `--seed-at` or `--seed-cluster` selects in a folder.
    Selected(SeedState),
}

/// Why the founders wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The cluster would start empty, and the folder has backups. This is the latest.
    Backups(Name),
    /// This cluster has already continued the state, and has uploads.
    Heir(ClusterId, SeedState),
}

/// Returns what stands in the way of a cluster that will upload to the folder of `catalog`.
pub fn obstacle(catalog: &Catalog, beginning: Beginning) -> Option<Obstacle> {
    let (state, is_selected) = match beginning {
        Beginning::Empty => {
            return catalog.backups.iter().max_by_key(|name| name.seconds).copied().map(Obstacle::Backups);
        }
        Beginning::Whole(state) => (state, false),
        Beginning::Selected(state) => (state, true),
    };
    let lineage = Lineage::new(catalog);
    let mut histories = lineage.tips(None);
    histories.retain(|tip| !lineage.is_void(*tip));
    let descends = |tip: Point, ancestor: ClusterId| lineage.past(tip).clusters().contains(&ancestor);
    // What precedes a cluster's first timeline came from its seed.
    let is_later_write =
        |change: Point| change.branch.timeline != 0 && change.branch.cluster != state.cluster;
    let has_writes = |heir: ClusterId| {
        histories
            .iter()
            .any(|tip| descends(*tip, heir) && lineage.last_change(*tip).is_some_and(is_later_write))
    };
    let continues_state = |tip: &&Point| {
        let cluster = tip.branch.cluster;
        match catalog.seeds.get(&cluster) {
            // An heir that kept the revisions has the same state under its own name, and a selection finds that one.
            Some(seed) if is_selected => [*seed, SeedState { cluster, ..*seed }].contains(&state),
            // A file may be meant as the first content of every start.
            Some(seed) => *seed == state && has_writes(cluster),
            // The folder does not tell where this cluster began, so any state of its ancestors may be that one.
            None => is_selected && cluster != state.cluster && descends(**tip, state.cluster),
        }
    };
    histories.iter().find(continues_state).map(|tip| Obstacle::Heir(tip.branch.cluster, state))
}

#[cfg(test)]
mod tests {
    use super::super::notes::{Branch, Heir, Note};
    use super::*;

    const OLD: ClusterId = ClusterId(0xa);
    const HEIR: ClusterId = ClusterId(0xb);

    fn state(cluster: ClusterId, revision: i64) -> SeedState {
        SeedState { cluster, revision }
    }

    /// Returns a folder in which `OLD` has reached revision 9, and `HEIR` has taken its place.
    fn folder(heir_has_backup: bool, notes: &[Note]) -> Catalog {
        let backup = |cluster, seconds, revision| Name { cluster, seconds, revision, member: 0 };
        let mut catalog = Catalog { backups: vec![backup(OLD, 1, 9)], ..Catalog::default() };
        catalog.backups.extend(heir_has_backup.then(|| backup(HEIR, 2, 20)));
        catalog.add(Note::Heir(Heir {
            cluster: HEIR,
            start: 10,
            of: Branch { cluster: OLD, timeline: 0 }.at(9),
        }));
        for note in notes {
            let name = note.to_string();
            catalog
                .add(Note::parse(name.trim_start_matches("lineage/")).expect("a note's name is read back"));
        }
        catalog
    }

    #[test]
    fn an_empty_cluster_waits_only_beside_backups() {
        assert_eq!(obstacle(&Catalog::default(), Beginning::Empty), None);
        let found = obstacle(&folder(true, &[]), Beginning::Empty);
        assert!(matches!(found, Some(Obstacle::Backups(Name { cluster: HEIR, .. }))), "{found:?}");
    }

    #[test]
    fn a_seed_waits_only_if_its_state_may_have_an_heir() {
        use Beginning::{Selected, Whole};
        let seeded = Note::Seeded(HEIR, state(OLD, 5));
        let abandoned = Note::Abandoned(Branch { cluster: HEIR, timeline: 0 }.at(20));
        for (case, catalog, beginning, waits) in [
            ("a forgotten selection", folder(true, &[seeded]), Selected(state(OLD, 5)), true),
            ("a file whose heir has no write", folder(true, &[seeded]), Whole(state(OLD, 5)), false),
            ("the heir kept the revisions", folder(true, &[seeded]), Selected(state(HEIR, 5)), true),
            ("the newest state of that heir", folder(true, &[seeded]), Whole(state(HEIR, 5)), false),
            ("another old state", folder(true, &[seeded]), Selected(state(OLD, 4)), false),
            ("a state of the heir", folder(true, &[seeded]), Selected(state(HEIR, 15)), false),
            ("an interrupted start", folder(false, &[seeded]), Selected(state(OLD, 5)), false),
            ("an abandoned heir", folder(true, &[seeded, abandoned]), Selected(state(OLD, 5)), false),
            ("an heir without a note", folder(true, &[]), Selected(state(OLD, 4)), true),
            ("a state of such an heir", folder(true, &[]), Selected(state(HEIR, 15)), false),
            ("a file beside such an heir", folder(true, &[]), Whole(state(OLD, 4)), false),
        ] {
            assert_eq!(obstacle(&catalog, beginning).is_some(), waits, "{case}");
        }
    }
}
