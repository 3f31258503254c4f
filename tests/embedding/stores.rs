//! A store that counts transactions. On request, it loses answers or slows its watches down.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use setstone::Error;
use setstone::client::{
    Alarm, Call, Client, Compact, Consistency, DeleteRange, Deleted, EventInfo, KeyValue, LeaseGranted,
    LeaseLife, MemberInfo, Outcome, Pages, Put, Range, RangeResult, Snapshot, Status, StoreHash, Txn,
    TxnResult, Watch, Watched, Watcher,
};

#[derive(Clone)]
pub struct Observed {
    store: Arc<dyn Client>,
    pub transactions: Arc<AtomicUsize>,
    /// Number of keys in the ranges of those transactions, whatever their limits. etcd visits them all.
    pub keys_in_ranges: Arc<AtomicUsize>,
    /// Whether writes take effect, but their answers are lost.
    pub loses_answers: Arc<AtomicBool>,
    /// Number of the next writing transactions whose answers are lost.
    pub answers_to_lose: Arc<AtomicUsize>,
    /// Whether watches deliver only two events a second. Such a watch takes no requests for progress.
    pub has_slow_watches: Arc<AtomicBool>,
}

impl Observed {
    pub fn new(store: impl Client + 'static) -> Self {
        Self {
            store: Arc::new(store),
            keys_in_ranges: Arc::default(),
            transactions: Arc::default(),
            loses_answers: Arc::default(),
            answers_to_lose: Arc::default(),
            has_slow_watches: Arc::default(),
        }
    }

    fn write<'a, T: Send + 'a>(&'a self, call: Call<'a, T>) -> Call<'a, T> {
        Box::pin(async move {
            let answer = call.await?;
            let is_lost = self.loses_answers.load(Ordering::Relaxed);
            if is_lost { Err(Error::OutcomeUnknown("the answer is lost".into())) } else { Ok(answer) }
        })
    }
}

macro_rules! unchanged {
    ($($method:ident($($name:ident: $kind:ty),*) -> $value:ty;)*) => {
        $(fn $method(&self, $($name: $kind),*) -> $value {
            self.store.$method($($name),*)
        })*
    };
}

impl Client for Observed {
    fn put(&self, put: Put) -> Call<'_, Option<KeyValue>> {
        self.write(self.store.put(put))
    }

    fn txn(&self, txn: Txn) -> Call<'_, TxnResult> {
        self.transactions.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let (writes, one_less) = (!txn.is_read_only(), |left: usize| left.checked_sub(1));
            let answer = self.write(self.store.txn(txn)).await?;
            if writes
                && self.answers_to_lose.try_update(Ordering::Relaxed, Ordering::Relaxed, one_less).is_ok()
            {
                return Err(Error::OutcomeUnknown("the answer is lost".into()));
            }
            for outcome in &answer.value.outcomes {
                if let Outcome::Range(found) = outcome {
                    self.keys_in_ranges.fetch_add(found.count as usize, Ordering::Relaxed);
                }
            }
            Ok(answer)
        })
    }

    fn watch(&self, watch: Watch) -> Watcher {
        let (watcher, is_slow) = (self.store.watch(watch), self.has_slow_watches.clone());
        if !is_slow.load(Ordering::Relaxed) {
            return watcher;
        }
        let single = watcher.flat_map(|item| {
            stream::iter(match item {
                Ok(Watched::Events(all)) => {
                    all.into_iter().map(|one| Ok(Watched::Events(vec![one]))).collect()
                }
                other => vec![other],
            })
        });
        let delayed = single.then(move |item| {
            let delay = Duration::from_millis(if is_slow.load(Ordering::Relaxed) { 500 } else { 0 });
            async move {
                // This is the slow link, and no wait: changes must keep arriving while the view falls behind.
                tokio::time::sleep(delay).await;
                item
            }
        });
        Watcher::new(delayed.boxed(), tokio::sync::mpsc::channel(1).0)
    }

    unchanged! {
        get(range: Range, consistency: Consistency) -> Call<'_, RangeResult>;
        delete(delete: DeleteRange) -> Call<'_, Deleted>;
        pages(range: Range) -> Pages;
        compact(compact: Compact) -> Call<'_, ()>;
        grant(id: i64, ttl: i64) -> Call<'_, LeaseGranted>;
        revoke(id: i64) -> Call<'_, ()>;
        keep_alive(id: i64) -> Call<'_, i64>;
        time_to_live(id: i64, keys: bool) -> Call<'_, LeaseLife>;
        leases() -> Call<'_, Vec<i64>>;
        status() -> Call<'_, Status>;
        members() -> Call<'_, Vec<MemberInfo>>;
        resize(size: u16) -> Call<'_, ()>;
        events() -> Call<'_, Vec<EventInfo>>;
        hash(revision: i64) -> Call<'_, StoreHash>;
        alarms() -> Call<'_, Vec<Alarm>>;
        set_alarm(alarm: Alarm, raised: bool) -> Call<'_, Vec<Alarm>>;
        defragment() -> Call<'_, ()>;
        snapshot() -> Call<'_, Snapshot>;
    }
}
