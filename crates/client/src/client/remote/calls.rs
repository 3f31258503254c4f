//! [`Client`] for one endpoint and for several. Each call consists of attempts of `connection`; `remote` repeats
//! them.

use std::future::Future;
use std::time::Duration;

use tokio::time::Instant;

use super::{pages, watch};
use crate::client::cluster::quota_use::QuotaUse;
use crate::client::connection::Connection;
use crate::client::connection::failure::Kind;
use crate::client::keys::key_queues::Layer;
use crate::client::keys::keyspace::Keyspace;
use crate::client::remote::Remote;
use crate::client::{
    Alarm, Call, Client, Consistency, EventInfo, LeaseGranted, LeaseLife, MemberChange, MemberInfo, Pages,
    Short, Snapshot, Status, StoreHash, Watch, Watcher,
};
use crate::error::Error;
use crate::mvcc::KeyValue;
use crate::mvcc::command::{Compact, DeleteRange, Deleted, Put, Range, RangeResult, Txn, TxnResult};

impl Connection {
    /// Makes a call about keys, after the watches that this client called before have begun.
    async fn in_order<T, F>(&self, call: impl Fn(Self, Duration) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let deadline = Instant::now() + self.timeout;
        self.starting().wait(deadline).await?;
        self.with_token(deadline.saturating_duration_since(Instant::now()), call).await
    }
}

impl Client for Connection {
    fn layer(&self) -> Layer<'_> {
        Layer::Store(&self.queues)
    }
    fn to_keyspace(&self) -> Option<Keyspace> {
        Some(Keyspace::new(self.clone(), ""))
    }
    fn get(&self, range: Range, consistency: Consistency) -> Call<'_, RangeResult> {
        Box::pin(self.in_order(move |on, limit| on.get_within(range.clone(), consistency, limit)))
    }
    fn put(&self, put: Put) -> Call<'_, Option<KeyValue>> {
        Box::pin(self.in_order(move |on, limit| on.put_within(put.clone(), limit)))
    }
    fn delete(&self, delete: DeleteRange) -> Call<'_, Deleted> {
        Box::pin(self.in_order(move |on, limit| on.delete_within(delete.clone(), limit)))
    }
    fn txn(&self, txn: Txn) -> Call<'_, TxnResult> {
        Box::pin(self.in_order(move |on, limit| on.txn_within(txn.clone(), limit)))
    }
    fn pages(&self, range: Range) -> Pages {
        pages::open(Remote::of(self.clone(), self.timeout), range)
    }
    fn watch(&self, watch: Watch) -> Watcher {
        watch::watch(Remote::of(self.clone(), self.timeout), watch)
    }
    fn compact(&self, compact: Compact) -> Call<'_, ()> {
        Box::pin(self.with_token(self.timeout, move |on, limit| on.compact_within(compact, limit)))
    }
    fn grant(&self, id: i64, ttl: i64) -> Call<'_, LeaseGranted> {
        Box::pin(self.with_token(self.timeout, move |on, limit| on.grant_within(id, ttl, limit)))
    }
    fn revoke(&self, id: i64) -> Call<'_, ()> {
        Box::pin(self.in_order(move |on, limit| on.revoke_within(id, limit)))
    }
    fn keep_alive(&self, id: i64) -> Call<'_, i64> {
        Box::pin(self.with_token(self.timeout, move |on, limit| on.keep_alive_within(id, limit)))
    }
    fn time_to_live(&self, id: i64, keys: bool) -> Call<'_, LeaseLife> {
        Box::pin(self.with_token(self.timeout, move |on, limit| on.time_to_live_within(id, keys, limit)))
    }
    fn leases(&self) -> Call<'_, Vec<i64>> {
        Box::pin(self.with_token(self.timeout, Self::leases_within))
    }
    fn status(&self) -> Call<'_, Status> {
        Box::pin(self.with_token(self.timeout, Self::status_within))
    }
    fn members(&self) -> Call<'_, Vec<MemberInfo>> {
        Box::pin(self.with_token(self.timeout, Self::members_within))
    }
    fn change_members(&self, change: MemberChange) -> Call<'_, Vec<MemberInfo>> {
        Box::pin(
            self.with_token(self.timeout, move |on, limit| on.change_members_within(change.clone(), limit)),
        )
    }
    fn resize(&self, size: u16) -> Call<'_, ()> {
        Box::pin(self.with_token(self.timeout, move |on, limit| on.resize_within(size, limit)))
    }
    fn events(&self) -> Call<'_, Vec<EventInfo>> {
        Box::pin(self.with_token(self.timeout, Self::events_within))
    }
    fn hash(&self, revision: i64) -> Call<'_, StoreHash> {
        Box::pin(self.with_token(self.timeout, move |on, limit| on.hash_within(revision, limit)))
    }
    fn alarms(&self) -> Call<'_, Vec<Alarm>> {
        Box::pin(self.with_token(self.timeout, Self::alarms_within))
    }
    fn set_alarm(&self, alarm: Alarm, raised: bool) -> Call<'_, Vec<Alarm>> {
        Box::pin(self.with_token(self.timeout, move |on, limit| on.set_alarm_within(alarm, raised, limit)))
    }
    fn defragment(&self) -> Call<'_, ()> {
        Box::pin(self.with_token(self.timeout, Self::defragment_within))
    }
    fn snapshot(&self) -> Call<'_, Snapshot> {
        Box::pin(self.with_token(self.timeout, Self::snapshot_within))
    }
    fn quota_use(&self, surveys: bool) -> Short<'_, Option<QuotaUse>> {
        Box::pin(async move {
            let call = |member: Self, limit| member.quota_within(surveys, limit);
            let (status, quota, room) = self.with_token(self.timeout, call).await?.value;
            Ok(QuotaUse::new(quota, status.db_size_in_use, room))
        })
    }
}

impl Client for Remote {
    fn layer(&self) -> Layer<'_> {
        Layer::Store(self.queues())
    }
    fn to_keyspace(&self) -> Option<Keyspace> {
        Some(Keyspace::new(self.clone(), ""))
    }
    fn get(&self, range: Range, consistency: Consistency) -> Call<'_, RangeResult> {
        Box::pin(
            self.run_in_order(Kind::Read, move |on, limit| on.get_within(range.clone(), consistency, limit)),
        )
    }
    fn put(&self, put: Put) -> Call<'_, Option<KeyValue>> {
        Box::pin(self.run_in_order(Kind::Write, move |on, limit| on.put_within(put.clone(), limit)))
    }
    fn delete(&self, delete: DeleteRange) -> Call<'_, Deleted> {
        Box::pin(self.run_in_order(Kind::Write, move |on, limit| on.delete_within(delete.clone(), limit)))
    }
    fn txn(&self, txn: Txn) -> Call<'_, TxnResult> {
        Box::pin(self.run_in_order(Kind::Write, move |on, limit| on.txn_within(txn.clone(), limit)))
    }
    fn pages(&self, range: Range) -> Pages {
        pages::open(self.clone(), range)
    }
    fn watch(&self, watch: Watch) -> Watcher {
        watch::watch(self.clone(), watch)
    }
    fn compact(&self, compact: Compact) -> Call<'_, ()> {
        Box::pin(self.run(Kind::Write, move |on, limit| on.compact_within(compact, limit)))
    }
    fn grant(&self, id: i64, ttl: i64) -> Call<'_, LeaseGranted> {
        Box::pin(self.run(Kind::Write, move |on, limit| on.grant_within(id, ttl, limit)))
    }
    fn revoke(&self, id: i64) -> Call<'_, ()> {
        Box::pin(self.run_in_order(Kind::Write, move |on, limit| on.revoke_within(id, limit)))
    }
    // Idempotent, so it can be repeated like a read.
    fn keep_alive(&self, id: i64) -> Call<'_, i64> {
        Box::pin(self.run(Kind::Read, move |on, limit| on.keep_alive_within(id, limit)))
    }
    fn time_to_live(&self, id: i64, keys: bool) -> Call<'_, LeaseLife> {
        Box::pin(self.run(Kind::Read, move |on, limit| on.time_to_live_within(id, keys, limit)))
    }
    fn leases(&self) -> Call<'_, Vec<i64>> {
        Box::pin(self.run(Kind::Read, Connection::leases_within))
    }
    fn status(&self) -> Call<'_, Status> {
        Box::pin(self.run(Kind::Read, Connection::status_within))
    }
    fn members(&self) -> Call<'_, Vec<MemberInfo>> {
        Box::pin(self.run(Kind::Read, Connection::members_within))
    }
    fn change_members(&self, change: MemberChange) -> Call<'_, Vec<MemberInfo>> {
        Box::pin(self.run(Kind::Write, move |on, limit| on.change_members_within(change.clone(), limit)))
    }
    fn resize(&self, size: u16) -> Call<'_, ()> {
        Box::pin(self.run(Kind::Write, move |on, limit| on.resize_within(size, limit)))
    }
    fn events(&self) -> Call<'_, Vec<EventInfo>> {
        Box::pin(self.run(Kind::Read, Connection::events_within))
    }
    fn hash(&self, revision: i64) -> Call<'_, StoreHash> {
        Box::pin(self.run(Kind::Read, move |on, limit| on.hash_within(revision, limit)))
    }
    fn alarms(&self) -> Call<'_, Vec<Alarm>> {
        Box::pin(self.run(Kind::Read, Connection::alarms_within))
    }
    fn set_alarm(&self, alarm: Alarm, raised: bool) -> Call<'_, Vec<Alarm>> {
        Box::pin(self.run(Kind::Read, move |on, limit| on.set_alarm_within(alarm, raised, limit)))
    }
    fn defragment(&self) -> Call<'_, ()> {
        Box::pin(self.run(Kind::Write, Connection::defragment_within))
    }
    fn snapshot(&self) -> Call<'_, Snapshot> {
        Box::pin(self.run(Kind::Read, Connection::snapshot_within))
    }
    fn quota_use(&self, surveys: bool) -> Short<'_, Option<QuotaUse>> {
        Box::pin(async move {
            let call = |member: Connection, limit| member.quota_within(surveys, limit);
            let (status, quota, room) = self.run(Kind::Read, call).await?.value;
            Ok(QuotaUse::new(quota, status.db_size_in_use, room))
        })
    }
}
