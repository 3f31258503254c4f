//! The backup that some clusters start from (`--seed`). Its changes count as the writes of a client before all
//! others, so every check of the history also covers them.

use std::path::Path;

use bytes::Bytes;
use setstone_fakes::simulated_files::SimulatedFiles;
use setstone_types::hash::mix;

use super::history::{Action, Answer, Operation, Outcome, State};
use super::shared::Simulation;
use super::world::Dice;
use crate::backups::BackupError;
use crate::backups::etcd::{Origin, Writer};
use crate::env::Files as _;
use crate::env::files::Open;
use crate::mvcc::KeyValue;
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Change, Head, Item};
use crate::sha256::Sha256;

/// File with the backup, on the disk of every pod.
pub(super) const FILE: &str = "/seed/backup.db";
/// Maximum number of changes in it. They come in several pieces.
const CHANGES: u64 = 30;

/// Puts the backup on the disks, and its changes into the history.
pub(super) fn prepare(shared: &Simulation) {
    let dice = Dice::new(mix(shared.plan.seed) ^ 0x6261_636b);
    let (mut state, mut changes) = (State::new(), Vec::new());
    for revision in 2..2 + dice.within(1, CHANGES) as i64 {
        let key = Bytes::from(format!("k{}", dice.below(shared.plan.keys)));
        let previous = state.remove(&key);
        let (change, action) = if previous.is_some() && dice.chance(20) {
            let change = Change { revision, deleted: true, key: key.clone(), ..Change::default() };
            (change, Action::Delete(key))
        } else {
            let kv = KeyValue {
                key: key.clone(),
                value: format!("seed.{revision}").into(),
                create_revision: previous.as_ref().map_or(revision, |old| old.create_revision),
                mod_revision: revision,
                version: previous.as_ref().map_or(1, |old| old.version + 1),
                lease: 0,
            };
            state.insert(key.clone(), kv.clone());
            (change_of(&kv), Action::Put(key, kv.value))
        };
        changes.push(change);
        shared.operations.borrow_mut().push(Operation {
            caller: "the backup".into(),
            action,
            invoked: 0,
            returned: Some(0),
            outcome: Outcome::Done { revision, answer: Answer::Previous(previous) },
        });
    }
    shared.book.borrow_mut().starts_at(revision(&changes));
    match file(&changes, super::prefix_limit::limit_item(&shared.plan, "k")) {
        Ok(bytes) => shared.pods.iter().for_each(|pod| {
            if let Err(error) = write(&pod.files, &bytes) {
                shared.complain(format!("the backup cannot be written: {error}"));
            }
        }),
        Err(error) => shared.complain(format!("there is no backup: {error}")),
    }
}

fn change_of(kv: &KeyValue) -> Change {
    Change {
        revision: kv.mod_revision,
        create_revision: kv.create_revision,
        version: kv.version,
        key: kv.key.clone(),
        value: kv.value.clone(),
        ..Change::default()
    }
}

/// Returns the revision of a store with these changes.
fn revision(changes: &[Change]) -> i64 {
    changes.last().map_or(1, |change| change.revision)
}

/// Returns these changes and the limit as a file of etcd's.
fn file(changes: &[Change], limit: Option<Item>) -> Result<Vec<u8>, BackupError> {
    let head = Head { revision: revision(changes), auth_revision: 1, ..Head::default() };
    let file = SimulatedFiles::new(1).open(Path::new("/new"), Open::Create)?;
    let mut writer = Writer::new(file, &head, Origin::default())?;
    limit.map_or(Ok(()), |limit| writer.add(limit))?;
    for change in changes {
        writer.add(Item::from(Kind::Change(change.clone())))?;
    }
    let (file, length) = writer.finish()?;
    let mut bytes = vec![0; length as usize];
    file.read_at(&mut bytes, 0)?;
    let digest = Sha256::digest(&bytes);
    bytes.extend_from_slice(&digest);
    Ok(bytes)
}

/// Writes the file so that no crash removes it.
fn write(files: &SimulatedFiles, bytes: &[u8]) -> std::io::Result<()> {
    let path = Path::new(FILE);
    let directory = path.parent().unwrap_or(path);
    files.create_dir_all(directory)?;
    let file = files.open(path, Open::Create)?;
    file.write_at(bytes, 0)?;
    file.sync_data()?;
    files.sync_dir(directory)?;
    files.sync_dir(Path::new("/"))
}
