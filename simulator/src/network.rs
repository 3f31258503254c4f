//! Network and name server of a simulation.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::TcpStream;

use super::links::Links;
use super::world::{Dice, Now};
use crate::env::{Listener, Lookup, Names, Network, Stream};

/// Time that the name server takes to answer.
const ANSWER: Duration = Duration::from_millis(2);
/// Time for which the peer keeps a connection that is already broken for this side.
const HALF_OPEN: Duration = Duration::from_secs(2);
/// Time after which a query without an answer fails.
const GIVE_UP: Duration = Duration::from_secs(3);

/// Name server: the current records, and a cache of its earlier answers. Clones share one server.
#[derive(Clone, Debug)]
pub struct Zone {
    now: Now,
    /// Lifetime of a cached answer in milliseconds. `CoreDNS` caches for 30 s.
    cached: u64,
    records: Arc<Mutex<Records>>,
}

#[derive(Debug, Default)]
struct Records {
    names: BTreeMap<String, Lookup>,
    cache: BTreeMap<String, (u64, Lookup)>,
    fails: bool,
    silent: bool,
}

impl Zone {
    /// Returns a name server without records that caches answers for `cached` milliseconds.
    pub fn new(now: Now, cached: u64) -> Self {
        Self { now, cached, records: Arc::default() }
    }

    /// Sets the record of a name. A name without a record is absent.
    pub fn set(&self, name: &str, answer: Lookup) {
        self.records.lock().names.insert(name.to_owned(), answer);
    }

    /// Makes the server answer with errors, or work again.
    pub fn fail(&self, fails: bool) {
        self.records.lock().fails = fails;
    }

    /// Makes the server silent, or answer again.
    pub fn silence(&self, silent: bool) {
        self.records.lock().silent = silent;
    }

    fn answer(&self, name: &str) -> Lookup {
        let now = self.now.millis();
        let records = &mut *self.records.lock();
        if records.fails {
            return Lookup::Unknown("the name server failed".into());
        }
        if let Some((until, answer)) = records.cache.get(name)
            && *until > now
        {
            return answer.clone();
        }
        let answer = records.names.get(name).cloned().unwrap_or(Lookup::Absent);
        records.cache.insert(name.to_owned(), (now + self.cached, answer.clone()));
        answer
    }
}

impl Names for Zone {
    fn lookup<'a>(&'a self, fqdn: &'a str) -> BoxFuture<'a, Lookup> {
        Box::pin(async move {
            tokio::time::sleep(ANSWER).await;
            if self.records.lock().silent {
                tokio::time::sleep(GIVE_UP).await;
                return Lookup::Unknown("the name server did not answer".into());
            }
            self.answer(fqdn)
        })
    }
}

/// Network as one pod sees it.
#[derive(Clone, Debug)]
pub struct SimulatedNetwork {
    /// Number of writes in 1,000 that break their connection.
    pub breaks: Arc<AtomicU64>,
    /// Number of writes in 1,000 that arrive but break the connection for the writer only.
    pub repeats: Arc<AtomicU64>,
    ending: Arc<Ending>,
    /// On slow ground: the links, and the ordinal of the pod.
    links: Option<(Arc<Links>, u16)>,
    dice: Dice,
}

impl SimulatedNetwork {
    /// Returns a network without faults.
    pub fn new(dice: Dice) -> Self {
        Self { breaks: Arc::default(), repeats: Arc::default(), ending: Arc::default(), links: None, dice }
    }

    /// Returns this network for the member `ordinal` on slow ground.
    pub(super) fn over(self, links: &Arc<Links>, ordinal: u16) -> Self {
        Self { links: Some((links.clone(), ordinal)), ..self }
    }

    async fn travel(&self, to: SocketAddr) {
        if let Some((links, ordinal)) = &self.links {
            links.travel(*ordinal, to.ip()).await;
        }
    }

    fn stream(&self, stream: TcpStream) -> Box<dyn Stream> {
        let ends = stream.local_addr().ok().zip(stream.peer_addr().ok());
        let number = self.ending.made.fetch_add(1, Ordering::Relaxed);
        let connection = Connection { stream: Some(stream), number, ending: Arc::clone(&self.ending) };
        let stream = Box::new(Fragile { connection: Some(connection), network: self.clone(), broken: false });
        match self.links.as_ref().zip(ends) {
            Some(((links, ordinal), ends)) => links.shape(*ordinal, ends, stream),
            None => stream,
        }
    }

    /// Announces that the process is about to end. From now on its connections are kept open.
    pub(super) fn ends(&self) {
        self.ending.ends.store(true, Ordering::Relaxed);
    }

    /// Closes the connections of an ended process, oldest first. Must run on the pod's host in turmoil.
    pub(super) fn ended(&self) {
        self.ending.ends.store(false, Ordering::Relaxed);
        let open = std::mem::take(&mut *self.ending.open.lock());
        open.into_values().for_each(drop);
    }
}

impl Network for SimulatedNetwork {
    fn connect(&self, to: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            self.travel(to).await;
            let stream = TcpStream::connect(to).await.map(|stream| self.stream(stream));
            self.travel(to).await;
            stream
        })
    }

    fn bind(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener = turmoil::net::TcpListener::bind(at).await?;
            Ok(Box::new(Port(listener, self.clone())) as Box<dyn Listener>)
        })
    }
}

struct Port(turmoil::net::TcpListener, SimulatedNetwork);

impl fmt::Debug for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Port")
    }
}

impl Listener for Port {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = self.0.accept().await?;
            Ok((self.1.stream(stream), from))
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// Connections of a process that ends.
///
/// A runtime drops its tasks in an order that depends on how many tasks all threads of the program have had,
/// because tokio keeps tasks in lists by number. Each closing connection sends a message, which takes a
/// random time. So connections stay open until all tasks are gone, and are then closed in the order in which
/// they were made.
#[derive(Debug, Default)]
struct Ending {
    ends: AtomicBool,
    made: AtomicU64,
    open: Mutex<BTreeMap<u64, TcpStream>>,
}

/// Connection with a number that tells its age.
struct Connection {
    /// Present until the connection is dropped.
    stream: Option<TcpStream>,
    number: u64,
    ending: Arc<Ending>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(stream) = self.stream.take().filter(|_| self.ending.ends.load(Ordering::Relaxed)) {
            self.ending.open.lock().insert(self.number, stream);
        }
    }
}

/// Connection that may break in the middle of a message, or for one side only.
struct Fragile {
    /// Present until the connection breaks in the middle of a message.
    connection: Option<Connection>,
    network: SimulatedNetwork,
    broken: bool,
}

impl Fragile {
    fn stream(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        match self.connection.as_mut().and_then(|connection| connection.stream.as_mut()) {
            Some(stream) if !self.broken => Ok(Pin::new(stream)),
            _ => Err(io::ErrorKind::ConnectionReset.into()),
        }
    }

    fn happens(&self, permille: &AtomicU64) -> bool {
        let permille = permille.load(Ordering::Relaxed);
        permille > 0 && self.network.dice.below(1_000) < permille
    }
}

impl Drop for Fragile {
    fn drop(&mut self) {
        // A connection that broke in the middle of a message is closed for both sides at once.
        let half_open = self.connection.take().filter(|_| self.broken);
        if let (Some(connection), Ok(tasks)) = (half_open, tokio::runtime::Handle::try_current()) {
            tasks.spawn(async move {
                tokio::time::sleep(HALF_OPEN).await;
                drop(connection);
            });
        }
    }
}

impl AsyncRead for Fragile {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream()?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for Fragile {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let (breaks, repeats) = (self.happens(&self.network.breaks), self.happens(&self.network.repeats));
        if breaks {
            let half = bytes.get(..bytes.len() / 2).filter(|half| !half.is_empty());
            let written = half.map(|half| self.stream().map(|stream| stream.poll_write(cx, half)));
            self.connection = None;
            return written.unwrap_or_else(|| Err(io::ErrorKind::ConnectionReset.into()))?;
        }
        let written = self.stream()?.poll_write(cx, bytes);
        if repeats && matches!(written, Poll::Ready(Ok(count)) if count == bytes.len()) {
            self.broken = true;
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream()?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream()?.poll_shutdown(cx)
    }
}
