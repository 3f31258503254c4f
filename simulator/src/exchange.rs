//! Final test of some clusters: a client restores a backup again and again (`setstone snapshot restore`), while others
//! read, write and watch, and faults happen. Sometimes the client cancels the upload. [`super::exchange_check`] has the rules.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use setstone_fakes::simulated_files::SimulatedFiles;
use setstone_types::hash::mix;
use tokio::time::{Instant, sleep, timeout};

use super::audit;
use super::disaster::all_pods_serve;
use super::exchange_check::{Call, Deed, End, MARK, PREFIX, check};
use super::history::State;
use super::later::Backup;
use super::shared::Shared;
use super::upkeep::Treatment;
use super::watching::Observer;
use super::workload::{Caller, patience};
use super::world::{Dice, Pod};
use crate::backups::{self, BackupError};
use crate::client::{Client, Consistency, Remote, Watch, Watched, prefix_end};
use crate::env::Files as _;
use crate::env::files::Open;
use crate::error::Error;
use crate::mvcc::KeyValue;
use crate::mvcc::command::{Put, Range};
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Change, Head, Item};

/// Pause between two attempts.
const AGAIN: Duration = Duration::from_millis(100);
/// Interval at which a watcher looks whether the test is over.
const LOOK: Duration = Duration::from_millis(50);
/// Time that one restore may take. Members try for up to a minute.
const LONGEST: Duration = Duration::from_secs(100);
/// Pause of a caller after a failed call. All clients share the ports of one address, and turmoil never frees
/// the port of a refused connection (`TcpStream::connect` in 0.7.2).
const AFTER_FAILURE: Duration = Duration::from_millis(20);
/// Number of keys that clients write.
const KEYS: u64 = 9;

/// What the clients share.
struct Act<'a> {
    shared: &'a Shared,
    calls: RefCell<Vec<Call>>,
    watches: RefCell<Vec<Vec<Watched>>>,
    /// The last restore is done.
    is_over: Cell<bool>,
    /// Revision that watchers must reach, once all writes are over.
    settled: Cell<Option<i64>>,
}

/// Runs the test if the plan has it. The driver limits the time.
pub(super) async fn run(shared: &Shared, place: &Pod) {
    let Some(Backup::Restore(exchange)) = &shared.plan.backup else { return };
    let act = Act {
        shared,
        calls: RefCell::default(),
        watches: RefCell::default(),
        is_over: Cell::new(false),
        settled: Cell::new(None),
    };
    let mut caller = Caller::new("backup", shared.clone(), place, super::AUDIT);
    shared.waiting_for.replace("a backup".into());
    let (head, mut items) = act.save(&mut caller).await;
    items.splice(..0, super::prefix_limit::limit_item(&shared.plan, PREFIX));
    let backup: State = items.iter().filter_map(pair).collect();
    shared.treat(Treatment::Trouble);
    let until = shared.now.millis() + exchange.millis;
    shared.waiting_for.replace("a restore of the backup".into());
    let dice = |salt: u64| Dice::new(mix(shared.plan.seed) ^ salt);
    let clients = (0..=shared.plan.clients).map(|number| {
        let caller = Caller::new(&format!("x{number}"), shared.clone(), place, patience());
        act.call(number, caller, dice(0x6361_6c6c + u64::from(number)))
    });
    let remotes = (0..shared.plan.watchers).filter_map(|number| {
        let observer = Observer::new(&format!("xw{number}"), shared.clone(), place);
        observer.inspect_err(|error| shared.complain(error.to_string())).ok()
    });
    let watchers = remotes.map(|observer| act.watch(observer.into_remote()));
    let main = async {
        act.restore(&caller, &dice(0x7265_7374), head, (&items, &backup), until).await;
        act.is_over.set(true);
        all_pods_serve(&mut caller, shared).await;
        let all: Vec<u16> = (0..shared.plan.size).collect();
        let newest = audit::compare(&mut caller, shared, &all).await;
        for member in 0..usize::from(shared.plan.size) {
            act.read(&caller, "backup", member, false).await;
        }
        shared.waiting_for.replace("watchers that have not seen the last restore".into());
        act.settled.set(Some(newest));
    };
    futures::join!(main, futures::future::join_all(clients), futures::future::join_all(watchers));
    for wrong in check(&backup, &act.calls.borrow(), &act.watches.borrow()) {
        shared.complain(wrong);
    }
}

/// Returns the pair that an item holds, if it counts.
fn pair(item: &Item) -> Option<(Bytes, KeyValue)> {
    let Some(Kind::Change(change)) = &item.item else { return None };
    let kv = KeyValue {
        key: change.key.clone(),
        create_revision: change.create_revision,
        mod_revision: change.revision,
        version: change.version,
        value: change.value.clone(),
        lease: change.lease,
    };
    kv.key.starts_with(PREFIX.as_bytes()).then(|| (kv.key.clone(), kv))
}

/// Reads a backup as `setstone snapshot restore` does.
fn read(bytes: &[u8]) -> Result<(Head, Vec<Item>), BackupError> {
    let (files, path) = (SimulatedFiles::new(1), Path::new("/backup.db"));
    files.open(path, Open::Create)?.write_at(bytes, 0)?;
    let (survey, mut content) = backups::folder::existing(|| backups::open(&files, path))?;
    let (head, mut items) = (survey.head, Vec::new());
    while let Some(item) = content.next()? {
        items.push(item);
    }
    Ok((head, items))
}

impl Act<'_> {
    /// Writes some keys, and saves the store.
    async fn save(&self, caller: &mut Caller) -> (Head, Vec<Item>) {
        let mut member = 0;
        for number in 0..KEYS {
            let (key, value) = (format!("{PREFIX}{number}"), format!("saved.{number}"));
            while self.put(caller, "backup", member, key.clone().into(), value.clone().into()).await.is_err()
            {
                caller.forget(member);
                member = (member + 1) % usize::from(self.shared.plan.size);
                sleep(AGAIN).await;
            }
        }
        // The puts count as the backup's own from now on.
        self.calls.borrow_mut().clear();
        loop {
            let saved = download(caller, member).await;
            match saved.and_then(|bytes| read(&bytes).map_err(|error| Error::Invalid(error.to_string()))) {
                Ok(saved) => return saved,
                Err(error) => self.shared.trace.add(&format!("no backup: {error}")),
            };
            caller.forget(member);
            sleep(AGAIN).await;
        }
    }

    /// Restores the backup until the time is over, and once more. Ends early if a rule is broken, because then the
    /// last restore may never succeed. `backup` holds the items and the pairs that count.
    async fn restore(
        &self,
        caller: &Caller,
        dice: &Dice,
        head: Head,
        (items, backup): (&[Item], &State),
        until: u64,
    ) {
        for attempt in 1_u64.. {
            let member = dice.below(u64::from(self.shared.plan.size)) as usize;
            let is_after = self.shared.now.millis() >= until;
            let canceled_after = if attempt == 1 {
                Some(items.len() / 2)
            } else {
                (!is_after && dice.chance(30)).then(|| dice.below(items.len() as u64 + 1) as usize)
            };
            let who = format!("backup@{member}");
            let invoked =
                self.shared.trace.add(&format!("{who} begins restore {attempt}, {canceled_after:?}"));
            let end = self.attempt(caller, dice, (member, attempt), head, items, canceled_after).await;
            let returned = self.shared.trace.add(&format!("{who} ends restore {attempt}: {end:?}"));
            self.calls.borrow_mut().push(Call { who, deed: Deed::Restore(attempt), invoked, returned, end });
            let is_last = matches!(end, End::At(_)) || !check(backup, &self.calls.borrow(), &[]).is_empty();
            if is_after && is_last {
                return;
            }
            sleep(Duration::from_millis(dice.within(20, 1_500))).await;
        }
    }

    /// Sends the items of the backup, some at a time, and cancels after `canceled_after` of them.
    async fn attempt(
        &self,
        caller: &Caller,
        dice: &Dice,
        (member, attempt): (usize, u64),
        head: Head,
        items: &[Item],
        canceled_after: Option<usize>,
    ) -> End {
        let Ok(connection) = caller.member(member) else { return End::Refused };
        let mark = Change {
            revision: head.revision,
            create_revision: head.revision,
            version: 1,
            key: MARK.into(),
            value: attempt.to_string().into(),
            ..Change::default()
        };
        let all = items.iter().cloned().chain([Item::from(Kind::Change(mark))]);
        let slowness = *dice.pick(&[0, 10, 200]).unwrap_or(&0);
        let is_sent = Cell::new(false);
        let portions = futures::stream::iter(all.enumerate().map(Some).chain([None])).filter_map(|next| {
            let (is_sent, pause) = (&is_sent, dice.below(slowness + 1));
            async move {
                sleep(Duration::from_millis(pause)).await;
                let Some((place, item)) = next else {
                    is_sent.set(true);
                    return None;
                };
                let is_broken = canceled_after == Some(place);
                Some(if is_broken { Err(Error::Invalid("canceled".into())) } else { Ok(vec![item]) })
            }
        });
        let done = timeout(LONGEST, connection.restore(head, None, portions.boxed_local())).await;
        match done {
            Ok(Ok(answer)) => End::At(answer.header.revision),
            Ok(Err(error)) => {
                self.shared.trace.add(&format!("restore {attempt}: {error}"));
                if error.is_outcome_unknown() { End::Unknown } else { End::Refused }
            }
            Err(_) if is_sent.get() => End::Unknown,
            Err(_) => End::Refused,
        }
    }

    /// Reads and writes until the last restore is done.
    async fn call(&self, number: u16, mut caller: Caller, dice: Dice) {
        let mut written = 0;
        while !self.is_over.get() {
            let member = dice.below(u64::from(self.shared.plan.size)) as usize;
            let who = format!("x{number}");
            let is_answered = match dice.below(10) {
                0..5 => {
                    written += 1;
                    let key = format!("{PREFIX}{}", dice.below(2 * KEYS));
                    let value = format!("{who}.{written}");
                    self.put(&caller, &who, member, key.into(), value.into()).await.is_ok()
                }
                part => self.read(&caller, &who, member, part >= 8).await,
            };
            if !is_answered {
                caller.forget(member);
                sleep(AFTER_FAILURE).await;
            }
            sleep(Duration::from_millis(dice.within(0, self.shared.plan.pause))).await;
        }
    }

    async fn put(
        &self,
        caller: &Caller,
        who: &str,
        member: usize,
        key: Bytes,
        value: Bytes,
    ) -> Result<(), Error> {
        let who = format!("{who}@{member}");
        let invoked = self.shared.trace.add(&format!("{who} puts {key:?}={value:?}"));
        let put = Put { key: key.clone(), value: value.clone(), ..Put::default() };
        let done = caller.member(member)?.put(put).await;
        let end = match &done {
            Ok(answer) => End::At(answer.header.revision),
            Err(error) if error.is_outcome_unknown() => End::Unknown,
            Err(_) => End::Refused,
        };
        let returned = self.shared.trace.add(&format!("{who} put {value:?}: {end:?}"));
        self.calls.borrow_mut().push(Call { who, deed: Deed::Put(key, value), invoked, returned, end });
        done.map(drop)
    }

    /// Reads all pairs that count. Returns whether there was an answer.
    async fn read(&self, caller: &Caller, who: &str, member: usize, is_local: bool) -> bool {
        let who = format!("{who}@{member}");
        let invoked = self.shared.trace.add(&format!("{who} reads, local: {is_local}"));
        let range =
            Range { key: PREFIX.into(), range_end: prefix_end(PREFIX.as_bytes()), ..Range::default() };
        let consistency = if is_local { Consistency::Serializable } else { Consistency::Linearizable };
        let Ok(connection) = caller.member(member) else { return false };
        let Ok(answer) = connection.get(range, consistency).await else { return false };
        let (revision, state) = (answer.header.revision, pairs(answer.value.kvs));
        let mark = state.get(MARK.as_bytes()).map(|mark| &mark.value);
        let returned = self.shared.trace.add(&format!("{who} read at {revision}, {mark:?}"));
        let deed = Deed::Read { is_local, state };
        self.calls.borrow_mut().push(Call { who, deed, invoked, returned, end: End::At(revision) });
        true
    }

    /// Watches all keys that count until every event was seen.
    async fn watch(&self, remote: Remote) {
        let (key, range_end) = (PREFIX.into(), prefix_end(PREFIX.as_bytes()));
        let watch = Watch { key, range_end, ..Watch::default() };
        let mut is_done = false;
        while !is_done {
            let mut watcher = remote.watch(watch.clone());
            let (mut items, begun) = (Vec::new(), Instant::now());
            while !is_done {
                match timeout(LOOK, watcher.next()).await {
                    Ok(Some(Ok(item))) => {
                        let is_end = matches!(item, Watched::Compacted(_));
                        items.push(item);
                        if is_end {
                            break;
                        }
                    }
                    Ok(Some(Err(_)) | None) => break,
                    Err(_) => {}
                }
                if let Some(newest) = self.settled.get() {
                    is_done = reached(&items) >= newest;
                    watcher.ask_progress();
                }
            }
            self.shared.trace.add(&format!("a watch of {:?} ends: {:?}", begun.elapsed(), items.last()));
            self.watches.borrow_mut().push(items);
        }
    }
}

/// Downloads a backup.
async fn download(caller: &Caller, member: usize) -> Result<Vec<u8>, Error> {
    let (mut snapshot, mut bytes) = (caller.member(member)?.snapshot().await?.value, Vec::new());
    while let Some(piece) = snapshot.next().await? {
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes)
}

fn pairs(kvs: Vec<KeyValue>) -> State {
    kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect()
}

/// Returns the revision up to which a watcher has everything.
fn reached(items: &[Watched]) -> i64 {
    let of = |item: &Watched| match item {
        Watched::Began(at) | Watched::Progress(at) => *at,
        Watched::Events(events) => events.last().map_or(0, |event| event.kv.mod_revision),
        Watched::Compacted(_) => 0,
    };
    items.iter().map(of).max().unwrap_or(0)
}
