//! A program for the package `setstone-client` of 14cec6d (the second 0.2.0). It names every option.

use std::time::Duration;

use setstone_client::client::{Client, Dial, KeptLease, Kv, Lock, Options, Put, Refusal, Remote};
use setstone_client::{Error, ErrorKind};

const TTL: Duration = Duration::from_mins(1);

async fn count_under_lock(store: &Remote) -> Result<i64, Error> {
    let lock = Lock::acquire(store.clone(), "counter-lock", TTL).await?;
    let count = store.increment("counter", 1).await?;
    lock.unlock().await?;
    Ok(count)
}

#[tokio::test]
async fn it_is_a_client() {
    let node = setstone::Node::start(setstone::Config::in_memory("old")).await.unwrap();
    node.ready(tokio::time::Instant::now() + TTL).await.unwrap();
    let options =
        Options { timeout: TTL, connect_timeout: TTL, dial: Dial::System, credentials: None, tls: None };
    let store = Remote::new(&node.addresses().client.to_string(), &options).unwrap();

    assert_eq!(count_under_lock(&store).await.unwrap(), 1);
    assert_eq!(count_under_lock(&store).await.unwrap(), 2);
    let doubled = store.transact(|tx| async move {
        let count: i64 = tx.get_json("counter").await?.unwrap_or(0);
        tx.put_json("counter", &(2 * count))
    });
    doubled.await.unwrap();
    assert_eq!(Kv::get(&store, "counter").await.unwrap().unwrap().value, "4");

    let lease = KeptLease::grant(store.clone(), TTL).await.unwrap();
    let put = Put { key: "k".into(), lease: lease.id(), ..Put::default() };
    lease.revoke().await.unwrap();
    assert_eq!(
        Client::put(&store, put).await.unwrap_err().kind(),
        ErrorKind::Refused(Refusal::LeaseNotFound)
    );
    node.shutdown().await;
}
