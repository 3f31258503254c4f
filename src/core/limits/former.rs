//! Limits that the memory budget has replaced. They have no effect, and remain for programs that name them.

/// Former limit on the unread answers of all connections, in bytes.
#[deprecated(note = "replaced by `Builder::memory_budget`")]
pub const UNREAD_ANSWER_BYTES_OF_ALL: usize = 256 << 20;
/// Former limit on the unread answers of one connection while memory is scarce, in bytes.
#[deprecated(note = "replaced by `Builder::memory_budget`")]
pub const UNREAD_ANSWER_BYTES_WHEN_SCARCE: usize = 1 << 20;
/// Former limit on the answers that one connection makes at once.
#[deprecated(note = "replaced by `Builder::memory_budget`")]
pub const ANSWERS_IN_THE_MAKING: u32 = 256;
/// Former share of a range in that limit.
#[deprecated(note = "replaced by `Builder::memory_budget`")]
pub const LARGE_ANSWER_SHARE: u32 = 8;
/// Former limit on the watchers of one stream.
#[deprecated(note = "replaced by `Builder::memory_budget`")]
pub const WATCHERS_PER_STREAM: usize = 65_536;
/// Former limit on the watchers of one connection, in bytes.
#[deprecated(note = "replaced by `Builder::memory_budget`")]
pub const WATCHER_BYTES_PER_CONNECTION: usize = 64 << 20;
/// Former limit on the watchers of all connections, in bytes.
#[deprecated(note = "replaced by `Builder::memory_budget`")]
pub const WATCHER_BYTES: usize = 1 << 30;
/// Former limit on the events that wait for all streams, in bytes.
#[deprecated(note = "replaced by `Builder::memory_budget`")]
pub const WATCH_QUEUED_BYTES_OF_ALL: usize = 256 << 20;
/// Former limit on the large messages of all connections, in bytes.
#[deprecated(note = "replaced by `Builder::memory_budget`")]
pub const LARGE_MESSAGES_BYTES: usize = 256 << 20;
/// Former limit on the incomplete JSON values of all connections, in bytes.
#[deprecated(note = "replaced by `Builder::memory_budget`")]
pub const GATEWAY_BUFFERED_BYTES: usize = 256 << 20;
