//! The client of a worker that loses answers, sends late, hangs or dies.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::client::{
    Alarm, Call, Client, Compact, Consistency, DeleteRange, Deleted, EventInfo, KeyValue, LeaseGranted,
    LeaseLife, MemberInfo, Pages, Put, Range, RangeResult, Remote, Snapshot, Status, StoreHash, Txn,
    TxnResult, Watch, Watcher,
};
use crate::error::Error;
use crate::world::{Dice, advance, dice};

#[derive(Clone)]
pub(super) struct Faulty {
    store: Remote,
    dice: Dice,
    /// Share of the writing transactions that end with an unknown outcome, in percent.
    pub(super) unknown: Arc<AtomicU64>,
    /// While true, no call leaves the client.
    pub(super) is_frozen: watch::Sender<bool>,
    pub(super) transactions: Arc<AtomicU64>,
}

impl Faulty {
    pub(super) fn new(store: Remote, unknown: u64) -> Self {
        let (dice, unknown) = (dice(), Arc::new(unknown.into()));
        Self { store, dice, unknown, is_frozen: watch::Sender::new(false), transactions: Arc::default() }
    }

    async fn thawed(&self) {
        self.is_frozen.subscribe().wait_for(|is_frozen| !is_frozen).await.unwrap();
    }
}

macro_rules! calls {
    ($($method:ident($($name:ident: $kind:ty),*) -> $value:ty;)*) => {
        $(fn $method(&self, $($name: $kind),*) -> Call<'_, $value> {
            Box::pin(async move {
                self.thawed().await;
                Client::$method(&self.store, $($name),*).await
            })
        })*
    };
}

impl Client for Faulty {
    fn txn(&self, txn: Txn) -> Call<'_, TxnResult> {
        Box::pin(async move {
            self.thawed().await;
            self.transactions.fetch_add(1, Ordering::Relaxed);
            if txn.is_read_only() || !self.dice.chance(self.unknown.load(Ordering::Relaxed)) {
                return self.store.txn(txn).await;
            }
            // The write arrives at once, around its repetition, after its lease has ended, or never.
            if let Some(delay) = self.dice.pick(&[Some(0), Some(400), Some(5_000), None]).copied().flatten() {
                let store = self.store.clone();
                tokio::spawn(async move {
                    advance(Duration::from_millis(delay)).await;
                    drop(store.txn(txn).await);
                });
            }
            Err(Error::OutcomeUnknown("the answer is lost".into()))
        })
    }

    fn watch(&self, watch: Watch) -> Watcher {
        self.store.watch(watch)
    }

    fn pages(&self, range: Range) -> Pages {
        self.store.pages(range)
    }

    calls! {
        get(range: Range, consistency: Consistency) -> RangeResult;
        put(put: Put) -> Option<KeyValue>;
        delete(delete: DeleteRange) -> Deleted;
        compact(compact: Compact) -> ();
        grant(id: i64, ttl: i64) -> LeaseGranted;
        revoke(id: i64) -> ();
        keep_alive(id: i64) -> i64;
        time_to_live(id: i64, keys: bool) -> LeaseLife;
        leases() -> Vec<i64>;
        status() -> Status;
        members() -> Vec<MemberInfo>;
        resize(size: u16) -> ();
        events() -> Vec<EventInfo>;
        hash(revision: i64) -> StoreHash;
        alarms() -> Vec<Alarm>;
        set_alarm(alarm: Alarm, raised: bool) -> Vec<Alarm>;
        defragment() -> ();
        snapshot() -> Snapshot;
    }
}
