//! Files that only the command line reads: those of settings, and the data directory of an etcd.

/// Maximum size of a file of settings in TOML or YAML, in bytes. etcd's example with all keys and comments has 5 KB.
pub const SETTINGS_FILE_BYTES: u64 = 1 << 20;
/// Maximum number of words in a line of a script. An operation has at most a few dozen, and each takes memory.
pub const SCRIPT_WORDS: usize = 1 << 10;
/// Maximum size of an entry in etcd's log that adds a founder, in bytes. It has a name and some URLs.
pub const ETCD_FOUNDER_BYTES: usize = 64 << 10;

/// Maximum size of a record in etcd's log, in bytes. A record holds one request, for which etcd advises at most 10 MiB. The
/// limit keeps a damaged length from taking all memory.
pub const ETCD_LOG_RECORD_BYTES: u64 = 256 << 20;
