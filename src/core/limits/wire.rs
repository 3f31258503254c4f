//! Limits of header blocks and compressed messages.

use super::REQUEST_HEADER_BYTES;

/// Maximum size of an HTTP/2 header block whose `:authority` is replaced, with its frames, in bytes. Huffman coding
/// makes a byte at most 30 bits long, so every request within [`REQUEST_HEADER_BYTES`] fits.
pub(crate) const HEADER_BLOCK_BYTES: usize = 4 * REQUEST_HEADER_BYTES as usize;
/// Maximum number of frames of such a block. Clients need one or two, and h2 accepts seven.
pub(crate) const HEADER_BLOCK_FRAMES: usize = 16;
/// Maximum number of members of a gzip message. Compressors that work in parallel make one for every 64 KiB or more,
/// which is 1,024 for the largest request. Each member sets up new tables, even if it is empty.
pub(crate) const GZIP_MEMBERS: usize = 4_096;
