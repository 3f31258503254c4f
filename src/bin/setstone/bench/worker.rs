//! One thread of a load: its share of the clients, on a single-threaded runtime.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use setstone::Error;
use setstone::client::{Client, Connection, Consistency, Endpoint, KeepAlives, Options};
use setstone_mvcc::command::{Compare, CompareResult, Operand, Put, Range, Txn, TxnOp};
use tokio::task::LocalSet;

use super::options::{Operation, Plan};
use super::payload::{Payload, Rng};
use super::tickets::{Ticket, Tickets};
use crate::advice;
use crate::exit::{Exit, Failure};

/// Time to live of the leases for keep-alive requests, in seconds. They expire soon after the load.
const LEASE_SECONDS: i64 = 60;
/// Maximum number of error texts to count separately.
const ERROR_TEXTS: usize = 16;
/// Pause of a client after a failed request, so that an unavailable server does not cost a core.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(10);
/// Time for the last requests after an interruption. Writes that are abandoned may still take effect, after the
/// keys were deleted.
const LAST_REQUESTS: Duration = Duration::from_secs(1);
/// Longest latency that the histogram distinguishes, in microseconds.
const LONGEST_US: u64 = 600_000_000;

/// One thread of a load.
pub(super) struct Worker {
    pub thread: u32,
    pub plan: Arc<Plan>,
    pub tickets: Arc<Tickets>,
    pub endpoints: Vec<Endpoint>,
    pub options: Options,
}

/// Results of a measurement.
#[derive(Clone, Debug)]
pub(crate) struct Measured {
    /// Latencies of successful requests, in microseconds.
    pub latency_us: Histogram<u64>,
    /// Number of requests that succeeded before the end of the measurement.
    pub done: u64,
    /// Number of successful reads that found no key.
    pub empty: u64,
    /// Failed requests.
    pub errors: Errors,
    /// Start of the measurement, and time of the last response within it.
    pub from: Option<Instant>,
    pub to: Option<Instant>,
}

/// Failed requests, counted by error text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Errors {
    by_text: BTreeMap<String, u64>,
    others: u64,
}

impl Errors {
    fn add(&mut self, text: String, count: u64) {
        if let Some(known) = self.by_text.get_mut(&text) {
            *known += count;
        } else if self.by_text.len() < ERROR_TEXTS {
            self.by_text.insert(text, count);
        } else {
            self.others += count;
        }
    }

    /// Returns the number of failed requests.
    pub fn total(&self) -> u64 {
        self.by_text.values().sum::<u64>() + self.others
    }

    /// Returns texts and counts in the order of the texts. The errors that were not counted separately come
    /// last.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u64)> {
        let others = (self.others > 0).then_some(("other errors", self.others));
        self.by_text.iter().map(|(text, count)| (text.as_str(), *count)).chain(others)
    }

    /// Returns all errors in one line.
    pub fn summary(&self) -> String {
        let parts: Vec<_> = self.iter().map(|(text, count)| format!("{count} × {text}")).collect();
        parts.join("; ")
    }
}

impl Measured {
    /// Returns an empty measurement.
    pub fn new() -> Result<Self, Failure> {
        let latency_us = Histogram::new_with_bounds(1, LONGEST_US, 3)
            .map_err(|error| Failure::new(Exit::Failed, format!("cannot create the histogram: {error}")))?;
        Ok(Self { latency_us, done: 0, empty: 0, errors: Errors::default(), from: None, to: None })
    }

    /// Returns the measurement of a run that could not begin.
    pub fn failed(error: &Error) -> Result<Self, Failure> {
        let mut measured = Self::new()?;
        measured.errors.add(advice::explain(error), 1);
        Ok(measured)
    }

    /// Adds the results of another thread.
    pub fn merge(&mut self, other: &Self) -> Result<(), Failure> {
        self.latency_us
            .add(&other.latency_us)
            .map_err(|error| Failure::new(Exit::Failed, format!("cannot merge the histograms: {error}")))?;
        self.done += other.done;
        self.empty += other.empty;
        for (text, count) in &other.errors.by_text {
            self.errors.add(text.clone(), *count);
        }
        self.errors.others += other.errors.others;
        self.from = [self.from, other.from].into_iter().flatten().min();
        self.to = self.to.max(other.to);
        Ok(())
    }

    /// Returns the length of the measurement in seconds.
    pub fn seconds(&self) -> f64 {
        match (self.from, self.to) {
            (Some(from), Some(to)) => to.saturating_duration_since(from).as_secs_f64(),
            _ => 0.0,
        }
    }
}

/// State that the tasks of one thread share.
struct Shared {
    plan: Arc<Plan>,
    tickets: Arc<Tickets>,
    payload: Payload,
    measured: RefCell<Measured>,
}

impl Worker {
    /// Runs this thread's share of the load to its end.
    pub fn run(self) -> Result<Measured, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let shared = Rc::new(Shared {
            plan: Arc::clone(&self.plan),
            tickets: Arc::clone(&self.tickets),
            payload: Payload::new(&self.plan),
            measured: RefCell::new(Measured::new()?),
        });
        let tasks = LocalSet::new();
        tasks.block_on(&runtime, self.clients(&shared));
        drop(tasks);
        let mut measured = shared.measured.borrow().clone();
        measured.from = Some(self.tickets.measure_from());
        if let Some(end) = self.tickets.end() {
            // Without an interruption, the measurement lasted for its full time, even if no response came at
            // its end.
            measured.to =
                if measured.to.is_some() && !self.tickets.is_stopped() { Some(end) } else { measured.to };
        }
        Ok(measured)
    }

    async fn clients(&self, shared: &Rc<Shared>) {
        let interrupted = async {
            self.tickets.stopped().await;
            tokio::time::sleep(LAST_REQUESTS).await;
        };
        let connections = self.connections();
        let mine = share(self.plan.clients, self.plan.threads, self.thread);
        let clients: Vec<_> = connections
            .iter()
            .cycle()
            .take(mine as usize)
            .enumerate()
            .map(|(index, connection)| {
                let rng = client_rng(self.plan.seed, self.thread, index);
                tokio::task::spawn_local(client(Rc::clone(shared), connection.clone(), rng))
            })
            .collect();
        let all = futures::future::join_all(clients);
        tokio::select! {
            _ = all => {}
            () = interrupted => {}
        }
    }

    /// Returns this thread's connections, at least one. If there are enough endpoints, each thread starts
    /// with a different one.
    fn connections(&self) -> Vec<Connection> {
        let wanted =
            if self.plan.connections == 0 { self.endpoints.len() as u32 } else { self.plan.connections };
        let mine = share(wanted, self.plan.threads, self.thread).max(1);
        let skip = self.thread as usize % self.endpoints.len().max(1);
        let endpoints = self.endpoints.iter().cycle().skip(skip);
        let connect = |endpoint: &Endpoint| Connection::new(endpoint.clone(), &self.options);
        endpoints.take(mine as usize).map(connect).collect()
    }
}

/// Returns the random numbers of a client, which are unrelated to those of every other client.
fn client_rng(seed: u64, thread: u32, index: usize) -> Rng {
    Rng::new(seed, (u64::from(thread) << 32) | index as u64)
}

/// Returns the share of `total` that belongs to part `index` of `parts`.
fn share(total: u32, parts: u32, index: u32) -> u32 {
    total / parts + u32::from(index < total % parts)
}

/// Runs one client until there are no more tickets.
async fn client(shared: Rc<Shared>, connection: Connection, mut rng: Rng) {
    let mut kept = None;
    if shared.plan.operation == Operation::KeepAlive {
        // If this fails, each request tries again and counts its own failure.
        kept = keep(&connection).await.ok();
    }
    while let Some(ticket) = shared.tickets.take(Instant::now()) {
        if let Some(due) = ticket.due {
            tokio::time::sleep_until(due.into()).await;
        }
        let begin = ticket.due.unwrap_or_else(Instant::now);
        let result = match shared.plan.operation {
            Operation::KeepAlive => keep_alive(&connection, &mut kept).await,
            _ => request(&shared, &connection, &mut rng, ticket).await,
        };
        let now = Instant::now();
        shared.tickets.count();
        let failed = result.is_err();
        record(&mut shared.measured.borrow_mut(), &shared.tickets, begin, now, result);
        if failed {
            tokio::time::sleep(PAUSE_AFTER_ERROR).await;
        }
    }
}

/// Records a result. Requests that started during the warm-up do not count. A request that started in time
/// counts for the latencies whenever its response comes, but for the throughput only if the response comes
/// before the end.
fn record(
    measured: &mut Measured,
    tickets: &Tickets,
    begin: Instant,
    now: Instant,
    result: Result<Found, Error>,
) {
    if begin < tickets.measure_from() {
        return;
    }
    match result {
        Ok(found) => {
            let latency = now.saturating_duration_since(begin).as_micros() as u64;
            measured.latency_us.saturating_record(latency.max(1));
            if tickets.end().is_none_or(|end| now <= end) {
                measured.done += 1;
                measured.to = measured.to.max(Some(now));
            }
            measured.empty += u64::from(found == Found::Nothing);
        }
        Err(error) => measured.errors.add(advice::explain(&error), 1),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    Something,
    Nothing,
}

async fn request(
    shared: &Shared,
    connection: &Connection,
    rng: &mut Rng,
    ticket: Ticket,
) -> Result<Found, Error> {
    let plan = &shared.plan;
    let number = if plan.sequential { ticket.number % plan.key_space } else { rng.below(plan.key_space) };
    let key = shared.payload.key(number);
    match plan.operation {
        Operation::Get { serializable } => {
            get(connection, Range { key, ..Range::default() }, serializable).await
        }
        Operation::Range { serializable, limit } => {
            let range = Range { key, range_end: shared.payload.end(), limit, ..Range::default() };
            get(connection, range, serializable).await
        }
        Operation::Txn => {
            let compare = Compare {
                key: key.clone(),
                range_end: bytes::Bytes::new(),
                result: CompareResult::Greater,
                operand: Operand::Version(-1),
            };
            let put = Put { key, value: shared.payload.value(rng), ..Put::default() };
            let txn = Txn { compares: vec![compare], success: vec![TxnOp::Put(put)], failure: vec![] };
            connection.txn(txn).await.map(|_| Found::Something)
        }
        Operation::Mixed { reads, serializable } if rng.below(100) < reads => {
            get(connection, Range { key, ..Range::default() }, serializable).await
        }
        // Keep-alive requests need a lease and a stream, which only their client has.
        Operation::Put | Operation::KeepAlive | Operation::Mixed { .. } => {
            put(shared, connection, rng, key).await
        }
    }
}

/// Lease, and the stream on which it is kept alive.
type Kept = (i64, KeepAlives);

async fn keep(connection: &Connection) -> Result<Kept, Error> {
    Ok((connection.grant(0, LEASE_SECONDS).await?.value.id, connection.keep_alives()))
}

async fn keep_alive(connection: &Connection, kept: &mut Option<Kept>) -> Result<Found, Error> {
    let (lease, mut stream) = match kept.take() {
        Some(kept) => kept,
        None => keep(connection).await?,
    };
    let ttl = stream.keep_alive(lease).await?;
    *kept = (ttl > 0).then_some((lease, stream));
    Ok(if ttl > 0 { Found::Something } else { Found::Nothing })
}

async fn put(
    shared: &Shared,
    connection: &Connection,
    rng: &mut Rng,
    key: bytes::Bytes,
) -> Result<Found, Error> {
    let put = Put { key, value: shared.payload.value(rng), ..Put::default() };
    connection.put(put).await.map(|_| Found::Something)
}

async fn get(connection: &Connection, range: Range, serializable: bool) -> Result<Found, Error> {
    let consistency = if serializable { Consistency::Serializable } else { Consistency::Linearizable };
    let answer = connection.get(range, consistency).await?;
    Ok(if answer.value.kvs.is_empty() { Found::Nothing } else { Found::Something })
}

#[cfg(test)]
#[path = "worker_tests.rs"]
mod tests;
