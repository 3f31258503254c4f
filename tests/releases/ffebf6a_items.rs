//! Every public item of ffebf6a, by its path there. Most are hidden from the documentation.

#![allow(unused_imports)]

// A block for each module, because names repeat.
const _: () = {
    use ::setstone::{Config, Error, Node};
};
const _: () = {
    use ::setstone::api::{
        Api, Authenticator, CLUSTER_VERSION, Clause, ClientTls, Probe, Report, SERVER_VERSION,
        STORAGE_VERSION, json_paths,
    };
};
const _: () = {
    use ::setstone::api::auth::Authenticator;
};
const _: () = {
    use ::setstone::api::pem::KeyError;
};
const _: () = {
    use ::setstone::api::permission::CommonName;
};
const _: () = {
    use ::setstone::api::probe::{Clause, Probe, Report};
};
const _: () = {
    use ::setstone::api::texts::{
        ELECTION_LEADER_MISSING, ELECTION_NO_LEADER, ELECTION_NOT_LEADER, LOCK_SESSION_EXPIRED,
        RANGE_STREAM_FILTERED, RANGE_STREAM_SORTED, Text, WATCH_AUTH_OLD_REVISION, WATCH_DUPLICATE_ID,
        WATCH_EMPTY_RANGE, WATCH_INVALID_AUTH_TOKEN, WATCH_PERMISSION_DENIED, WATCH_USER_EMPTY, failure,
        invalid, refusal, watch_denied,
    };
};
const _: () = {
    use ::setstone::api::tokens::Signed;
};
#[cfg(feature = "cli")]
const _: () = {
    use ::setstone::cli::{Cli, main};
};
#[cfg(feature = "cli")]
const _: () = {
    use ::setstone::cli::exit::{Exit, Failure, HELP};
};
const _: () = {
    use ::setstone::client::{
        Access, Alarm, AlarmKind, Answer, AuthStatus, Call, Client, ClientTls, Compact, Compare,
        CompareResult, Connection, Connector, Consistency, Credentials, DeleteRange, Deleted, Dial, Embedded,
        Endpoint, EndpointError, EventInfo, EventKind, Header, KeepAlives, KeptLease, KeyPair, KeyValue, Kv,
        Leaders, Leadership, LeaseGranted, LeaseLife, Lock, MemberInfo, Operand, Options, Outcome, Page,
        Pages, Permission, Put, Range, RangeResult, Remote, Short, Snapshot, SortOrder, SortTarget, Status,
        StoreHash, TlsError, Txn, TxnOp, TxnResult, Watch, WatchEvent, Watched, Watcher, prefix_end,
    };
};
const _: () = {
    use ::setstone::client::txn::{
        Number, Transaction, Value, always, created, delete, exists, get, lease, missing, modified, put,
        value, version, when,
    };
};
const _: () = {
    use ::setstone::config::{
        AlsoListen, AuthConfig, AutoCompaction, Cluster, Config, Data, InitialCluster, Jwt, Maintenance,
        PeerTls, RequestLimits, SizeFrom, Tokens, Tuning,
    };
};
const _: () = {
    use ::setstone::discovery::{
        AddressBook, Directory, Path, Peer, PeerChannels, PeerError, Presence, ServiceAnswer, Speaker,
    };
};
const _: () = {
    use ::setstone::env::{
        Clock, Env, File, Files, Listener, Lookup, Names, Network, Owner, Random, Stream, Tasks, Work,
    };
};
const _: () = {
    use ::setstone::env::clock::{Clock, SystemClock};
};
const _: () = {
    use ::setstone::env::files::{File, Files, Lock, Open, Space, read_small};
};
const _: () = {
    use ::setstone::env::names::{Lookup, Names};
};
const _: () = {
    use ::setstone::env::network::{Listener, Network, Stream, Tcp, listen};
};
const _: () = {
    use ::setstone::env::owner::{Owner, Seen};
};
const _: () = {
    use ::setstone::env::random::{Random, SystemRandom};
};
const _: () = {
    use ::setstone::env::real_files::RealFiles;
};
const _: () = {
    use ::setstone::env::real_names::{Dns, DnsSetupError};
};
const _: () = {
    use ::setstone::env::simulated::{
        Bug, EntryId, FIRST_LATER_SEED, FIRST_UPKEEP_SEED, Seen, VoteSeen, digest, mix,
    };
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::env::simulated::{
        Simulating, is_running, is_spoiled, planted, random, spoil, stoppable, tell,
    };
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::env::simulated::stopping::{Stoppable, go_on, stands_still, stop, stoppable};
};
const _: () = {
    use ::setstone::env::simulated_files::{Crash, SimulatedFiles};
};
const _: () = {
    use ::setstone::env::tasks::{Tasks, Threads, Work};
};
const _: () = {
    use ::setstone::error::Error;
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::fuzzing::{
        TARGETS, Target, identity_file, json_requests, log_reader, peer_messages, record_codec, requests,
        snapshot_reader,
    };
};
const _: () = {
    use ::setstone::identity::{
        Boot, CLIENT_PORT, ClusterId, DiskState, FIRST_ADDED, IDENTITY_FORMAT, Identity, IdentityError,
        IdentityFile, LastStop, Lineage, Member, Membership, NodeId, Ordinal, OrdinalRange, PEER_PORT,
        PodError, PodFacts, REQUEST_FILE, Recovery, Request,
    };
};
const _: () = {
    use ::setstone::limits::{
        ACCEPT_BACKOFF, ADDRESSES_PER_NAME, ADDRESSES_PER_SERVICE, ADMIN_CONNECTIONS,
        ADMIN_CONNECTIONS_PER_ADDRESS, ADMIT_RETRY, ADMIT_TIMEOUT, ALARMS, ANSWERS_IN_THE_MAKING,
        APPEND_BYTES, APPLY_GAP_ENTRIES, AUTH_NAME_BYTES, AUTHENTICATE_ATTEMPTS, AUTO_COMPACTION_LONGEST,
        AUTO_COMPACTION_REVISION_INTERVAL, BATCH_BYTES, BATCH_REQUESTS, BCRYPT_COST, BCRYPT_COST_MAX,
        BCRYPT_COST_MIN, BOOTSTRAP_RETRY, CALLER_ANSWER_BYTES, CALLER_ATTEMPT_MIN, CALLER_BLAME,
        CALLER_CONNECT_TIMEOUT, CALLER_CONNECTION_WINDOW, CALLER_ENDPOINTS, CALLER_LONG_TIMEOUT,
        CALLER_RETRY_MAX, CALLER_RETRY_MIN, CALLER_STREAM_WINDOW, CALLER_TIMEOUT, CAUGHT_UP_ENTRIES,
        CHANNEL_PING_INTERVAL, CHANNEL_PING_TIMEOUT, CLIENT_CONNECT_TIMEOUT, CLIENT_CONNECTIONS,
        CLIENT_PING_INTERVAL, CLIENT_PING_TIMEOUT, COMMIT_DELAY, COMPACTION_STEP_RECORDS,
        CONNECTION_HEADER_TIMEOUT, CONNECTIONS_PER_ADDRESS, CORRUPT_CHECK_INTERVAL_MIN,
        CORRUPT_CHECK_TIMEOUT, DISK_ALARM_OF_SILENT, DISK_CUT_INTERVAL, DISK_LOOK_INTERVAL,
        DISK_LOOK_INTERVAL_NEAR, DISK_LOOK_TIMEOUT, DISK_NEAR_BYTES, DISK_RESERVE_BYTES, DNS_ABSENT,
        DNS_CACHE, DNS_LOST, DNS_OWN_FRESH, DNS_OWN_INTERVAL, DNS_QUIET, DNS_RETRY, DNS_RETRY_MAX,
        DNS_TIMEOUT, ELECTION_MAX, ELECTION_MIN, ENGINE_CACHE_BYTES, ENGINE_WRITE_BYTES, EVENT_AT_STOP,
        EVENT_BYTES, EVENT_RETRY, EVENTS, EVENTS_WAITING, EXPIRE_KEYS, EXPIRE_LEASES, FORWARDING_AT_STOP,
        GATEWAY_BUFFERED_BYTES, GATEWAY_ELEMENTS, GATEWAY_UNCOUNTED_BYTES, GATEWAY_VALUE_BYTES,
        HANDOVER_TIMEOUT, HEARTBEAT, HELLO_BYTES, HELLO_INTERVAL, HELLO_INTERVAL_LEADERLESS,
        HELLO_INTERVAL_RUNNING, HELLO_TIMEOUT, HTTP1_BUFFER_BYTES, HTTP2_CONNECTION_WINDOW,
        HTTP2_SEND_BUFFER, HTTP2_STREAM_WINDOW, IDENTITY_BYTES, KEEP_ALIVES_IN_FLIGHT, LARGE_ANSWER_SHARE,
        LARGE_ENTRY_BYTES, LEADERLESS_AT_STOP, LEADERLESS_LOOKS, LEADERLESS_PATIENCE, LEASE_QUESTION_BYTES,
        LEASES, LOG_BYTES_BEFORE_SNAPSHOT, LOG_CACHE_BYTES, LOG_ENTRIES_KEPT, LOG_ENTRY_BYTES,
        LOG_QUEUE_BYTES, LOG_QUEUE_OPERATIONS, LOG_SEGMENT_BYTES, LOG_WRITE_BYTES, LOG_ZERO_AHEAD_BYTES,
        LOG_ZERO_AHEAD_WRITE_BYTES, LONE_VOTER_PATIENCE, MAX_VOTERS, MEMBER_URLS, MEMBERSHIP_CHANGE_TIMEOUT,
        OWNER_BYTES, OWNER_INTERVAL, OWNER_INTERVAL_FOLLOWER, OWNER_TIMEOUT, PASSWORDS_AT_A_TIME,
        PASSWORDS_WAITING, PEER_CONNECT_TIMEOUT, PEER_CONNECTIONS, PEER_CONNECTIONS_PER_ADDRESS,
        PEER_HANDSHAKE_TIMEOUT, PEER_HANG_UP, PEER_KEEPALIVE, PEER_MESSAGE_BYTES, PEER_REDIAL,
        PEER_REDIAL_MAX, PEERS, PERMISSIONS_OF_ROLE, PLAYGROUND_API_CONNECTIONS,
        PLAYGROUND_CONTROL_CONNECTIONS, PLAYGROUND_CONTROL_REQUEST_BYTES, PLAYGROUND_CONTROL_RESPONSE_BYTES,
        PLAYGROUND_DNS_ANSWERS, PLAYGROUND_LOG_BYTES, PLAYGROUND_MESSAGES, PLAYGROUND_PODS,
        PLAYGROUND_PROXY_CONNECTIONS, PREPARE_TIMEOUT, PROPOSER_BYTES, PROPOSER_QUEUE_REQUESTS, PerAddress,
        QUEUE_LEASE_SECONDS, QUEUE_LEAVE_TIMEOUT, QUEUED_CALLS, QUOTA_BYTES, QUOTA_SIZE_AGE,
        RANGE_PART_BYTES, RANGE_PART_FIRST_PAIRS, RANGE_PART_PAIRS, RANGE_STEP_RECORDS,
        RECEIVED_MESSAGE_BYTES, RECONCILE_INTERVAL, RECORD_BYTES, RECORD_GATHER_BYTES, RECOVERY_REVISIONS,
        REFUSAL_LOG_INTERVAL, REMOVAL_LOOKS, REQUEST_BODY_TIMEOUT, REQUEST_BYTES, REQUEST_FILE_BYTES,
        REQUEST_HEADER_BYTES, REQUEST_TIMEOUT, RESUME_PATIENCE, RETIRE_MEMORY, RETIRE_RETRY, ROLE_BYTES,
        ROLES, ROLES_OF_USER, SELF_SIGNED_VALIDITY, SERVICE_INTERVAL, SNAPSHOT_BLOCK_BYTES,
        SNAPSHOT_CHUNK_BYTES, SNAPSHOT_CLIENT_TIMEOUT, SNAPSHOT_CLIENTS, SNAPSHOT_KEY_BYTES,
        SNAPSHOT_MEMBERSHIP_BYTES, SNAPSHOT_PIECE_BYTES, SNAPSHOT_SYNC_BYTES, SNAPSHOT_VALUE_BYTES,
        SPARE_BYTES, STOP_CLOSING, STOP_STEP, STORAGE_STUCK, STREAMS_PER_CONNECTION, TCP_PROBE_AFTER,
        TLS_FILE_BYTES, TLS_HANDSHAKE_TIMEOUT, TLS_HANDSHAKES, TLS_LOOK_INTERVAL, TLS_NAMES_LOOKED_UP,
        TOKEN_TTL, TOKEN_WAIT, TOKENS, TXN_OPERATIONS, TXN_OPERATIONS_MAX, UNACCEPTED_CONNECTIONS,
        UNCOUNTED_ANSWER_BYTES, UNREAD_ANSWER_BYTES, UNREAD_ANSWER_BYTES_OF_ALL,
        UNREAD_ANSWER_BYTES_WHEN_SCARCE, UNREAD_TIMEOUT, URL_BYTES, USERS, WATCH_CHUNK_BYTES,
        WATCH_HEADER_BYTES, WATCH_PROGRESS_INTERVAL, WATCH_PROGRESS_INTERVAL_MIN, WATCH_QUEUE_BYTES,
        WATCH_QUEUE_BYTES_WHEN_SCARCE, WATCH_QUEUED_BYTES_OF_ALL, WATCH_RESPONSE_BYTES, WATCH_REVISION_BYTES,
        WATCH_STEP_BYTES, WATCHER_BYTES, WATCHER_BYTES_PER_CONNECTION, WATCHERS_PER_STREAM,
        WEBSOCKET_CLOSE_TIMEOUT, WEBSOCKET_MESSAGE_BYTES, WEBSOCKET_READ_BYTES,
    };
};
const _: () = {
    use ::setstone::membership::{
        Action, AdmitRefusal, Admitted, Answer, Answers, Applicant, Asked, Change, ConsensusView, Described,
        Desired, Disk, Facts, Founder, Gate, Held, Journal, JournalKeeper, Lead, Leading, Local, Located,
        LogId, Member, Membership, MembershipService, Needed, Operate, Operator, Outlook, Own,
        PrepareRefusal, Prepared, Readiness, Reconciler, Retiring, Rules, Service, Size, SizeKeeper,
        SizeSource, StartState, Starter, StarterConfig, Step, Update, Verdict, Vote, What, Wish, WishRefusal,
        below_mark, decide, leave, locate, may_join, needed, plan, publish, readiness, verdict, whom_to_ask,
    };
};
const _: () = {
    use ::setstone::membership::ready::{Clause, Look, Readiness, readiness};
};
const _: () = {
    use ::setstone::metrics::{
        CONTENT_TYPE, MethodMetrics, Metrics, PeerLabel, RefusedConnections, RefusedRequest,
    };
};
const _: () = {
    use ::setstone::mvcc::{
        Applied, Changes, Damage, EmptyRange, Event, EventKind, EventsRead, HashPlan, History, HistoryError,
        Interests, KeyValue, KvHash, LoadError, RangePlan, Reason, Revision, State, WatchOptions,
        WatchedKeys, next_part_pairs, read_events,
    };
};
const _: () = {
    use ::setstone::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Alarms, Cause};
};
const _: () = {
    use ::setstone::mvcc::auth::{
        Access, Auth, AuthCommand, AuthEvent, By, Identity, Permission, ROOT, User,
    };
};
const _: () = {
    use ::setstone::mvcc::check::{Invalid, delete_range, key, overlaps, put, range, txn, txn_budget};
};
const _: () = {
    use ::setstone::mvcc::cluster::{
        Added, Adding, Admission, ByHand, Cluster, ClusterCommand, ClusterEvent, EventLog, Mark, Standing,
        TooManyPods, Touched,
    };
};
const _: () = {
    use ::setstone::mvcc::command::{
        Command, Compact, Compare, CompareResult, DeleteRange, Deleted, Lifetime, LogPosition, Operand,
        Outcome, Put, Range, RangeResult, Refusal, Reply, Request, SortOrder, SortTarget, Txn, TxnOp,
        TxnResult,
    };
};
const _: () = {
    use ::setstone::mvcc::history::{History, HistoryError};
};
const _: () = {
    use ::setstone::mvcc::layout::{HISTORY, RAFT, SMALL, history_span, small_span};
};
const _: () = {
    use ::setstone::mvcc::lease::{Granted, Lease, LeaseCommand, Leases, MAX_TTL};
};
const _: () = {
    use ::setstone::mvcc::queue::{
        Joined, Place, Standing, all, first, holder, is_created_at, leave, rewrite,
    };
};
const _: () = {
    use ::setstone::node::{Addresses, ETCD_VERSION, Node};
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::{
        ApiMode, BackOff, CommandError, DnsMode, Endpoints, Options, OrphanStatus, Phase, Playground,
        PodManagement, PodStatus, Request, Response, StartError, Status, WaitError, WhenScaled,
    };
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::addresses::{AddressError, DnsSockets, Subnet};
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::control::{ControlError, Handler, ask, serve};
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::controller::{Action, Event, PodManagement, Spec, StatefulSet, WhenScaled};
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::dns::NameServer;
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::environment::{Facts, PREFIX};
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::naming::{
        ADMIN_PORT, API_PORT, CLIENT_PORT, CLUSTER_DOMAIN, InvalidName, Naming, PEER_PORT,
    };
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::pending::{Change, Pending};
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::pod::{BackOff, ContainerId, Phase, Pod, PodKey, Thresholds};
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::probe::probe;
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::process::{Exit, Launch, Paused, Pauser, Process, Signal};
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::proxy::Proxy;
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::resolution::{Resolution, Said};
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::run_directory::{RunDirectory, RunError, base, sockets};
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::status::{
        ApiMode, CommandError, DnsMode, Endpoints, OrphanStatus, PodStatus, Request, Response, Status,
    };
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::volumes::{Copying, VolumeError, Volumes};
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::zone::{Answer, Kind, TTL_SECONDS, Zone};
};
const _: () = {
    use ::setstone::proto::{
        CLIENT_DESCRIPTORS, authpb, client, etcdserverpb, log, mvccpb, peer, setstone, v3electionpb, v3lockpb,
    };
};
const _: () = {
    use ::setstone::raft::{
        Consensus, Dial, Gate, Lane, MembersSeen, OpenError, Opened, Parts, PeerNode, Recovered, Sender,
        Service, open, peer_node, recovery_entries,
    };
};
const _: () = {
    use ::setstone::raft::access::AccessState;
};
const _: () = {
    use ::setstone::raft::backup::{Backup, Piece};
};
const _: () = {
    use ::setstone::raft::boots::{Boots, WrongMessage};
};
const _: () = {
    use ::setstone::raft::codec::{CodecError, decode_batch, encode_batch, encode_request};
};
const _: () = {
    use ::setstone::raft::gate::Gate;
};
const _: () = {
    use ::setstone::raft::handle::{Consensus, Parts};
};
const _: () = {
    use ::setstone::raft::lease::LeaseQuestion;
};
const _: () = {
    use ::setstone::raft::machine::{EngineHistory, EventSink, Machine, MachineError, Pin, Published};
};
const _: () = {
    use ::setstone::raft::network::{Dial, Factory, Lane, Peer, PeerChannels};
};
const _: () = {
    use ::setstone::raft::service::Service;
};
const _: () = {
    use ::setstone::raft::snapshot::{Builder, Snapshot, SnapshotFile, Store};
};
const _: () = {
    use ::setstone::raft::store::{DiskUse, EventInfo, MemberInfo, Position, SharedStore, Store, StoreHash};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::{Options, Report, run};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::check::check;
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::disaster::{Advice, parse};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::fault::{EngineBack, Fault, Part, Volume};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::history::{Action, Answer, Operation, Outcome, State};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::invariants::{Invariants, THERE_MILLIS};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::later::{Resize, Restore};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::leases::{End, Ledger};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::lock_check::{Holding, check};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::network::{SimulatedNetwork, Zone};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::os_clock::{Simulated, Timespec, set};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::permission_check::{Attempt, Came, Needs, Round, check};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::plan::{FAULTS_MILLIS, Mode, Plan, Rollback};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::trace::Trace;
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::upkeep_check::Book;
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::watch_check::{Watching, check};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::world::{
        BEGIN_UNIX_MILLIS, Dice, Now, Pod, STEP_MICROS, SimulatedOwner, SimulatedTasks,
    };
};
const _: () = {
    use ::setstone::storage::{
        Batch, Damage, DataDirectory, Done, Engine, Entry, Log, LogId, MemoryEngine, SledEngine,
        SnapshotReader, SnapshotWriter, Snapshots, Vote, read_small_file, replace_file,
    };
};
const _: () = {
    use ::setstone::storage::check::{LogReport, Report, SnapshotReport, check};
};
const _: () = {
    use ::setstone::storage::directory::{Contents, DataDirectory, DirectoryError, contents};
};
const _: () = {
    use ::setstone::storage::engine::{
        Batch, Engine, EngineError, MemoryEngine, Result, SledEngine, WriteBehind,
    };
};
const _: () = {
    use ::setstone::storage::engine::state::{EngineKind, OpenedState, close_state, open_state, reset_state};
};
const _: () = {
    use ::setstone::storage::log::{
        Damage, Done, Entry, Log, LogId, Observer, OpenError, Options, Recovered, Scan, ScannedSegment,
        Stats, Tail, Vote, is_unused, scan,
    };
};
const _: () = {
    use ::setstone::storage::log::format::{
        BadHeader, ENTRY_PREFIX_BYTES, HEADER_BYTES, RECORD_HEADER_BYTES, Record, RecordHeader, SECTOR,
        SegmentHeader, State, VERSION, WriteBuffer, decode_entry, decode_header, decode_record,
        encode_header, entry_record_bytes, record_at,
    };
};
const _: () = {
    use ::setstone::storage::snapshot::{
        Incoming, RawSnapshot, Result, SnapshotError, SnapshotFile, SnapshotHeader, SnapshotReader,
        SnapshotWriter, Snapshots, VERSION, Verified, list, open_backup, verify,
    };
};
const _: () = {
    use ::setstone::testing::TestCluster;
};
const _: () = {
    use ::setstone::transport::{
        Afterwards, AnswerBody, Door, Ended, Failure, Port, Refusals, RequestBody, channel, ended, over_tls,
        serve,
    };
};
const _: () = {
    use ::setstone::transport::addresses::{Addresses, Unwelcome, Visit};
};
const _: () = {
    use ::setstone::transport::answers::{AllAnswers, Answers};
};
const _: () = {
    use ::setstone::transport::body::{AnswerBody, until};
};
const _: () = {
    use ::setstone::transport::channel::{channel, over_tls};
};
const _: () = {
    use ::setstone::transport::door::Door;
};
const _: () = {
    use ::setstone::transport::grpc::{
        Failure, MESSAGE, PREFIX_BYTES, STATUS, TOO_LARGE, encode, failure, is_grpc, next_data, receive,
        stream, success, trailers,
    };
};
const _: () = {
    use ::setstone::transport::http1::Requests;
};
const _: () = {
    use ::setstone::transport::messages::Messages;
};
const _: () = {
    use ::setstone::transport::request::{BodyError, RequestBody};
};
const _: () = {
    use ::setstone::transport::server::{Arrival, Arrived, Port, serve};
};
const _: () = {
    use ::setstone::transport::tls::{
        Acceptor, Allowed, Certificate, ClientTls, Connector, Identity, KeyPair, Material, Protocol, Refusal,
        Secured, Tls, TlsError, Version, is_name_mismatch, says_certificate_is_refused,
    };
};
const _: () = {
    use ::setstone::watch::{
        Budget, Create, Delivery, Encode, Hub, Message, Outgoing, ReadFailure, Receiver, Refused, Session,
        Settings, SharedEvent, Source, Update, WeakHub,
    };
};
