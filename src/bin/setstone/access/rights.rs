//! Users, roles and prefix limits as one value, which a file or a cluster has.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use setstone::Error;
use setstone::client::{Access, Remote, prefix_end};
use setstone::internal::embedded::cluster_calls::prefix_limits;

use crate::printing::text::Encoding;

/// Name of the user and of the role that may do everything.
pub(super) const ROOT: &str = "root";

/// Maximum length of a password, in bytes: that of bcrypt.
pub(super) const PASSWORD_BYTES: usize = 72;

/// Number of users or roles that are read at the same time.
const READS: usize = 16;

/// The lowest key. As the end of a range, it means that the range has none.
const ZERO: Bytes = Bytes::from_static(b"\0");

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Rights {
    pub roles: BTreeMap<String, Permissions>,
    /// The roles of each user.
    pub users: BTreeMap<String, BTreeSet<String>>,
    pub limits: BTreeMap<Bytes, Limit>,
}

pub(super) type Permissions = BTreeMap<Keys, Access>;

/// The keys of a permission, as etcd's API encodes them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Keys {
    pub key: Bytes,
    pub range_end: Bytes,
}

/// The keys of a permission, as people write them.
#[derive(Clone, Copy, Debug)]
pub(super) enum Form<'a> {
    Key(&'a [u8]),
    Prefix(&'a [u8]),
    /// An empty end means that the range has none.
    Range(&'a [u8], &'a [u8]),
}

impl Keys {
    pub(super) fn new(form: Form<'_>) -> Self {
        let or_zero = |bytes: &[u8]| if bytes.is_empty() { ZERO } else { Bytes::copy_from_slice(bytes) };
        match form {
            Form::Key(key) => Self { key: Bytes::copy_from_slice(key), range_end: Bytes::new() },
            Form::Prefix(prefix) => Self { key: or_zero(prefix), range_end: prefix_end(prefix) },
            Form::Range(first, end) => Self { key: or_zero(first), range_end: or_zero(end) },
        }
    }

    pub(super) fn form(&self) -> Form<'_> {
        match (&self.key[..], &self.range_end[..]) {
            (key, []) => Form::Key(key),
            ([] | [0], [0]) => Form::Prefix(b""),
            (key, end) if prefix_end(key) == end => Form::Prefix(key),
            (key, [0]) => Form::Range(key, b""),
            (key, end) => Form::Range(key, end),
        }
    }
}

impl fmt::Display for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |bytes| Encoding::Text.show(bytes);
        match self.form() {
            Form::Key(key) => write!(f, "the key {}", show(key)),
            Form::Prefix([]) => f.write_str("all keys"),
            Form::Prefix(prefix) => write!(f, "the prefix {}", show(prefix)),
            Form::Range(first, []) => write!(f, "all keys from {}", show(first)),
            Form::Range(first, end) => write!(f, "the range [{}, {})", show(first), show(end)),
        }
    }
}

/// The maximums of a prefix, 0 for none, and its name, empty for none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Limit {
    pub keys: u64,
    pub bytes: u64,
    pub name: String,
}

pub(super) fn access_name(access: Access) -> &'static str {
    match access {
        Access::Read => "read",
        Access::Write => "write",
        Access::ReadWrite => "readwrite",
    }
}

/// Returns the access that includes both.
pub(super) fn union(one: Access, other: Access) -> Access {
    if one == other { one } else { Access::ReadWrite }
}

/// Adds a permission to one that the same keys may have already.
pub(super) fn permit(permissions: &mut Permissions, keys: Keys, access: Access) {
    permissions.entry(keys).and_modify(|known| *known = union(*known, access)).or_insert(access);
}

/// Reads the users and roles of a cluster.
pub(super) async fn read_accounts(client: &Remote) -> Result<Rights, Error> {
    let role = async |name: String| {
        let mut permissions = Permissions::new();
        for one in client.role_get(&name).await?.value {
            permit(&mut permissions, Keys { key: one.key, range_end: one.range_end }, one.access);
        }
        Ok::<_, Error>((name, permissions))
    };
    let user = async |name: String| {
        let roles = client.user_get(&name).await?.value;
        Ok::<_, Error>((name, BTreeSet::from_iter(roles)))
    };
    let roles = futures::stream::iter(client.role_list().await?.value).map(role);
    let users = futures::stream::iter(client.user_list().await?.value).map(user);
    Ok(Rights {
        roles: roles.buffered(READS).try_collect().await?,
        users: users.buffered(READS).try_collect().await?,
        limits: BTreeMap::new(),
    })
}

/// Reads the prefix limits of a cluster; `None` for etcd.
pub(super) async fn read_limits(client: &Remote) -> Result<Option<BTreeMap<Bytes, Limit>>, Error> {
    let Some(limits) = prefix_limits(client).await? else { return Ok(None) };
    let pairs = limits
        .into_iter()
        .map(|one| (one.prefix, Limit { keys: one.max_keys, bytes: one.max_bytes, name: one.name }));
    Ok(Some(pairs.collect()))
}
