//! `make-mirror`: copies keys to another cluster, and then every change of them.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use setstone::Error;
use setstone::client::{
    Client, Consistency, DeleteRange, EventKind, Options, Put, Range, Remote, Txn, TxnOp, Watch, WatchEvent,
    Watched, prefix_end,
};
use setstone::internal::embedded::cluster_calls::watch_now;
use setstone_types::limits::{REQUEST_BYTES, TXN_OPERATIONS};

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::credentials;
use crate::inputs::tls::TlsOptions;
use crate::printing::outage::Contact;

/// Interval at which the number of copied changes is printed, as in etcdctl.
const REPORT: Duration = Duration::from_secs(30);

/// Copy keys to another cluster, and then every change of them, until interrupted
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone make-mirror --prefix /services/ 10.1.0.1:2379
  setstone make-mirror --prefix a/ --dest-prefix b/ --dest-user root:secret https://other:2379

Every 30 seconds, the command prints the number of changes that it has copied. Keys that exist only at the
destination stay there.

The command waits for the end of an outage of either cluster. It exits with 4 if a write gets no response,
because that write could still be applied after newer ones.")]
pub(crate) struct Arguments {
    /// Client addresses of the other cluster, separated by commas
    destination: String,
    /// Copy only keys with this prefix
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: String,
    /// Prefix at the destination in place of --prefix
    #[arg(long, value_name = "PREFIX")]
    dest_prefix: Option<String>,
    /// Remove the prefix at the destination
    #[arg(long, conflicts_with = "dest_prefix")]
    no_dest_prefix: bool,
    /// Copy only changes from this revision on
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    rev: i64,
    /// Maximum number of operations in one transaction
    #[arg(long, value_name = "N", default_value_t = TXN_OPERATIONS, value_parser = operations)]
    max_txn_ops: usize,
    /// User of the destination: NAME, or NAME:PASSWORD
    #[arg(long, value_name = "USER")]
    dest_user: Option<String>,
    /// Password of --dest-user
    #[arg(long, value_name = "PASSWORD")]
    dest_password: Option<String>,
    /// CAs of the destination, in PEM
    #[arg(long, value_name = "FILE")]
    dest_cacert: Option<PathBuf>,
    /// Client certificate for the destination, in PEM
    #[arg(long, value_name = "FILE")]
    dest_cert: Option<PathBuf>,
    /// Private key of --dest-cert, in PEM
    #[arg(long, value_name = "FILE")]
    dest_key: Option<PathBuf>,
    /// Accepted without effect: the scheme and the certificates decide whether TLS is used
    #[arg(long = "dest-insecure-transport", hide = true)]
    _dest_insecure_transport: bool,
}

fn operations(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|count| *count > 0).ok_or_else(|| "not a number from 1 on".into())
}

impl Arguments {
    fn destination(&self, global: &Global) -> Result<Remote, Failure> {
        let tls = TlsOptions {
            cacert: self.dest_cacert.clone(),
            cert: self.dest_cert.clone(),
            key: self.dest_key.clone(),
            insecure_skip_tls_verify: false,
        };
        let options = Options {
            timeout: global.timeout,
            credentials: credentials::credentials(self.dest_user.as_deref(), self.dest_password.as_deref())?,
            tls: tls.connector()?,
            ..Options::default()
        };
        Ok(Remote::new(&super::with_hosts(&self.destination), &options)?)
    }

    /// Returns the name of a key at the destination.
    fn renamed(&self, key: &Bytes) -> Bytes {
        let prefix = match &self.dest_prefix {
            _ if self.no_dest_prefix => "",
            Some(prefix) => prefix,
            None => return key.clone(),
        };
        let rest = key.get(self.prefix.len()..).unwrap_or_default();
        [prefix.as_bytes(), rest].concat().into()
    }
}

/// Runs the command.
pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let source = global.client()?;
    let mut mirror = Mirror { arguments, to: arguments.destination(global)?, copied: 0 };
    // Writes wait for the destination without a limit, so a wrong address must fail here. A refusal is an answer.
    if let Some(error) = mirror.to.status().await.err().filter(Error::is_retryable) {
        return Err(error.into());
    }
    let prefix = arguments.prefix.as_bytes();
    let key = if prefix.is_empty() { Bytes::from_static(b"\0") } else { Bytes::copy_from_slice(prefix) };
    let range_end = prefix_end(prefix);
    let (mut start_revision, mut contact) = (arguments.rev, Contact::Never);
    if start_revision == 0 {
        let range = Range { key: key.clone(), range_end: range_end.clone(), ..Range::default() };
        start_revision = mirror.copy(&source, range).await? + 1;
        contact = Contact::Up;
    }
    let mut watch = Watch { key, range_end, start_revision, ..Watch::default() };
    let mut watcher = watch_now(&source, watch.clone());
    let mut reports = tokio::time::interval_at(tokio::time::Instant::now() + REPORT, REPORT);
    loop {
        let item = tokio::select! {
            item = watcher.next() => item,
            _ = reports.tick() => {
                writeln!(out, "{}", mirror.copied)?;
                out.flush()?;
                continue;
            }
        };
        match item {
            Some(Ok(Watched::Events(events))) => {
                mirror.follow(&events).await?;
                watch.start_revision =
                    events.last().map_or(watch.start_revision, |last| last.kv.mod_revision + 1);
            }
            Some(Ok(Watched::Compacted(revision))) => {
                let text = format!("revisions up to {revision} were compacted; start again without --rev");
                return Err(Failure::new(Exit::Failed, text));
            }
            Some(Ok(Watched::Began(_) | Watched::Progress(_))) => contact = Contact::Up,
            Some(Err(error)) => {
                contact.pause(error).await?;
                watcher = watch_now(&source, watch.clone());
            }
            None => return Err(Failure::new(Exit::Failed, "the watch ended; start the command again")),
        }
    }
}

struct Mirror<'a> {
    arguments: &'a Arguments,
    to: Remote,
    /// Number of changes written so far.
    copied: u64,
}

impl Mirror<'_> {
    /// Copies all keys of a range. Returns their revision.
    async fn copy(&mut self, source: &Remote, range: Range) -> Result<i64, Failure> {
        let newest = Range { count_only: true, ..range.clone() };
        let revision = source.get(newest, Consistency::Linearizable).await?.header.revision;
        let (mut rest, mut contact) = (Range { revision, ..range }, Contact::Up);
        let mut pages = source.pages(rest.clone());
        while let Some(page) = pages.next().await {
            let kvs = match page {
                Ok(page) => page.kvs,
                Err(error) => {
                    contact.pause(error).await?;
                    pages = source.pages(rest.clone());
                    continue;
                }
            };
            contact = Contact::Up;
            if let Some(last) = kvs.last() {
                rest.key = [&last.key[..], b"\0"].concat().into();
            }
            let put = |kv: setstone::client::KeyValue| self.put(&kv.key, kv.value);
            let puts: Vec<TxnOp> = kvs.into_iter().map(put).collect();
            self.write(puts).await?;
        }
        Ok(revision)
    }

    /// Repeats changes. Those of one revision are one transaction, unless it is too large.
    async fn follow(&mut self, events: &[WatchEvent]) -> Result<(), Failure> {
        for revision in events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision) {
            let operation = |event: &WatchEvent| match event.kind {
                EventKind::Put => self.put(&event.kv.key, event.kv.value.clone()),
                EventKind::Delete => {
                    let key = self.arguments.renamed(&event.kv.key);
                    TxnOp::DeleteRange(DeleteRange { key, ..DeleteRange::default() })
                }
            };
            let operations: Vec<TxnOp> = revision.iter().map(operation).collect();
            self.write(operations).await?;
        }
        Ok(())
    }

    fn put(&self, key: &Bytes, value: Bytes) -> TxnOp {
        TxnOp::Put(Put { key: self.arguments.renamed(key), value, ..Put::default() })
    }

    async fn write(&mut self, operations: Vec<TxnOp>) -> Result<(), Failure> {
        for success in batches(operations, self.arguments.max_txn_ops) {
            let count = success.len() as u64;
            let (txn, mut contact) = (Txn { success, ..Txn::default() }, Contact::Up);
            while let Err(error) = self.to.txn(txn.clone()).await {
                contact.pause(error).await?;
            }
            self.copied += count;
        }
        Ok(())
    }
}

/// Splits operations into transactions that a cluster accepts.
fn batches(operations: Vec<TxnOp>, most: usize) -> Vec<Vec<TxnOp>> {
    let size = |operation: &TxnOp| match operation {
        TxnOp::Put(put) => put.key.len() + put.value.len(),
        _ => 0,
    };
    let mut batches: Vec<Vec<TxnOp>> = Vec::new();
    let mut bytes = 0;
    for operation in operations {
        let more = size(&operation);
        match batches.last_mut() {
            // The rest of a request is room for the keys of deletions and for the encoding.
            Some(batch) if batch.len() < most && bytes + more <= REQUEST_BYTES / 2 => {
                bytes += more;
                batch.push(operation);
            }
            _ => {
                bytes = more;
                batches.push(vec![operation]);
            }
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_are_neither_too_long_nor_too_large() {
        let put = |size: usize| TxnOp::Put(Put { value: vec![0; size].into(), ..Put::default() });
        let sizes = |operations, most| batches(operations, most).iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(sizes((0..5).map(|_| put(1)).collect(), 2), [2, 2, 1]);
        assert_eq!(sizes(vec![put(REQUEST_BYTES), put(1), put(1), put(REQUEST_BYTES / 2)], 9), [1, 2, 1]);
        assert!(batches(Vec::new(), 2).is_empty());
    }
}
