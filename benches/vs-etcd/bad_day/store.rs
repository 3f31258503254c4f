//! Fills a store before a disturbance.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use rand::seq::SliceRandom as _;
use setstone::proto::etcdserverpb as pb;
use setstone::proto::etcdserverpb::request_op::Request;
use tokio::time::sleep; // Between attempts: no event announces that a busy store accepts writes again.
use tonic::Status;

use super::calls;
use super::client::{Call, Client};
use crate::Failure;
use crate::cluster::Cluster;

/// Prefix of the keys that fill the store.
pub(super) const OBJECTS: &str = "/cluster/objects/";
/// Number of groups over which these keys are spread.
const GROUPS: usize = 200;

/// Maximum number of puts in one transaction of the fill; both stores accept 128.
const FILL_BATCH: usize = 100;
/// Maximum size of its values; both stores accept requests of 1.5 MiB.
const FILL_BYTES: usize = 1 << 20;
const FILL_CALLERS: usize = 4;
/// Maximum number of attempts of one such transaction. It may time out on a busy machine.
const FILL_ATTEMPTS: usize = 5;

/// Content of the store before the disturbance.
#[derive(Clone, Copy)]
pub struct Store {
    pub keys: usize,
    pub value_bytes: usize,
}

impl Store {
    /// Writes the keys, without a lease. Blocks.
    pub fn write_to(self, cluster: &Cluster) -> Result<(), Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(runtime.block_on(async { fill(&Client::new(cluster.addresses()), self, 0).await })?)
    }
}

pub(super) fn key(number: usize) -> String {
    format!("{OBJECTS}group-{:03}/{number:08}", number % GROUPS)
}

pub(super) fn random_value(bytes: usize) -> Bytes {
    let mut value = vec![0; bytes];
    rand::fill(&mut value[..]);
    value.into()
}

/// Writes the keys in random order, so that the order of the keys is not the order on the disk.
pub(super) async fn fill(client: &Client, store: Store, lease: i64) -> Result<(), Status> {
    let mut numbers: Vec<usize> = (0..store.keys).collect();
    numbers.shuffle(&mut rand::rng());
    let put = |number: &usize| {
        let put = calls::put_request(key(*number), random_value(store.value_bytes));
        Request::RequestPut(pb::PutRequest { lease, ..put })
    };
    let puts = (FILL_BYTES / store.value_bytes.max(1)).clamp(1, FILL_BATCH);
    stream::iter(numbers.chunks(puts))
        .map(|batch| Ok(calls::txn(batch.iter().map(put))))
        .try_for_each_concurrent(FILL_CALLERS, |call| async move { write_surely(client, &call).await })
        .await
}

/// Makes a write of the preparation, which does no harm if it is applied twice.
pub(super) async fn write_surely(client: &Client, call: &Call) -> Result<(), Status> {
    for _ in 1..FILL_ATTEMPTS {
        if client.call(call).await.is_ok() {
            return Ok(());
        }
        sleep(Duration::from_secs(1)).await;
    }
    client.call(call).await.map(drop)
}
