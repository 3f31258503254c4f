//! Transactions and pages of the Rust client, over the network and within the process.

use futures::StreamExt as _;
use harness::waiting::soon;
use setstone::client::txn::{self, created, delete, exists, get, missing, put, value, version, when};
use setstone::client::{Client, Consistency, Kv, Options, Outcome, Page, Range, Remote, prefix_end};
use setstone::testing::TestCluster;
use setstone::{Config, Node};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_do_what_they_say() {
    let node = Node::start(Config::in_memory("txn")).await.unwrap();
    let store = node.client();
    let create = || when(missing("k")).then(put("k", "1")).otherwise(get("k"));
    assert!(create().run(&store).await.unwrap().value.succeeded);
    let again = create().run(&store).await.unwrap().value;
    let [Outcome::Range(found)] = &again.outcomes[..] else { panic!("{again:?}") };
    assert!(!again.succeeded && found.kvs[0].value == "1");
    let nested = when(value("k").is_not("2"))
        .and(exists("k"))
        .then(when(version("k").above(5)).otherwise(put("k", "2")))
        .then(txn::always().then(put("n", "x")).then(get("n")));
    let done = nested.run(&store).await.unwrap().value;
    let [Outcome::Txn(inner), Outcome::Txn(other)] = &done.outcomes[..] else { panic!("{done:?}") };
    assert!(done.succeeded && !inner.succeeded && other.outcomes.len() == 2);
    assert_eq!(Kv::get(&store, "k").await.unwrap().unwrap().value, "2");
    let created_at = Kv::get(&store, "k").await.unwrap().unwrap().create_revision;
    let all = when(created("k").of_prefix().is(created_at)).then(delete("k"));
    assert!(all.run(&store).await.unwrap().value.succeeded);
    assert!(Kv::get(&store, "k").await.unwrap().is_none());
    node.shutdown().await;
}

fn range(prefix: &str) -> Range {
    Range { key: prefix.to_owned().into(), range_end: prefix_end(prefix.as_bytes()), ..Range::default() }
}

async fn all_pages(store: &impl Client, range: Range) -> Vec<Page> {
    let mut pages = store.pages(range);
    let mut all = Vec::new();
    while let Some(page) = soon(pages.next()).await {
        all.push(page.unwrap());
    }
    all
}

/// Checks with any kind of client that pages add up to the whole range.
async fn read_pages(store: &impl Client, writes: &impl Client) {
    for hundred in 0..20 {
        let write = (0..100)
            .fold(txn::always(), |write, number| write.then(put(format!("p/{hundred:02}{number:02}"), "v")));
        write.run(writes).await.unwrap();
    }
    Kv::put(writes, "q", "no part of it").await.unwrap();
    let whole = |range: Range| async { Client::get(store, range, Consistency::Linearizable).await.unwrap() };
    for asked in [
        range("p/"),
        Range { limit: 1, ..range("p/") },
        Range { limit: 777, ..range("p/") },
        Range { keys_only: true, ..range("p/") },
        Range { key: "p/0001".into(), ..Range::default() },
        Range { key: "\0".into(), range_end: "\0".into(), ..Range::default() },
        range("nothing/"),
    ] {
        let pages = all_pages(store, asked.clone()).await;
        let answer = whole(asked.clone()).await;
        assert!(pages.iter().all(|page| page.revision == answer.header.revision && !page.kvs.is_empty()));
        let kvs: Vec<_> = pages.into_iter().flat_map(|page| page.kvs).collect();
        assert_eq!(kvs, answer.value.kvs, "{asked:?}");
    }
    // All pages must show one revision, while the store changes.
    let revision = whole(range("p/")).await.header.revision;
    let mut pages = store.pages(range("p/"));
    let first = soon(pages.next()).await.unwrap().unwrap();
    assert_eq!(first.revision, revision);
    Kv::put(writes, "p/1999", "new").await.unwrap();
    Kv::put(writes, "p/new", "new").await.unwrap();
    let rest: Vec<_> =
        soon(pages.pairs().collect::<Vec<_>>()).await.into_iter().map(Result::unwrap).collect();
    assert_eq!(first.kvs.len() + rest.len(), 2_000);
    assert!(rest.iter().all(|kv| kv.value == "v"));
    // The pages must show the store at that revision.
    let then: usize =
        all_pages(store, Range { revision, ..range("p/") }).await.iter().map(|page| page.kvs.len()).sum();
    assert_eq!(then, 2_000);
    let future = Range { revision: revision + 1_000, ..range("p/") };
    assert!(soon(store.pages(future).next()).await.unwrap().is_err());
    assert!(soon(store.pages(Range { count_only: true, ..range("p/") }).next()).await.unwrap().is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_are_the_same_in_this_process_and_over_the_network() {
    let node = Node::start(Config::in_memory("pages")).await.unwrap();
    read_pages(&node.client(), &node.client()).await;
    node.shutdown().await;
    let mut cluster = TestCluster::start(3).await.unwrap();
    read_pages(&cluster.client(), &cluster.client()).await;
    // If a member stops between two pages, the client continues with another member after the last page.
    let big = bytes::Bytes::from(vec![b'b'; 256 << 10]);
    for number in 0..60 {
        Kv::put(&cluster.client(), format!("big/{number:02}"), &big).await.unwrap();
    }
    let addresses: Vec<_> =
        [1, 2].iter().map(|index| cluster.node(*index).unwrap().addresses().client.to_string()).collect();
    let client = Remote::new(&addresses.join(","), &Options::default()).unwrap();
    let mut pages = client.pages(range("big/"));
    let mut found = soon(pages.next()).await.unwrap().unwrap().kvs;
    cluster.stop(1).await;
    cluster.start_again(1).await.unwrap();
    cluster.stop(2).await;
    while let Some(page) = soon(pages.next()).await {
        found.extend(page.unwrap().kvs);
    }
    let keys: Vec<_> = found.iter().map(|kv| kv.key.clone()).collect();
    assert_eq!(keys, (0..60).map(|number| format!("big/{number:02}")).collect::<Vec<_>>());
    cluster.shutdown().await;
}
