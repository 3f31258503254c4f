//! `setstone snapshot status`: verifies a backup, and shows its content.
//!
//! Files of etcd's format are summarized as `etcdutl snapshot status` does. Files of Setstone's are read as a
//! member would: their records must form a valid state.

use std::io::Write;
use std::ops::ControlFlow;

use bytes::Bytes;
use serde_json::{Value, json};
use setstone_backups::place::Fetched;
use setstone_backups::{BackupError, Format, etcd, recognize};
use setstone_mvcc::{History, HistoryError, State};
use setstone_storage::snapshot::{SnapshotError, VERSION, open_backup};

use crate::Global;
use crate::etcdctl::endpoint::decimal_bytes;
use crate::exit::{Exit, Failure};
use crate::printing::progress::Working;
use crate::printing::write_out::answers::Shown;
use crate::printing::write_out::document::{self, kept};
use crate::printing::{output, write_out};

const COLUMNS: [&str; 5] = ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"];

/// What is shown of a backup.
struct Summary {
    hash: String,
    revision: i64,
    keys: u64,
    bytes: u64,
    version: Value,
    cluster: u64,
    term: u64,
    index: u64,
    compacted: i64,
    leases: u64,
    items: u64,
}

impl Summary {
    fn version_text(&self) -> String {
        self.version.as_str().map_or_else(|| self.version.to_string(), ToOwned::to_owned)
    }
}

pub(crate) fn run(saved: &Fetched, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let path = saved.path();
    let fail = |error: BackupError| Failure::backup(path, &error);
    let working = Working::on("verifying the backup");
    let summary = match recognize(saved, path).map_err(fail)? {
        Format::Etcd => of_etcd(etcd::status(saved, path).map_err(fail)?),
        Format::Snapshot => of_snapshot(saved)?,
    };
    working.end();
    print(&summary, global, out)?;
    Ok(Exit::Ok)
}

fn print(summary: &Summary, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
    if global.json {
        let document = json!({
            "hash": summary.hash,
            "revision": summary.revision,
            "total_key": summary.keys,
            "total_size": summary.bytes,
            "version": summary.version,
            "cluster_id": output::id(summary.cluster),
            "raft_term": summary.term,
            "raft_index": summary.index,
            "compacted_revision": summary.compacted,
            "leases": summary.leases,
            "items": summary.items,
        });
        output::print_json(out, &document)?;
        return Ok(());
    }
    if global.etcdctl.is_etcdctl {
        return print_as_etcdutl(summary, global, out);
    }
    let mut table = output::table(&COLUMNS);
    table.add_row([
        summary.hash.clone(),
        summary.revision.to_string(),
        summary.keys.to_string(),
        output::bytes(i64::try_from(summary.bytes).unwrap_or(i64::MAX)),
        summary.version_text(),
    ]);
    output::right_align(&mut table, &[1, 2, 3]);
    output::print_fitted(out, table, output::list_width())?;
    Ok(())
}

fn print_as_etcdutl(summary: &Summary, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
    use document::Value::{Number, Object, Word};
    let [keys, bytes] = [summary.keys, summary.bytes].map(|count| i64::try_from(count).unwrap_or(i64::MAX));
    let cells = [
        summary.hash.clone(),
        summary.revision.to_string(),
        keys.to_string(),
        decimal_bytes(bytes),
        summary.version_text(),
    ];
    if global.format() == write_out::Format::Table {
        return Ok(output::print_etcdctl_table(out, global, output::table(&COLUMNS).add_row(cells))?);
    }
    let document = Object(vec![
        kept("hash", "Hash", Number(i64::from_str_radix(&summary.hash, 16).unwrap_or_default())),
        kept("revision", "Revision", Number(summary.revision)),
        kept("totalKey", "Keys", Number(keys)),
        kept("totalSize", "Size", Number(bytes)),
        kept("version", "Version", Word(summary.version_text())),
    ]);
    Shown { simple: (cells.join(", ") + "\n").into(), document, hex: false }.print(global.format(), out)
}

fn of_etcd(status: etcd::Status) -> Summary {
    Summary {
        hash: format!("{:x}", status.hash),
        revision: status.revision,
        keys: status.keys,
        bytes: status.bytes,
        version: status.version.into(),
        cluster: status.cluster,
        term: status.term,
        index: status.index,
        compacted: status.compacted,
        leases: status.leases,
        items: status.items,
    }
}

fn of_snapshot(saved: &Fetched) -> Result<Summary, Failure> {
    let path = saved.path();
    let fail = |error: SnapshotError| {
        let exit = if matches!(error, SnapshotError::Io { .. }) { Exit::Failed } else { Exit::Disk };
        Failure::new(exit, error.to_string())
    };
    let (mut reader, digest) = open_backup(saved, path).map_err(fail)?;
    while reader.next_pair().map_err(fail)?.is_some() {}
    let verified = reader.into_verified().map_err(fail)?;
    let state = State::load(&Saved(saved)).map_err(|error| {
        Failure::new(
            Exit::Disk,
            format!("{}: the records do not form a valid state: {error}", path.display()),
        )
    })?;
    let header = &verified.header;
    Ok(Summary {
        hash: base16ct::lower::encode_string(&digest[..4]),
        revision: header.revision,
        keys: state.keys() as u64,
        bytes: verified.length,
        version: VERSION.into(),
        cluster: header.cluster.0,
        term: header.last.term,
        index: header.last.index,
        compacted: state.compacted(),
        leases: state.leases().len() as u64,
        items: verified.pairs,
    })
}

/// The records of a snapshot file. Each scan reads the file from the start, so that only the index of the
/// state is in memory.
struct Saved<'a>(&'a Fetched);

impl History for Saved<'_> {
    fn get(&self, _: &[u8]) -> Result<Option<Bytes>, HistoryError> {
        Err(HistoryError("a saved snapshot supports scans only".into()))
    }

    fn floor(&self, _: &[u8]) -> Result<Option<(Bytes, Bytes)>, HistoryError> {
        Err(HistoryError("a saved snapshot supports scans only".into()))
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        let unreadable = |error: SnapshotError| HistoryError(error.to_string());
        let (mut reader, _) = open_backup(self.0, self.0.path()).map_err(unreadable)?;
        while let Some((key, value)) = reader.next_pair().map_err(unreadable)? {
            if &key[..] >= from && &key[..] < to && visit(key, value).is_break() {
                break;
            }
        }
        Ok(())
    }
}
