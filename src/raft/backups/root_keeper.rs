//! Keeps authentication on when a backup without it is restored: the present user `root` stays, in place of the
//! backup's. Pure. The restoring member changes the items that it proposes, so members of every level apply them alike.
//!
//! The restore gives up if that user or the authentication changes meanwhile.

use crate::mvcc::State;
use crate::mvcc::auth::{ROOT, User};
use crate::mvcc::restore::{RestoreItem, RestoreMode};
use crate::proto::content::Head;

/// Returns the user `root` without its other roles, if authentication is enabled.
pub(super) fn present_root(state: &State) -> Option<User> {
    let root = state.auth().user(ROOT).filter(|_| state.auth().is_enabled())?;
    Some(User { password: root.password.clone(), roles: [ROOT.into()].into() })
}

/// What one restore does about `root`.
pub(super) struct RootKeeper {
    /// Whether the restore would leave authentication off.
    is_needed: bool,
    /// The result of [`present_root`] when the restore began.
    root: Option<User>,
    /// Whether the backup has the role `root`.
    has_role: bool,
}

impl RootKeeper {
    /// The other modes need a store without users, or have a copier that decides.
    pub(super) fn new(mode: RestoreMode, head: &Head, root: Option<User>) -> Self {
        Self { is_needed: mode == RestoreMode::Rewrite && !head.auth_enabled, root, has_role: false }
    }

    pub(super) fn keeps(&self) -> bool {
        self.is_needed && self.root.is_some()
    }

    /// Returns whether an item of the backup is restored.
    pub(super) fn admits(&mut self, item: &RestoreItem) -> bool {
        self.has_role |= matches!(item, RestoreItem::Role(name, _) if name == ROOT);
        !(self.keeps() && matches!(item, RestoreItem::User(name, _) if name == ROOT))
    }

    /// Returns the items that follow those of the backup.
    pub(super) fn items(&self) -> Vec<RestoreItem> {
        let Some(root) = self.root.clone().filter(|_| self.is_needed) else { return Vec::new() };
        let role = (!self.has_role).then(|| RestoreItem::Role(ROOT.into(), Vec::new()));
        role.into_iter().chain([RestoreItem::User(ROOT.into(), root)]).collect()
    }

    /// Returns whether the restore would undo a change since it began. `root` is the result of [`present_root`].
    pub(super) fn is_outdated(&self, root: Option<&User>) -> bool {
        self.is_needed && self.root.as_ref() != root
    }
}
