//! Rust client for Setstone and etcd.
//!
//! [`Kv`] has the daily calls of every store, and its page lists them. [`Client`] has every operation with all its
//! options. Three types implement both:
//!
//! | Type | Store | Retries |
//! |---|---|---|
//! | [`Remote`] | a cluster, given by a list of endpoints | at another endpoint, if that is safe |
//! | [`Connection`] | one member, given by one endpoint | none |
//! | `Embedded`, in the package `setstone` | the member in this process | none; waits while the node starts |
//!
//! `Remote` and `Connection` speak etcd's v3 gRPC API, so they also work with etcd.
//!
//! [`Keyspace`] makes the keys with a prefix of any of them a store of its own. [`KeptLease`], [`Lock`] and
//! [`Leadership`] work with each store. [`txn`] builds transactions. [`toolkit`] has ranges with a limit, a work
//! queue, and values as text.
//!
//! ```no_run
//! # use setstone_client as setstone;
//! use setstone::client::{Kv, Options, Remote};
//!
//! # async fn example() -> Result<(), setstone::Error> {
//! let store = Remote::new("10.0.0.1:2379,10.0.0.2:2379", &Options::default())?;
//! store.put("greeting", "hello").await?;
//! let pair = store.get("greeting").await?;
//! assert_eq!(pair.map(|pair| pair.value), Some("hello".into()));
//! # Ok(())
//! # }
//! ```
//!
//! # Retries
//!
//! A client repeats a write only if it is certain that the first attempt was not proposed. If the write may
//! have taken effect, the call fails with an error for which [`Error::is_outcome_unknown`] returns true.

// Requests and results are the values of the state machine (`mvcc::command`). Only this folder converts them
// to and from protobuf messages.
//
// | Module | Purpose |
// |---|---|
// | `cluster` | what members tell about the cluster, and changes of the members |
// | `streams` | watches, large ranges, snapshots, mirrors and views |
// | `connection` | attempts of calls at one endpoint |
// | `remote` | attempts at several endpoints |
// | `txn` | builds transactions |
// | `keys` | the daily calls: keyspaces, typed values, transactions as closures |
// | `coordination` | leases, locks, elections and single tasks |
// | `toolkit` | ranges with a limit, values as text, and the work queue |

pub(crate) mod cluster;
pub(crate) mod connection;
pub(crate) mod coordination;
pub(crate) mod keys;
pub(crate) mod remote;
pub(crate) mod streams;
pub mod toolkit;
pub mod txn;

use futures::future::BoxFuture;

pub use crate::mvcc::alarm::{Alarm, AlarmKind};
pub use crate::mvcc::{EventKind, KeyValue, prefix_end};
pub use crate::proto::content;
pub use crate::transport::tls::{ClientTls, Connector, KeyPair, TlsError};
pub use cluster::info::{EventInfo, MemberInfo, StoreHash};
pub use cluster::members::{MemberChange, Members};
pub use connection::credentials::Credentials;
pub use connection::endpoint::{Endpoint, EndpointError};
pub use connection::{Connection, Dial, KeepAlives, Options};
pub use coordination::election::{Leaders, Leadership};
pub use coordination::failures::TaskError;
pub use coordination::lease::KeptLease;
pub use coordination::lock::Lock;
pub use coordination::singleton::Fence;
use keys::key_queues::Layer;
pub use keys::keyspace::Keyspace;
pub use keys::kv::Kv;
pub use keys::reads::LocalReads;
pub use keys::transact::Tx;
pub use keys::typed::{Entry, Format, FormatError, Json, Typed};
pub use remote::Remote;
pub use remote::auth::{Access, AuthStatus, Permission};
pub use remote::follow::Following;
pub use streams::changes::{Change, Changes};
pub use streams::pages::{Page, Pages};
pub use streams::snapshot::Snapshot;
pub use streams::view::View;
pub use streams::watch::{Watch, WatchEvent, Watched, Watcher};

use crate::error::Error;
pub use crate::identity::{ClusterId, Level, NodeId};
pub use crate::mvcc::command::Refusal;
pub use crate::mvcc::command::{
    Compact, Compare, CompareResult, DeleteRange, Deleted, Operand, Outcome, Put, Range, RangeResult,
    SortOrder, SortTarget, Txn, TxnOp, TxnResult,
};

/// Future of a call to the store.
pub type Call<'a, T> = BoxFuture<'a, Result<Answer<T>, Error>>;

/// Future of a short call.
pub type Short<'a, T> = BoxFuture<'a, Result<T, Error>>;

/// Metadata of an answer: the member that answered, and the state of its store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// ID of the cluster.
    pub cluster: ClusterId,
    /// ID of the member that answered.
    pub member: NodeId,
    /// Revision of the store when the request was executed. 0 in answers about members.
    pub revision: i64,
    /// Raft term of the member.
    pub term: u64,
}

/// Result of a call, with its header.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer<T> {
    /// The member that answered, and the state of its store.
    pub header: Header,
    /// Result of the call.
    pub value: T,
}

impl<T> Answer<T> {
    /// Converts the result.
    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Answer<U> {
        Answer { header: self.header, value: convert(self.value) }
    }
}

/// Guarantee of a read about earlier writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The answer includes every write that was acknowledged before the read began.
    #[default]
    Linearizable,
    /// The member answers from its own state, without a quorum. The answer may be stale.
    Serializable,
}

/// Status of one member. The fields are those of etcd's `StatusResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Version of etcd whose API the member serves. `Embedded` reports the version of Setstone instead.
    pub version: String,
    /// Version of the storage format.
    pub storage_version: String,
    /// Size of the store on disk, in bytes.
    pub db_size: i64,
    /// Part of `db_size` that holds live data, in bytes.
    pub db_size_in_use: i64,
    /// ID of the leader, if the member knows one.
    pub leader: Option<NodeId>,
    /// Raft term.
    pub term: u64,
    /// Index of the last log entry that the member has.
    pub index: u64,
    /// Index of the last log entry that the member has applied.
    pub applied_index: u64,
    /// Whether the member is a learner, which does not vote.
    pub is_learner: bool,
    /// Problems of the member, such as raised alarms or a missing leader.
    pub errors: Vec<String>,
}

/// Version of Setstone that a member runs, and the state of the cluster as the member knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// Version, as `setstone --version` prints it.
    pub version: String,
    /// Level of the cluster: the newest format that all members can read.
    pub level: Level,
    /// Highest level that this member can read.
    pub newest_level: Level,
    /// Cluster id of the store that the cluster follows. Clients can only read meanwhile.
    pub follows: Option<u64>,
}

/// A newly granted lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseGranted {
    /// ID of the lease.
    pub id: i64,
    /// Time to live, in seconds.
    pub ttl: i64,
}

/// Remaining time of a lease. The fields are those of etcd's `LeaseTimeToLiveResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseLife {
    /// Whole seconds until the lease expires, or -1 if the lease does not exist.
    pub ttl: i64,
    /// Time to live that was granted, in seconds, or 0 if the lease does not exist.
    pub granted: i64,
    /// Keys attached to the lease, in order, if the caller asked for them.
    pub keys: Vec<bytes::Bytes>,
}

/// Operations of a replicated store, remote or in this process.
///
/// [`Kv`] has shorter forms of the common calls.
///
/// ```
/// # use setstone_client as setstone;
/// use setstone::client::{Client, Consistency, Put, Range};
///
/// async fn greet(store: &dyn Client) -> Result<(), setstone::Error> {
///     let put = Put { key: "greeting".into(), value: "hello".into(), ..Put::default() };
///     store.put(put).await?;
///     let range = Range { key: "greeting".into(), ..Range::default() };
///     let answer = store.get(range, Consistency::Linearizable).await?;
///     println!("{} keys at revision {}", answer.value.count, answer.header.revision);
///     Ok(())
/// }
/// ```
///
/// # Errors
///
/// These apply to every method:
///
/// * If the state machine refuses a request, `Embedded` returns [`Error::Refused`]. A remote client returns
///   [`Error::Remote`] with etcd's code and text.
/// * [`Error::is_outcome_unknown`] tells whether a failed write may have taken effect.
pub trait Client: Send + Sync {
    /// Reads the keys of a range.
    fn get(&self, range: Range, consistency: Consistency) -> Call<'_, RangeResult>;
    /// Writes one key. Returns the previous pair if `prev_kv` is set.
    fn put(&self, put: Put) -> Call<'_, Option<KeyValue>>;
    /// Deletes the keys of a range.
    fn delete(&self, delete: DeleteRange) -> Call<'_, Deleted>;
    /// Evaluates conditions, then runs one of two lists of operations, atomically.
    fn txn(&self, txn: Txn) -> Call<'_, TxnResult>;
    /// Reads a range of any size in pages. Only one or two pages are in memory at a time.
    ///
    /// All pages show the same revision: that of the range, or the newest if the range has none. Pages are in
    /// key order; filters are not supported.
    fn pages(&self, range: Range) -> Pages;
    /// Watches keys, from this call on or from a given revision. An error is the last item.
    ///
    /// Later calls of this client that read or write keys wait until the watch has begun.
    fn watch(&self, watch: Watch) -> Watcher;
    /// Discards versions that were replaced at or below a revision.
    fn compact(&self, compact: Compact) -> Call<'_, ()>;
    /// Grants a lease of `ttl` seconds. The cluster may raise the time. If `id` is 0, the cluster chooses the
    /// ID.
    fn grant(&self, id: i64, ttl: i64) -> Call<'_, LeaseGranted>;
    /// Revokes a lease and deletes the keys attached to it.
    fn revoke(&self, id: i64) -> Call<'_, ()>;
    /// Renews a lease. Returns its new time to live in seconds, or 0 if the lease does not exist.
    /// [`KeptLease`] renews a lease in the background.
    fn keep_alive(&self, id: i64) -> Call<'_, i64>;
    /// Returns the remaining time of a lease and, if `keys` is true, the keys attached to it.
    fn time_to_live(&self, id: i64, keys: bool) -> Call<'_, LeaseLife>;
    /// Returns the IDs of all leases.
    fn leases(&self) -> Call<'_, Vec<i64>>;
    /// Returns the status of the member that answers.
    fn status(&self) -> Call<'_, Status>;
    /// Returns the members of the cluster.
    fn members(&self) -> Call<'_, Vec<MemberInfo>>;
    /// Adds, promotes or removes a member. Returns the members after the change. [`Kv::membership`] has a
    /// method for each change.
    ///
    /// The pods of a `StatefulSet` join and leave by themselves, so such a cluster refuses to add a member.
    fn change_members(&self, change: MemberChange) -> Call<'_, Vec<MemberInfo>> {
        let text = format!("this client cannot change members: {change:?}");
        Box::pin(std::future::ready(Err(Error::Invalid(text))))
    }
    /// Sets the desired number of pods, at most 256. This has an effect only if the
    /// members read the size from this setting (`SizeFrom::Setting`).
    fn resize(&self, size: u16) -> Call<'_, ()>;
    /// Returns recent decisions of the members, oldest first, as far as the answering member knows them.
    fn events(&self) -> Call<'_, Vec<EventInfo>>;
    /// Returns a hash of the answering member's store at a revision. 0 means the newest revision.
    fn hash(&self, revision: i64) -> Call<'_, StoreHash>;
    /// Returns the raised alarms.
    fn alarms(&self) -> Call<'_, Vec<Alarm>>;
    /// Raises an alarm, or disarms it if `raised` is false. Returns the alarm, or nothing if there was none
    /// to disarm.
    ///
    /// A member that raised an alarm because its volume is nearly full raises it again until there is room.
    fn set_alarm(&self, alarm: Alarm, raised: bool) -> Call<'_, Vec<Alarm>>;
    /// Rewrites the answering member's store on disk without the space of deleted data. This can take long;
    /// the member continues to serve.
    fn defragment(&self) -> Call<'_, ()>;
    /// Returns a snapshot of the answering member's store, as it is now.
    fn snapshot(&self) -> Call<'_, Snapshot>;
    /// Returns what this client is made of. Only the clients of Setstone implement it.
    #[doc(hidden)]
    fn layer(&self) -> Layer<'_> {
        Layer::Other
    }
    /// Returns the same keys as a store that a task can own. Only the clients of Setstone implement it.
    #[doc(hidden)]
    fn to_keyspace(&self) -> Option<Keyspace> {
        None
    }
    /// Returns the quota of the answering member and its use, if the store tells. `surveys` asks the member to find out
    /// how much is history. Only the clients of Setstone implement it.
    #[doc(hidden)]
    fn quota_use(&self, _surveys: bool) -> Short<'_, Option<cluster::quota_use::QuotaUse>> {
        Box::pin(std::future::ready(Ok(None)))
    }
}

/// Returns the range of all keys with a prefix.
fn prefix_range(prefix: &[u8]) -> (bytes::Bytes, bytes::Bytes) {
    // A key cannot be empty, so the first possible key is a zero byte.
    let first = if prefix.is_empty() {
        bytes::Bytes::from_static(b"\0")
    } else {
        bytes::Bytes::copy_from_slice(prefix)
    };
    (first, prefix_end(prefix))
}
