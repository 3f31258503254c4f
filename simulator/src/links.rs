//! The links between members on slow ground: bytes queue at the narrower end, and then travel.
//!
//! turmoil carries the bytes at once, with its own latency and faults. The writer notes when each write is due, and the
//! reader takes it no earlier. So a link needs no task, and none is left when a member stops.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::ground::Ground;
use super::world::Now;
use crate::env::Stream;
use crate::limits;

/// Maximum size of a write to a narrow link, in bytes, so that connections take turns.
const SEGMENT_BYTES: usize = 8 << 10;

/// The unread writes of one direction of a connection: the size of each, and when it is due in milliseconds.
type Writes = Mutex<VecDeque<(usize, u64)>>;

/// One direction of a member's link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Queue {
    From(u16),
    To(u16),
}

/// All links of a run.
#[derive(Debug)]
pub(super) struct Links {
    ground: Ground,
    now: Now,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The member that last ran at each address.
    members: BTreeMap<IpAddr, u16>,
    /// Time at which each queue is empty, in microseconds.
    empty_at: BTreeMap<Queue, u64>,
    /// By sender and receiver.
    writes: BTreeMap<(SocketAddr, SocketAddr), Weak<Writes>>,
    /// Bytes that other members have sent to each member.
    sent_to: BTreeMap<u16, u64>,
}

impl Links {
    pub(super) fn new(ground: Ground, now: Now) -> Self {
        Self { ground, now, state: Mutex::default() }
    }

    /// Notes that a member runs at an address.
    pub(super) fn place(&self, member: u16, address: IpAddr) {
        self.state.lock().members.insert(address, member);
    }

    /// Returns the number of bytes that other members have sent to a member on slow ground.
    pub(super) fn sent_to(&self, member: u16) -> u64 {
        self.state.lock().sent_to.get(&member).copied().unwrap_or(0)
    }

    /// Returns the member at an address, unless it is `own`.
    fn peer(&self, own: u16, address: IpAddr) -> Option<u16> {
        self.state.lock().members.get(&address).copied().filter(|peer| *peer != own)
    }

    /// Waits for the time that a packet travels between a member and an address.
    pub(super) async fn travel(&self, own: u16, address: IpAddr) {
        if let Some(peer) = self.peer(own, address) {
            tokio::time::sleep(Duration::from_millis(self.ground.one_way(own, peer))).await;
        }
    }

    /// Puts the end of a connection that the member `own` has on its link. Connections of clients stay as they are.
    pub(super) fn shape(
        self: &Arc<Self>,
        own: u16,
        (local, remote): (SocketAddr, SocketAddr),
        stream: Box<dyn Stream>,
    ) -> Box<dyn Stream> {
        let Some(peer) = self.peer(own, remote.ip()) else { return stream };
        let all = &mut self.state.lock().writes;
        all.retain(|_, writes| writes.strong_count() > 0);
        let [outgoing, incoming] = [(local, remote), (remote, local)].map(|ends| {
            let writes = all.get(&ends).and_then(Weak::upgrade).unwrap_or_default();
            all.insert(ends, Arc::downgrade(&writes));
            writes
        });
        let links = self.clone();
        Box::new(Shaped {
            stream,
            links,
            own,
            peer,
            outgoing,
            incoming,
            queued: VecDeque::new(),
            reading: None,
            writing: None,
        })
    }

    /// Queues bytes. Returns the time at which the last of them has left the queue, in milliseconds.
    ///
    /// The data of a transfer mostly waits in its socket. So the bytes of a connection that `is_light` wait only for those
    /// in the link's own queue, and the transfers pay for their time.
    fn send(&self, from: u16, to: u16, bytes: u64, is_light: bool) -> u64 {
        let (state, now) = (&mut *self.state.lock(), self.now.millis());
        *state.sent_to.entry(to).or_default() += bytes;
        let Some(rate) = self.ground.rate(from, to) else { return now };
        let queue = if self.ground.site(from).rate == Some(rate) { Queue::From(from) } else { Queue::To(to) };
        let empty_at = state.empty_at.entry(queue).or_default();
        let (begin, time) = ((*empty_at).max(now * 1_000), bytes * 1_000_000 / rate);
        *empty_at = begin + time;
        let begin = if is_light { begin.min((now + self.ground.queue) * 1_000) } else { begin };
        (begin + time) / 1_000
    }

    /// Waits until a time in milliseconds.
    fn poll_until(&self, time: u64, timer: &mut Option<Pin<Box<Sleep>>>, cx: &mut Context<'_>) -> Poll<()> {
        while let Some(left) = time.checked_sub(self.now.millis()).filter(|left| *left > 0) {
            let sleep = || Box::pin(tokio::time::sleep(Duration::from_millis(left)));
            ready!(timer.get_or_insert_with(sleep).as_mut().poll(cx));
            *timer = None;
        }
        *timer = None;
        Poll::Ready(())
    }
}

/// One end of a connection between two members.
struct Shaped {
    stream: Box<dyn Stream>,
    links: Arc<Links>,
    own: u16,
    peer: u16,
    outgoing: Arc<Writes>,
    incoming: Arc<Writes>,
    /// The writes that wait in the socket or in the link's queue: the size of each, and when it leaves in milliseconds.
    queued: VecDeque<(usize, u64)>,
    reading: Option<Pin<Box<Sleep>>>,
    writing: Option<Pin<Box<Sleep>>>,
}

impl AsyncRead for Shaped {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let mut incoming = this.incoming.lock();
        let Some((left, due)) = incoming.front_mut() else {
            return Pin::new(&mut this.stream).poll_read(cx, buffer);
        };
        ready!(this.links.poll_until(*due, &mut this.reading, cx));
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(buffer.remaining().min(*left)));
        ready!(Pin::new(&mut this.stream).poll_read(cx, &mut part))?;
        let count = part.filled().len();
        buffer.advance(count);
        *left -= count;
        if *left == 0 {
            incoming.pop_front();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Shaped {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let (links, ground) = (&this.links, &this.links.ground);
        while this.queued.front().is_some_and(|(_, leaves)| *leaves <= links.now.millis()) {
            this.queued.pop_front();
        }
        // The socket is full while the newest `PEER_UNSENT_BYTES` have not reached the link's queue.
        let (mut held, mut has_room) = (0, 0);
        for (count, leaves) in this.queued.iter().rev() {
            held += count;
            if held >= limits::PEER_UNSENT_BYTES as usize {
                has_room = leaves.saturating_sub(ground.queue);
                break;
            }
        }
        ready!(links.poll_until(has_room, &mut this.writing, cx));
        let segment = ground.rate(this.own, this.peer).and_then(|_| bytes.get(..SEGMENT_BYTES));
        let count = ready!(Pin::new(&mut this.stream).poll_write(cx, segment.unwrap_or(bytes)))?;
        if count > 0 {
            let before = this.queued.back().map_or(0, |(_, leaves)| *leaves);
            let leaves = links.send(this.own, this.peer, count as u64, held < SEGMENT_BYTES).max(before);
            this.queued.push_back((count, leaves));
            this.outgoing.lock().push_back((count, leaves + ground.one_way(this.own, this.peer)));
        }
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::super::ground::Site;
    use super::*;

    /// Sends `bytes` from member 0 to `peer` on a connection of their own, from the time `begin` on. Returns when they
    /// have arrived.
    async fn arrival(links: &Arc<Links>, peer: u8, begin: u64, bytes: usize) -> u64 {
        let [from, to] = [0, peer].map(|member| SocketAddr::from(([10, 0, 0, member], 1)));
        links.place(0, from.ip());
        links.place(peer.into(), to.ip());
        let (one, other) = tokio::io::duplex(1 << 20);
        let mut one = links.shape(0, (from, to), Box::new(one));
        let mut other = links.shape(peer.into(), (to, from), Box::new(other));
        tokio::time::sleep(Duration::from_millis(begin)).await;
        let (sent, mut received) = (vec![7; bytes], vec![0; bytes]);
        tokio::try_join!(one.write_all(&sent), other.read_exact(&mut received)).unwrap();
        assert_eq!(sent, received);
        links.now.millis()
    }

    #[tokio::test(start_paused = true)]
    async fn a_ping_waits_behind_the_data_of_another_connection() {
        let (now, narrow) = (Now::default(), Site { round_trip: 400, flush: 0, rate: Some(500_000) });
        let links = Arc::new(Links::new(Ground::with(&[narrow], 100), now.clone()));
        let clock = async {
            loop {
                tokio::time::sleep(Duration::from_millis(1)).await;
                now.set(now.millis() + 1);
            }
        };
        let (data, ping) = tokio::select! {
            times = futures::future::join(arrival(&links, 1, 0, 500_000), arrival(&links, 2, 500, 17)) => times,
            () = clock => unreachable!(),
        };
        assert!((1_200..1_210).contains(&data), "a second on the link, and half a round trip: {data}");
        assert!((795..825).contains(&ping), "the queue, and half a round trip: {ping}");
        assert_eq!([links.sent_to(1), links.sent_to(2)], [500_000, 17]);
    }
}
