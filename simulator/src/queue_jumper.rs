//! The client's half of the planted bug `LockAfterAnyEnd`: a waiter takes the lock when the key before its own is
//! gone, although that key may have left from the middle of the queue.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::client::{
    Alarm, Call, Client, Consistency, EventInfo, KeyValue, LeaseGranted, LeaseLife, MemberInfo, Pages,
    Remote, Snapshot, Status, StoreHash, Watch, Watcher,
};
use crate::mvcc::command::{
    Compact, DeleteRange, Deleted, OperationResult, Put, Range, RangeResult, Txn, TxnResult,
};

/// Client for one attempt to take a lock. Only its first look at the queue shows the keys before its own.
pub(super) struct QueueJumper {
    remote: Remote,
    has_looked: AtomicBool,
}

impl QueueJumper {
    pub(super) fn new(remote: Remote) -> Self {
        Self { remote, has_looked: AtomicBool::new(false) }
    }
}

/// Passes calls on without a change.
macro_rules! unchanged {
    ($($name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)+) => {
        $(fn $name(&self, $($argument: $kind),*) -> $result {
            Client::$name(&self.remote, $($argument),*)
        })+
    };
}

impl Client for QueueJumper {
    fn txn(&self, txn: Txn) -> Call<'_, TxnResult> {
        // `Place::look` has no condition, unlike `Place::join`.
        let is_look = txn.compares.is_empty();
        let call = Client::txn(&self.remote, txn);
        Box::pin(async move {
            let mut answer = call.await?;
            if is_look
                && self.has_looked.swap(true, Ordering::Relaxed)
                && let [_, OperationResult::Range(before)] = answer.value.outcomes.as_mut_slice()
            {
                before.kvs.clear();
            }
            Ok(answer)
        })
    }

    unchanged! {
        get(range: Range, consistency: Consistency) -> Call<'_, RangeResult>;
        put(put: Put) -> Call<'_, Option<KeyValue>>;
        delete(delete: DeleteRange) -> Call<'_, Deleted>;
        pages(range: Range) -> Pages;
        watch(watch: Watch) -> Watcher;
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
