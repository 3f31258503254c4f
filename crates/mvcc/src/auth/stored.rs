//! Encoding of users, roles and the authentication status in the engine. Texts and keys are preceded by their
//! lengths. Numbers have 8 bytes and are little-endian.
//!
//! A user with many roles, or a role with many permissions, is split into parts, because no item of the
//! engine is larger than a record ([`limits::RECORD_BYTES`]). Each part begins with the number of parts.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes};

use super::super::Changes;
use super::super::records::layout;
use super::super::records::sealed::{self, Damage};
use super::super::records::tally::Tally;
use super::{Access, Auth, FIRST_REVISION, Permission, Roles, TouchedAuth, User};
use crate::limits;

/// Maximum size of one part in bytes. It leaves room in the item for the header and the number of parts.
const PART_BYTES: usize = limits::RECORD_BYTES - 64;
/// Flag of a user without a password.
const NO_PASSWORD: u64 = 1;

impl Auth {
    /// Returns all items.
    pub(in super::super) fn items(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let status = (self.enabled || self.revision != FIRST_REVISION).then(|| self.status());
        let users = self.users.iter().flat_map(|(name, user)| parts(layout::USER, name, &encode_user(user)));
        let roles = self.roles.iter().flat_map(|(name, role)| parts(layout::ROLE, name, &encode_role(role)));
        status.into_iter().chain(users).chain(roles)
    }

    /// Adds the items that an entry changed to `changes`.
    pub(in super::super) fn write(&self, touched: &TouchedAuth, changes: &mut Changes) {
        changes.puts.extend(touched.status.then(|| self.status()));
        for (name, before) in &touched.users {
            let now = self.users.get(name).map(encode_user);
            replace(layout::USER, name, *before, now.as_deref(), changes);
        }
        for (name, before) in &touched.roles {
            let now = self.roles.get(name).map(|role| encode_role(role));
            replace(layout::ROLE, name, *before, now.as_deref(), changes);
        }
    }

    /// Returns the tally of all users and roles.
    pub(in super::super) fn tally(&self) -> Tally {
        self.tally_of(self.users.keys(), self.roles.keys())
    }

    /// Returns what an entry has added to that tally.
    pub(in super::super) fn tally_change(&self, touched: &TouchedAuth) -> Tally {
        let mut change = self.tally_of(touched.users.keys(), touched.roles.keys());
        change -= touched.before;
        change
    }

    fn tally_of<'a>(
        &self,
        users: impl Iterator<Item = &'a String>,
        roles: impl Iterator<Item = &'a String>,
    ) -> Tally {
        let users = users.map(|name| tally_of_user(name, self.user(name)));
        users.chain(roles.map(|name| tally_of_role(name, self.role(name)))).sum()
    }

    /// Returns the tally of the status of authentication.
    pub(in super::super) fn status_tally(&self) -> Tally {
        Tally::of(&[i64::from(self.enabled), self.revision as i64], &[])
    }

    fn status(&self) -> (Bytes, Bytes) {
        let mut out = Vec::new();
        out.put_u64_le(u64::from(self.enabled));
        out.put_u64_le(self.revision);
        sealed::item(layout::AUTH, &[], &out)
    }
}

/// Returns the tally of a user; that of nothing if the user does not exist.
pub(super) fn tally_of_user(name: &str, user: Option<&User>) -> Tally {
    let tally = |user| Tally::of(&[], &[layout::USER, name.as_bytes(), &encode_user(user)]);
    user.map_or_else(Tally::default, tally)
}

/// Returns the tally of a role; that of nothing if the role does not exist.
pub(super) fn tally_of_role(name: &str, role: Option<&[Permission]>) -> Tally {
    let tally = |role| Tally::of(&[], &[layout::ROLE, name.as_bytes(), &encode_role(role)]);
    role.map_or_else(Tally::default, tally)
}

/// Returns the number of items that a user takes.
pub(super) fn items_of_user(user: &User) -> u16 {
    count(encode_user(user).len())
}

/// Returns the number of items that a role takes.
pub(super) fn items_of_role(permissions: &[Permission]) -> u16 {
    count(encode_role(permissions).len())
}

fn count(bytes: usize) -> u16 {
    // The limits on users and roles are far below `u16::MAX` parts.
    u16::try_from(bytes.div_ceil(PART_BYTES)).unwrap_or(u16::MAX)
}

fn parts(begin: &'static [u8], name: &str, encoded: &[u8]) -> Vec<(Bytes, Bytes)> {
    let all = u64::from(count(encoded.len()));
    let part = |(number, part)| sealed::item(&layout::part_of(begin, number, name), &[all], part);
    (0..).zip(encoded.chunks(PART_BYTES)).map(part).collect()
}

/// Writes the present parts, and deletes those of the `before` previous parts that are left over.
fn replace(begin: &'static [u8], name: &str, before: u16, now: Option<&[u8]>, changes: &mut Changes) {
    changes.puts.extend(now.map_or_default(|encoded| parts(begin, name, encoded)));
    let now = now.map_or(0, |encoded| count(encoded.len()));
    changes.deletes.extend((now..before).map(|part| Bytes::from(layout::part_of(begin, part, name))));
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u64_le(bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn encode_user(user: &User) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u64_le(if user.password.is_none() { NO_PASSWORD } else { 0 });
    put_bytes(&mut out, user.password.as_deref().unwrap_or_default());
    out.put_u64_le(user.roles.len() as u64);
    for role in &user.roles {
        put_bytes(&mut out, role.as_bytes());
    }
    out
}

fn encode_role(permissions: &[Permission]) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u64_le(permissions.len() as u64);
    for Permission { access, key, range_end } in permissions {
        out.put_u64_le(*access as u64);
        put_bytes(&mut out, key);
        put_bytes(&mut out, range_end);
    }
    out
}

/// A decoded item.
#[derive(Debug)]
pub(in super::super) enum Item {
    Status { enabled: bool, revision: u64 },
    User(Part),
    Role(Part),
}

/// One part of a user or role.
#[derive(Debug)]
pub(in super::super) struct Part {
    number: u16,
    all: u64,
    name: String,
    bytes: Vec<u8>,
}

/// Decodes the item under `key`. Returns `None` if the key belongs to another module.
pub(in super::super) fn read(key: &[u8], body: &[u8]) -> Option<Result<Item, Damage>> {
    if key == layout::AUTH {
        return Some(read_status(body));
    }
    let part = |(number, name), item: fn(Part) -> Item| {
        let mut rest = Rest(body);
        let (all, name) = (rest.number()?, text(name)?);
        Ok(item(Part { number, all, name, bytes: rest.0.to_vec() }))
    };
    if let Some(found) = layout::parse_part_of(layout::USER, key) {
        return Some(part(found, Item::User));
    }
    layout::parse_part_of(layout::ROLE, key).map(|found| part(found, Item::Role))
}

fn read_status(body: &[u8]) -> Result<Item, Damage> {
    let mut rest = Rest(body);
    let enabled = match rest.number()? {
        0 => false,
        1 => true,
        _ => return Err(Damage::Number),
    };
    let revision = rest.number()?;
    rest.end()?;
    if revision < FIRST_REVISION { Err(Damage::Number) } else { Ok(Item::Status { enabled, revision }) }
}

/// Items read so far. The engine returns items in the order of their keys, so the parts of a user or role
/// arrive in order.
#[derive(Debug, Default)]
pub(in super::super) struct Pieces {
    auth: Auth,
    users: BTreeMap<String, Vec<Part>>,
    roles: BTreeMap<String, Vec<Part>>,
}

impl Pieces {
    /// Adds an item.
    pub(in super::super) fn add(&mut self, item: Item) {
        match item {
            Item::Status { enabled, revision } => {
                (self.auth.enabled, self.auth.revision) = (enabled, revision);
            }
            Item::User(part) => self.users.entry(part.name.clone()).or_default().push(part),
            Item::Role(part) => self.roles.entry(part.name.clone()).or_default().push(part),
        }
    }

    /// Assembles users and roles from their parts.
    ///
    /// # Errors
    /// The damage, with the key of the first part of the damaged user or role.
    pub(in super::super) fn finish(self) -> Result<Auth, (Bytes, Damage)> {
        let Self { mut auth, users, roles } = self;
        for (name, parts) in users {
            let key = || Bytes::from(layout::part_of(layout::USER, 0, &name));
            let user = whole(&parts).and_then(|bytes| read_user(&bytes)).map_err(|damage| (key(), damage))?;
            auth.users.insert(name, user);
        }
        for (name, parts) in roles {
            let key = || Bytes::from(layout::part_of(layout::ROLE, 0, &name));
            let role = whole(&parts).and_then(|bytes| read_role(&bytes)).map_err(|damage| (key(), damage))?;
            auth.roles.insert(name, role);
        }
        auth.update_allowed(|_, _| true);
        Ok(auth)
    }
}

fn whole(parts: &[Part]) -> Result<Vec<u8>, Damage> {
    let follows =
        (0..).zip(parts).all(|(number, part)| part.number == number && part.all == parts.len() as u64);
    if !follows {
        return Err(Damage::Part);
    }
    Ok(parts.iter().flat_map(|part| part.bytes.iter().copied()).collect())
}

fn read_user(body: &[u8]) -> Result<User, Damage> {
    let mut rest = Rest(body);
    let flags = rest.number()?;
    let password = rest.bytes()?;
    let password = match flags {
        NO_PASSWORD => None,
        0 => Some(Bytes::copy_from_slice(password)),
        _ => return Err(Damage::Number),
    };
    let count = rest.number()?;
    let mut roles = Roles::new();
    for _ in 0..count {
        roles.insert(text(rest.bytes()?)?);
    }
    rest.end()?;
    Ok(User { password, roles })
}

fn read_role(body: &[u8]) -> Result<Vec<Permission>, Damage> {
    let mut rest = Rest(body);
    let count = rest.number()?;
    let mut permissions = Vec::new();
    for _ in 0..count {
        let access = Access::from_number(rest.number()?).ok_or(Damage::Number)?;
        let key = Bytes::copy_from_slice(rest.bytes()?);
        let range_end = Bytes::copy_from_slice(rest.bytes()?);
        permissions.push(Permission { access, key, range_end });
    }
    rest.end()?;
    Ok(permissions)
}

fn text(bytes: &[u8]) -> Result<String, Damage> {
    String::from_utf8(bytes.to_vec()).map_err(|_| Damage::Text)
}

/// Rest of an item that is not decoded yet.
struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    fn number(&mut self) -> Result<u64, Damage> {
        let (number, rest) = self.0.split_first_chunk::<8>().ok_or(Damage::Truncated)?;
        self.0 = rest;
        Ok(u64::from_le_bytes(*number))
    }

    fn bytes(&mut self) -> Result<&'a [u8], Damage> {
        let length = usize::try_from(self.number()?).map_err(|_| Damage::Number)?;
        let (bytes, rest) = self.0.split_at_checked(length).ok_or(Damage::Truncated)?;
        self.0 = rest;
        Ok(bytes)
    }

    fn end(&self) -> Result<(), Damage> {
        if self.0.is_empty() { Ok(()) } else { Err(Damage::Truncated) }
    }
}
