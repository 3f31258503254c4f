//! The limits that users can hit, and those that several files share, each with its reason. Any other constant stands
//! in the one file that uses it.
//!
//! A request that exceeds a limit gets a typed error. It never blocks for ever, and never allocates without
//! bound.
//!
//! * `client`: the Rust client, and the limits of members that it depends on
//! * `names`: names, addresses and connections of peers
//! * `gateway`: the JSON gateway and its websockets
//! * `wire`: header blocks and compressed messages; `transactions`: nested transactions
//! * `large`: requests above etcd's default size
//! * `backups`, `restore`: backups, and restores of them
//! * `migrate`, `standby`: the move of a live etcd; a standby and its feed
//! * `problems`: when a fault counts as a problem
//! * `quota`: compaction near the quota
//! * `repair`: the scrub, and the repair of a damaged state
//! * `descriptors`: file descriptors
//! * `embedded`: the threads and restarts of an embedded member
//! * `etcd_files`: the data directory of an etcd
//! * `changes`: uploads between full backups
//! * `time`: timeouts on slow links and disks; `duties`: when a duty is overdue
//! * `votes`: the survey of the members, and exchanges of votes
//! * `digest`: verification and comparison of the content
//! * `sharing`: usage, load, limits of prefixes, the audit log
//! * `isolation`: the memory budget, steps of reads, fair queues and sick disks
//! * `thresholds`: sizes at which the code takes another path, and which tests make tiny

mod admin;
mod backups;
mod changes;
mod client;
mod connections;
mod descriptors;
mod digest;
mod duties;
mod embedded;
mod etcd_files;
mod gateway;
mod isolation;
mod large;
mod migrate;
mod names;
mod problems;
mod quota;
mod repair;
mod restore;
mod sharing;
mod slow;
mod standby;
mod thresholds;
mod time;
mod transactions;
mod votes;
mod wire;

use std::time::Duration;

pub use admin::*;
pub use backups::*;
pub use changes::*;
pub use client::*;
pub use connections::*;
pub use descriptors::*;
pub use digest::*;
pub use duties::*;
pub use embedded::*;
pub use etcd_files::*;
pub use gateway::*;
pub use isolation::*;
pub use large::*;
pub use migrate::*;
pub use names::*;
pub use problems::*;
pub use quota::*;
pub use repair::*;
pub use restore::*;
pub use sharing::*;
pub use slow::*;
pub use standby::*;
pub use thresholds::Threshold;
pub use thresholds::varied::Thresholds;
pub use time::*;
pub use transactions::*;
pub use votes::*;
pub use wire::*;

/// Limits for one client address on one port.
///
/// Rates are unlimited by default, because a thousand clients may share one address. An IPv6 address counts
/// as its /64 network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PerAddress {
    /// Maximum number of concurrent connections.
    pub connections: usize,
    /// Maximum number of requests per second. A new connection counts as a request. 0 means unlimited.
    pub requests_per_second: u64,
    /// Maximum number of bytes received per second. The member delays reading the rest. 0 means unlimited.
    pub bytes_per_second: u64,
}

impl Default for PerAddress {
    fn default() -> Self {
        Self { connections: CONNECTIONS_PER_ADDRESS, requests_per_second: 0, bytes_per_second: 0 }
    }
}

/// Maximum size of a received gRPC message with the default [`REQUEST_BYTES`], in bytes. As in etcd, it adds
/// 512 KiB of overhead.
pub const RECEIVED_MESSAGE_BYTES: usize = REQUEST_BYTES + 524_288;
/// Highest value that can be configured instead of [`TXN_OPERATIONS`]. Installations of etcd set up to a million,
/// and leave the rest to the limit on the size of a request.
pub const TXN_OPERATIONS_MAX: usize = 1 << 20;
/// Maximum number of committed entries that are not applied yet. Above this, new requests are refused: etcd's
/// `maxGapBetweenApplyAndCommitIndex`.
pub const APPLY_GAP_ENTRIES: u64 = 5_000;

/// Maximum number of requests that wait for the proposer. Above this, callers get "too many requests".
pub const PROPOSER_QUEUE_REQUESTS: usize = 16_384;
/// Size of the requests that are waiting or in an entry that is not applied yet, in bytes, from which on
/// callers get "too many requests". A single request may exceed it.
pub const PROPOSER_BYTES: usize = 64 << 20;
/// Maximum number of requests in one log entry. It limits how long applying the entry locks the state.
pub const BATCH_REQUESTS: usize = 1_024;
/// Maximum size of a log entry with several requests, in bytes. It limits how much one fdatasync writes.
pub const BATCH_BYTES: usize = 1 << 20;

/// Interval of heartbeats.
pub const HEARTBEAT: Duration = Duration::from_millis(100);
/// Maximum number of URLs of one kind for a member. etcd's examples have two.
pub const MEMBER_URLS: usize = 16;
/// Maximum size of a URL or name of a member, in bytes. A DNS name has at most 253.
pub const URL_BYTES: usize = 512;
/// Minimum election timeout.
pub const ELECTION_MIN: Duration = Duration::from_millis(400);
/// Maximum election timeout: the silence after which a leader counts as gone on a fast network.
pub const ELECTION_MAX: Duration = Duration::from_millis(800);

/// Smallest size of a log segment, in bytes.
pub const LOG_SEGMENT_MIN_BYTES: usize = 8 << 20;
/// Maximum size of the entries in one append message, in bytes. A single entry may be larger.
pub const APPEND_BYTES: usize = 1 << 20;
/// HTTP/2 flow-control window of a stream between members, and the size of the entries that may be on their way to one
/// peer, in bytes. With a round trip of 20 ms it allows 200 MB/s.
pub const PEER_STREAM_WINDOW: u32 = 4 << 20;
/// HTTP/2 flow-control window of a connection between members, in bytes. A stream that is not read leaves room to others.
pub const PEER_CONNECTION_WINDOW: u32 = 2 * PEER_STREAM_WINDOW;
/// Size of a snapshot chunk between members, in bytes.
pub const SNAPSHOT_CHUNK_BYTES: usize = 256 << 10;
/// Time to connect to a peer: a long round trip, and one lost packet, which TCP repeats after a second.
pub const PEER_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Silence on a connection between members after which a ping is sent.
pub const PEER_KEEPALIVE: Duration = Duration::from_secs(1);
/// Time for one request between members that is not part of consensus, such as "describe". The first one takes
/// three round trips with TLS. If it is late, the next one finds the connection open.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// Size of the newest log entries kept in memory for replication and apply, in bytes.
pub const LOG_CACHE_BYTES: usize = 1 << 20;
/// Size of a log segment file, in bytes. A larger write gets a segment of its own.
pub const LOG_SEGMENT_BYTES: u64 = 16 << 20;
/// Minimum size of the log after the last snapshot, in bytes, before the member makes another snapshot and
/// truncates the log. The log must also be larger than what the last snapshot has written, which limits write
/// amplification to two.
pub const LOG_BYTES_BEFORE_SNAPSHOT: u64 = 64 << 20;

/// Maximum size of a history record, in bytes. Compaction rewrites a record as a whole, and a reader of one key
/// reads all of it.
pub const RECORD_BYTES: usize = 8 << 10;
/// Maximum size of a history record with several entries, in bytes. A page of the engine holds two.
pub const RECORD_GATHER_BYTES: usize = 2 << 10;
/// Maximum number of leases. `mvcc::lease` has the memory that each takes.
pub const LEASES: usize = 1_000_000;
/// Maximum number of raised alarms: two kinds and two causes for the maximum number of members. A limit is
/// needed because a client can name members that do not exist.
pub const ALARMS: usize = 1_024;
/// Maximum number of leases that expire in one log entry. It limits how long applying the entry locks the
/// state.
pub const EXPIRE_LEASES: usize = 1_000;
/// Maximum number of concurrent lease renewals of one stream. Further ones wait in the connection.
pub const KEEP_ALIVES_IN_FLIGHT: usize = 256;
/// Size that a lease renewal or query counts for in the queue to the leader, in bytes.
pub const LEASE_QUESTION_BYTES: usize = 64;
/// Maximum size of a history entry that is stored in several records, in bytes. It detects a length that is
/// damaged.
pub const LARGE_ENTRY_BYTES: usize = LARGEST_ENTRY_BYTES;
/// Maximum number of users. Each takes a few hundred bytes on every member, and its permissions are cached.
pub const USERS: usize = 10_000;
/// Maximum number of roles.
pub const ROLES: usize = 10_000;
/// Maximum number of roles of a user. It limits the work to compute the user's permissions.
pub const ROLES_OF_USER: usize = 256;
/// Maximum number of permissions of a role.
pub const PERMISSIONS_OF_ROLE: usize = 1_024;
/// Maximum size of the keys in the permissions of a role, and of the role names of a user, in bytes. Each is
/// stored as one item, which must be smaller than half a page of sled.
pub const ROLE_BYTES: usize = 32 << 10;
/// Maximum size of the name of a user or role, and of a password hash, in bytes. A bcrypt hash has 60.
pub const AUTH_NAME_BYTES: usize = 1 << 10;
/// Maximum number of tokens. A member keeps about 150 bytes for each one until [`TOKEN_TTL`] after its last
/// use.
pub const TOKENS: usize = 100_000;
/// Time after its last use at which a simple token expires: etcd's default `--auth-token-ttl`.
pub const TOKEN_TTL: Duration = Duration::from_mins(5);
/// Cost of hashing a password, as a power of two: the default of bcrypt and etcd. Hashing takes about 60 ms.
pub const BCRYPT_COST: u32 = 10;
/// Maximum cost of a password hash. Hashing takes about 20 s. A hash with a higher cost is invalid.
pub const BCRYPT_COST_MAX: u32 = 18;
/// Minimum cost of a password hash, as in bcrypt.
pub const BCRYPT_COST_MIN: u32 = 4;
/// Maximum number of passwords that are hashed concurrently. It leaves processors to clients that already
/// have a token.
pub const PASSWORDS_AT_A_TIME: usize = 2;
/// Maximum number of pending passwords of one user at one address. All users have three times as many.
pub const PASSWORDS_WAITING: usize = 64;
/// Maximum time for which a password waits for its turn, unless its caller gives up earlier. On a busy machine, the
/// last of fifty concurrent logins waits for 15 s, as with etcd.
pub const PASSWORD_TURN: Duration = Duration::from_mins(1);
/// Default size of the cache of the engine, in bytes.
pub const ENGINE_CACHE_BYTES: u64 = 6 << 20;
/// Size of the changes in one batch for the engine, in bytes. A batch holds hundreds of entries, and only the
/// ID of the last applied one is written. At most twice this size is kept in memory.
pub const ENGINE_WRITE_BYTES: usize = 1 << 20;
/// Number of records that one step of physical compaction reads. It limits how long a step locks the state.
pub const COMPACTION_STEP_RECORDS: usize = 64;

/// Size at which a part ends, in bytes; the last pair may exceed it. etcd aims at [`REQUEST_BYTES`], and
/// halves a part of twice that size.
pub const RANGE_PART_BYTES: usize = 2 * REQUEST_BYTES;
/// Memory of the pairs that a stream of parts or a long list reads at a time if the budget has room, in bytes. That is
/// about as many small pairs as are read together in the order of the files.
pub const RANGE_READ_BYTES: usize = 5 * RANGE_PART_BYTES;
/// Maximum number of calls that wait for a lock or an election on one connection. A member has three times as
/// many. Each takes a task and a stream of watchers, which is a few kilobytes.
pub const QUEUED_CALLS: usize = 16_384;
/// Time to remove a key from a queue after its owner has disconnected: a few elections.
pub const QUEUE_LEAVE_TIMEOUT: Duration = Duration::from_mins(1);
/// Time to live of the lease of a lock if the client does not name a lease, in seconds. As in etcd.
pub const QUEUE_LEASE_SECONDS: i64 = 60;

/// Maximum number of connections on the client port.
pub const CLIENT_CONNECTIONS: usize = 65_536;
/// Maximum number of connections of one client address: a quarter of [`CLIENT_CONNECTIONS`], so that no
/// single address can use all of them.
pub const CONNECTIONS_PER_ADDRESS: usize = CLIENT_CONNECTIONS / 4;
/// Maximum number of connections of one address on the admin port: half of [`ADMIN_CONNECTIONS`], so that a
/// probe can always connect.
pub const ADMIN_CONNECTIONS_PER_ADDRESS: usize = ADMIN_CONNECTIONS / 2;
/// Maximum number of connections on the peer port. Each of at most [`PEERS`] members has a few, and
/// connections that a member has lost are not closed at once.
pub const PEER_CONNECTIONS: usize = 4_096;
/// Maximum number of connections of one address on the peer port. In a test, all members may run on one
/// machine.
pub const PEER_CONNECTIONS_PER_ADDRESS: usize = 1_024;
/// Time for which a client may leave all data in the system buffers unread. Then the system closes the
/// connection. It is longer than [`CLIENT_PING_INTERVAL`] plus [`CLIENT_PING_TIMEOUT`], which detect this for
/// HTTP/2. HTTP/1 has no such check.
pub const UNREAD_TIMEOUT: Duration = Duration::from_mins(2);
/// Maximum number of concurrent requests on one HTTP/2 connection. The memory budget is exhausted first, unless it is
/// above 2 GiB; this bounds the short answers that a client does not read.
pub const STREAMS_PER_CONNECTION: u32 = 262_144;
/// Time until the first bytes of a connection must arrive, and for the headers of an HTTP/1 request after their first
/// byte.
pub const CONNECTION_HEADER_TIMEOUT: Duration = Duration::from_secs(20);
/// Time for a TLS handshake, including the wait for a free slot. It covers two round trips and some
/// milliseconds of work on a busy machine.
pub const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent TLS handshakes on one port; further ones wait. Each takes about 50 KiB and
/// one millisecond of CPU time.
pub const TLS_HANDSHAKES: usize = 1_024;
/// Validity of a certificate that a member generates: etcd's default `--self-signed-cert-validity`.
pub const SELF_SIGNED_VALIDITY: Duration = Duration::from_hours(365 * 24);
/// Interval at which certificate files are checked for changes.
pub const TLS_LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of names in a certificate that are resolved to check whether the certificate belongs to the
/// peer's address.
pub const TLS_NAMES_LOOKED_UP: usize = 16;
/// Maximum number of connections on the admin port, for probes, metrics and people.
pub const ADMIN_CONNECTIONS: usize = 256;
/// Time for the body of a request to arrive after its headers, so that an incomplete message does not occupy
/// a stream for ever.
pub const REQUEST_BODY_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of the headers of a request, in bytes. Clients send far less: a token and a few names.
pub const REQUEST_HEADER_BYTES: u32 = 16 << 10;
/// Size of the buffer of an HTTP/1 connection, in bytes. hyper requires at least 8 KiB.
pub const HTTP1_BUFFER_BYTES: usize = 16 << 10;
/// Interval of HTTP/2 pings to a client. A client that vanished, or stopped in the middle of a frame, is
/// detected within this time plus [`CLIENT_PING_TIMEOUT`].
pub const CLIENT_PING_INTERVAL: Duration = Duration::from_mins(1);
/// Idle time after which the system sends TCP keep-alive probes, for protocols without pings of their own.
pub const TCP_PROBE_AFTER: Duration = Duration::from_mins(1);
/// Time for a client to answer a ping: etcd's `--grpc-keepalive-timeout`.
pub const CLIENT_PING_TIMEOUT: Duration = Duration::from_secs(20);
/// Size of the unread answers of one connection, in bytes, above which its further answers with values wait until
/// the client has read. Those without a value, such as the answers to plain writes, do not.
pub const UNREAD_ANSWER_BYTES: usize = 32 << 20;
/// Maximum size of the events that wait for one stream of watchers, in bytes, if the memory budget has room. An event
/// counts twice, for its previous pair. Further events are dropped, and read from the history later, unless a
/// compaction comes first. etcd keeps 128 responses of any size.
pub const WATCH_QUEUE_BYTES: usize = 64 << 20;
/// Size of the events that may wait for one stream even if the memory budget is exhausted, in bytes.
pub const WATCH_QUEUE_BYTES_WHEN_SCARCE: usize = 32 << 10;
/// Size of the history that a lagging watcher reads in one step, in bytes.
pub const WATCH_STEP_BYTES: usize = 256 << 10;
/// Size of the events in a response above which the next revision goes into another response, in bytes. Some
/// gRPC clients accept at most 4 MiB.
pub const WATCH_RESPONSE_BYTES: usize = 1 << 20;
/// Maximum size of the events and previous pairs of one revision, in bytes: that of a gRPC message. A watcher that
/// requested previous pairs and no fragments is canceled above this size.
pub const WATCH_REVISION_BYTES: usize = i32::MAX as usize - WATCH_HEADER_BYTES;
/// Maximum size of the header and the other fields of a watch response, in bytes.
pub const WATCH_HEADER_BYTES: usize = 128;
/// Default interval of progress notifications: etcd's ten minutes.
pub const WATCH_PROGRESS_INTERVAL: Duration = Duration::from_mins(10);
/// Minimum interval of progress notifications that can be configured, as in etcd.
pub const WATCH_PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Interval at which a follower checks that it can connect to its leader.
pub const REACH_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which all members must support a higher level before the cluster's level rises. An upgrade can be
/// rolled back during this time.
pub const LEVEL_DELAY: Duration = Duration::from_mins(10);

/// Time for a stopping leader to transfer leadership: several attempts of one election timeout each. On slow ground the
/// election may end later, and does not need the old leader.
pub const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// Part of [`HANDOVER_TIMEOUT`] in which the leader records the remaining time of leases. Their renewals wait meanwhile.
pub const HANDOVER_CHECKPOINT: Duration = Duration::from_millis(200);
/// Interval of the checkpoints of leases, where they are on without a setting. It is etcd's.
pub const LEASE_CHECKPOINT: Duration = Duration::from_mins(5);

/// Part of the grace period that remains when the client port closes. It is for requests in flight, consensus
/// and the disk.
pub const STOP_CLOSING: Duration = Duration::from_secs(3);

/// Time for one step of a stop after the end of the grace period, or after a second request to stop. It is
/// enough unless the disk is stuck. Three such steps end before the kubelet kills the process.
pub const STOP_STEP: Duration = Duration::from_secs(1);

/// Default quota of the store, in bytes: etcd's 2 GiB.
pub const QUOTA_BYTES: i64 = 2 << 30;

/// Free space on the volume that the member reserves in addition to the needs of the log and one copy of
/// the store, in bytes. It covers what a fast disk writes between two checks, and leaves room for deletions
/// and compaction, which also write.
pub const DISK_RESERVE_BYTES: u64 = 64 << 20;
/// Interval at which the free space is checked.
pub const DISK_LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the free space is checked when it is within `DISK_NEAR_BYTES` of the reserve.
pub const DISK_LOOK_INTERVAL_NEAR: Duration = Duration::from_millis(50);
/// Minimum time between two snapshots in a single file that are made only to truncate the log when space is low.
pub const DISK_CUT_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum retention time of automatic compaction. The leader records a revision every six minutes.
pub const AUTO_COMPACTION_LONGEST: Duration = Duration::from_hours(24 * 366);
/// Interval of automatic compaction by revision: etcd's five minutes.
pub const AUTO_COMPACTION_REVISION_INTERVAL: Duration = Duration::from_mins(5);
/// Minimum interval between two comparisons of the members' stores. Each comparison reads every store
/// completely.
pub const CORRUPT_CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Time for another member to hash its store. A slower member is left out of the comparison.
pub const CORRUPT_CHECK_TIMEOUT: Duration = Duration::from_mins(1);
/// Maximum number of snapshots that clients download from one member concurrently. Each keeps up to two processors
/// busy. Further clients wait for their turn.
pub const SNAPSHOT_CLIENTS: usize = 4;
/// Size of one part of a snapshot for a client, in bytes. With its other fields, the message stays within 32 KiB. gRPC
/// for Go clears a buffer of 1 MiB for each larger one, which more than doubles the CPU time of etcd's client.
pub const SNAPSHOT_PIECE_BYTES: usize = 31 << 10;
/// Free space that a copy must leave on the volume, in bytes; at most a sixteenth of the volume. The log's next segments
/// then need no reserve.
pub const SPARE_BYTES: u64 = 32 << 20;
/// Size at which a file of pages ends at the latest, in bytes.
pub const PAGE_FILE_BYTES: u64 = 64 << 20;

/// Maximum size of one write to the log with several entries, in bytes. It limits the writer's buffer and
/// what one fdatasync waits for.
pub const LOG_WRITE_BYTES: usize = 4 << 20;
/// Maximum size of a log entry, in bytes. A larger length on disk is damage.
pub const LOG_ENTRY_BYTES: usize = LARGEST_ENTRY_BYTES;
/// Maximum size of the identity file, in bytes. It is several times the size for two hundred members.
pub const IDENTITY_BYTES: usize = 1 << 20;

/// Time for which a member's disk waits for the answer of every member before it resumes, even if a quorum
/// has answered. A slow member may hold the evidence that the disk was replaced.
pub const RESUME_PATIENCE: Duration = Duration::from_secs(2);
/// Time for which a disk without other voters waits for the silent pods of the first install, counted from
/// when it first finds one of them absent.
pub const LONE_VOTER_PATIENCE: Duration = Duration::from_mins(1);
/// Time without a leader after which a pod reports ready because another pod is absent, even if the remaining
/// pods form a quorum. `OrderedReady` then creates the absent pod. See `docs/design/ready.md`.
pub const LEADERLESS_PATIENCE: Duration = Duration::from_secs(15);
/// Interval at which a pod contacts all others until it takes part in consensus.
pub const HELLO_INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which a pod contacts the members once it takes part in consensus. It then only looks for
/// evidence against its own disk.
pub const HELLO_INTERVAL_RUNNING: Duration = Duration::from_secs(10);
/// Interval instead of [`HELLO_INTERVAL_RUNNING`] in two cases. Without a leader, another pod may hold
/// evidence, or an operator may have requested a recovery. While a member is unreachable, the members that
/// are connected to it know its address, and the next election may need it.
pub const HELLO_INTERVAL_LEADERLESS: Duration = Duration::from_secs(1);
/// Maximum size of a message of the service that answers before consensus runs, in bytes. It fits a
/// description of the maximum number of members.
pub const HELLO_BYTES: usize = 1 << 20;
/// Interval at which a leader checks whether the membership must change.
pub const RECONCILE_INTERVAL: Duration = Duration::from_millis(250);
/// Pause between two requests to retire.
pub const RETIRE_RETRY: Duration = Duration::from_millis(200);
/// Time for one request about the pod's own `StatefulSet`.
pub const OWNER_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval at which a leader, and a pod that does not take part in consensus yet, reads its `StatefulSet`.
/// It is one small request.
pub const OWNER_INTERVAL: Duration = Duration::from_secs(2);
/// Interval at which a follower reads its `StatefulSet`.
pub const OWNER_INTERVAL_FOLLOWER: Duration = Duration::from_secs(15);
/// Time for which readiness relies on the last read of a `StatefulSet` while further reads fail, and after which the
/// status reports them. It outlasts the restart of an API server.
pub const OWNER_MEMORY: Duration = Duration::from_secs(30);
/// Default maximum number of voters. Five survive two failures, and more would slow down every write.
pub const MAX_VOTERS: usize = 5;
/// Number by which a recovery or a restore raises the revision. It is more than any client can have seen of the
/// lost writes, as etcd's guide for a restored store recommends.
pub const RECOVERY_REVISIONS: u32 = 1_000_000_000;
/// Maximum number of events in the event log of the cluster; the oldest are dropped. It covers some weeks of
/// a quiet cluster, or a full night of failures.
pub const EVENTS: usize = 256;
/// Maximum size of the text of an event, and of the name of the pod that reports it, in bytes.
pub const EVENT_BYTES: usize = 512;
/// Pause before a rejected event is reported again.
pub const EVENT_RETRY: Duration = Duration::from_secs(1);
/// Time for a stopping member to report the reason.
pub const EVENT_AT_STOP: Duration = Duration::from_millis(300);
/// Time for a membership change to be committed. After that the leader plans again.
pub const MEMBERSHIP_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Size of the payload of a snapshot block, in bytes. A reader holds this much before it can verify the
/// checksum.
pub const SNAPSHOT_BLOCK_BYTES: usize = 64 << 10;
/// Maximum size of an engine key in a snapshot, in bytes. The size of a request limits etcd's keys.
pub const SNAPSHOT_KEY_BYTES: usize = 2 << 20;
/// Maximum size of a value in a snapshot, in bytes. History records are far smaller ([`RECORD_BYTES`]), but
/// the other state is not split.
pub const SNAPSHOT_VALUE_BYTES: usize = 64 << 20;
/// Maximum size of the opaque membership in the header of a snapshot, in bytes.
pub const SNAPSHOT_MEMBERSHIP_BYTES: usize = 32 << 10;
/// Number of bytes after which a snapshot is synced while it is written or received. The disk then never has
/// to write all of it at once while the log waits for its own fdatasync.
pub const SNAPSHOT_SYNC_BYTES: usize = 4 << 20;
/// Maximum number of pods in a playground. Their fixed client addresses start at host 200 of a /24 network.
pub const PLAYGROUND_PODS: u16 = 50;
