//! What the folder of backups must know about the role of the cluster (docs/design/changes.md).
//!
//! A seed takes the newest role, whichever moment it restores, so a role that could not be uploaded is lost with the
//! cluster. A standby that has made a backup becomes the heir of its source's former primary, and of that source's
//! former standbys that had not halted.

use super::member::Uploading;
use crate::backups::folder::Catalog;
use crate::backups::folder::names::Descent;
use crate::backups::folder::notes::{Branch, Note, RoleNote, SavedRole};
use crate::backups::place::PlaceError;
use crate::identity::ClusterId;
use crate::mvcc::Revision;
use crate::mvcc::role::NO_SOURCE;

impl Uploading {
    /// Returns the last timeline whose content the cluster has discarded.
    pub(super) fn discarded(&self) -> Option<Branch> {
        let (cluster, timeline) = self.core.machine().conditions().succession.discarded?;
        Some(Branch { cluster, timeline })
    }

    /// Returns the note of the present role; `None` below the floor.
    pub(super) async fn role_note(&self) -> Option<RoleNote> {
        let (machine, branch) = (self.core.machine(), self.branch());
        machine.wait_idle().await;
        machine.with_state(|state| {
            let role = SavedRole {
                follows: state.following().map_or(0, |source| source.cluster),
                is_demoted: state.demotion().is_some(),
                is_halted: state.standby().is_some_and(|standby| standby.is_halted),
            };
            Some(RoleNote { branch, turn: state.succession()?.turn, role, revision: state.revision() })
        })
    }

    /// Writes the notes that the folder lacks.
    pub(super) async fn introduce_role(&self, catalog: &mut Catalog) -> Result<(), PlaceError> {
        let Some(own) = self.role_note().await else { return Ok(()) };
        let known = catalog.role_of(own.branch.cluster);
        let is_new =
            Some(own) > known && (own.turn, own.role) != known.map_or_default(|it| (it.turn, it.role));
        let discarded = self.discarded().filter(|branch| !catalog.discarded.contains(branch));
        for note in [is_new.then_some(Note::Role(own)), discarded.map(Note::Discarded)].into_iter().flatten()
        {
            self.folder.note(&note).await?;
            catalog.add(note);
        }
        self.inherit(catalog, own).await
    }

    /// Takes the place of the clusters that had this folder before, if the source has their history: its former primary,
    /// and its former standbys.
    async fn inherit(&self, catalog: &mut Catalog, own: RoleNote) -> Result<(), PlaceError> {
        let (cluster, succession) = (own.branch.cluster, self.core.machine().conditions().succession);
        let source = Some(own.role.follows).filter(|id| *id != 0).or(succession.promotion.map(|it| it.from));
        let has_copy = catalog
            .backups
            .iter()
            .any(|name| name.cluster == cluster && name.revision > Revision::EMPTY_STORE);
        let Some(source) = source.filter(|id| *id != NO_SOURCE && has_copy) else { return Ok(()) };
        for parent in catalog.standbys_of(source).into_iter().chain([ClusterId(succession.predecessor)]) {
            let is_related =
                parent == cluster || catalog.descends(cluster, parent) || catalog.descends(parent, cluster);
            if !is_related
                && catalog.knows(parent)
                && catalog.highest(Some(parent)) <= catalog.highest(Some(cluster))
            {
                let descent = Descent { cluster, millis: self.now(), parent };
                self.folder.note_descent(catalog, descent, Revision::EMPTY_STORE).await?;
            }
        }
        Ok(())
    }
}
