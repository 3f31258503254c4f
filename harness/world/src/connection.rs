//! A connection in memory. The writer notes when its bytes are due, and the reader takes them no earlier.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use super::dice::Dice;

/// Maximum size of one write, in bytes.
const SEGMENT_BYTES: usize = 16 << 10;
/// Unread bytes at which a writer waits.
const WINDOW_BYTES: usize = 256 << 10;

/// The way from one host to one port. A change applies to open connections too.
#[derive(Clone, Copy, Debug, Default)]
pub struct Link {
    pub reach: Reach,
    /// The direction from the host that connects.
    pub requests: Way,
    pub answers: Way,
    /// The port at which new connections arrive instead.
    pub detour: Option<SocketAddr>,
    /// Number of connections so far.
    pub connections: u64,
}

/// Whether packets arrive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    #[default]
    Open,
    /// Open connections are reset, and new ones refused.
    Refused,
    /// Nothing arrives, and no error tells of that.
    Silent,
}

/// One direction of a link.
#[derive(Clone, Copy, Debug, Default)]
pub struct Way {
    /// Time that bytes travel, beside the 1 or 2 ms that the seed draws for each write.
    pub delay: Duration,
    /// Bandwidth of each connection.
    pub bytes_per_second: Option<u32>,
    /// Bytes wait until this is false again.
    pub is_held: bool,
    /// A larger write is lost, and nothing passes after it, as with TCP and a wrong MTU.
    pub largest_packet: Option<usize>,
    /// Number of delivered bytes after which a connection is reset.
    pub breaks_after: Option<usize>,
    /// Bytes that all connections have written so far.
    pub sent: usize,
    /// Number of those writes.
    pub packets: usize,
}

impl Link {
    fn way(&mut self, direction: usize) -> &mut Way {
        if direction == 0 { &mut self.requests } else { &mut self.answers }
    }
}

/// One direction of a connection.
#[derive(Debug, Default)]
struct Pipe {
    /// The unread writes, each with its time of arrival; `None` for one that never arrives.
    writes: VecDeque<(Bytes, Option<Instant>)>,
    unread: usize,
    delivered: usize,
    /// Time at which a narrow link has taken the last write.
    busy_until: Option<Instant>,
    is_shut: bool,
    is_abandoned: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    fn wake(&mut self) {
        [self.reader.take(), self.writer.take()].into_iter().flatten().for_each(Waker::wake);
    }
}

/// What the two ends of a connection share.
#[derive(Debug, Default)]
pub(super) struct Wire {
    /// Requests, then answers.
    pipes: [Pipe; 2],
    is_reset: bool,
}

impl Wire {
    pub(super) fn wake(&mut self) {
        self.pipes.iter_mut().for_each(Pipe::wake);
    }

    pub(super) fn reset(&mut self) {
        self.is_reset = true;
        self.wake();
    }

    fn pipe(&mut self, direction: usize) -> io::Result<&mut Pipe> {
        if self.is_reset {
            Err(io::ErrorKind::ConnectionReset.into())
        } else {
            Ok(&mut self.pipes[direction])
        }
    }
}

/// One end of a connection.
#[derive(Debug)]
pub struct Connection {
    wire: Arc<Mutex<Wire>>,
    link: Arc<Mutex<Link>>,
    /// The direction in which this end writes.
    outward: usize,
    arrival: Pin<Box<Sleep>>,
    dice: Dice,
}

impl Connection {
    /// Returns the end that connects, and the one that accepts.
    pub(super) fn pair(wire: &Arc<Mutex<Wire>>, link: &Arc<Mutex<Link>>, dice: &Dice) -> [Self; 2] {
        [0, 1].map(|outward| Self {
            wire: wire.clone(),
            link: link.clone(),
            outward,
            arrival: Box::pin(tokio::time::sleep(Duration::ZERO)), // Reset to the next virtual arrival.
            dice: Dice::new(dice.next()),
        })
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let (mut wire, mut link, inward) = (this.wire.lock(), *this.link.lock(), 1 - this.outward);
        let (pipe, way) = (wire.pipe(inward)?, *link.way(inward));
        pipe.reader = Some(cx.waker().clone());
        if way.is_held || link.reach == Reach::Silent {
            return Poll::Pending;
        }
        let (bytes, due) = match pipe.writes.front_mut() {
            Some((bytes, Some(due))) => (bytes, *due),
            None if pipe.is_shut => return Poll::Ready(Ok(())),
            _ => return Poll::Pending,
        };
        if due > Instant::now() {
            this.arrival.as_mut().reset(due);
            ready!(this.arrival.as_mut().poll(cx));
        }
        let count = bytes.len().min(buffer.remaining());
        buffer.put_slice(&bytes.split_to(count));
        if bytes.is_empty() {
            pipe.writes.pop_front();
        }
        (pipe.unread, pipe.delivered, pipe.reader) = (pipe.unread - count, pipe.delivered + count, None);
        pipe.wake();
        if way.breaks_after.is_some_and(|most| pipe.delivered >= most) {
            wire.reset();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let (mut wire, mut link) = (self.wire.lock(), self.link.lock());
        let (pipe, count) = (wire.pipe(self.outward)?, bytes.len().min(SEGMENT_BYTES));
        if pipe.unread >= WINDOW_BYTES {
            if pipe.is_abandoned && link.reach != Reach::Silent {
                return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
            }
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        if count == 0 {
            return Poll::Ready(Ok(0));
        }
        let (way, mut leaves) = (link.way(self.outward), Instant::now());
        if let Some(rate) = way.bytes_per_second {
            leaves = leaves.max(pipe.busy_until.unwrap_or(leaves)) + Duration::from_secs(count as u64) / rate;
            pipe.busy_until = Some(leaves);
        }
        let due = leaves + way.delay + Duration::from_millis(self.dice.within(1, 2));
        let arrives = way.largest_packet.is_none_or(|largest| count <= largest);
        pipe.writes.push_back((Bytes::copy_from_slice(&bytes[..count]), arrives.then_some(due)));
        (pipe.unread, way.sent) = (pipe.unread + count, way.sent + count);
        way.packets += 1;
        // Otherwise the reader already waits for an earlier write.
        if pipe.writes.len() == 1 {
            pipe.wake();
        }
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let pipe = &mut self.wire.lock().pipes[self.outward];
        pipe.is_shut = true;
        pipe.wake();
        Poll::Ready(Ok(()))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut wire = self.wire.lock();
        wire.pipes[self.outward].is_shut = true;
        wire.pipes[1 - self.outward].is_abandoned = true;
        wire.wake();
    }
}

impl tonic::transport::server::Connected for Connection {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}
