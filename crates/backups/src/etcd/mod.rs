//! etcd's data in a database file: what `etcdctl snapshot save` writes, and what a member has in
//! `member/snap/db`.
//!
//! | Bucket | Key | Value |
//! |---|---|---|
//! | `key` | a revision, marked if it is a deletion | `mvccpb.KeyValue`; only the key for a deletion |
//! | `lease` | id | `leasepb.Lease` |
//! | `authRoles` | name | `authpb.Role` |
//! | `authUsers` | name | `authpb.User` |
//! | `auth` | `authEnabled`, `authRevision` | a byte, a number |
//! | `meta` | `consistent_index`, `term`, `scheduledCompactRev`, `finishedCompactRev`, `storageVersion` | numbers, revisions, a version |
//!
//! Numbers have 8 bytes and are big-endian. The other buckets describe the members, which a restore replaces.
//!
//! * `keys`: buckets, keys and revisions
//! * `permissions`: the permissions of a role, as Setstone accepts them
//! * `reader`, `writer`: the content of a store, from and to such a file
//! * `status`: what `snapshot status` shows

pub(super) mod keys;
mod permissions;
pub(super) mod reader;
mod status;
mod writer;

pub use reader::Reader;
pub use reader::{Position, cluster, position, verify};
pub use status::{Status, status};
pub use writer::Encoder;
pub use writer::{Origin, Writer};
