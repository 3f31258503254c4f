//! A program for 6e9ef0e (0.3.0) that has added what the release lacks, under the obvious names. It imports our modules
//! and its own by globs, so a new item or method with one of these names would be ambiguous, or hide the program's.

#![allow(dead_code, unused_imports)]

use own::*;
use setstone::client::txn::*;
use setstone::client::*;
use setstone::*;

mod own {
    pub struct Queue;
    pub struct Job;
    pub struct Scan;
    pub struct Runner;
    pub struct KeyRange;
    pub struct Text;
    pub struct Ranges;
    pub struct ViewExt;

    pub trait KvExt {
        fn range(&self) {}
        fn range_prefix(&self) {}
        fn queue(&self) {}
        fn changed(&self) {}
        fn text(&self) {}
        fn transact_owned(&self) {}
        fn try_transact_owned(&self) {}
        fn as_instance(&self) {}
        fn singleton_runner(&self) {}
        fn select(&self) {}
        fn revision(&self) {}
    }

    impl<T> KvExt for T {}
}

fn types(_: (Queue, Job, Scan, Runner, KeyRange, Text, Ranges, ViewExt)) {}

fn stores(embedded: Embedded, keyspace: Keyspace, typed: Typed<'_, Remote, u8>) {
    let [(), (), ()] = [embedded.range(), keyspace.range(), typed.range()];
    let [(), (), ()] = [keyspace.range_prefix(), keyspace.queue(), typed.queue()];
    let [(), ()] = [keyspace.transact_owned(), keyspace.try_transact_owned()];
    let [(), ()] = [keyspace.as_instance(), keyspace.singleton_runner()];
}

fn values(tx: Tx<'_>, view: View<u8>, pair: KeyValue) {
    let [(), (), (), (), ()] = [tx.range(), tx.select(), tx.revision(), view.changed(), pair.text()];
}

/// A transaction may change what it borrows, so its closure need not be `Clone`.
async fn counts_its_runs(store: &Keyspace, runs: &mut u32) -> Result<(), Error> {
    let counted = store.transact(|_| {
        *runs += 1;
        async { Ok(()) }
    });
    counted.await
}
