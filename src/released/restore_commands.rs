//! The released commands of a restore, whose items have no kind for a prefix limit, and their conversions.

use super::newer::Newer;
use crate::core::mvcc::auth::{Permission, User};
use crate::core::mvcc::cluster::ClusterEvent;
use crate::core::mvcc::restore::{self as live, Change, Repeat, RestoreHead, RestoreMode};
use crate::core::raft::codec::{item_from_content, item_to_content, plain_item_from_content};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreItem {
    Lease { id: i64, ttl: i64 },
    Role(String, Vec<Permission>),
    User(String, User),
    Change(Change),
}

impl RestoreItem {
    /// Returns the core's item of the same kind.
    fn plain(self) -> live::RestoreItem {
        match self {
            Self::Lease { id, ttl } => live::RestoreItem::Lease { id, ttl },
            Self::Role(name, permissions) => live::RestoreItem::Role(name, permissions),
            Self::User(name, user) => live::RestoreItem::User(name, user),
            Self::Change(change) => live::RestoreItem::Change(change),
        }
    }
}

impl From<RestoreItem> for live::RestoreItem {
    fn from(item: RestoreItem) -> Self {
        match item.plain() {
            // The codec knows which roles are limits.
            role @ Self::Role(..) => item_from_content(item_to_content(role.clone())).unwrap_or(role),
            other => other,
        }
    }
}

impl TryFrom<live::RestoreItem> for RestoreItem {
    type Error = Newer;

    fn try_from(item: live::RestoreItem) -> Result<Self, Newer> {
        match item {
            live::RestoreItem::Lease { id, ttl } => Ok(Self::Lease { id, ttl }),
            live::RestoreItem::Role(name, permissions) => Ok(Self::Role(name, permissions)),
            live::RestoreItem::User(name, user) => Ok(Self::User(name, user)),
            live::RestoreItem::Change(change) => Ok(Self::Change(change)),
            limit @ live::RestoreItem::Limit(_) => {
                plain_item_from_content(item_to_content(limit)).map_err(|_| Newer)?.try_into()
            }
        }
    }
}

pub fn digest(digest: u32, item: &RestoreItem) -> u32 {
    live::digest(digest, &item.clone().into())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreCommand {
    Begin { id: u64, mode: RestoreMode, head: RestoreHead },
    Piece { id: u64, number: u64, items: Vec<RestoreItem> },
    End { id: u64, pieces: u64, digest: u32, event: ClusterEvent },
    Abandon { id: u64, pieces: u64 },
    Repeat(Repeat),
    Open { revision: i64, event: ClusterEvent },
}

impl From<RestoreCommand> for live::RestoreCommand {
    fn from(command: RestoreCommand) -> Self {
        match command {
            RestoreCommand::Begin { id, mode, head } => Self::Begin { id, mode, head },
            RestoreCommand::Piece { id, number, items } => {
                Self::Piece { id, number, items: items.into_iter().map(Into::into).collect() }
            }
            RestoreCommand::End { id, pieces, digest, event } => Self::End { id, pieces, digest, event },
            RestoreCommand::Abandon { id, pieces } => Self::Abandon { id, pieces },
            RestoreCommand::Repeat(repeat) => Self::Repeat(repeat),
            RestoreCommand::Open { revision, event } => Self::Open { revision, event },
        }
    }
}

impl TryFrom<live::RestoreCommand> for RestoreCommand {
    type Error = Newer;

    fn try_from(command: live::RestoreCommand) -> Result<Self, Newer> {
        Ok(match command {
            live::RestoreCommand::Begin { id, mode, head } => Self::Begin { id, mode, head },
            live::RestoreCommand::Piece { id, number, items } => {
                let items = items.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?;
                Self::Piece { id, number, items }
            }
            live::RestoreCommand::End { id, pieces, digest, event } => {
                Self::End { id, pieces, digest, event }
            }
            live::RestoreCommand::Abandon { id, pieces } => Self::Abandon { id, pieces },
            live::RestoreCommand::Portion(_) | live::RestoreCommand::Role { .. } => return Err(Newer),
            live::RestoreCommand::Repeat(repeat) => Self::Repeat(repeat),
            live::RestoreCommand::Open { revision, event } => Self::Open { revision, event },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::mvcc::prefix_limits::{Amount, Limit};

    #[test]
    fn a_limit_is_a_role_without_a_name_in_both_directions() {
        let limit =
            live::RestoreItem::Limit(Limit { prefix: "a/".into(), most: Amount { keys: 2, bytes: 0 } });
        let released = RestoreItem::try_from(limit.clone()).ok().unwrap();
        assert!(matches!(&released, RestoreItem::Role(name, _) if name.is_empty()));
        assert_eq!(live::RestoreItem::from(released), limit);
    }
}
