//! Limits of backups.

use std::time::Duration;

/// Number of bytes that are read or written at once, when a backup is copied.
pub const BACKUP_WRITE_BYTES: usize = 1 << 20;
/// Minimum size of the parts in which a backup is uploaded, in bytes. Amazon S3 takes no parts below 5 MiB. One
/// part is in memory.
pub const BACKUP_PART_BYTES: usize = 8 << 20;
/// Maximum time without an answer from an object store or a web server. An upload also gets time for its bytes.
pub const BACKUP_SILENCE: Duration = Duration::from_mins(1);
/// Number of times that a request to an object store is repeated after an error that may pass.
pub const BACKUP_RETRIES: usize = 5;
/// Maximum time between two of these attempts.
pub const BACKUP_BACKOFF: Duration = Duration::from_secs(4);
/// Minimum of that time. All attempts together then last some seconds, which outlasts a burst of refusals.
pub const BACKUP_BACKOFF_MIN: Duration = Duration::from_millis(250);
/// Number of bytes to which every backup may unpack: twice the largest store that etcd recommends. A ratio alone would
/// refuse real backups, whose free pages and repeated values shrink a thousandfold.
pub const BACKUP_UNPACKED_BYTES: u64 = 16 << 30;
/// The same for zstd. Members write it, so it is far above the largest store that was measured, which has 30 GB.
pub const BACKUP_UNPACKED_ZSTD_BYTES: u64 = 256 << 30;
/// A backup may unpack to more, up to this multiple of its packed size. It is a tenth of what gzip can reach.
pub const BACKUP_UNPACKED_RATIO: u64 = 100;
/// Maximum number of pages in the list of a folder. A page of Amazon S3 has 1,000 names. It ends the list of a server
/// that always names a further page.
pub const BACKUP_LIST_PAGES: usize = 2_000;
/// Maximum size of that list in memory, in bytes. It fits as many full pages of automatic backups.
pub const BACKUP_LIST_BYTES: usize = 256 << 20;
/// Maximum size of an answer of an object store that is no object, in bytes. The largest is a page of Azure with 5,000
/// names of 1,024 characters, and about 10 MB.
pub const BACKUP_ANSWER_BYTES: usize = 16 << 20;
/// Maximum size of a file with the credentials of a cloud, in bytes. A key or a token has some thousand.
pub const BACKUP_CREDENTIALS_BYTES: u64 = 1 << 20;
/// Number of bytes that are unpacked or decrypted in one step. A seed reads 16 pieces at once.
pub const BACKUP_UNPACKED_STEP_BYTES: usize = 256 << 10;
/// Number of packed bytes that must suffice for one such step. A decoder needs up to a further block of 128 KiB. Packing
/// enlarges by less than a hundredth, but empty frames unpack to nothing.
pub const BACKUP_PACKED_STEP_BYTES: usize = 2 * BACKUP_UNPACKED_STEP_BYTES;
/// Maximum number of keys in a key file. Each adds to every upload. A rotation needs two.
pub const BACKUP_KEYS: usize = 16;
/// Maximum size of a key file, in bytes. `age-keygen` writes 2 KiB for a post-quantum key.
pub const BACKUP_KEY_FILE_BYTES: usize = 128 << 10;
/// Maximum size of the header of an encrypted file, in bytes. It fits 20 post-quantum keys, or 300 classic ones.
pub const BACKUP_HEADER_BYTES: usize = 32 << 10;
/// Maximum number of permissions of a role, or of roles of a user, in a backup. Each takes up to 72 bytes of memory for 2
/// in the file. A store rewrites the whole role for each grant, so no real one comes near it.
pub const BACKUP_GRANTS: usize = 1 << 20;

/// Time for which a client may read nothing of its snapshot. A client that writes into a pipe stalls while an upload
/// behind it is repeated. After this time, it loses its turn, and its hold on the snapshot.
pub const SNAPSHOT_STALL: Duration = Duration::from_mins(10);
/// Maximum time for which a request for a snapshot waits for its turn. It is above [`SNAPSHOT_STALL`], so that
/// clients that have stopped reading cannot make it fail.
pub const SNAPSHOT_TURN: Duration = Duration::from_mins(15);

/// Time between two attempts to fetch the backup that a new cluster starts from, or to list the folder of its backups.
pub const SEED_RETRY: Duration = Duration::from_secs(5);
/// Default interval between two backups that members make by themselves.
pub const BACKUP_INTERVAL: Duration = Duration::from_hours(6);
/// Minimum of that interval. A backup reads all of the store.
pub const BACKUP_INTERVAL_MIN: Duration = Duration::from_mins(1);
/// Default number of such backups that are kept: half a week at the default interval.
pub const BACKUPS_KEPT: usize = 14;
/// Minimum time that a member gives another one for a backup before it makes one itself.
pub const BACKUP_PATIENCE_MIN: Duration = Duration::from_secs(5);
/// Maximum time to write a backup and to read it back. A server of files that hangs must not end the backups.
pub const BACKUP_LONGEST: Duration = Duration::from_hours(6);
/// Interval at which a member without a leader looks whether it can make a backup.
pub const BACKUP_LOOK_INTERVAL: Duration = Duration::from_secs(1);
