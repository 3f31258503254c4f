//! The scenarios: what the store holds, and what disturbs it.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use h2::SendStream;
use setstone::proto::etcdserverpb as pb;
use setstone::proto::etcdserverpb::request_op::Request;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::client::{CALL_TIMEOUT, Call, Client, Messages, timed_out};
use super::store::{OBJECTS, Store, fill, key, random_value, write_surely};
use super::{calls, disk, gateway};
use crate::Failure;
use crate::cluster::Cluster;

/// Prefix of one group of the store's keys.
const WATCHED_GROUP: &str = "/cluster/objects/group-001/";
/// A key that is written once, after all others.
const QUIET_KEY: &str = "/quiet";

/// Time of the lease that holds the keys, in seconds. It outlasts the fill without a renewal.
const LONG_LEASE_SECONDS: i64 = 3_600;

const SICK_TIME: Duration = Duration::from_secs(20);
const SLOW_SYNC: Duration = Duration::from_millis(300);
/// Delay of a sync that does not return within [`SICK_TIME`].
const STUCK_SYNC: Duration = Duration::from_mins(1);
/// Time for which heavy readers start new calls.
const READ_TIME: Duration = Duration::from_secs(8);
const FLOOD_CALLERS: usize = 1_500;
const FLOOD_PUTS: usize = 9_000;
const FLOOD_KEYS: usize = 1_000;
const FLOOD_VALUE_BYTES: usize = 64 << 10;
const REWATCHERS: usize = 200;
/// Time for which the modest client continues after a large delete, while the members finish it.
const AFTERMATH: Duration = Duration::from_secs(2);
/// Pause of a heavy caller after a failure, so that quick refusals do not become a load of their own.
const FAILURE_PAUSE: Duration = Duration::from_millis(50);

/// A scenario.
#[derive(Clone, Copy)]
pub struct Scenario {
    pub name: &'static str,
    store: Store,
    disturbance: Disturbance,
}

#[derive(Clone, Copy)]
enum Disturbance {
    /// Each sync of the leader takes this long.
    SickLeader(Duration),
    /// Each sync of one follower takes this long.
    SickFollower(Duration),
    /// This many clients list all keys again and again.
    Lists(usize),
    GzipLists(usize),
    JsonLists(usize),
    /// This many callers of one client write a key and list all keys in one transaction.
    TxnLists(usize),
    /// The same without the write.
    ReadTxnLists(usize),
    /// This many callers of one client ask for the oldest key.
    Sorts(usize),
    /// One client puts large values from many callers.
    Flood,
    /// The same callers share this many connections.
    SpreadFlood(usize),
    /// One call deletes all keys, and a watcher of some of them asks for their previous values.
    Delete,
    /// The same by the revocation of a lease to which all keys are attached.
    Revoke,
    /// Many clients watch a quiet key from the beginning of the history.
    Rewatch,
}

const EMPTY: Store = Store { keys: 0, value_bytes: 0 };
/// A list of these has 100 MB.
const LARGE_VALUES: Store = Store { keys: 50_000, value_bytes: 2_048 };
const MANY_KEYS: Store = Store { keys: 500_000, value_bytes: 256 };

const fn scenario(name: &'static str, store: Store, disturbance: Disturbance) -> Scenario {
    Scenario { name, store, disturbance }
}

/// All scenarios. Lists over gzip and as JSON have fewer clients, because each takes seconds of CPU time.
pub const SCENARIOS: [Scenario; 14] = [
    scenario("stuck-leader", EMPTY, Disturbance::SickLeader(STUCK_SYNC)),
    scenario("slow-leader", EMPTY, Disturbance::SickLeader(SLOW_SYNC)),
    scenario("slow-follower", EMPTY, Disturbance::SickFollower(SLOW_SYNC)),
    scenario("lists", LARGE_VALUES, Disturbance::Lists(24)),
    scenario("txn-lists", LARGE_VALUES, Disturbance::TxnLists(4)),
    scenario("sorts", Store { keys: 200_000, value_bytes: 512 }, Disturbance::Sorts(16)),
    scenario("flood", EMPTY, Disturbance::Flood),
    scenario("delete", MANY_KEYS, Disturbance::Delete),
    scenario("rewatch", Store { keys: 100_000, value_bytes: 1_024 }, Disturbance::Rewatch),
    scenario("gzip-lists", LARGE_VALUES, Disturbance::GzipLists(8)),
    scenario("json-lists", LARGE_VALUES, Disturbance::JsonLists(8)),
    scenario("read-txn-lists", LARGE_VALUES, Disturbance::ReadTxnLists(4)),
    scenario("revoke", MANY_KEYS, Disturbance::Revoke),
    scenario("spread-flood", EMPTY, Disturbance::SpreadFlood(300)),
];

/// Size of a run.
#[derive(Clone, Copy)]
pub enum Scale {
    Full,
    /// Little data and short times, to see that a scenario works.
    Quick,
}

impl Scale {
    fn count(self, full: usize) -> usize {
        match self {
            Self::Full => full,
            Self::Quick => full / 50,
        }
    }

    fn time(self, full: Duration) -> Duration {
        match self {
            Self::Full => full,
            Self::Quick => full / 5,
        }
    }
}

/// What the heavy client achieved.
#[derive(Default)]
pub struct Heavy {
    pub done: usize,
    pub failed: usize,
    /// Time from the start of the first call to the end of the last.
    pub took: Duration,
    pub last_error: Option<String>,
}

/// A scenario whose store is filled.
pub struct Prepared<'a> {
    cluster: &'a Cluster,
    disturbance: Disturbance,
    store: Store,
    scale: Scale,
    client: Client,
    /// Lease of the keys, or 0.
    lease: i64,
    begun: Instant,
    heavy: RefCell<Heavy>,
}

impl Scenario {
    /// Fills the store.
    pub async fn prepare<'a>(&self, cluster: &'a Cluster, scale: Scale) -> Result<Prepared<'a>, Failure> {
        let client = Client::new(cluster.addresses());
        let mut lease = 0;
        if matches!(self.disturbance, Disturbance::Revoke) {
            let granted = client.call(&calls::grant(LONG_LEASE_SECONDS)).await?;
            lease = granted.decode::<pb::LeaseGrantResponse>()?.id;
        }
        let store = Store { keys: scale.count(self.store.keys), ..self.store };
        fill(&client, store, lease).await?;
        write_surely(&client, &calls::put(QUIET_KEY, "")).await?;
        let (disturbance, begun, heavy) = (self.disturbance, Instant::now(), RefCell::default());
        Ok(Prepared { cluster, disturbance, store, scale, client, lease, begun, heavy })
    }
}

impl Prepared<'_> {
    /// Disturbs the cluster. Returns what the heavy client achieved, if the scenario has one.
    pub async fn disturb(mut self) -> Result<Option<Heavy>, Failure> {
        self.begun = Instant::now();
        let members = self.cluster.addresses();
        let list_all = || Request::RequestRange(calls::all_of(OBJECTS));
        match self.disturbance {
            Disturbance::SickLeader(delay) => return self.delay_syncs(0, delay).await.map(|()| None),
            Disturbance::SickFollower(delay) => return self.delay_syncs(1, delay).await.map(|()| None),
            Disturbance::Lists(clients) => self.list_apart(clients, &calls::list(OBJECTS)).await,
            Disturbance::GzipLists(clients) => self.list_apart(clients, &calls::gzip_list(OBJECTS)?).await,
            Disturbance::JsonLists(clients) => {
                let list = async |caller| gateway::list(members[caller % members.len()], OBJECTS).await;
                self.repeat(clients, async |caller| self.require_all(list(caller).await?)).await;
            }
            Disturbance::TxnLists(callers) => {
                let call = calls::txn([Request::RequestPut(calls::put_request("/listed", "")), list_all()]);
                self.repeat(callers, async |_| self.list(&self.client, &call).await).await;
            }
            Disturbance::ReadTxnLists(callers) => {
                let call = calls::txn([list_all()]);
                self.repeat(callers, async |_| self.list(&self.client, &call).await).await;
            }
            Disturbance::Sorts(callers) => {
                let call = calls::oldest(OBJECTS);
                self.repeat(callers, async |_| self.client.call(&call).await.map(drop)).await;
            }
            Disturbance::Flood => self.flood(std::slice::from_ref(&self.client)).await,
            Disturbance::SpreadFlood(connections) => self.flood(&spread(members, connections)).await,
            Disturbance::Delete => self.remove_all(&calls::delete(OBJECTS)).await?,
            Disturbance::Revoke => self.remove_all(&calls::revoke(self.lease)).await?,
            Disturbance::Rewatch => self.rewatch().await,
        }
        Ok(Some(self.heavy.into_inner()))
    }

    /// Delays the syncs of the member that comes `after_leader` places after the leader.
    async fn delay_syncs(&self, after_leader: usize, delay: Duration) -> Result<(), Failure> {
        let pids = self.cluster.process_ids();
        let pid = pids[(self.cluster.leader_ordinal()? + after_leader) % pids.len()];
        disk::delay_syncs(pid, delay, self.scale.time(SICK_TIME)).await
    }

    /// Records the result of one heavy call.
    async fn count(&self, result: Result<(), Status>) {
        self.heavy.borrow_mut().took = self.begun.elapsed();
        let Err(status) = result else {
            self.heavy.borrow_mut().done += 1;
            return;
        };
        self.heavy.borrow_mut().failed += 1;
        self.heavy.borrow_mut().last_error = Some(status.message().to_owned());
        sleep(FAILURE_PAUSE).await;
    }

    /// Lets each caller repeat `call`, which takes the caller's number, for [`READ_TIME`].
    async fn repeat(&self, callers: usize, call: impl AsyncFn(usize) -> Result<(), Status>) {
        let (end, call) = (Instant::now() + self.scale.time(READ_TIME), &call);
        let repeat = |caller| async move {
            while Instant::now() < end {
                self.count(call(caller).await).await;
            }
        };
        stream::iter(0..callers).for_each_concurrent(None, repeat).await;
    }

    /// Repeats a list from clients that each have their own connections.
    async fn list_apart(&self, clients: usize, call: &Call) {
        let clients: Vec<_> = (0..clients).map(|_| Client::new(self.cluster.addresses())).collect();
        self.repeat(clients.len(), async |caller| self.list(&clients[caller], call).await).await;
    }

    async fn list(&self, client: &Client, call: &Call) -> Result<(), Status> {
        self.require_all(client.call(call).await?.bytes)
    }

    /// Fails if an answer is too short to hold all values. They are random, so gzip cannot shrink them.
    fn require_all(&self, bytes: usize) -> Result<(), Status> {
        let values = self.store.keys * self.store.value_bytes;
        if bytes < values {
            return Err(Status::data_loss(format!("a list has {bytes} bytes, but its values have {values}")));
        }
        Ok(())
    }

    async fn flood(&self, clients: &[Client]) {
        let value = &random_value(FLOOD_VALUE_BYTES);
        let put = |number: usize| async move {
            let call = calls::put(key(number % FLOOD_KEYS), value.clone());
            self.count(clients[number % clients.len()].call(&call).await.map(drop)).await;
        };
        stream::iter(0..self.scale.count(FLOOD_PUTS)).for_each_concurrent(FLOOD_CALLERS, put).await;
    }

    /// Makes one call that removes all keys. It counts as done when a watcher has received its events, too.
    async fn remove_all(&self, call: &Call) -> Result<(), Failure> {
        let group = pb::WatchCreateRequest {
            key: WATCHED_GROUP.into(),
            range_end: calls::end_of(WATCHED_GROUP),
            prev_kv: true,
            ..Default::default()
        };
        let watcher = Watcher::create(&self.client, group).await?;
        let (removed, delivered) = tokio::join!(self.client.call(call), watcher.first_events());
        self.count(removed.and(delivered)).await;
        sleep(AFTERMATH).await;
        Ok(())
    }

    async fn rewatch(&self) {
        let resume = |client: Client| async move {
            // Revision 2 is the first write.
            let quiet =
                pb::WatchCreateRequest { key: QUIET_KEY.into(), start_revision: 2, ..Default::default() };
            let delivered = async { Watcher::create(&client, quiet).await?.first_events().await };
            self.count(delivered.await).await;
        };
        stream::iter(spread(self.cluster.addresses(), REWATCHERS)).for_each_concurrent(None, resume).await;
    }
}

/// A watcher on a stream of its own.
struct Watcher {
    _requests: SendStream<Bytes>,
    responses: Messages,
}

impl Watcher {
    /// Creates a watcher, and waits for the member's confirmation.
    async fn create(client: &Client, create: pb::WatchCreateRequest) -> Result<Self, Status> {
        let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
        let request = pb::WatchRequest { request_union };
        let created = async {
            let (requests, responses) = client.stream("/etcdserverpb.Watch/Watch", &[], &request).await?;
            let mut watcher = Self { _requests: requests, responses };
            watcher.next().await.map(|_| watcher)
        };
        timeout(CALL_TIMEOUT, created).await.map_err(|_| timed_out())?
    }

    /// Waits for the first response with events.
    async fn first_events(mut self) -> Result<(), Status> {
        let delivered = async {
            while self.next().await?.events.is_empty() {}
            Ok(())
        };
        timeout(CALL_TIMEOUT, delivered).await.map_err(|_| timed_out())?
    }

    async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        let response: pb::WatchResponse = self.responses.next().await?;
        if response.canceled {
            return Err(Status::aborted(format!("a watcher was cancelled: {}", response.cancel_reason)));
        }
        Ok(response)
    }
}

/// Returns clients with one connection each, spread evenly over the members.
fn spread(members: &[SocketAddr], clients: usize) -> Vec<Client> {
    members.iter().cycle().take(clients).map(|member| Client::new(&[*member])).collect()
}
