//! Users, permissions, and the sender of a request.

use bytes::Bytes;
pub use setstone_types::mvcc::auth::{Access, Permission};

use super::Roles;

/// Name of the user and of the role with all permissions.
pub const ROOT: &str = "root";

/// Hash of a locked account, which no password matches. As in etcd, a change to the empty password stores it.
pub const LOCKED: Bytes = Bytes::new();

/// A user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// Hash of the password. `None` for a user without a password, who authenticates with a certificate only.
    /// An invalid hash matches no password.
    pub password: Option<Bytes>,
    /// Names of its roles.
    pub roles: Roles,
}

impl User {
    /// Returns whether the user has all permissions.
    pub fn is_root(&self) -> bool {
        self.roles.contains(ROOT)
    }
}

pub(super) fn reads(access: Access) -> bool {
    matches!(access, Access::Read | Access::ReadWrite)
}

pub(super) fn writes(access: Access) -> bool {
    matches!(access, Access::Write | Access::ReadWrite)
}

/// Returns whether etcd accepts the range of a permission.
pub(super) fn is_valid(Permission { key, range_end, .. }: &Permission) -> bool {
    !key.is_empty() && (range_end.is_empty() || range_end.as_ref() == [0] || key < range_end)
}

pub(super) fn is_of(permission: &Permission, key: &[u8], range_end: &[u8]) -> bool {
    permission.key == key && permission.range_end == range_end
}

/// Sender of a request, as named by its token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Principal {
    /// Name of the user; empty for a sender without a token, and for the member itself.
    pub user: String,
    /// Auth revision at which the token was issued; 0 for a sender without a token.
    pub revision: u64,
}

impl Principal {
    /// Revision of requests by the member itself, or by the program in which it is embedded. No user has it.
    const MEMBER: u64 = u64::MAX;

    /// A sender without a token.
    pub const ANONYMOUS: Self = Self { user: String::new(), revision: 0 };

    /// Returns the sender for the member itself, or for the program in the same process. It has all
    /// permissions. No client can be this sender, because a token always names a user.
    pub fn member() -> Self {
        Self { user: String::new(), revision: Self::MEMBER }
    }

    /// Returns the sender by reference.
    pub fn by(&self) -> By<'_> {
        By { user: &self.user, revision: self.revision }
    }
}

/// A [`Principal`] by reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct By<'a> {
    /// Name of the user, as in [`Principal::user`].
    pub user: &'a str,
    /// Auth revision, as in [`Principal::revision`].
    pub revision: u64,
}

impl By<'_> {
    /// Returns whether the sender is the member itself.
    pub fn is_member(self) -> bool {
        self.user.is_empty() && self.revision == Principal::MEMBER
    }
}
