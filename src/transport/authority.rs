//! Accepts every `:authority` that etcd accepts.
//!
//! h2 resets a request whose `:authority` is not the authority of a URI. etcd does not look at it, and real clients send others:
//! Go's client 3.5.0 (`#initially=[http://a:2379;http://b:2379]`), C++ and Python clients with several addresses (`a:1,b:2`) or
//! a Unix socket (`run%2Fetcd`), and etcdctl 3.4 (`http://a:2379`). So this reader looks at the header blocks before h2 does,
//! and replaces a value that h2 would refuse (`header_table`).
//!
//! A client sends the same `:authority` with every request of a connection, so if the first request has a valid one, the rest of the
//! connection passes unread. Replacing a later one would require parsing every request of every connection twice.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

use super::first_bytes::{PREFACE, Rewound};
use super::header_table::HeaderTable;
use crate::limits;
use crate::transport::writes_through::writes_through;

/// Bytes of a frame header (RFC 9113, section 4.1).
const FRAME_HEADER: usize = 9;
/// Types of the frame that begins a header block, and of those that continue it.
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
/// Flags of these frames.
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
/// Bytes of a priority, which precedes the header block.
const PRIORITY_BYTES: usize = 5;
/// Largest frame that a server accepts unless it says otherwise.
const FRAME_BYTES: usize = 16 << 10;
/// Bytes read at a time.
const READ_BYTES: usize = 16 << 10;

/// An HTTP/2 connection whose requests may have any `:authority`.
pub(super) struct Tolerant {
    stream: Rewound,
    /// Read and not passed on: what may pass up to `ready`, then the beginning of a frame or of a header block.
    buffer: Vec<u8>,
    from: usize,
    ready: usize,
    /// Bytes of the current frame that pass unread.
    skip: usize,
    state: State,
    table: HeaderTable,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// No request has come yet.
    First,
    /// The first request has an `:authority` that had to be replaced: all requests are read.
    Replacing,
    /// The first request needed no replacement, or is h2's to refuse: nothing is read any more.
    Passing,
    /// A later request could not be translated. The connection ends, because h2 would misread its indexes.
    Broken,
}

impl Tolerant {
    pub(super) fn new(stream: Rewound) -> Self {
        Self {
            stream,
            buffer: Vec::new(),
            from: 0,
            ready: 0,
            skip: PREFACE.len(),
            state: State::First,
            table: HeaderTable::default(),
        }
    }

    /// Looks at what was read. Extends `ready` over everything that may pass.
    fn scan(&mut self) {
        while matches!(self.state, State::First | State::Replacing) {
            let passed = self.skip.min(self.buffer.len() - self.ready);
            self.skip -= passed;
            self.ready += passed;
            let rest = self.buffer.get(self.ready..).unwrap_or_default();
            let Some(head) = FrameHead::of(rest) else { return };
            if head.kind != HEADERS {
                self.skip = FRAME_HEADER + head.length;
                continue;
            }
            match Block::gather(head, rest) {
                Ok(block) => self.translate(&block),
                Err(NoBlock::Incomplete) => return,
                Err(NoBlock::Invalid) => self.give_up(),
            }
        }
        if self.state == State::Passing {
            self.ready = self.buffer.len();
        }
    }

    /// Passes the block at `ready`, with another `:authority` if it needs one.
    fn translate(&mut self, block: &Block) {
        let translated = self.table.translate(&block.fields);
        match translated.filter(|fields| fields.len() <= limits::HEADER_BLOCK_BYTES) {
            Some(fields) if self.table.has_replaced => {
                self.state = State::Replacing;
                let (start, frames) = (self.ready, block.frames_with(&fields));
                self.ready += frames.len();
                self.buffer.splice(start..start + block.bytes, frames);
            }
            Some(_) => self.state = State::Passing,
            None => self.give_up(),
        }
    }

    fn give_up(&mut self) {
        self.state = if self.state == State::First { State::Passing } else { State::Broken };
    }
}

/// The header of a frame.
#[derive(Clone, Copy)]
struct FrameHead {
    length: usize,
    kind: u8,
    flags: u8,
    stream: u32,
}

impl FrameHead {
    fn of(bytes: &[u8]) -> Option<Self> {
        let [high, middle, low, kind, flags, stream @ ..] = *bytes.first_chunk::<FRAME_HEADER>()?;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        // The first bit of the stream is reserved.
        Some(Self { length, kind, flags, stream: u32::from_be_bytes(stream) & (u32::MAX >> 1) })
    }

    fn push(self, into: &mut Vec<u8>) {
        let [_, high, middle, low] = (self.length as u32).to_be_bytes();
        into.extend_from_slice(&[high, middle, low, self.kind, self.flags]);
        into.extend_from_slice(&self.stream.to_be_bytes());
    }
}

/// A header block, gathered from its frames.
struct Block {
    first: FrameHead,
    /// Empty if the first frame has none.
    priority: Vec<u8>,
    fields: Vec<u8>,
    /// Size of its frames.
    bytes: usize,
}

enum NoBlock {
    Incomplete,
    /// It is malformed or too large.
    Invalid,
}

impl Block {
    /// Reads the block at the start of `buffer`, where the frame `first` is.
    fn gather(first: FrameHead, buffer: &[u8]) -> Result<Self, NoBlock> {
        let (mut payloads, mut bytes) = (Vec::new(), 0);
        loop {
            let head = buffer.get(bytes..).and_then(FrameHead::of).ok_or(NoBlock::Incomplete)?;
            let (start, end) = (bytes + FRAME_HEADER, bytes + FRAME_HEADER + head.length);
            let belongs = payloads.is_empty() || (head.kind == CONTINUATION && head.stream == first.stream);
            let fits = head.length <= FRAME_BYTES && end <= limits::HEADER_BLOCK_BYTES;
            if !belongs || !fits || payloads.len() == limits::HEADER_BLOCK_FRAMES {
                return Err(NoBlock::Invalid);
            }
            payloads.push(buffer.get(start..end).ok_or(NoBlock::Incomplete)?);
            bytes = end;
            if head.flags & END_HEADERS != 0 {
                break;
            }
        }
        let opening = payloads.first_mut().ok_or(NoBlock::Invalid)?;
        let (priority, fields) = priority_and_fields(first.flags, opening).ok_or(NoBlock::Invalid)?;
        *opening = fields;
        Ok(Self { first, priority: priority.to_vec(), fields: payloads.concat(), bytes })
    }

    /// Returns the frames of this block with other fields, and without padding.
    fn frames_with(&self, fields: &[u8]) -> Vec<u8> {
        let payload = [&self.priority, fields].concat();
        let (mut rest, mut frames) = (payload.as_slice(), Vec::with_capacity(FRAME_HEADER + payload.len()));
        let (mut kind, mut flags) = (HEADERS, self.first.flags & !(PADDED | END_HEADERS));
        loop {
            let (piece, after) = rest.split_at(rest.len().min(FRAME_BYTES));
            if after.is_empty() {
                flags |= END_HEADERS;
            }
            FrameHead { length: piece.len(), kind, flags, stream: self.first.stream }.push(&mut frames);
            frames.extend_from_slice(piece);
            if after.is_empty() {
                return frames;
            }
            (rest, kind, flags) = (after, CONTINUATION, 0);
        }
    }
}

/// Splits the payload of a HEADERS frame, and drops its padding. Returns `None` if it is too short for its flags.
fn priority_and_fields(flags: u8, mut payload: &[u8]) -> Option<(&[u8], &[u8])> {
    if flags & PADDED != 0 {
        let (padding, rest) = payload.split_first()?;
        payload = rest.get(..rest.len().checked_sub(usize::from(*padding))?)?;
    }
    payload.split_at_checked(if flags & PRIORITY == 0 { 0 } else { PRIORITY_BYTES })
}

impl AsyncRead for Tolerant {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        loop {
            if this.from < this.ready {
                let ready = this.buffer.get(this.from..this.ready).unwrap_or_default();
                let count = ready.len().min(into.remaining());
                into.put_slice(ready.get(..count).unwrap_or_default());
                this.from += count;
                if this.from == this.buffer.len() {
                    // An idle connection holds no memory.
                    this.buffer = Vec::new();
                    (this.from, this.ready) = (0, 0);
                }
                return Poll::Ready(Ok(()));
            }
            if this.state == State::Passing && this.buffer.is_empty() {
                return Pin::new(&mut this.stream).poll_read(cx, into);
            }
            if this.state == State::Broken {
                let text = "a header block is malformed or too large";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, text)));
            }
            this.buffer.drain(..this.from);
            (this.from, this.ready) = (0, 0);
            let filled = this.buffer.len();
            this.buffer.resize(filled + READ_BYTES, 0);
            let mut more = ReadBuf::new(this.buffer.get_mut(filled..).unwrap_or_default());
            let read = Pin::new(&mut this.stream).poll_read(cx, &mut more);
            let count = more.filled().len();
            this.buffer.truncate(filled + count);
            ready!(read)?;
            if count == 0 {
                // The client has closed the connection, perhaps in the middle of a frame: h2 sees that.
                this.ready = this.buffer.len();
                if this.ready == 0 {
                    return Poll::Ready(Ok(()));
                }
                continue;
            }
            this.scan();
        }
    }
}

writes_through!(Tolerant);

#[cfg(test)]
#[path = "authority_tests.rs"]
mod tests;
