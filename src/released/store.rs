//! The released trait `Store`: over the core's stores, and below the core's API for a program's own store.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};

use super::commands::{Reply, Request, live_reply, released_reply};
use crate::client::{Embedded, Executor, Link, Local};
use crate::core::budget::Share;
use crate::core::error::Error;
use crate::core::identity::MemberIds;
use crate::core::mvcc::State;
use crate::core::mvcc::alarm::Alarm;
use crate::core::mvcc::auth::Principal;
use crate::core::mvcc::command::{self as live, Lifetime, Range, RangeResult, Txn, TxnResult};
use crate::core::mvcc::restore::RestoreMode;
use crate::core::mvcc::role::RoleChange;
use crate::core::proto::content::Head;
use crate::core::proto::standby::{FeedRequest, RoleState};
use crate::core::raft::access::AccessState;
use crate::core::raft::backup::Backup;
use crate::core::raft::partial::{Lists, Partial, Written, whole};
use crate::core::raft::store::{self, Store as Core};
pub use crate::core::raft::store::{
    DiskUse, EventInfo, Items, LeaseQuestion, MemberInfo, Origin, Position, StoreHash,
};
use crate::core::raft::{Consensus, Gate};
use crate::core::watch::Hub;

type Listed<'a, T> = BoxFuture<'a, Result<(T, Option<Lists>), Error>>;
type Call<'a, T> = BoxFuture<'a, Result<T, Error>>;

pub type SharedStore = Arc<dyn Store>;

pub trait Store: Send + Sync + 'static {
    fn propose(&self, request: Request) -> BoxFuture<'_, Result<(Reply, u64), Error>>;
    fn submit<'a>(&'a self, request: Request, share: &'a Share) -> Listed<'a, (Reply, u64)> {
        let _ = share;
        Box::pin(async move { Ok((self.propose(request).await?, None)) })
    }
    fn list(&self, range: Range) -> Listed<'_, RangeResult> {
        Box::pin(async move { Ok((self.range(range).await?.0, None)) })
    }
    fn list_txn<'a>(&'a self, txn: Txn, share: &'a Share) -> Listed<'a, TxnResult> {
        let _ = share;
        let writes = || Error::Invalid("the transaction is not read-only".into());
        Box::pin(async move { Ok((self.read_txn(txn).await?.ok_or_else(writes)?.0, None)) })
    }
    fn busy(&self) -> Option<BoxFuture<'_, ()>> {
        None
    }
    fn sick_disk(&self) -> Option<String> {
        None
    }
    fn grant(&self, by: Principal, id: i64, ttl: i64) -> BoxFuture<'_, Result<(Reply, u64), Error>>;
    fn lifetime(&self, question: LeaseQuestion) -> BoxFuture<'_, Result<Lifetime, Error>>;
    fn leases(&self) -> Vec<i64>;
    fn lease_keys(&self, id: i64) -> Vec<Bytes>;
    fn barrier(&self) -> BoxFuture<'_, Result<(), Error>>;
    fn range(&self, range: Range) -> BoxFuture<'_, Result<(RangeResult, i64), Error>>;
    fn range_part(&self, range: Range, bytes: usize) -> BoxFuture<'_, Result<(RangeResult, i64), Error>>;
    fn read_txn(&self, txn: Txn) -> BoxFuture<'_, Result<Option<(TxnResult, i64)>, Error>>;
    fn hash(&self, revision: i64) -> BoxFuture<'_, Result<StoreHash, Error>>;
    fn hash_all(&self) -> BoxFuture<'_, Result<(u32, i64), Error>>;
    fn alarms(&self) -> Vec<Alarm>;
    fn defragment(&self) -> BoxFuture<'_, Result<(), Error>>;
    fn backup(&self) -> BoxFuture<'_, Result<Backup, Error>>;
    fn restore<'a>(
        &'a self,
        by: Principal,
        mode: RestoreMode,
        head: Head,
        items: Items<'a>,
    ) -> BoxFuture<'a, Result<(Reply, u64), Error>> {
        let _ = (by, mode, head, items);
        let why = Error::NotServing("this store cannot restore a backup".into());
        Box::pin(std::future::ready(Err(why)))
    }
    fn open_for_writes(&self, by: Principal, revision: i64) -> BoxFuture<'_, Result<(Reply, u64), Error>> {
        let _ = (by, revision);
        let why = Error::NotServing("this store cannot follow another one".into());
        Box::pin(std::future::ready(Err(why)))
    }
    fn opened(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
    fn is_caught_up(&self) -> bool {
        true
    }
    fn access(&self) -> Option<&AccessState> {
        None
    }
    fn look(&self, look: &mut dyn FnMut(&State)) {
        let _ = look;
    }
    fn applied(&self, index: u64) -> BoxFuture<'_, ()> {
        let _ = index;
        Box::pin(std::future::pending())
    }
    fn position(&self) -> Position;
    fn origin(&self) -> Origin {
        Origin::from(&self.position())
    }
    fn is_held_back(&self) -> bool {
        false
    }
    fn members(&self) -> Vec<MemberInfo>;
    fn events(&self) -> Vec<EventInfo>;
    fn disk_use(&self) -> DiskUse;
}

/// Writes the methods that both traits have, as calls of `$to` on the store that `$inner` returns. `$reply` converts a reply.
macro_rules! forward {
    ($to:ident, $inner:expr, $reply:ty, $convert:expr) => {
        forward! { @same $to, $inner;
            busy() -> Option<BoxFuture<'_, ()>>;
            sick_disk() -> Option<String>;
            lifetime(question: LeaseQuestion) -> Call<'_, Lifetime>;
            leases() -> Vec<i64>;
            lease_keys(id: i64) -> Vec<Bytes>;
            barrier() -> Call<'_, ()>;
            hash(revision: i64) -> Call<'_, StoreHash>;
            hash_all() -> Call<'_, (u32, i64)>;
            alarms() -> Vec<Alarm>;
            defragment() -> Call<'_, ()>;
            backup() -> Call<'_, Backup>;
            opened() -> BoxFuture<'_, ()>;
            is_caught_up() -> bool;
            access() -> Option<&AccessState>;
            look(look: &mut dyn FnMut(&State)) -> ();
            applied(index: u64) -> BoxFuture<'_, ()>;
            position() -> Position;
            origin() -> Origin;
            is_held_back() -> bool;
            members() -> Vec<MemberInfo>;
            events() -> Vec<EventInfo>;
            disk_use() -> DiskUse;
        }

        fn restore<'a>(&'a self, by: Principal, mode: RestoreMode, head: Head, items: Items<'a>) -> Call<'a, ($reply, u64)> {
            $to::restore($inner(self), by, mode, head, items).map($convert).boxed()
        }

        fn open_for_writes(&self, by: Principal, revision: i64) -> Call<'_, ($reply, u64)> {
            $to::open_for_writes($inner(self), by, revision).map($convert).boxed()
        }
    };
    (@same $to:ident, $inner:expr; $($name:ident($($argument:ident: $of:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $of),*) -> $result { $to::$name($inner(self), $($argument),*) })*
    };
}

fn as_released(result: Result<(live::Reply, u64), Error>) -> Result<(Reply, u64), Error> {
    result.map(|(reply, term)| (released_reply(reply), term))
}

fn as_live(result: Result<(Reply, u64), Error>) -> Result<(live::Reply, u64), Error> {
    result.and_then(|(reply, term)| Ok((live_reply(reply)?, term)))
}

pub(super) fn with_revision(result: RangeResult) -> (RangeResult, i64) {
    let revision = result.revision;
    (result, revision)
}

fn listed<T>(partial: Partial<T>) -> (T, Option<Lists>) {
    (partial.result, partial.lists)
}

macro_rules! over_the_core {
    ($($store:ty),*) => {$(
        impl Store for $store {
            forward!(Core, std::convert::identity, Reply, as_released);

            fn grant(&self, by: Principal, id: i64, ttl: i64) -> Call<'_, (Reply, u64)> {
                Core::grant(self, by, id, ttl, None).map(as_released).boxed()
            }

            fn propose(&self, request: Request) -> Call<'_, (Reply, u64)> {
                self.write(request.into(), None).and_then(Written::whole).map(as_released).boxed()
            }

            fn submit<'a>(&'a self, request: Request, share: &'a Share) -> Listed<'a, (Reply, u64)> {
                let released = |Written { reply, term, lists }| ((released_reply(reply), term), lists);
                self.write(request.into(), Some(share)).map_ok(released).boxed()
            }

            fn list(&self, range: Range) -> Listed<'_, RangeResult> {
                Core::range(self, range).map_ok(listed).boxed()
            }

            fn list_txn<'a>(&'a self, txn: Txn, share: &'a Share) -> Listed<'a, TxnResult> {
                Core::read_txn(self, txn, Some(share)).map_ok(listed).boxed()
            }

            fn range(&self, range: Range) -> Call<'_, (RangeResult, i64)> {
                whole(move || Core::range(self, range.clone())).map_ok(with_revision).boxed()
            }

            fn range_part(&self, range: Range, bytes: usize) -> Call<'_, (RangeResult, i64)> {
                Core::range_part(self, range, bytes).map_ok(with_revision).boxed()
            }

            fn read_txn(&self, txn: Txn) -> Call<'_, Option<(TxnResult, i64)>> {
                Box::pin(async move {
                    if !txn.is_read_only() {
                        return Ok(None);
                    }
                    let result = whole(|| Core::read_txn(self, txn.clone(), None)).await?;
                    let revision = result.revision;
                    Ok(Some((result, revision)))
                })
            }
        }
    )*};
}

over_the_core!(Consensus, Gate);

/// A program's own store.
struct Foreign(SharedStore);

impl Foreign {
    fn store(&self) -> &dyn Store {
        &*self.0
    }
}

/// Returns a program's own store as one of the core.
pub(super) fn adapt(store: SharedStore) -> store::SharedStore {
    Arc::new(Foreign(store))
}

impl Core for Foreign {
    forward!(Store, Self::store, live::Reply, as_live);

    fn role(&self) -> Call<'_, Option<RoleState>> {
        Box::pin(async { Ok(None) })
    }

    fn is_demoted(&self) -> bool {
        false
    }

    fn change_role(&self, _: Principal, _: u64, _: RoleChange) -> Call<'_, ()> {
        Box::pin(async { Err(Error::Invalid("the store has no role".into())) })
    }

    fn feed(&self, _: Principal, _: FeedRequest) -> Call<'_, store::Feed> {
        Box::pin(async { Err(Error::Invalid("the store has no feed".into())) })
    }

    fn member_ids(&self) -> MemberIds {
        MemberIds::default()
    }

    fn grant<'a>(
        &'a self,
        by: Principal,
        id: i64,
        ttl: i64,
        _: Option<&'a Share>,
    ) -> Call<'a, (live::Reply, u64)> {
        self.0.grant(by, id, ttl).map(as_live).boxed()
    }

    fn write<'a>(&'a self, request: live::Request, share: Option<&'a Share>) -> Call<'a, Written> {
        Box::pin(async move {
            let unknown = |_| Error::Invalid("the store does not know this command".into());
            let request = request.try_into().map_err(unknown)?;
            let ((reply, term), lists) = match share {
                Some(share) => self.0.submit(request, share).await?,
                None => (self.0.propose(request).await?, None),
            };
            Ok(Written { reply: live_reply(reply)?, term, lists })
        })
    }

    fn range(&self, range: Range) -> Call<'_, Partial<RangeResult>> {
        if range.range_end.is_empty() {
            let whole =
                |(result, revision)| Partial { result: RangeResult { revision, ..result }, lists: None };
            return self.0.range(range).map_ok(whole).boxed();
        }
        self.0.list(range).map_ok(|(result, lists)| Partial { result, lists }).boxed()
    }

    fn range_part(&self, range: Range, bytes: usize) -> Call<'_, RangeResult> {
        self.0
            .range_part(range, bytes)
            .map_ok(|(result, revision)| RangeResult { revision, ..result })
            .boxed()
    }

    fn read_txn<'a>(&'a self, txn: Txn, share: Option<&'a Share>) -> Call<'a, Partial<TxnResult>> {
        Box::pin(async move {
            let writes = || Error::Invalid("the transaction is not read-only".into());
            let (result, lists) = match share {
                Some(share) => self.0.list_txn(txn, share).await?,
                None => (self.0.read_txn(txn).await?.ok_or_else(writes)?.0, None),
            };
            Ok(Partial { result, lists })
        })
    }
}

impl Embedded {
    /// Creates a client of `store`. `hub` receives the store's changes.
    pub fn new(store: SharedStore, hub: Hub) -> Self {
        let link = Link::new(Local::new(adapt(store), hub), false);
        Self::linked(
            tokio::sync::watch::channel(link).1,
            Executor::default(),
            crate::client::SingleTasks::default(),
        )
    }
}
