//! Rust client for Setstone and etcd.
//!
//! [`Kv`] has the daily calls of every store, and its page lists them. [`Client`] has every operation with all its
//! options. Three types implement both:
//!
//! | Type | Store | Retries |
//! |---|---|---|
//! | [`Remote`] | a cluster, given by a list of endpoints | at another endpoint, if that is safe |
//! | [`Connection`] | one member, given by one endpoint | none |
//! | [`Embedded`] | the [`Node`](crate::Node) in this process | none; waits while the node starts or restarts |
//!
//! `Remote` and `Connection` speak etcd's v3 gRPC API, so they also work with etcd.
//!
//! [`Keyspace`] makes the keys with a prefix of any of them a store of its own. [`KeptLease`], [`Lock`] and
//! [`Leadership`] work with each store. [`txn`] builds transactions. [`toolkit`] has ranges with a limit, a work
//! queue, and other calls for services.
//!
//! ```no_run
//! use setstone::client::{Kv, Options, Remote};
//!
//! # async fn example() -> Result<(), setstone::Error> {
//! let store = Remote::new("10.0.0.1:2379,10.0.0.2:2379", &Options::default())?;
//! store.put("greeting", "hello").await?;
//! let pair = store.get("greeting").await?;
//! assert_eq!(pair.map(|pair| pair.value), Some("hello".into()));
//! # Ok(())
//! # }
//! ```
//!
//! All but `Embedded` are the items of the package `setstone-client`.
//!
//! # Retries
//!
//! A client repeats a write only if it is certain that the first attempt was not proposed. If the write may
//! have taken effect, the call fails with an error for which [`is_outcome_unknown`](crate::Error::is_outcome_unknown) returns true.
//!
//! # Examples
//!
//! Change a value, whatever other clients write in between:
//!
//! ```
//! # use setstone::{Config, Node};
//! use setstone::client::Kv;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), setstone::Error> {
//! # let node = Node::start(Config::in_memory("example")).await?;
//! # let store = node.client();
//! let count = |old: Option<&[u8]>| {
//!     let old = old.and_then(|old| std::str::from_utf8(old).ok()?.parse::<u64>().ok());
//!     Some((old.unwrap_or(0) + 1).to_string())
//! };
//! store.update("visits", count).await?;
//! assert_eq!(store.update("visits", count).await?, Some("2".into()));
//! # node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! Give a part of a program its own keys:
//!
//! ```
//! use setstone::client::{Keyspace, Kv};
//! use setstone::{Config, Error, Node};
//!
//! async fn enqueue(jobs: &Keyspace, name: &str) -> Result<(), Error> {
//!     jobs.put(name, "waiting").await?;
//!     Ok(())
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Error> {
//! let node = Node::start(Config::in_memory("example")).await?;
//! let store = node.client();
//! enqueue(&store.keyspace("jobs/"), "7").await?;
//! assert!(store.get("jobs/7").await?.is_some());
//! # node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! Store values of Rust types:
//!
//! ```
//! use serde::{Deserialize, Serialize};
//! use setstone::client::Kv;
//! use setstone::{Config, Error, Node};
//!
//! #[derive(Debug, Deserialize, PartialEq, Serialize)]
//! struct Job {
//!     state: String,
//!     attempts: u32,
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Error> {
//! # let node = Node::start(Config::in_memory("example")).await?;
//! # let store = node.client();
//! let jobs = store.typed::<Job>();
//! jobs.put("jobs/7", &Job { state: "waiting".into(), attempts: 0 }).await?;
//! let retry = |job: Option<Job>| job.map(|job| Job { attempts: job.attempts + 1, ..job });
//! let job = jobs.update("jobs/7", retry).await?;
//! assert_eq!(job, Some(Job { state: "waiting".into(), attempts: 1 }));
//! # node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! Change a stored type in three rollouts: read both forms, then write the new one, and then rewrite the old values:
//!
//! ```
//! use serde::{Deserialize, Serialize};
//! use setstone::prelude::*;
//!
//! #[derive(Deserialize, Serialize)]
//! struct OldUser {
//!     email: String,
//! }
//!
//! /// Reads both forms. In step 1, it also has `#[serde(into = "OldUser")]`.
//! #[derive(Deserialize, Serialize)]
//! #[serde(from = "Stored")]
//! struct User {
//!     emails: Vec<String>,
//! }
//!
//! #[derive(Deserialize)]
//! #[serde(untagged)]
//! enum Stored {
//!     New { emails: Vec<String> },
//!     Old(OldUser),
//! }
//!
//! impl From<Stored> for User {
//!     fn from(stored: Stored) -> Self {
//!         match stored {
//!             Stored::New { emails } => Self { emails },
//!             Stored::Old(old) => Self { emails: vec![old.email] },
//!         }
//!     }
//! }
//!
//! /// Step 3. Returns the keys that hold neither form. It is safe to run again.
//! async fn rewrite(store: &Keyspace) -> Result<Vec<Bytes>, Error> {
//!     let users = store.typed::<User>();
//!     let (mut last, mut strange) = (Bytes::new(), Vec::new());
//!     loop {
//!         let page = users.range_prefix("users/").after(&last).limit(100).results().await?;
//!         if page.is_empty() {
//!             return Ok(strange);
//!         }
//!         for (key, user) in page {
//!             match user {
//!                 // `update` keeps the key's TTL, and overwrites no concurrent change.
//!                 Ok(_) => drop(users.update(&key, |user| user).await?),
//!                 Err(_) => strange.push(key.clone()),
//!             }
//!             last = key;
//!         }
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Error> {
//!     let node = Node::builder().in_memory().start().await?;
//!     let store = node.client().keyspace("");
//!     store.typed().put("users/ann", &OldUser { email: "ann@a.test".into() }).await?;
//!     store.put("users/bob", "damaged").await?;
//!     store.typed().put("users/eve", &User { emails: vec![] }).await?;
//!
//!     assert_eq!(rewrite(&store).await?, ["users/bob"]);
//!     assert_eq!(store.get("users/ann").await?.unwrap().text()?, r#"{"emails":["ann@a.test"]}"#);
//!     node.shutdown().await;
//!     Ok(())
//! }
//! ```

pub use setstone_client::client::*;

pub use crate::embedded::Embedded;
