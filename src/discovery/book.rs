//! The address book: where the peers are now. It collects addresses from DNS, from hellos of the peers
//! themselves, and from reports of third pods. One per process; every connection to a peer goes through it.
//!
//! The book decides nothing itself: `timing` decides when to resolve a name and which address to dial.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, MutexGuard, Notify};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::guarded::Guarded;
use super::timing::{NameAnswer, Next, OwnName, OwnNext, Whereabouts};
use super::{Directory, Peer};
use crate::env::{Env, Lookup, Names, Network, Stream};
use crate::identity::Ordinal;
use crate::limits;
use crate::transport::tls::{Certificate, Connector, is_name_mismatch, says_certificate_is_refused};

mod listing;
mod moves;
mod own;

/// Time for the TLS handshake with a peer: two long round trips and one lost packet.
const PEER_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for which a correct answer for the pod's own name stays valid. Only then does the pod believe that a
/// peer's name is absent.
const DNS_OWN_FRESH: Duration = Duration::from_secs(5);
/// Maximum number of addresses behind the headless service that are contacted before a first bootstrap. With
/// more, the pod cannot be sure that it has reached all of them, so the bootstrap waits.
const ADDRESSES_PER_SERVICE: usize = 256;

/// State of a peer's name: the three values of a DNS answer (docs/design/README.md), and "not asked yet".
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// An address to dial is known.
    At,
    /// The name does not exist. This pod's own name resolved correctly at that time, so the answer can be
    /// trusted.
    Absent,
    /// The API server lists this pod, but not the peer.
    Unlisted,
    /// The name could not be resolved, or the answer cannot be trusted; the reason.
    Unknown(String),
    /// The name has not been resolved yet.
    NotAsked,
}

/// Result of resolving the headless service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceAnswer {
    /// The service has these addresses.
    Listed(Vec<IpAddr>),
    /// The service could not be resolved, or the answer cannot be trusted; the reason.
    Unknown(String),
}

/// Addresses of the peers. Shared by all connections of the process.
pub struct AddressBook {
    directory: Directory,
    names: Arc<dyn Names>,
    network: Arc<dyn Network>,
    /// TLS for connections to peers; `None` for plain connections.
    tls: Option<Connector>,
    state: Mutex<State>,
    /// Held while this pod's own name is resolved, so that concurrent callers share one query.
    own_asking: AsyncMutex<()>,
    /// The last answer for the service name, with its time. Locked during a query, so that concurrent callers
    /// share it.
    service: AsyncMutex<Option<(Instant, ServiceAnswer)>>,
    /// Wakes [`AddressBook::follow`]: a peer needs a connection.
    seeking: Notify,
}

struct State {
    own: OwnName,
    peers: BTreeMap<String, Entry>,
    /// When the API server last listed the pods of this set, this one included.
    listed: Option<Instant>,
    /// Current places of members that may move.
    moved: BTreeMap<Ordinal, Peer>,
    /// Places that such members have named in their hellos.
    announced: BTreeMap<Ordinal, moves::Announced>,
    uses: u64,
}

struct Entry {
    fqdn: String,
    whereabouts: Whereabouts,
    /// Closes the connections made so far.
    cut: CancellationToken,
    /// Address of the newest connection.
    current: Option<SocketAddr>,
    /// Why the last connection attempt failed, or how the newest connection broke.
    trouble: Option<String>,
    /// How the last connection attempt failed. Those that are held back after it fail in the same way.
    failure: io::ErrorKind,
    /// Held while the name is resolved, so that concurrent callers share one query.
    asking: Arc<AsyncMutex<()>>,
    used: u64,
}

/// Waits for a concurrent query, so that callers share it, but at most as long as a query may take. A channel
/// whose caller has given up makes no progress until its next call, and would hold the lock until then.
async fn lock_for_query(asking: &AsyncMutex<()>) -> Option<MutexGuard<'_, ()>> {
    timeout(limits::DNS_TIMEOUT, asking.lock()).await.ok()
}

impl fmt::Debug for AddressBook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AddressBook").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl AddressBook {
    /// Creates an empty book. The pod's life begins now. Connections use TLS if `tls` is given.
    pub fn over(env: &Env, directory: Directory, tls: Option<Connector>) -> Arc<Self> {
        Self::born(Instant::now(), Arc::clone(&env.names), Arc::clone(&env.network), directory, tls)
    }

    fn born(
        at: Instant,
        names: Arc<dyn Names>,
        network: Arc<dyn Network>,
        directory: Directory,
        tls: Option<Connector>,
    ) -> Arc<Self> {
        Arc::new(Self {
            directory,
            names,
            network,
            tls,
            state: Mutex::new(State {
                own: OwnName::new(at),
                peers: BTreeMap::new(),
                listed: None,
                moved: BTreeMap::new(),
                announced: BTreeMap::new(),
                uses: 0,
            }),
            own_asking: AsyncMutex::new(()),
            service: AsyncMutex::new(None),
            seeking: Notify::new(),
        })
    }

    /// Returns the directory of pods that can exist.
    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Returns whether connections to peers use TLS.
    pub fn is_secure(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns whether a certificate belongs to a member that may move. It must name the host of a known
    /// member, or the address that the connection comes from: by number, or by a host name that resolves to
    /// it. The last two are etcd's rule. The caller sets the deadline.
    pub async fn is_member(&self, certificate: &Certificate, from: IpAddr) -> bool {
        let known = match &self.directory {
            Directory::Fixed { peers, .. } | Directory::Members { peers, .. } => peers.clone(),
            Directory::Pods(_) => Vec::new(),
        };
        let moved: Vec<Peer> = self.state.lock().moved.values().cloned().collect();
        // A starting member asks its own address, and so does a copy of this one.
        let own = self.directory.own();
        if known.iter().chain(&moved).chain([&own]).any(|peer| certificate.is_for(peer.certified_name()))
            || certificate.is_for_address(from)
        {
            return true;
        }
        let names = certificate.names();
        let names = names.iter().filter(|name| !name.starts_with('*'));
        for name in names.take(limits::TLS_NAMES_LOOKED_UP) {
            if name == "localhost" && from.is_loopback() {
                return true;
            }
            let asked = timeout(limits::DNS_TIMEOUT, self.names.lookup(name)).await;
            if matches!(asked, Ok(Lookup::At(addresses)) if addresses.contains(&from)) {
                return true;
            }
        }
        false
    }

    /// Returns the state of a peer's name. An address from a hello overrides `Absent`.
    pub fn presence(&self, peer: &Peer) -> Presence {
        if peer.ip().is_some() {
            return Presence::At;
        }
        let unconfirmed_reason = self.unconfirmed_reason();
        self.with(peer, |entry| match entry.whereabouts.last_answer() {
            _ if entry.whereabouts.is_announced() => Presence::At,
            NameAnswer::At(_) => Presence::At,
            NameAnswer::Absent => Presence::Absent,
            NameAnswer::Unlisted => Presence::Unlisted,
            NameAnswer::Unknown(reason) => Presence::Unknown(reason.clone()),
            NameAnswer::Never => unconfirmed_reason.map_or(Presence::NotAsked, Presence::Unknown),
        })
    }

    /// Stores the address of the peer service from a hello of `peer`. Closes connections to other addresses.
    pub fn lend(&self, peer: &Peer, address: SocketAddr) {
        if peer.ip().is_some() || address.ip().is_unspecified() || address.port() == 0 {
            return;
        }
        self.with(peer, |entry| {
            if entry.whereabouts.announce(address, peer.port) && entry.current.is_some_and(|at| at != address)
            {
                entry.cut();
            }
        });
    }

    /// Stores the address at which a third pod is connected to `peer`. Returns true if the address is new and
    /// this pod has no connection to the peer.
    pub fn tell(&self, peer: &Peer, address: SocketAddr) -> bool {
        if peer.ip().is_some() || address.ip().is_unspecified() || address.port() == 0 {
            return false;
        }
        self.with(peer, |entry| !entry.is_connected() && entry.whereabouts.report(address, peer.port))
    }

    /// Returns the names and addresses of the peers that this pod is connected to.
    pub fn connected(&self) -> Vec<(String, SocketAddr)> {
        let state = self.state.lock();
        let connected = state.peers.values().filter(|entry| entry.is_connected());
        connected.filter_map(|entry| Some((entry.fqdn.clone(), entry.current?))).collect()
    }

    /// Returns why `peer` could not be reached the last time, or how the newest connection to it broke, for
    /// people. A successful connection clears it.
    pub fn trouble(&self, peer: &Peer) -> Option<String> {
        self.state.lock().peers.get(&peer.to_string())?.trouble.clone()
    }

    /// Rejects the current address of `peer`, because another pod answers there. The book uses the address
    /// again only when the peer's name or a hello gives it anew.
    pub fn misdirected(&self, peer: &Peer) {
        let now = Instant::now();
        // It is not known which of the places the connection led to.
        let moved = self.state.lock().moved.get(&peer.ordinal).filter(|moved| *moved != peer).cloned();
        let announced = self.prefer_other_place(peer.ordinal).filter(|announced| announced != peer);
        for peer in moved.iter().chain(&announced).chain([peer]) {
            self.with(peer, |entry| {
                if let Some(address) = entry.current.take() {
                    if peer.ip().is_none() {
                        entry.whereabouts.reject(now, address);
                    }
                    entry.whereabouts.failed(now);
                }
                entry.cut();
            });
        }
    }

    /// Stores a member's address from the membership. New connections use it. An existing connection
    /// continues while it works, because the membership changes first and the member moves afterwards.
    pub fn moved(&self, peer: &Peer) {
        if !self.directory.follows_members() {
            return;
        }
        let mut state = self.state.lock();
        if state.moved.len() < limits::PEERS || state.moved.contains_key(&peer.ordinal) {
            state.moved.insert(peer.ordinal, peer.clone());
        }
    }

    /// Opens a connection to a peer. Errors give the reason for people; the caller tries again later.
    pub(super) async fn dial(self: &Arc<Self>, peer: &Peer) -> io::Result<Guarded> {
        self.seeking.notify_one();
        let (first, second) = self.places(peer);
        let (connection, place) = match (self.dial_at(&first).await, second) {
            (Err(error), Some(second)) => {
                let both = |next| io::Error::new(error.kind(), format!("{error}; {next}"));
                (self.dial_at(&second).await.map_err(both)?, second)
            }
            (connected, _) => (connected?, first),
        };
        self.note_place(&place);
        Ok(connection)
    }

    /// Opens a connection to one place of a peer.
    async fn dial_at(self: &Arc<Self>, peer: &Peer) -> io::Result<Guarded> {
        let held_back = |reason| io::Error::new(self.with(peer, |entry| entry.failure), reason);
        let (addresses, cut) = self.addresses(peer).await.map_err(held_back)?;
        let mut last = io::Error::other(format!("{peer} has no address"));
        for address in addresses {
            let connected = tokio::select! {
                () = cut.cancelled() => return Err(io::Error::other(format!("{peer} moved"))),
                connected = again_if_broken(|| self.connect(peer, address)) => connected,
            };
            match connected {
                Ok(stream) => {
                    self.with(peer, |entry| {
                        entry.whereabouts.connected();
                        entry.current = Some(address);
                        (entry.trouble, entry.failure) = (None, io::ErrorKind::Other);
                    });
                    let (book, lost) = (Arc::clone(self), peer.clone());
                    return Ok(Guarded::new(stream, cut, move |error| book.lost(&lost, address, error)));
                }
                Err(error) => {
                    if is_name_mismatch(&error) && peer.ip().is_none() {
                        // Another pod has the address now. The certificate proves it, as a hello would.
                        self.with(peer, |entry| entry.whereabouts.reject(Instant::now(), address));
                    }
                    last = io::Error::new(error.kind(), format!("{peer} at {address}: {error}"));
                }
            }
        }
        self.with(peer, |entry| {
            entry.whereabouts.failed(Instant::now());
            (entry.trouble, entry.failure) = (Some(last.to_string()), last.kind());
        });
        Err(last)
    }

    /// Connects to an address. Over TLS the certificate must belong to the peer, whatever the source of the
    /// address. If the peer is only an address whose pod is yet unknown, a certificate of any pod of the set
    /// suffices.
    async fn connect(&self, peer: &Peer, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "no connection in time");
        let connect = match peer.socket() {
            Some(path) => self.network.connect_socket(path),
            None => self.network.connect(address),
        };
        let stream = timeout(limits::PEER_CONNECT_TIMEOUT, connect).await.map_err(late)??;
        let Some(tls) = &self.tls else { return Ok(stream) };
        let handshake = async {
            match (&self.directory, peer.ip()) {
                (Directory::Pods(_), Some(ip)) => {
                    let (stream, certificate) = tls.connect_to_unknown(stream, ip).await?;
                    self.directory.speaker(&certificate).map_err(io::Error::other)?;
                    Ok(stream)
                }
                _ => tls.connect(stream, peer.certified_name()).await,
            }
        };
        timeout(PEER_HANDSHAKE_TIMEOUT, handshake).await.map_err(late)?
    }

    /// Resolves the headless service. Used only before a first bootstrap, where no pod may be overlooked, and
    /// no more often than the name of a lost peer.
    pub async fn service(&self) -> ServiceAnswer {
        let Some(name) = self.directory.service() else {
            return ServiceAnswer::Unknown("there is no headless service".into());
        };
        let mut last = self.service.lock().await;
        if let Some((asked, answer)) = last.as_ref()
            && asked.elapsed() < limits::DNS_LOST
        {
            return answer.clone();
        }
        if let Err(reason) = self.confirm_own(DNS_OWN_FRESH).await {
            return ServiceAnswer::Unknown(reason);
        }
        let answer = match self.names.lookup(&name).await {
            Lookup::At(addresses) if addresses.len() > ADDRESSES_PER_SERVICE => {
                ServiceAnswer::Unknown(format!("{name} has more than {ADDRESSES_PER_SERVICE} addresses"))
            }
            Lookup::At(addresses) => ServiceAnswer::Listed(addresses),
            Lookup::Absent => {
                ServiceAnswer::Unknown(format!("{name} is absent, although this pod is published"))
            }
            Lookup::Unknown(reason) => ServiceAnswer::Unknown(format!("{name}: {reason}")),
        };
        *last = Some((Instant::now(), answer.clone()));
        answer
    }

    async fn addresses(&self, peer: &Peer) -> Result<(Vec<SocketAddr>, CancellationToken), String> {
        if let Some(ip) = peer.ip() {
            let (cut, next) =
                self.with(peer, |entry| (entry.cut.clone(), entry.whereabouts.redial(Instant::now())));
            return match next {
                None => Ok((vec![SocketAddr::new(ip, peer.port)], cut)),
                Some(_) => Err(format!("{peer} could not be reached a moment ago")),
            };
        }
        let asking = self.with(peer, |entry| Arc::clone(&entry.asking));
        let _asking = lock_for_query(&asking).await;
        if self.with(peer, |entry| entry.whereabouts.next(Instant::now(), peer.port)) == Next::Ask
            && !self.is_listed()
        {
            self.ask(peer).await?;
        }
        // At most one query per call: decide with what is known now.
        let (addresses, cut) = self
            .with(peer, |entry| (entry.whereabouts.dialable(Instant::now(), peer.port), entry.cut.clone()));
        if !addresses.is_empty() {
            return Ok((addresses, cut));
        }
        Err(match self.presence(peer) {
            Presence::At => format!("{peer} could not be reached a moment ago"),
            Presence::Absent | Presence::Unlisted => format!("{} is not published", peer.fqdn),
            Presence::Unknown(reason) => format!("{}: {reason}", peer.fqdn),
            Presence::NotAsked => format!("{} was not asked yet", peer.fqdn),
        })
    }

    async fn ask(&self, peer: &Peer) -> Result<(), String> {
        let fixed = self.directory.service().is_none();
        // Resolve this pod's own name first. Until that succeeds, a peer's address is still worth dialling,
        // because the pod there says who it is. The hello to it also carries this pod's address, long before
        // the DNS cache forgets that this pod was absent. Only an absence cannot be trusted yet.
        if !fixed
            && let Err(reason) = self.confirm_own(Duration::MAX).await
            && !self.state.lock().own.was_asked()
        {
            return if self.presence(peer) == Presence::At { Ok(()) } else { Err(reason) };
        }
        let mut answer = match timeout(limits::DNS_TIMEOUT, self.names.lookup(&peer.fqdn)).await {
            Ok(answer) => answer,
            Err(_) => Lookup::Unknown("no answer in time".into()),
        };
        // The name of a pod is absent until the pod runs.
        let is_failure = fixed || answer != Lookup::Absent;
        if answer == Lookup::Absent {
            if fixed {
                answer = Lookup::Unknown("the name does not exist".into());
            } else if let Err(reason) = self.confirm_own(DNS_OWN_FRESH).await
                && !self.confirm_peer().await
            {
                answer = Lookup::Unknown(format!("absent, but this answer cannot be trusted yet: {reason}"));
            }
        }
        if let (Lookup::Unknown(reason), true) = (&answer, is_failure)
            && self.with(peer, |entry| !matches!(entry.whereabouts.last_answer(), NameAnswer::Unknown(_)))
        {
            tracing::warn!(name = peer.fqdn, reason, "cannot resolve the name of a peer; trying again");
        }
        self.with(peer, |entry| entry.whereabouts.answered(Instant::now(), answer, peer.port));
        Ok(())
    }

    /// Makes sure that this pod's own name resolved to this pod at most `fresh` ago. Resolves it if it is
    /// due.
    async fn confirm_own(&self, fresh: Duration) -> Result<(), String> {
        let _asking = lock_for_query(&self.own_asking).await;
        {
            let state = self.state.lock();
            match state.own.next(Instant::now(), fresh) {
                OwnNext::Confirmed => return Ok(()),
                OwnNext::NotBefore(_) => return Err(state.own.reason().to_owned()),
                OwnNext::Ask => {}
            }
        }
        let own = self.directory.own();
        let answer = match timeout(limits::DNS_TIMEOUT, self.names.lookup(&own.fqdn)).await {
            Ok(answer) => answer,
            Err(_) => Lookup::Unknown("no answer in time".into()),
        };
        let own_address = match &answer {
            Lookup::At(addresses) => self.find_own(addresses).await,
            _ => None,
        };
        let mut state = self.state.lock();
        state.own.answered(Instant::now(), &answer, |address| Some(address) == own_address);
        match own_address {
            Some(_) => Ok(()),
            None => Err(state.own.reason().to_owned()),
        }
    }

    /// Returns whether a peer's name resolves to that peer while this pod's own name is absent. If so, the
    /// name server knows this set, and its answer about this pod is an old one from its cache: a peer asked
    /// for this pod before it existed. Without this check, each pod of an ordered first install would wait
    /// until the cache entry expires.
    async fn confirm_peer(&self) -> bool {
        let known = {
            let state = self.state.lock();
            if !state.own.is_absent() {
                return false;
            }
            state.peers.values().find_map(Entry::named_address)
        };
        let Some((fqdn, address)) = known else { return false };
        let answer = timeout(limits::DNS_TIMEOUT, self.names.lookup(&fqdn)).await;
        matches!(answer, Ok(Lookup::At(addresses)) if addresses.contains(&address))
    }

    /// Returns the first of these addresses that is this pod's. If the environment states no address of
    /// their family, that is the first one that can be bound.
    async fn find_own(&self, addresses: &[IpAddr]) -> Option<IpAddr> {
        if let Directory::Pods(facts) = &self.directory
            && let Some(own) = facts.pod_ip
            && addresses.iter().any(|address| address.is_ipv4() == own.is_ipv4())
        {
            return addresses.iter().copied().find(|address| *address == own);
        }
        for address in addresses.iter().take(limits::ADDRESSES_PER_NAME) {
            if self.network.bind(SocketAddr::new(*address, 0)).await.is_ok() {
                return Some(*address);
            }
        }
        None
    }

    /// Returns why names may not be resolved yet; `None` if they may.
    fn unconfirmed_reason(&self) -> Option<String> {
        self.directory.service()?;
        let state = self.state.lock();
        match state.own.next(Instant::now(), Duration::MAX) {
            OwnNext::Confirmed => None,
            _ => Some(state.own.reason().to_owned()),
        }
    }

    fn lost(&self, peer: &Peer, address: SocketAddr, error: Option<io::Error>) {
        let trouble = error.map(|error| {
            let text = error.to_string();
            // The peer rejects a certificate only after the handshake, so a successful connection proves
            // nothing.
            let refuses = says_certificate_is_refused(&text);
            let what = if refuses { "it does not take the certificate of this member: " } else { "" };
            format!("{peer} at {address}: {what}{text}")
        });
        self.with(peer, |entry| {
            entry.whereabouts.lost(Instant::now());
            entry.trouble = trouble.or(entry.trouble.take());
        });
    }

    fn with<T>(&self, peer: &Peer, act: impl FnOnce(&mut Entry) -> T) -> T {
        let mut state = self.state.lock();
        state.uses += 1;
        let uses = state.uses;
        let key = peer.to_string();
        if !state.peers.contains_key(&key) && state.peers.len() >= limits::PEERS {
            let oldest = state.peers.iter().min_by_key(|(_, entry)| entry.used).map(|(key, _)| key.clone());
            if let Some(oldest) = oldest {
                state.peers.remove(&oldest);
            }
        }
        let entry = state.peers.entry(key).or_insert_with(|| Entry::new(&peer.fqdn));
        entry.used = uses;
        act(entry)
    }
}

impl Entry {
    fn new(fqdn: &str) -> Self {
        Self {
            fqdn: fqdn.to_owned(),
            whereabouts: Whereabouts::new(),
            cut: CancellationToken::new(),
            current: None,
            trouble: None,
            failure: io::ErrorKind::Other,
            asking: Arc::new(AsyncMutex::new(())),
            used: 0,
        }
    }

    fn is_connected(&self) -> bool {
        self.current.is_some() && !self.whereabouts.is_lost()
    }

    /// Returns the name and the connected address, if the name resolved to that address.
    fn named_address(&self) -> Option<(String, IpAddr)> {
        let address = self.current?.ip();
        self.whereabouts.is_named(address).then(|| (self.fqdn.clone(), address))
    }

    fn cut(&mut self) {
        std::mem::replace(&mut self.cut, CancellationToken::new()).cancel();
        self.current = None;
    }
}

/// Connects a second time if the connection breaks in its handshake. The network can cause that, and so does a port that
/// closes. Only the second attempt tells them apart: it succeeds, or is refused.
async fn again_if_broken<T, F: Future<Output = io::Result<T>>>(connect: impl Fn() -> F) -> io::Result<T> {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    match connect().await {
        Err(error) if matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof) => connect().await,
        connected => connected,
    }
}

#[cfg(test)]
#[path = "book_tests.rs"]
mod tests;
