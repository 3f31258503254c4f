//! Clients that read, write and take leases, and the history that they record.

use std::time::Duration;

use bytes::Bytes;
use setstone::simulation::Bug;
use setstone::simulation::run;

use super::history::{Action, Answer, Outcome, State};
use super::shared::Shared;
use super::world::{Dice, Pod};
use crate::client::{self, Alarm, Client, Connection, Consistency, Dial, Header, Options};
use crate::error::Error;
use crate::mvcc::command::{
    Compact, Compare, CompareResult, DeleteRange, Operand, Put, Range, RangeResult, Txn, TxnOp, TxnResult,
};

/// Timeout of a client for one answer. It is shorter than a member's own, so that clients miss some answers.
const PATIENCE: Duration = Duration::from_millis(1_500);

/// Number of clients that take leases.
const TENANTS: usize = 3;

/// Maximum padding of a value, in bytes.
const LARGE_VALUE_BYTES: u64 = 2_000;

/// A client.
pub(super) struct Caller {
    name: String,
    shared: Shared,
    dice: Dice,
    options: Options,
    members: Vec<Connection>,
    written: u64,
    /// Mod revision that this client saw last, for swaps.
    seen: i64,
    /// Newest revision that this client has seen.
    newest: i64,
}

impl Caller {
    /// Key that the audit writes.
    pub(super) const TOUCHED: &str = "audit";

    /// Returns a client that connects from `place`. `patience` is its timeout on fast ground.
    pub(super) fn new(name: &str, shared: Shared, place: &Pod, patience: Duration) -> Self {
        let env = place.env(&shared.now, &shared.zone);
        let dice = Dice::new(env.random.next_u64());
        let credentials = shared.credentials();
        let timeout = shared.ground.stretched(patience);
        let options = Options { timeout, dial: Dial::Env(env), credentials, ..Options::default() };
        let members = (0..shared.plan.size)
            .filter_map(|ordinal| {
                let at = format!("{}:2379", shared.facts(ordinal).fqdn());
                at.parse::<client::Endpoint>().inspect_err(|error| shared.complain(error.to_string())).ok()
            })
            .map(|endpoint| Connection::new(endpoint, &options))
            .collect();
        Self { name: name.to_owned(), shared, dice, options, members, written: 0, seen: 0, newest: 1 }
    }

    /// Returns a value that no other call writes.
    fn value(&mut self) -> Bytes {
        self.written += 1;
        // Some values are larger than a disk sector, so that a write can be torn within one.
        let more = if self.dice.chance(20) { self.dice.within(1, LARGE_VALUE_BYTES) as usize } else { 0 };
        format!("{}.{}{}", self.name, self.written, " ".repeat(more)).into()
    }

    fn key(&self) -> Bytes {
        format!("k{}", self.dice.below(self.shared.plan.keys)).into()
    }

    fn choose(&mut self) -> Action {
        match self.dice.below(100) {
            0..35 => Action::Put(self.key(), self.value()),
            35..42 => {
                let (one, value) = (self.key(), self.value());
                // etcd refuses a transaction that writes a key twice.
                let mut pairs = vec![(one, value)];
                let (other, value) = (self.key(), self.value());
                if pairs.iter().all(|(key, _)| *key != other) {
                    pairs.push((other, value));
                }
                Action::PutAll(pairs)
            }
            42..52 => Action::Delete(self.key()),
            52..65 => Action::Swap { key: self.key(), expected: self.seen, value: self.value() },
            65..87 => Action::Read,
            87..95 => Action::ReadLocal,
            _ => Action::ReadAt(1 + self.dice.below(self.newest.unsigned_abs()) as i64),
        }
    }

    /// Reads the state at every revision, and then has the store compact some of them.
    pub(super) async fn archive(mut self) {
        let shared = self.shared.clone();
        let mut kept = 0;
        while shared.now.millis() < shared.plan.heal {
            let member = self.dice.below(u64::from(shared.plan.size)) as usize;
            loop {
                match self.inspect(member, kept + 1).await {
                    Ok(state) => {
                        kept += 1;
                        shared.states.borrow_mut().insert(kept, state);
                    }
                    // A member compacted the revision automatically. Clients only compact what the archivist
                    // has read.
                    Err(error) if is_compacted(&error) => {
                        kept = shared.book.borrow().newest_compacted().unwrap_or(kept).max(kept);
                        shared.note_gap();
                        break;
                    }
                    Err(_) => break,
                }
            }
            let revision = kept - self.dice.below(4) as i64;
            if revision > 1 && self.dice.chance(shared.plan.compactions) {
                self.call(member, Action::Compact(revision)).await;
            }
            tokio::time::sleep(Duration::from_millis(self.dice.within(20, 200))).await;
        }
    }

    /// Takes leases, attaches keys to them, and keeps them alive for a while. Then it revokes them or lets
    /// them expire. Runs until the simulation heals.
    async fn rent(&mut self, number: i64) {
        let shared = self.shared.clone();
        let mut taken = 0;
        while shared.now.millis() < shared.plan.heal {
            taken += 1;
            let lease = number * 1_000 + taken;
            let Some(ttl) = self.grant(self.any_member(), lease, self.dice.within(1, 3) as i64).await else {
                continue;
            };
            for key in 0..self.dice.below(4) {
                let (key, value) = (format!("l{lease}.{key}").into(), self.value());
                self.call(self.any_member(), Action::PutOn(key, value, lease)).await;
            }
            // Real clients either keep one stream open or pick a member each time.
            let always = self.dice.chance(50).then(|| self.any_member());
            // A real client may die at any moment, so the number of keep-alives is random.
            for _ in 0..self.dice.below(9) {
                let pause = self.dice.within(0, ttl.unsigned_abs() * 400);
                tokio::time::sleep(Duration::from_millis(pause)).await;
                if shared.now.millis() >= shared.plan.heal
                    || !self.keep_alive(always.unwrap_or_else(|| self.any_member()), lease).await
                {
                    break;
                }
            }
            if self.dice.chance(20)
                && let Some(connection) = self.members.get(self.any_member())
            {
                // The revocation may fail; then the lease expires.
                let _ = connection.revoke(lease).await;
            }
        }
    }

    fn any_member(&self) -> usize {
        self.dice.below(u64::from(self.shared.plan.size)) as usize
    }

    /// Grants a lease. Returns its time to live in seconds, if the answer arrived.
    pub(super) async fn grant(&self, member: usize, lease: i64, ttl: i64) -> Option<i64> {
        let (connection, asked) = (self.members.get(member)?, self.shared.now.millis());
        match connection.grant(lease, ttl).await {
            Ok(granted) => {
                self.shared
                    .trace
                    .add(&format!("{} has lease {lease} for {} s", self.name, granted.value.ttl));
                self.shared.leases.borrow_mut().promised(lease, asked, granted.value.ttl);
                Some(granted.value.ttl)
            }
            Err(error) => {
                self.shared.trace.add(&format!("{} has no lease {lease}: {error}", self.name));
                tokio::time::sleep(Duration::from_millis(self.dice.within(10, 200))).await;
                None
            }
        }
    }

    /// Sends a keep-alive. Returns false if the answer says that the lease does not exist.
    pub(super) async fn keep_alive(&self, member: usize, lease: i64) -> bool {
        let Some(connection) = self.members.get(member) else { return false };
        let asked = self.shared.now.millis();
        match connection.keep_alive(lease).await {
            Ok(answer) if answer.value > 0 => {
                self.shared.trace.add(&format!("{}@{member} keeps lease {lease}", self.name));
                self.shared.count("keep-alives");
                self.shared.leases.borrow_mut().promised(lease, asked, answer.value);
                true
            }
            Ok(_) => {
                self.shared.trace.add(&format!("{}@{member} learns that lease {lease} is gone", self.name));
                self.shared.leases.borrow_mut().said_to_be_gone(lease);
                false
            }
            // The client may try again.
            Err(_) => true,
        }
    }

    /// Returns all leases, by a linearizable read.
    pub(super) async fn leases(&self, member: usize) -> Result<Vec<i64>, Error> {
        let answer = self.member(member)?.leases().await?;
        of(member, &answer.header)?;
        Ok(answer.value)
    }

    /// Calls until the simulation heals.
    pub(super) async fn run(mut self) {
        let shared = self.shared.clone();
        while shared.now.millis() < shared.plan.heal {
            let action = self.choose();
            let member = self.dice.below(u64::from(shared.plan.size)) as usize;
            self.call(member, action).await;
            let pause = self.dice.within(0, shared.plan.pause);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    }

    /// Makes one call. Returns the ordinal of the member that executed it, which differs from `member` if the
    /// name's address was stale.
    pub(super) async fn call(&mut self, member: usize, action: Action) -> Option<u16> {
        let connection = self.members.get(member)?.clone();
        let place = self.shared.begin(format!("{}@{member}", self.name), action.clone());
        if action.writes() && run::planted(Bug::ForwardTwice) {
            // As if a member had sent the request to the leader twice.
            let _ = execute(&connection, &action).await;
        }
        let result = execute(&connection, &action).await;
        let done = result.as_ref().ok().map(|(header, _)| header.member.ordinal());
        match result {
            Ok((header, answer)) => {
                let revision = header.revision;
                if let Answer::State(state) = &answer {
                    let key = self.key();
                    self.seen = state.get(&key).map_or(0, |kv| kv.mod_revision);
                }
                self.newest = self.newest.max(revision);
                self.shared.end(place, Outcome::Done { revision, answer }, "");
            }
            // A compaction error does not tell how current the member is, so it counts as revision 1.
            Err(error) if matches!(action, Action::ReadAt(_)) && is_compacted(&error) => {
                self.shared.end(place, Outcome::Done { revision: 1, answer: Answer::Forgotten }, "");
            }
            Err(error) if error.is_outcome_unknown() && !run::planted(Bug::UnknownIsRefused) => {
                self.shared.end(place, Outcome::Unknown, &error.to_string());
            }
            Err(error) => self.shared.end(place, Outcome::Refused, &error.to_string()),
        }
        done
    }

    /// Returns the state of a member at a revision.
    pub(super) async fn inspect(&self, member: usize, revision: i64) -> Result<State, Error> {
        let range = Range { revision, ..everything() };
        let answer = self.member(member)?.get(range, Consistency::Serializable).await?;
        of(member, &answer.header)?;
        Ok(state(answer.value))
    }

    /// Returns the revision up to which a member has compacted, and the hash of its store at a revision.
    pub(super) async fn hash(&self, member: usize, revision: i64) -> Result<(i64, u32), Error> {
        let answer = self.member(member)?.hash(revision).await?;
        of(member, &answer.header)?;
        Ok((answer.value.compact_revision, answer.value.hash))
    }

    /// Returns the alarms that a member knows.
    pub(super) async fn alarms(&self, member: usize) -> Result<Vec<Alarm>, Error> {
        let answer = self.member(member)?.alarms().await?;
        of(member, &answer.header)?;
        Ok(answer.value)
    }

    /// Disarms an alarm.
    pub(super) async fn disarm(&self, member: usize, alarm: Alarm) -> Result<(), Error> {
        self.member(member)?.set_alarm(alarm, false).await.map(drop)
    }

    /// Returns the newest revision, by a linearizable read.
    pub(super) async fn newest(&self, member: usize) -> Result<i64, Error> {
        let answer = self.member(member)?.get(everything(), Consistency::Linearizable).await?;
        of(member, &answer.header)?;
        Ok(answer.header.revision)
    }

    /// Returns the state and its revision, by a linearizable read.
    pub(super) async fn everything(&self, member: usize) -> Result<(State, i64), Error> {
        let answer = self.member(member)?.get(everything(), Consistency::Linearizable).await?;
        of(member, &answer.header)?;
        Ok((state(answer.value), answer.header.revision))
    }

    /// Makes a write that the history does not contain.
    pub(super) async fn touch(&self, member: usize) -> Result<(), Error> {
        let put = Put { key: Self::TOUCHED.into(), value: "touched".into(), ..Put::default() };
        let answer = self.member(member)?.put(put).await?;
        of(member, &answer.header)
    }

    /// Drops the connection to a member, because it may lead to a pod that had the member's name earlier.
    pub(super) fn forget(&mut self, member: usize) {
        if let Some(connection) = self.members.get_mut(member) {
            *connection = Connection::new(connection.endpoint().clone(), &self.options);
        }
    }

    pub(super) fn member(&self, member: usize) -> Result<&Connection, Error> {
        self.members.get(member).ok_or(Error::NoLeader)
    }
}

/// Checks that the called member has answered, and not another with its name's former address.
fn of(member: usize, header: &Header) -> Result<(), Error> {
    if usize::from(header.member.ordinal()) == member {
        return Ok(());
    }
    Err(Error::NotServing(format!("{} answered", header.member)))
}

/// Runs the clients that take leases.
pub(super) async fn tenants(shared: &Shared, place: &Pod) {
    let mut tenants: Vec<Caller> = (0..TENANTS)
        .map(|number| Caller::new(&format!("t{number}"), shared.clone(), place, PATIENCE))
        .collect();
    let rented = tenants.iter_mut().zip(1..).map(|(tenant, number)| tenant.rent(number));
    futures::future::join_all(rented).await;
}

pub(super) fn is_compacted(error: &Error) -> bool {
    error.to_string().contains("compacted")
}

/// Returns the timeout of a workload client.
pub(super) const fn patience() -> Duration {
    PATIENCE
}

fn everything() -> Range {
    Range { key: Bytes::from_static(b"\0"), range_end: Bytes::from_static(b"\0"), ..Range::default() }
}

fn state(result: RangeResult) -> State {
    result.kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect()
}

fn write(key: &Bytes, value: &Bytes) -> TxnOp {
    TxnOp::Put(Put { key: key.clone(), value: value.clone(), ..Put::default() })
}

async fn execute(on: &Connection, action: &Action) -> Result<(Header, Answer), Error> {
    match action {
        Action::Put(key, value) => {
            let put = Put { key: key.clone(), value: value.clone(), prev_kv: true, ..Put::default() };
            let answer = on.put(put).await?;
            Ok((answer.header, Answer::Previous(answer.value)))
        }
        Action::PutOn(key, value, lease) => {
            let (key, value) = (key.clone(), value.clone());
            let answer = on.put(Put { key, value, lease: *lease, prev_kv: true, ..Put::default() }).await?;
            Ok((answer.header, Answer::Previous(answer.value)))
        }
        Action::Delete(key) => {
            let delete = DeleteRange { key: key.clone(), prev_kv: true, ..DeleteRange::default() };
            let answer = on.delete(delete).await?;
            Ok((answer.header, Answer::Previous(answer.value.previous.into_iter().next())))
        }
        Action::PutAll(pairs) => {
            let success = pairs.iter().map(|(key, value)| write(key, value)).collect();
            let (header, _) = transact(on, Txn { success, ..Txn::default() }).await?;
            Ok((header, Answer::Written))
        }
        Action::Swap { key, expected, value } => {
            let compare = Compare {
                key: key.clone(),
                range_end: Bytes::new(),
                result: CompareResult::Equal,
                operand: Operand::Mod(*expected),
            };
            let txn = Txn { compares: vec![compare], success: vec![write(key, value)], failure: Vec::new() };
            let (header, result) = transact(on, txn).await?;
            Ok((header, Answer::Swapped(result.succeeded)))
        }
        Action::Compact(revision) => {
            let compact = Compact { revision: *revision, physical: false };
            let answer = on.compact(compact).await?;
            Ok((answer.header, Answer::Compacted))
        }
        Action::Read | Action::ReadLocal | Action::ReadAt(_) => {
            let (consistency, revision) = match action {
                Action::Read if !run::planted(Bug::NoReadIndex) => (Consistency::Linearizable, 0),
                Action::ReadAt(revision) => (Consistency::Serializable, *revision),
                _ => (Consistency::Serializable, 0),
            };
            let answer = on.get(Range { revision, ..everything() }, consistency).await?;
            Ok((answer.header, Answer::State(state(answer.value))))
        }
    }
}

async fn transact(on: &Connection, txn: Txn) -> Result<(Header, TxnResult), Error> {
    let answer = on.txn(txn).await?;
    Ok((answer.header, answer.value))
}
