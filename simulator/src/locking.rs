//! Clients that take locks, either on their own or through a member's lock service. They hold a lock for a
//! short or a long time, give up waiting, release it, or abandon it. They repeat failed calls of the lock service
//! at other members, with the same lease.
//!
//! Only some seeds have them. They use separate dice, so that the other clients and seeds do not change.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{Either, select};
use setstone::simulation::Bug;
use setstone::simulation::run;
use setstone_types::hash::mix;

use super::lock_check::{Holding, PREFIX, register};
use super::queue_jumper::QueueJumper;
use super::shared::Shared;
use super::world::{Dice, Pod};
use crate::client::txn::{put, when};
use crate::client::{
    Client, Compare, CompareResult, Connection, Consistency, Dial, Endpoint, KeptLease, Lock, Operand,
    Options, Range, Remote,
};
use crate::error::Error;

/// Timeout for one call, including retries.
const PATIENCE: Duration = Duration::from_millis(1_500);
/// Number of locks that the clients compete for.
const LOCKS: u64 = 2;
/// Maximum number of calls of the lock service with one lease.
const CALLS: u64 = 3;

/// Client that takes one lock after another.
struct Locker {
    name: String,
    shared: Shared,
    dice: Dice,
    remote: Remote,
    members: Vec<Connection>,
}

/// A lock that a client holds.
enum HeldLock {
    /// Taken by the client itself.
    Own(Lock),
    /// Taken through the lock service of a member. The connection leads to that member.
    Service { key: Bytes, token: i64, lease: KeptLease, connection: Box<Connection> },
}

impl HeldLock {
    fn token(&self) -> i64 {
        match self {
            Self::Own(lock) => lock.token(),
            Self::Service { token, .. } => *token,
        }
    }

    fn is_held(&self) -> Compare {
        match self {
            Self::Own(lock) => lock.is_held(),
            Self::Service { key, token, .. } => Compare {
                key: key.clone(),
                range_end: Bytes::new(),
                result: CompareResult::Equal,
                operand: Operand::Create(*token),
            },
        }
    }

    async fn lost(&self) {
        match self {
            Self::Own(lock) => lock.lost().await,
            Self::Service { lease, .. } => lease.lost().await,
        }
    }
}

/// Runs the clients that take locks, until the simulation heals.
pub(super) async fn lockers(shared: &Shared, place: &Pod) -> Result<(), Error> {
    let mut lockers = Vec::new();
    for number in 0..shared.plan.lockers {
        lockers.push(Locker::new(number, shared.clone(), place)?);
    }
    futures::future::join_all(lockers.iter_mut().map(Locker::run)).await;
    Ok(())
}

/// Returns the token of a key that the lock service has granted. The key must exist, unless its lease `is_lost`.
pub(super) async fn token(
    shared: &Shared,
    client: &impl Client,
    who: &str,
    key: &Bytes,
    is_lost: impl Fn() -> bool,
) -> Result<Option<i64>, Error> {
    let range = Range { key: key.clone(), ..Range::default() };
    let found = client.get(range, Consistency::Linearizable).await?.value.kvs.into_iter().next();
    if is_lost() {
        return Ok(None);
    }
    if found.is_none() {
        shared.complain(format!("TAKEN: {who} got {key:?}, but that key is gone while its lease lives"));
    }
    Ok(found.map(|kv| kv.create_revision))
}

impl Locker {
    fn new(number: u16, shared: Shared, place: &Pod) -> Result<Self, Error> {
        let env = place.env(&shared.now, &shared.zone);
        let dice = Dice::new(mix(shared.plan.seed ^ 0x6c6f_636b) ^ u64::from(number));
        let credentials = shared.credentials();
        let options = Options {
            timeout: shared.ground.stretched(PATIENCE),
            dial: Dial::Env(env),
            credentials,
            ..Options::default()
        };
        let at = |ordinal| format!("{}:2379", shared.facts(ordinal).fqdn()).parse::<Endpoint>();
        let endpoints: Vec<Endpoint> = (0..shared.plan.size)
            .map(at)
            .collect::<Result<_, _>>()
            .map_err(|error| Error::Invalid(error.to_string()))?;
        let members = endpoints.iter().map(|at| Connection::new(at.clone(), &options)).collect();
        let remote = Remote::with_random(endpoints, &options, std::sync::Arc::new(dice.clone()))?;
        Ok(Self { name: format!("l{number}"), shared, dice, remote, members })
    }

    async fn run(&mut self) {
        while self.shared.now.millis() < self.shared.plan.heal {
            let lock = format!("{PREFIX}{}", self.dice.below(LOCKS));
            self.shared.trace.add(&format!("{} asks for {lock}", self.name));
            let held = if self.dice.chance(60) { self.take(&lock).await } else { self.ask(&lock).await };
            match held {
                Ok(Some(held)) => self.hold(&lock, held).await,
                Ok(None) => drop(self.shared.trace.add(&format!("{} gives {lock} up", self.name))),
                Err(error) => {
                    self.shared.trace.add(&format!("{} has not got {lock}: {error}", self.name));
                }
            }
            tokio::time::sleep(Duration::from_millis(self.dice.within(1, 300))).await;
        }
    }

    fn ttl(&self) -> Duration {
        Duration::from_secs(self.dice.within(1, 3))
    }

    /// Takes a lock by joining the queue itself.
    async fn take(&self, lock: &str) -> Result<Option<HeldLock>, Error> {
        let patience = Duration::from_millis(*self.dice.pick(&[150, 2_000, 20_000]).unwrap_or(&2_000));
        let give_up = tokio::time::sleep(patience);
        let (remote, ttl) = (self.remote.clone(), self.ttl());
        let lock = if run::planted(Bug::LockAfterAnyEnd) {
            Lock::acquire_unless(QueueJumper::new(remote), lock, ttl, give_up).await?
        } else {
            Lock::acquire_unless(remote, lock, ttl, give_up).await?
        };
        Ok(lock.map(HeldLock::Own))
    }

    /// Takes a lock through a member, which joins the queue.
    async fn ask(&self, lock: &str) -> Result<Option<HeldLock>, Error> {
        let lease = KeptLease::grant(self.remote.clone(), self.ttl()).await?;
        let (key, connection) = match self.call_members(lock, lease.id()).await {
            Ok(granted) => granted,
            Err(error) => {
                lease.revoke().await?;
                return Err(error);
            }
        };
        let token = token(&self.shared, &self.remote, &self.name, &key, || lease.is_lost()).await?;
        Ok(token.map(|token| HeldLock::Service { key, token, lease, connection: Box::new(connection) }))
    }

    /// Calls one member after another until one grants the lock. Returns the key and that member.
    async fn call_members(&self, lock: &str, lease: i64) -> Result<(Bytes, Connection), Error> {
        let (first, calls) = (self.dice.below(self.members.len() as u64), self.dice.within(1, CALLS));
        let mut failure = Error::NoLeader;
        for (left, connection) in (0..calls).rev().zip(self.members.iter().cycle().skip(first as usize)) {
            // Within a few messages, the member still works on the call when the next one begins.
            let patience = Duration::from_millis(if left > 0 && self.dice.chance(80) {
                self.dice.within(1, 4 * self.shared.plan.latency)
            } else {
                *self.dice.pick(&[150, 2_000, 20_000]).unwrap_or(&2_000)
            });
            match connection.lock(lock.as_bytes(), lease, patience).await {
                Ok(answer) => return Ok((answer.value, connection.clone())),
                Err(error) => failure = error,
            }
            self.shared.trace.add(&format!("{} has no answer about {lock}: {failure}", self.name));
        }
        Err(failure)
    }

    async fn hold(&self, lock: &str, held: HeldLock) {
        let token = held.token();
        let from = self.shared.now.millis();
        self.shared.trace.add(&format!("{} holds {lock} with token {token}", self.name));
        self.shared.count("locks held");
        // Some of these times exceed the lifetime of a lease.
        let time = *self.dice.pick(&[0, 50, 300, 2_000, 15_000]).unwrap_or(&0);
        let writes = when(held.is_held()).then(put(register(lock), token.to_string()));
        let work = Box::pin(async {
            tokio::time::sleep(Duration::from_millis(self.dice.within(0, time))).await;
            // The write may fail: the check only needs those that succeed.
            let _ = writes.run(&self.remote).await;
        });
        let is_lost = matches!(select(work, Box::pin(held.lost())).await, Either::Right(_));
        let to = self.shared.now.millis();
        let end = if is_lost { "has lost" } else { "gives back" };
        self.shared.trace.add(&format!("{} {end} {lock} with token {token}", self.name));
        let holding = Holding { lock: lock.to_owned(), who: self.name.clone(), token, from, to };
        self.shared.holdings.borrow_mut().push(holding);
        self.end(held).await;
    }

    async fn end(&self, held: HeldLock) {
        let gives_back = self.dice.chance(70);
        match held {
            // Dropping a lock also releases it, but does not wait for the release.
            HeldLock::Own(lock) if gives_back => drop(lock.unlock().await),
            HeldLock::Service { key, connection, .. } if gives_back => drop(connection.unlock(key).await),
            // The lease of a dropped lock lives until it expires, and so does the lock.
            HeldLock::Own(_) | HeldLock::Service { .. } => {}
        }
    }
}
