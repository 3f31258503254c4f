//! Whatever was saved can be restored and can seed a cluster, with the same settings.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use proptest::prelude::*;
use setstone::client::content::{Change, Head, Item, Repeat, item};
use setstone::client::{Access, Client, Embedded, KeyValue, Kv, Permission, Put, Refusal, Txn, TxnOp};
use setstone::{Error, ErrorKind, Node};
use setstone_backups as backups;
use setstone_env::real_files::RealFiles;
use setstone_env::tasks::Threads;

use crate::start_all;
use crate::support::ClientPort as _;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;
const NO_SPACE: ErrorKind = ErrorKind::Refused(Refusal::NoSpace);

/// The settings of a cluster, and what is written to it.
#[derive(Clone, Copy, Debug)]
struct Case {
    members: usize,
    on_disk: bool,
    compacts: bool,
    quota: usize,
    request_bytes: usize,
    key_bytes: usize,
    value_bytes: usize,
    /// Share of the quota that is written, unless the store is full before.
    percent: usize,
    /// Number of different keys. Further writes make history.
    keys: usize,
    /// Whether most keys are deleted at the end, which takes a full store above its quota.
    deletes: bool,
}

const PLAIN: Case = Case {
    members: 1,
    on_disk: false,
    compacts: false,
    quota: MIB,
    request_bytes: MIB,
    key_bytes: 8,
    value_bytes: 2_100,
    percent: 200,
    keys: usize::MAX,
    deletes: false,
};

impl Case {
    async fn start(&self, root: &Path, seed: Option<&Path>) -> Vec<Node> {
        let peers: Vec<_> = (0..self.members).map(|_| harness::ports::free_address()).collect();
        let member = |at: usize| {
            let mut builder = Node::builder()
                .peers(u16::try_from(at).unwrap(), &peers)
                .set("listen-client", "127.0.0.1:0")
                .set("quota-backend-bytes", self.quota.to_string())
                .set("max-request-bytes", self.request_bytes.to_string())
                .set("compact-near-quota", self.compacts.to_string());
            if let Some(seed) = seed {
                builder = builder.set("seed", seed.to_str().unwrap()).set("seed-revision", "keep");
            }
            if self.on_disk { builder.data_dir(root.join(at.to_string())) } else { builder.in_memory() }
        };
        start_all((0..self.members).map(member)).await
    }

    /// Writes through one member after the other, several transactions at a time.
    async fn fill(&self, nodes: &[Node]) {
        let pair_bytes = self.key_bytes + self.value_bytes;
        let batch =
            (self.request_bytes.min(self.quota / 16) / (pair_bytes + 256)).clamp(1, self.keys.min(128));
        let put = |number: usize| {
            let key = format!("{:0width$}", number % self.keys, width = self.key_bytes).into();
            let value = vec![number.to_le_bytes()[0]; self.value_bytes].into();
            TxnOp::Put(Put { key, value, ..Put::default() })
        };
        let txn = |first: usize| Txn { success: (first..first + batch).map(put).collect(), ..Txn::default() };
        let firsts: Vec<_> =
            (0..(self.quota * self.percent / 100).div_ceil(pair_bytes)).step_by(batch).collect();
        for (firsts, node) in firsts.chunks(4).zip(nodes.iter().cycle()) {
            let store = node.client();
            // The member then knows all earlier writes.
            Kv::get(&store, "none").await.unwrap();
            let written = futures::future::join_all(firsts.iter().map(|first| store.txn(txn(*first)))).await;
            let refusals: Vec<_> = written.into_iter().filter_map(Result::err).collect();
            assert!(refusals.iter().all(|error| error.kind() == NO_SPACE), "{refusals:?}");
            if !refusals.is_empty() {
                break;
            }
        }
    }

    async fn check(&self) {
        let root = tempfile::tempdir().unwrap();
        let nodes = self.start(&root.path().join("first"), None).await;
        self.fill(&nodes).await;
        let store = nodes[0].client();
        let keys = store.get_prefix("").await.unwrap();
        assert!(!keys.is_empty(), "nothing fits");
        if self.deletes {
            let (key, range_end) = (keys[keys.len() / 8].key.clone(), "9".into());
            let delete = setstone::client::DeleteRange { key, range_end, ..Default::default() };
            Client::delete(&store, delete).await.unwrap();
        }
        self.check_saved(root.path(), nodes).await;
    }

    /// Saves a cluster, seeds another one, and restores the first through the library and through its port.
    async fn check_saved(&self, root: &Path, nodes: Vec<Node>) {
        let (file, store) = (root.join("backup.db"), nodes.last().unwrap().client());
        let revision = store.backup(file.to_str().unwrap()).await.unwrap();
        let saved = Content::of(&store).await;
        assert!(fits(&file, self.quota), "the store has taken more than its quota");

        let seeded = self.start(&root.join("seeded"), Some(&file)).await;
        for node in seeded.iter().map(Node::client) {
            assert!(Content::of(&node).await == saved, "the seed differs");
            if !self.compacts {
                let hashes = (node.hash(revision).await.unwrap(), store.hash(revision).await.unwrap());
                assert_eq!(hashes.0.value, hashes.1.value, "the history differs");
            }
        }
        for is_remote in [false, true] {
            store.delete_prefix("0").await.unwrap();
            let restored = if is_remote {
                restore(&nodes[0], &file).await
            } else {
                store.restore(file.to_str().unwrap()).await.map(drop)
            };
            assert_eq!(restored, Ok(()), "remote: {is_remote}");
            for node in nodes.iter().map(Node::client) {
                assert!(Content::of(&node).await.without_revisions() == saved.clone().without_revisions());
            }
        }
        futures::future::join_all(nodes.iter().chain(&seeded).map(Node::shutdown)).await;
    }
}

/// Returns whether the keys and values of all puts in a backup are below the quota.
fn fits(file: &Path, quota: usize) -> bool {
    let mut content = backups::open(&RealFiles, file).unwrap();
    let bytes = std::iter::from_fn(|| content.next().unwrap()).map(|item| match item.item {
        Some(item::Item::Change(put)) if !put.deleted => put.key.len() + put.value.len(),
        _ => 0,
    });
    bytes.sum::<usize>() < quota
}

/// Restores as `setstone snapshot restore` does.
async fn restore(node: &Node, file: &Path) -> Result<(), Error> {
    let open = || backups::open(&RealFiles, file).unwrap();
    let survey = backups::survey(&mut *open()).unwrap();
    let (head, items) = (survey.head, backups::stream(Box::new(survey.select(open())), Arc::new(Threads)));
    let items = items.map_err(|error| Error::Invalid(error.to_string()));
    node.remote().connections()[0].restore(head, None, items).await.map(drop)
}

/// What a client can read.
#[derive(Clone, PartialEq)]
struct Content {
    pairs: Vec<KeyValue>,
    leases: Vec<i64>,
    roles: Vec<(String, Vec<Permission>)>,
}

impl Content {
    async fn of(store: &Embedded) -> Self {
        let pairs = store.get_prefix("").await.unwrap();
        let (mut leases, mut roles) = (store.leases().await.unwrap().value, Vec::new());
        leases.sort_unstable();
        for name in store.role_list().await.unwrap().value {
            roles.push((name.clone(), store.role_get(&name).await.unwrap().value));
        }
        Self { pairs, leases, roles }
    }

    fn without_revisions(self) -> Self {
        let pairs = self.pairs.into_iter().map(|pair| KeyValue { mod_revision: 0, version: 0, ..pair });
        Self { pairs: pairs.collect(), ..self }
    }
}

fn cases() -> impl Strategy<Value = Case> {
    let values = prop_oneof![0..40_usize, 40..KIB, KIB..9 * KIB, 9 * KIB..600 * KIB];
    let fill =
        (prop_oneof![30..100_usize, Just(200)], prop_oneof![1..50_usize, Just(usize::MAX)], any::<bool>());
    let settings = (prop_oneof![3 => Just(1), 1 => Just(3)], any::<bool>(), 0..2 * MIB);
    (6..300_usize, values, 20..200_usize, fill, settings).prop_map(
        |(key_bytes, value_bytes, pairs, (percent, keys, deletes), (members, compacts, spare))| {
            let pair_bytes = key_bytes + value_bytes;
            let quota = (pairs * pair_bytes).clamp(64 * KIB, 3 * MIB);
            // The files of an empty store would take most of a smaller quota.
            let on_disk = quota > 2 * MIB;
            let request_bytes = pair_bytes + spare;
            Case {
                members,
                on_disk,
                compacts,
                quota,
                request_bytes,
                key_bytes,
                value_bytes,
                percent,
                keys,
                deletes,
            }
        },
    )
}

proptest! {
    // `PROPTEST_CASES` sets another number.
    #![proptest_config(ProptestConfig {
        cases: if std::env::var_os("PROPTEST_CASES").is_some() { ProptestConfig::default().cases } else { 4 },
        max_shrink_iters: 0,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn any_store_is_restored_and_seeds_a_cluster(case in cases()) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(case.check());
    }
}

#[tokio::test]
async fn three_members_with_values_of_half_a_page_at_their_quota() {
    Case { members: 3, on_disk: true, quota: 4 * MIB, ..PLAIN }.check().await;
}

#[tokio::test]
async fn empty_values_at_the_quota() {
    Case { quota: 128 * KIB, key_bytes: 6, value_bytes: 0, ..PLAIN }.check().await;
}

#[tokio::test]
async fn deletions_above_the_quota() {
    Case { quota: 256 * KIB, key_bytes: 500, value_bytes: 0, deletes: true, ..PLAIN }.check().await;
}

#[tokio::test]
async fn the_largest_value_that_the_setting_permits() {
    let request_bytes = 5 * MIB;
    Case { quota: 6 * MIB, request_bytes, value_bytes: request_bytes - 8, ..PLAIN }.check().await;
}

#[tokio::test]
async fn more_leases_than_a_piece_holds_and_more_permissions_than_the_quota() {
    let (case, root) = (Case { quota: 256 * KIB, compacts: true, ..PLAIN }, tempfile::tempdir().unwrap());
    let nodes = case.start(root.path(), None).await;
    let store = &nodes[0].client();
    let ids = (1..=2_100).flat_map(|id| [id, -id]);
    let granted = futures::stream::iter(ids).map(|id| store.grant(id, 3_600)).buffer_unordered(256);
    granted.try_for_each(async |_| Ok(())).await.unwrap();
    store.put_with_lease("0", "leased", -7).await.unwrap();
    for (role, (count, width)) in [(200, 4)].into_iter().chain([(3, 10_000); 12]).enumerate() {
        let name = format!("role{role}");
        store.role_add(&name).await.unwrap();
        let permission = |number| Permission {
            access: Access::Read,
            key: format!("{number:0width$}").into(),
            range_end: Bytes::new(),
        };
        try_join_all((0..count).map(|number| store.role_grant_permission(&name, permission(number))))
            .await
            .unwrap();
    }
    case.check_saved(root.path(), nodes).await;
}

#[tokio::test]
async fn a_followed_store_with_a_large_file_and_revisions_above_the_largest_request() {
    let (case, root) = (Case { quota: 12 * MIB, ..PLAIN }, tempfile::tempdir().unwrap());
    let nodes = case.start(root.path(), None).await;
    let client = nodes[0].remote();
    // The file of an etcd keeps its size after a compaction.
    let head = Head { revision: 1, bytes: 1 << 40, ..Head::default() };
    client.connections()[0].restore(head, Some(7), futures::stream::empty()).await.unwrap();
    let put = |sub: i64, bytes| Change {
        revision: 2,
        sub,
        create_revision: 2,
        version: 1,
        key: format!("0{sub}").into(),
        value: harness::noise(bytes).into(),
        ..Change::default()
    };
    let items = [put(0, 1), put(1, 5 * MIB)].map(|put| Item::from(item::Item::Change(put))).into();
    client.repeat(Repeat { source: 7, items, ..Repeat::default() }).await.unwrap();
    client.open_for_writes(2).await.unwrap();
    case.check_saved(root.path(), nodes).await;
}
