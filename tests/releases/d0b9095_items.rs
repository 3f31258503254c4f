//! The public items that d0b9095 added, by their paths there. Most are hidden from the documentation.

#![allow(unused_imports)]

// A block for each module, because names repeat.
const _: () = {
    use ::setstone::{Addresses, Clause, Metrics, Report};
};
const _: () = {
    use ::setstone::backups::{
        BackupError, Content, Empty, Format, Survey, open, recognize, stream, survey, with_root,
    };
};
const _: () = {
    use ::setstone::backups::bolt::{Cursor, Database, RECOGNIZED_BYTES, Writer, is_database};
};
const _: () = {
    use ::setstone::backups::etcd::{Origin, Reader, Status, Writer, status};
};
const _: () = {
    use ::setstone::backups::place::{
        ByteStream, Fetched, Found, Place, PlaceError, Places, Remedy, Spool, Upload,
    };
};
const _: () = {
    use ::setstone::backups::place::name::Name;
};
const _: () = {
    use ::setstone::backups::snapshot::{Reader, SmallItems, change, head};
};
const _: () = {
    use ::setstone::client::{
        ClusterId, Following, Format, FormatError, Json, Keyspace, Level, MemberChange, Members, NodeId,
        Refusal, Typed, Version, content,
    };
};
const _: () = {
    use ::setstone::config::{
        Allowed, Backups, Identity, KeyPair, PerAddress, Place, PodFacts, Protocol, SlowRequests, Tls,
        Traces, UnixSockets, Version,
    };
};
const _: () = {
    use ::setstone::env::run_blocking;
};
const _: () = {
    use ::setstone::env::files::{About, Kind};
};
const _: () = {
    use ::setstone::env::log_filter::LogFilter;
};
const _: () = {
    use ::setstone::env::owner::{ListedPod, Traces};
};
const _: () = {
    use ::setstone::env::process::{ProcessUse, usage};
};
const _: () = {
    use ::setstone::env::real_files::{read_stream, write_stream};
};
const _: () = {
    use ::setstone::env::simulated::{FIRST_FOLLOW_SEED, FIRST_LEVEL_SEED, FIRST_RESTORE_SEED};
};
const _: () = {
    use ::setstone::env::system_names::SystemNames;
};
const _: () = {
    use ::setstone::env::tasks::run_blocking;
};
const _: () = {
    use ::setstone::env::unix_sockets::connect;
};
const _: () = {
    use ::setstone::env::unsynced_files::UnsyncedFiles;
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::fuzzing::etcd_backup;
};
const _: () = {
    use ::setstone::identity::{DiskIdentity, Level};
};
const _: () = {
    use ::setstone::limits::{
        BACKUP_BACKOFF, BACKUP_BUCKETS, BACKUP_CONNECT_TIMEOUT, BACKUP_INTERVAL, BACKUP_INTERVAL_MIN,
        BACKUP_LONGEST, BACKUP_LOOK_INTERVAL, BACKUP_PART_BYTES, BACKUP_PARTS, BACKUP_PATIENCE_MAX,
        BACKUP_PATIENCE_MIN, BACKUP_RETRIES, BACKUP_SILENCE, BACKUP_SYNC_BYTES, BACKUP_WRITE_BYTES,
        BACKUPS_KEPT, CALLER_METRICS_BYTES, COMPACTION_HASHES, DNS_NEXT_SERVER, GATEWAY_VALUE_SHARE,
        HOSTS_FILE_BYTES, KEY_SHOWN_BYTES, LARGE_MESSAGES_BYTES, LARGEST_ENTRY_BYTES, LEVEL_DELAY,
        LOG_LEVEL_BYTES, LOG_LEVEL_LONGEST, PASSWORD_TURN, PEER_BYTES_PER_SECOND, PODS_FRESH, PODS_INTERVAL,
        REACH_INTERVAL, REACH_PAUSE, REPORT_AGE, REPORT_OF_SILENT_TIMEOUT, REPORT_TIMEOUT, REQUEST_BYTES_MAX,
        REQUEST_BYTES_OF_FIRST_LEVEL, RESTORE_IDLE, RESTORE_LOOK_INTERVAL, RESTORE_PATIENCE,
        RESTORE_PIECE_BYTES, RESTORE_PIECE_ITEMS, SEED_RETRY, SLOW_REQUEST, SLOW_REQUEST_LINES,
        SWEEP_STEP_ITEMS, TRACE_BATCH, TRACE_DELAY, TRACE_QUEUE, TRACE_TIMEOUT, WRITE_TIMES_SENT_FROM,
    };
};
const _: () = {
    use ::setstone::membership::{PrepareLock, peers_to_ask};
};
const _: () = {
    use ::setstone::metrics::{
        Call, ClusterView, LeaderWait, PeerTraffic, RequestKind, StoreMetrics, TimedRequest, Transfer,
    };
};
const _: () = {
    use ::setstone::metrics::running::{
        Entered, MessageStart, Running, Stages, enter, look, received, serve, spent,
    };
};
const _: () = {
    use ::setstone::mvcc::{
        Area, AreaHistory, CopiedItems, Entry, HashForm, HistoryReader, IndexCopy, SavedState,
        SavedStateReader,
    };
};
const _: () = {
    use ::setstone::mvcc::auth::Principal;
};
const _: () = {
    use ::setstone::mvcc::history::Changes;
};
const _: () = {
    use ::setstone::mvcc::layout::{AREA_HISTORY, is_content};
};
const _: () = {
    use ::setstone::mvcc::restore::{
        Change, Repeat, RestoreCommand, RestoreHead, RestoreItem, RestoreMode, Source, digest,
    };
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::control::running;
};
#[cfg(feature = "playground")]
const _: () = {
    use ::setstone::playground::resolution::Outcome;
};
const _: () = {
    use ::setstone::proto::{content, traces};
};
const _: () = {
    use ::setstone::raft::boots::Sender;
};
const _: () = {
    use ::setstone::raft::machine::{IndexCopies, When};
};
const _: () = {
    use ::setstone::raft::store::{Items, LeaseQuestion, Origin};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::exchange_check::{Call, Deed, End, MARK, PREFIX, check};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::later::{Backup, Exchange};
};
#[cfg(feature = "simulation")]
const _: () = {
    use ::setstone::simulation::origin::{CALLER, Origin, SOURCE, accepted};
};
const _: () = {
    use ::setstone::storage::engine::{DividedEngine, Note, PageStore, SMALL_STATE, SharedPages, SoundPages};
};
const _: () = {
    use ::setstone::storage::engine::state::{doubt, index, note_whole, verify_history};
};
const _: () = {
    use ::setstone::storage::snapshot::{
        Outgoing, is_snapshot, length_without_digest, open_verified, verify_digest,
    };
};
const _: () = {
    use ::setstone::transport::{Inbound, Refusal, over_socket};
};
const _: () = {
    use ::setstone::transport::channel::over_socket;
};
const _: () = {
    use ::setstone::transport::encoded::{Encoded, PREFIX_BYTES, encode_list};
};
const _: () = {
    use ::setstone::transport::grpc::{BUSY, compressed_success};
};
const _: () = {
    use ::setstone::transport::gzip::{TOO_LARGE, is_used};
};
const _: () = {
    use ::setstone::transport::status::{Failure, MESSAGE, STATUS, trailers};
};
#[cfg(feature = "clouds")]
const _: () = {
    use ::setstone::transport::tls::http_client;
};
