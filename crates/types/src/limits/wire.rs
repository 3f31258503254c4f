//! Limits of header blocks, compressed messages, and the lists in messages.

use super::{REQUEST_BYTES, REQUEST_HEADER_BYTES};

/// Maximum size of an HTTP/2 header block whose `:authority` is replaced, with its frames, in bytes. Huffman coding
/// makes a byte at most 30 bits long, so every request within [`REQUEST_HEADER_BYTES`] fits.
pub const HEADER_BLOCK_BYTES: usize = 4 * REQUEST_HEADER_BYTES as usize;
/// Maximum number of frames of such a block. Clients need one or two, and h2 accepts seven.
pub const HEADER_BLOCK_FRAMES: usize = 16;
/// Maximum number of members of a gzip message. Compressors that work in parallel make one for every 64 KiB or more,
/// which is 1,024 for the largest request. Each member sets up new tables, even if it is empty.
pub const GZIP_MEMBERS: usize = 4_096;

/// Maximum number of elements in all lists of one request, on every port. Two levels of transactions with etcd's default
/// `--max-txn-ops` have up to 25,000, and the messages between members about a thousand.
pub const LIST_ELEMENTS: usize = 1 << 16;

/// Returns what replaces [`LIST_ELEMENTS`] on the client port of a member with these limits. It grows with the size of a
/// request, and allows the three lists of a transaction their full length.
pub fn list_elements(request_bytes: usize, txn_operations: usize) -> usize {
    let by_size = request_bytes / (REQUEST_BYTES / LIST_ELEMENTS);
    LIST_ELEMENTS.max(by_size).max(txn_operations.saturating_mul(3))
}
