//! A content for a cluster in which only the user `root` can read and write at first.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{BackupError, Content};
use crate::proto::authpb::{Role, User};
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Head, Item};

/// Name of the user and of its role, which may do everything.
const ROOT: &str = "root";

/// The content of a new store.
#[derive(Debug)]
pub struct Empty(Head);

impl Default for Empty {
    fn default() -> Self {
        // As in etcd, the first write gets revision 2.
        Self(Head { revision: 1, ..Head::default() })
    }
}

impl Content for Empty {
    fn head(&self) -> &Head {
        &self.0
    }

    fn next(&mut self) -> Result<Option<Item>, BackupError> {
        Ok(None)
    }
}

/// A content with a user and its role in addition.
#[derive(Debug)]
struct WithRoot {
    content: Box<dyn Content>,
    head: Head,
    /// An item of the content that comes later.
    later: Option<Item>,
    own: VecDeque<Item>,
}

/// Enables authentication in a content, with the user `root` and the hash of its password. A content that has
/// authentication enabled keeps its users.
pub fn with_root(content: Box<dyn Content>, password: Bytes) -> Box<dyn Content> {
    let head = *content.head();
    if head.auth_enabled {
        return content;
    }
    let role = Role { name: ROOT.into(), key_permission: Vec::new() };
    let user = User { name: ROOT.into(), password, roles: vec![ROOT.into()], options: None };
    let own = [Kind::Role(role), Kind::User(user)].map(Item::from);
    let head = Head { auth_enabled: true, auth_revision: head.auth_revision.max(1) + 1, ..head };
    Box::new(WithRoot { content, head, later: None, own: own.into() })
}

impl Content for WithRoot {
    fn head(&self) -> &Head {
        &self.head
    }

    fn next(&mut self) -> Result<Option<Item>, BackupError> {
        let item = match self.later.take() {
            Some(item) => Some(item),
            None => self.content.next()?,
        };
        let Some(own) = self.own.front().map(place) else { return Ok(item) };
        if item.as_ref().is_some_and(|item| place(item) < own) {
            return Ok(item);
        }
        // An item of the same name is replaced.
        self.later = item.filter(|item| place(item) != own);
        Ok(self.own.pop_front())
    }
}

/// Returns the place of an item among the others, as far as roles and users need it.
fn place(item: &Item) -> (u8, Bytes) {
    match &item.item {
        Some(Kind::Role(role)) => (1, role.name.clone()),
        Some(Kind::User(user)) => (2, user.name.clone()),
        Some(Kind::Change(_)) => (3, Bytes::new()),
        Some(Kind::Lease(_)) | None => (0, Bytes::new()),
    }
}
