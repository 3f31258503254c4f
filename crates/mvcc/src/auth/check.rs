//! Permission checks of one user and one range of keys. `permit` applies them to whole commands.

use super::super::refusal::Refusal;
use super::{Access, Auth, By, User};

impl Auth {
    pub(in super::super) fn is_free(&self, by: By<'_>) -> bool {
        !self.enabled || by.is_member()
    }

    /// Returns the user, unless the request's auth revision is older than the current one.
    fn user_of(&self, by: By<'_>) -> Result<&User, Refusal> {
        if by.revision == 0 {
            return Err(Refusal::UserEmpty);
        }
        if by.revision < self.revision {
            return Err(Refusal::AuthRevisionOld);
        }
        self.users.get(by.user).ok_or(Refusal::PermissionDenied)
    }

    pub(in super::super) fn may(
        &self,
        by: By<'_>,
        access: Access,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), Refusal> {
        if self.is_free(by) || self.user_of(by)?.is_root() {
            return Ok(());
        }
        self.covers(by.user, access, key, range_end)
    }

    fn covers(&self, user: &str, access: Access, key: &[u8], range_end: &[u8]) -> Result<(), Refusal> {
        let permitted = self.allowed.get(user).is_some_and(|allowed| {
            let reads = access == Access::Read;
            let set = if reads { &allowed.read } else { &allowed.write };
            set.covers(key, range_end)
        });
        if permitted { Ok(()) } else { Err(Refusal::PermissionDenied) }
    }

    /// Checks that `by` may read every key of a range.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn may_read(&self, by: By<'_>, key: &[u8], range_end: &[u8]) -> Result<(), Refusal> {
        self.may(by, Access::Read, key, range_end)
    }

    pub(in super::super) fn may_write(
        &self,
        by: By<'_>,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), Refusal> {
        self.may(by, Access::Write, key, range_end)
    }

    /// Checks that the user may still read every key of a range, whatever the auth revision of its token.
    /// Used for streams that stay open for long.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn may_go_on_reading(&self, user: &str, key: &[u8], range_end: &[u8]) -> Result<(), Refusal> {
        let revision = if user.is_empty() { 0 } else { self.revision };
        self.may_read(By { user, revision }, key, range_end)
    }

    /// Checks that `by` has the role `root`. As in etcd, the auth revision is ignored.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn may_administer(&self, by: By<'_>) -> Result<(), Refusal> {
        if self.is_free(by) {
            return Ok(());
        }
        if by.user.is_empty() {
            return Err(Refusal::UserEmpty);
        }
        let user = self.users.get(by.user).ok_or(Refusal::UserNotFound)?;
        if user.is_root() { Ok(()) } else { Err(Refusal::PermissionDenied) }
    }

    /// Checks that `by` names a user, if authentication is enabled.
    ///
    /// # Errors
    /// [`Refusal::UserEmpty`] if it does not.
    pub fn is_somebody(&self, by: By<'_>) -> Result<(), Refusal> {
        if self.is_free(by) || !by.user.is_empty() { Ok(()) } else { Err(Refusal::UserEmpty) }
    }

    /// Checks that `by` may read the user `name`. Users may read themselves, and `root` may read all.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn may_see_user(&self, by: By<'_>, name: &str) -> Result<(), Refusal> {
        self.may_administer(by).or_else(|refusal| if by.user == name { Ok(()) } else { Err(refusal) })
    }

    /// Checks that `by` may read the role `role`. Users may read their own roles, and `root` may read all.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn may_see_role(&self, by: By<'_>, role: &str) -> Result<(), Refusal> {
        let has = |user: &User| user.roles.contains(role);
        self.may_administer(by)
            .or_else(|refusal| if self.users.get(by.user).is_some_and(has) { Ok(()) } else { Err(refusal) })
    }
}
