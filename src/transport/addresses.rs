//! Limits for each client address on a port: connections at once, requests and bytes per second.
//!
//! The connection limit keeps one address from taking all of a port's connections. The rates are unlimited by
//! default, because one address can stand for a thousand honest clients. Requests beyond the rate are
//! refused. Bytes beyond the rate are read later, so that flow control slows the sender down.
//!
//! An IPv6 address counts as its /64 network: a client that has one address in it usually has all of them.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, Sleep};

use crate::env::Stream;
use crate::limits::PerAddress;
use crate::transport::writes_through::writes_through;

/// Addresses with connections to a port, now or recently. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Addresses(Arc<All>);

#[derive(Debug)]
struct All {
    may: PerAddress,
    /// Counts delayed reads.
    slowed: Counter,
    known: Mutex<Known>,
}

#[derive(Debug)]
struct Known {
    addresses: BTreeMap<IpAddr, Address>,
    /// When idle addresses were last removed.
    swept: Instant,
}

/// State of one address.
#[derive(Debug)]
struct Address {
    connections: usize,
    requests: Option<Bucket>,
    bytes: Option<Bucket>,
}

/// Reason for refusing a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unwelcome {
    /// The address has reached its limit of connections.
    Connections,
    /// The address has exceeded its rate of requests. A new connection counts as a request.
    Rate,
}

/// Counts one connection of an address until it is dropped.
#[derive(Debug)]
pub struct Visit {
    address: IpAddr,
    all: Addresses,
}

/// Token bucket with a capacity of one second.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Bucket {
    per_second: f64,
    level: f64,
    at: Instant,
}

impl Bucket {
    /// Returns a full bucket, or `None` if the rate is unlimited.
    fn new(per_second: u64, now: Instant) -> Option<Self> {
        (per_second > 0).then_some(Self { per_second: per_second as f64, level: per_second as f64, at: now })
    }

    fn fill(&mut self, now: Instant) {
        let came = now.saturating_duration_since(self.at).as_secs_f64() * self.per_second;
        self.level = (self.level + came).min(self.per_second);
        self.at = now;
    }

    /// Takes one token. Returns false if there is none.
    fn take(&mut self, now: Instant) -> bool {
        self.fill(now);
        let is_there = self.level >= 1.0;
        if is_there {
            self.level -= 1.0;
        }
        is_there
    }

    /// Takes `amount` tokens, even if that makes the level negative.
    fn draw(&mut self, amount: usize, now: Instant) {
        self.fill(now);
        self.level -= amount as f64;
    }

    /// Returns the time until the level is no longer negative.
    fn debt(&mut self, now: Instant) -> Duration {
        self.fill(now);
        Duration::from_secs_f64((-self.level).max(0.0) / self.per_second)
    }

    fn is_full(&mut self, now: Instant) -> bool {
        self.fill(now);
        self.level >= self.per_second
    }
}

impl Address {
    fn new(may: &PerAddress, now: Instant) -> Self {
        Self {
            connections: 0,
            requests: Bucket::new(may.requests_per_second, now),
            bytes: Bucket::new(may.bytes_per_second, now),
        }
    }

    /// Returns whether the state can be dropped without effect: it has no connections and full buckets, like
    /// a new one.
    fn is_forgettable(&mut self, now: Instant) -> bool {
        self.connections == 0
            && [&mut self.requests, &mut self.bytes]
                .into_iter()
                .flatten()
                .all(|bucket: &mut Bucket| bucket.is_full(now))
    }
}

/// Returns the address under which a client counts.
fn group_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            IpAddr::V6(Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0))
        }
        canonical @ IpAddr::V4(_) => canonical,
    }
}

impl Addresses {
    /// Creates the limits of a port: each address may use what `may` permits. `slowed` counts delayed reads.
    pub fn new(may: PerAddress, slowed: Counter) -> Self {
        let known = Mutex::new(Known { addresses: BTreeMap::new(), swept: Instant::now() });
        Self(Arc::new(All { may, slowed, known }))
    }

    /// Counts a new connection.
    ///
    /// # Errors
    /// If the address has reached a limit. The caller then closes the connection.
    pub fn admit(&self, from: IpAddr) -> Result<Visit, Unwelcome> {
        let (from, now) = (group_of(from), Instant::now());
        let mut known = self.0.known.lock();
        known.sweep(now);
        let address = known.addresses.entry(from).or_insert_with(|| Address::new(&self.0.may, now));
        if address.connections >= self.0.may.connections {
            return Err(Unwelcome::Connections);
        }
        if address.requests.as_mut().is_some_and(|requests| !requests.take(now)) {
            return Err(Unwelcome::Rate);
        }
        address.connections += 1;
        Ok(Visit { address: from, all: self.clone() })
    }

    fn with<T>(&self, address: IpAddr, what: impl FnOnce(&mut Address) -> T) -> Option<T> {
        self.0.known.lock().addresses.get_mut(&address).map(what)
    }
}

impl Known {
    /// Removes idle addresses, at most once a second, because it visits all of them.
    fn sweep(&mut self, now: Instant) {
        if now.saturating_duration_since(self.swept) >= Duration::from_secs(1) {
            self.swept = now;
            self.addresses.retain(|_, address| !address.is_forgettable(now));
        }
    }
}

impl Visit {
    /// Counts a request. Returns false if it exceeds the rate.
    pub fn request(&self) -> bool {
        // Without a limit, the lock is not needed.
        self.all.0.may.requests_per_second == 0 || {
            let take = |address: &mut Address| {
                address.requests.as_mut().is_none_or(|requests| requests.take(Instant::now()))
            };
            self.all.with(self.address, take).unwrap_or(true)
        }
    }

    /// Wraps `stream` so that it is read no faster than the address's rate.
    pub fn metered(&self, stream: Box<dyn Stream>) -> Box<dyn Stream> {
        if self.all.0.may.bytes_per_second == 0 {
            return stream;
        }
        Box::new(Metered { stream, address: self.address, all: self.all.clone(), pause: None })
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        let mut known = self.all.0.known.lock();
        if let Some(address) = known.addresses.get_mut(&self.address) {
            address.connections = address.connections.saturating_sub(1);
            if address.is_forgettable(Instant::now()) {
                known.addresses.remove(&self.address);
            }
        }
    }
}

/// See [`Visit::metered`].
struct Metered {
    stream: Box<dyn Stream>,
    address: IpAddr,
    all: Addresses,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Metered {
    /// Waits while the address is above its rate.
    fn poll_share(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(cx));
                self.pause = None;
            }
            let debt = |address: &mut Address| {
                address.bytes.as_mut().map_or(Duration::ZERO, |bytes| bytes.debt(Instant::now()))
            };
            let debt = self.all.with(self.address, debt).unwrap_or_default();
            if debt.is_zero() {
                return Poll::Ready(());
            }
            self.all.0.slowed.inc();
            // Timers have a resolution of one millisecond. Rounding down would end the pause too early, again
            // and again.
            self.pause = Some(Box::pin(tokio::time::sleep(debt + Duration::from_millis(1))));
        }
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_share(cx));
        let before = into.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, into));
        let count = into.filled().len().saturating_sub(before);
        self.all.with(self.address, |address| {
            if let Some(bytes) = &mut address.bytes {
                bytes.draw(count, Instant::now());
            }
        });
        Poll::Ready(read)
    }
}

writes_through!(Metered);

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    const ANY: PerAddress = PerAddress { connections: 1_000, requests_per_second: 0, bytes_per_second: 0 };

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn known(all: &Addresses) -> usize {
        all.0.known.lock().addresses.len()
    }

    #[test]
    fn an_address_is_what_one_machine_can_have() {
        for (address, counted) in [
            ("10.0.0.1", "10.0.0.1"),
            ("::ffff:10.0.0.1", "10.0.0.1"),
            ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::"),
            ("::1", "::"),
        ] {
            assert_eq!(group_of(ip(address)), ip(counted), "{address}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn connections_of_one_address_are_bounded_and_those_of_another_are_not() {
        let all = Addresses::new(PerAddress { connections: 2, ..ANY }, Counter::default());
        let visits = [all.admit(ip("10.0.0.1")).unwrap(), all.admit(ip("::ffff:10.0.0.1")).unwrap()];
        assert_eq!(all.admit(ip("10.0.0.1")).unwrap_err(), Unwelcome::Connections);
        let other = all.admit(ip("10.0.0.2")).unwrap();
        let [first, second] = visits;
        drop(first);
        let third = all.admit(ip("10.0.0.1")).unwrap();
        drop((second, third, other));
        assert_eq!(known(&all), 0, "nobody is remembered without a reason");
    }

    #[tokio::test(start_paused = true)]
    async fn requests_are_bounded_however_many_connections_carry_them() {
        let all = Addresses::new(PerAddress { requests_per_second: 10, ..ANY }, Counter::default());
        let (one, two) = (all.admit(ip("10.0.0.1")).unwrap(), all.admit(ip("10.0.0.1")).unwrap());
        let answered = (0..20).filter(|n| if n % 2 == 0 { one.request() } else { two.request() }).count();
        assert_eq!(answered, 8, "the connections counted for two");
        assert_eq!(all.admit(ip("10.0.0.1")).unwrap_err(), Unwelcome::Rate);
        assert!(all.admit(ip("10.0.0.2")).unwrap().request());
        drop((one, two));
        assert_eq!(all.admit(ip("10.0.0.1")).unwrap_err(), Unwelcome::Rate, "coming again is no way out");
        tokio::time::advance(Duration::from_millis(500)).await;
        let again = all.admit(ip("10.0.0.1")).unwrap();
        assert_eq!((0..20).filter(|_| again.request()).count(), 4);
        drop(again);
        tokio::time::advance(Duration::from_secs(2)).await;
        drop(all.admit(ip("10.0.0.3")).unwrap());
        tokio::time::advance(Duration::from_secs(2)).await;
        let last = all.admit(ip("10.0.0.4")).unwrap();
        assert_eq!(known(&all), 1, "those that left are forgotten");
        drop(last);
    }

    #[tokio::test(start_paused = true)]
    async fn without_bounds_nothing_is_refused_or_slowed() {
        let all = Addresses::new(ANY, Counter::default());
        let visit = all.admit(ip("10.0.0.1")).unwrap();
        assert!((0..100_000).all(|_| visit.request()));
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_are_read_no_faster_than_an_address_may_send() {
        let slowed = Counter::default();
        let all = Addresses::new(PerAddress { bytes_per_second: 1_000, ..ANY }, slowed.clone());
        let visit = all.admit(ip("10.0.0.1")).unwrap();
        let (mut client, server) = tokio::io::duplex(100);
        let mut server = visit.metered(Box::new(server));
        let begin = Instant::now();
        let writer = tokio::spawn(async move {
            client.write_all(&[7; 5_000]).await.unwrap();
            client
        });
        let mut read = vec![0; 5_000];
        server.read_exact(&mut read).await.unwrap();
        assert!(read.iter().all(|byte| *byte == 7));
        let took = begin.elapsed();
        assert!((Duration::from_millis(3_800)..Duration::from_millis(4_500)).contains(&took), "{took:?}");
        assert!(slowed.get() > 0);
        // What is answered is not held up.
        let mut client = writer.await.unwrap();
        let before = Instant::now();
        server.write_all(&[8; 50]).await.unwrap();
        client.read_exact(&mut [0; 50]).await.unwrap();
        assert_eq!(before.elapsed(), Duration::ZERO);
    }
}
