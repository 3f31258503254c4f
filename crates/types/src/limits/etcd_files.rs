//! Files that only the command line reads: those of settings, and the data directory of an etcd.

/// Maximum size of a file of settings in TOML or YAML, in bytes. etcd's example with all keys and comments has 5 KB.
pub const SETTINGS_FILE_BYTES: u64 = 1 << 20;
/// Maximum number of words in a line of a script. An operation has at most a few dozen, and each takes memory.
pub const SCRIPT_WORDS: usize = 1 << 10;
