//! The target `folder`: the names and contents in a folder of backups.
//!
//! An input is a list of objects, with [`SEPARATOR`] between them. An object's first line is its name, and the rest is its
//! content. Some forms spare the fuzzer checksums and repetitions:
//!
//! | Object | Meaning |
//! |---|---|
//! | a name that starts with `/` | a file in the last subfolder of changes that was named |
//! | a piece whose content starts with `+` | these fields, with the magic bytes, the name and the checksum of a piece |
//! | a full backup whose content is `+` | a sound backup of the revision in its name |
//! | `--at TEXT`, `--from-cluster TEXT` | no file, but what the restore asks for |

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use prost::Message as _;

use crate::backups::folder::Calendar;
use crate::backups::folder::names::{Part, PieceName};
use crate::backups::folder::piece::{self, Encoder, Piece};
use crate::backups::folder::retention::{self, Retention};
use crate::backups::folder::{
    At, Catalog, Expected, Folder, Lineage, Saved, Wanted, audit, fetch, reachable,
};
use crate::backups::place::name::Name;
use crate::backups::place::{Places, Spool};
use crate::backups::{BackupError, etcd};
use crate::env::files::{File, Open};
use crate::env::memory_files::MemoryFiles;
use crate::env::tasks::Work;
use crate::env::{Files as _, Tasks};
use crate::mvcc::Revision;
use crate::proto::content::{Change, Head, Item, item};

const SEPARATOR: &[u8] = b"\n====\n";
const FOLDER: &str = "/folder";
/// The time of day: 2026-02-01T00:00:00Z, shortly after the times in the corpus.
const NOW: u64 = 1_769_904_000_000;
/// The rule that removes the most.
const RETENTION: Retention = Retention {
    count: 1,
    age: None,
    every: Duration::from_mins(1),
    calendar: Calendar { days: 1, weeks: 0, months: 1 },
};

/// Runs blocking jobs in place, so that a run needs no thread.
#[derive(Debug)]
struct Inline;

impl Tasks for Inline {
    fn drive(&self, name: &'static str, _: Box<dyn Work>) -> BoxFuture<'static, ()> {
        panic!("reading a folder has started the work {name}")
    }

    fn blocking(&self, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        Box::pin(async { job() })
    }
}

/// What an input describes.
struct Input {
    files: MemoryFiles,
    wanted: Wanted,
    /// The pieces that were given as fields, with those fields.
    pieces: Vec<(PieceName, Vec<u8>)>,
    /// Whether a file may hold another revision than its name says.
    has_raw_backup: bool,
}

/// Lists the folder, decides about it as a leader does, and restores from it.
pub(super) fn objects(bytes: &[u8]) {
    let input = Input::new(bytes);
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_time().build() else {
        panic!("the runtime does not start")
    };
    let Ok(place) = FOLDER.parse() else { panic!("{FOLDER} is no place") };
    let spool = Spool { files: Arc::new(input.files.clone()), directory: "/".into() };
    let folder = Folder { places: Places::new(spool.files.clone(), Arc::new(Inline)), place };
    runtime.block_on(async {
        for (name, fields) in &input.pieces {
            check_piece(&folder, name, fields).await;
        }
        let Ok(mut catalog) = folder.catalog().await else { return };
        // This lists all parts, so the later decisions need no request.
        let listed = folder.decide(&mut catalog, |catalog| reachable(catalog, NOW)).await;
        if listed.is_ok() {
            check_decisions(&catalog, input.wanted);
        }
        if let Ok(saved) = fetch(&folder.places, &folder.place, input.wanted, NOW, &spool).await {
            check_restore(&saved, &input);
        }
    });
}

/// Checks that a piece which is accepted field by field is also sound when prost decodes it whole.
async fn check_piece(folder: &Folder, name: &PieceName, fields: &[u8]) {
    if !folder.read(*name).await.is_ok_and(|read| piece::decode(name, &read).is_ok()) {
        return;
    }
    let whole = Piece::decode(fields);
    let Ok(Piece { changes, compressed, .. }) = whole else { panic!("{name} is accepted: {whole:?}") };
    let is_complete = !compressed.is_empty() || piece::covers(&changes, name.from, name.to);
    assert!(is_complete, "{name} is accepted with {changes:?}");
}

/// Checks that retention removes neither the backup that was just made nor an upload of another cluster.
fn check_decisions(catalog: &Catalog, wanted: Wanted) {
    if let Some(only) = wanted.only {
        // The result does not matter.
        let _ = Lineage::new(catalog).abandonment(only);
    }
    // The last writer only, because each decision reads the whole catalog.
    let Some(own) = catalog.parts.last().map(Part::branch) else { return };
    assert!(audit(catalog, own, Expected::default()).is_ok(), "the audit asks for more than all parts");
    assert!(retention::old_notes(catalog, own).is_ok(), "retention asks for more than all parts");
    let made = catalog.backups.iter().rfind(|name| name.cluster == own.cluster);
    let old = made.and_then(|made| retention::old_backups(catalog, own, made, RETENTION).ok().flatten());
    let retention::OldBackups { expired, long_term } = old.unwrap_or_default();
    let parts = retention::old_parts(catalog, own, &long_term).unwrap_or_default();
    assert!(parts.iter().all(|part| part.chain.cluster == own.cluster), "{own} removes {parts:?}");
    assert!(
        expired.iter().all(|name| Some(name) != made && name.cluster == own.cluster),
        "{own} removes {expired:?}"
    );
}

/// Checks that a restore has the wanted revision, and that its changes are in order up to it.
fn check_restore(saved: &Saved, input: &Input) {
    let Ok((head, revisions)) = read_revisions(saved) else { return };
    if input.has_raw_backup {
        return;
    }
    assert!(revisions.is_sorted(), "{revisions:?}");
    assert!(revisions.last().is_none_or(|last| *last == head.revision), "{revisions:?} in {head:?}");
    if let Some(At::Revision(wanted)) = input.wanted.at {
        assert_eq!(head.revision, wanted);
    }
}

fn read_revisions(saved: &Saved) -> Result<(Head, Vec<i64>), BackupError> {
    let mut content = saved.open()?;
    let mut revisions = Vec::new();
    while let Some(item) = content.next()? {
        if let Some(item::Item::Change(change)) = item.item {
            revisions.push(change.revision);
        }
    }
    Ok((*content.head(), revisions))
}

impl Input {
    fn new(mut bytes: &[u8]) -> Self {
        let files = MemoryFiles::default();
        let mut input = Self { files, wanted: Wanted::default(), pieces: Vec::new(), has_raw_backup: false };
        let mut subfolder = String::new();
        while !bytes.is_empty() {
            let (object, rest) = split_at_first(bytes, SEPARATOR);
            bytes = rest;
            let (name, content) = split_at_first(object, b"\n");
            let name = String::from_utf8_lossy(name);
            if let Some(text) = name.strip_prefix("--at ") {
                input.wanted.at = text.parse().ok();
            } else if let Some(text) = name.strip_prefix("--from-cluster ") {
                input.wanted.only = text.parse().ok();
            } else if name.ends_with(".changes") {
                subfolder = name.into_owned();
            } else if name.starts_with('/') {
                input.add(&format!("{subfolder}{name}"), content);
            } else {
                input.add(&name, content);
            }
        }
        input
    }

    /// Adds a file, unless its name is taken or impossible.
    fn add(&mut self, name: &str, content: &[u8]) {
        let path = format!("{FOLDER}/{name}");
        let path = Path::new(&path);
        let created = self.files.create_dir_all(path.parent().unwrap_or(path));
        let Ok(file) = created.and_then(|()| self.files.open(path, Open::Create)) else { return };
        let piece = name.split_once('/').and_then(|(part, name)| PieceName::parse(Part::parse(part)?, name));
        let written = match (content, piece, Name::parse(name)) {
            ([b'+', fields @ ..], Some(piece), _) => {
                self.pieces.push((piece, fields.to_vec()));
                file.write_at(&sealed(&piece, fields), 0).map_err(BackupError::from)
            }
            (b"+", _, Some(name)) => write_backup(file, &name),
            _ => {
                self.has_raw_backup |= piece.is_none() && !content.is_empty();
                file.write_at(content, 0).map_err(BackupError::from)
            }
        };
        assert!(written.is_ok(), "{name}: {written:?}");
    }
}

/// Returns the bytes before and after the first separator; all bytes and none if there is no separator.
fn split_at_first<'a>(bytes: &'a [u8], separator: &[u8]) -> (&'a [u8], &'a [u8]) {
    let at = bytes.windows(separator.len()).position(|found| found == separator);
    let (before, rest) = bytes.split_at(at.unwrap_or(bytes.len()));
    (before, rest.get(separator.len()..).unwrap_or_default())
}

/// Returns the file of a piece with these fields, which need not be valid.
fn sealed(name: &PieceName, fields: &[u8]) -> Vec<u8> {
    let mut encoder = Encoder::new();
    encoder.add(&Piece { name: name.to_string(), ..Piece::default() });
    let length = encoder.bytes();
    let mut file = encoder.finish().to_vec();
    file.truncate(length);
    file.extend_from_slice(fields);
    file.extend(setstone_types::crc::crc32c(&file).to_le_bytes());
    file
}

/// Writes a backup with one key, which was put at the revision in its name.
fn write_backup(file: Box<dyn File>, name: &Name) -> Result<(), BackupError> {
    let revision = name.revision;
    let origin = etcd::Origin { cluster: name.cluster.0, ..etcd::Origin::default() };
    let mut writer = etcd::Writer::new(file, &Head { revision, ..Head::default() }, origin)?;
    let put =
        Change { revision, create_revision: revision, version: 1, key: "k".into(), ..Change::default() };
    if revision > Revision::EMPTY_STORE {
        writer.add(Item::from(item::Item::Change(put)))?;
    }
    writer.finish().map(drop)
}
