//! Reasons for which commands are refused.

/// Reason why the state machine refused a command. A refused command changes nothing. The numbers are part of
/// the protocol between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[repr(u32)]
pub enum Refusal {
    /// `ignore_value` or `ignore_lease` is set for a key that does not exist.
    #[error("key not found")]
    KeyNotFound = 1,
    /// The lease to attach a key to does not exist.
    #[error("requested lease not found")]
    LeaseNotFound = 2,
    /// The revision was compacted.
    #[error("required revision has been compacted")]
    Compacted = 3,
    /// The revision is above the store's.
    #[error("required revision is a future revision")]
    FutureRevision = 4,
    /// The engine could not be read. The member that reports this stops serving.
    #[error("the state could not be read")]
    Unreadable = 5,
    /// A lease with this id exists.
    #[error("lease already exists")]
    LeaseExists = 6,
    /// The time to live is above the maximum.
    #[error("too large lease TTL")]
    LeaseTtlTooLarge = 7,
    /// The maximum number of leases is granted already.
    #[error("too many leases")]
    TooManyLeases = 8,
    /// The NOSPACE alarm is raised.
    #[error("database space exceeded")]
    NoSpace = 20,
    /// The CORRUPT alarm is raised: the members' stores differ.
    #[error("corrupt cluster")]
    Corrupt = 21,
    /// The maximum number of alarms is raised already.
    #[error("too many alarms")]
    TooManyAlarms = 22,
    /// The restore is not open.
    #[error("the restore was abandoned, or replaced by a newer one")]
    RestoreUnknown = 40,
    /// The content to restore contradicts itself, and the restore was abandoned.
    #[error("the backup is damaged: its content contradicts itself")]
    RestoreDamaged = 41,
    /// Pieces of the content to restore are missing.
    #[error("the content to restore is incomplete")]
    RestoreIncomplete = 42,
    /// Only an empty store takes a content with its revisions.
    #[error("the store is not empty")]
    NotEmpty = 43,
    /// The store follows another one, and takes no other writes.
    #[error(
        "the store follows another one and can only be read; `setstone migrate --cut-over` opens it for writes"
    )]
    Following = 44,
    /// The store does not follow this one.
    #[error("the store does not follow this one, or not any more")]
    NotFollowing = 45,
    /// The changes of the followed store do not continue the history of this one.
    #[error("the changes do not continue the history of the store")]
    NotContinued = 46,
    /// The request has no user, or the user has no name.
    #[error("user name is empty")]
    UserEmpty = 101,
    /// Users, roles or permissions have changed since the token was issued.
    #[error("revision of auth store is old")]
    AuthRevisionOld = 102,
    /// The user does not have the permission.
    #[error("permission denied")]
    PermissionDenied = 103,
    /// The user does not exist.
    #[error("user name not found")]
    UserNotFound = 104,
    /// The user exists already.
    #[error("user name already exists")]
    UserExists = 105,
    /// The role has no name.
    #[error("role name is empty")]
    RoleEmpty = 106,
    /// The role does not exist.
    #[error("role name not found")]
    RoleNotFound = 107,
    /// The role exists already.
    #[error("role name already exists")]
    RoleExists = 108,
    /// The user does not have the role.
    #[error("role is not granted to the user")]
    RoleNotGranted = 109,
    /// The role does not have exactly this permission.
    #[error("permission is not granted to the role")]
    PermissionNotGranted = 110,
    /// The user `root` does not exist, so that no user could administer the cluster.
    #[error("root user does not exist")]
    RootUserMissing = 111,
    /// The user `root` does not have the role `root`.
    #[error("root user does not have root role")]
    RootRoleMissing = 112,
    /// The command would remove what authentication needs, or its range contains no key.
    #[error("invalid auth management")]
    InvalidAuthManagement = 113,
    /// Authentication is not enabled.
    #[error("authentication is not enabled")]
    AuthDisabled = 114,
    /// The user name or the password is wrong.
    #[error("authentication failed, invalid user ID or password")]
    AuthFailed = 115,
    /// The maximum number of users, roles or permissions is reached, or a name is too long.
    #[error("too many users, roles or permissions, or a name is too long")]
    TooManyUsers = 117,
}

impl Refusal {
    #[doc(hidden)]
    pub const ALL: [Self; 34] = [
        Self::KeyNotFound,
        Self::LeaseNotFound,
        Self::Compacted,
        Self::FutureRevision,
        Self::Unreadable,
        Self::LeaseExists,
        Self::LeaseTtlTooLarge,
        Self::TooManyLeases,
        Self::AuthDisabled,
        Self::AuthFailed,
        Self::AuthRevisionOld,
        Self::Corrupt,
        Self::InvalidAuthManagement,
        Self::NoSpace,
        Self::NotEmpty,
        Self::Following,
        Self::NotFollowing,
        Self::NotContinued,
        Self::PermissionDenied,
        Self::PermissionNotGranted,
        Self::RestoreDamaged,
        Self::RestoreIncomplete,
        Self::RestoreUnknown,
        Self::RoleEmpty,
        Self::RoleExists,
        Self::RoleNotFound,
        Self::RoleNotGranted,
        Self::RootRoleMissing,
        Self::RootUserMissing,
        Self::TooManyAlarms,
        Self::TooManyUsers,
        Self::UserEmpty,
        Self::UserExists,
        Self::UserNotFound,
    ];

    /// Returns the refusal with this number, if this version knows it.
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|refusal| *refusal as u32 == number)
    }
}

/// Reason why a request in the log has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The command changed nothing, for a reason that clients know by name. That list is part of their API, so a new reason
    /// is a variant here.
    Refused(Refusal),
    /// The write would exceed the limit of a prefix, and changed nothing.
    OverLimit(String),
    /// The command does not fit the state, and changed nothing.
    Invalid(String),
    /// This member cannot tell. The member that sent the request finds the result in its own log.
    Unanswered,
}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}
