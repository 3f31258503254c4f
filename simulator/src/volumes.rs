//! Damages and replaces the volumes of pods while their machines are down.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use setstone_fakes::simulated_files::SimulatedFiles;

use super::fault::{EngineBack, Part, Volume};
use super::shared::{DATA, Simulation};
use super::world::{Dice, Pod};
use crate::env::Files as _;
use crate::env::files::Open;
use crate::identity::{ClusterId, DiskIdentity, IdentityFile};
use crate::storage::{log, snapshot};

/// File of the simulated engine of small state.
const ENGINE: &str = "/data/state/sled/journal";
/// Directory of the history.
const PAGES: &str = "/data/state/pages";

/// Changes the state in which a closed engine comes back. Only a sound peer can repair a page that the snapshot
/// shares, so such pages are spared unless the pod `has_source`.
pub(super) fn change_engine(pod: &Pod, back: EngineBack, has_source: bool, dice: &Dice) {
    let snapshots = snapshot::list(&pod.files, &Path::new(DATA).join("snapshots")).unwrap_or_default();
    let spares_pages = !has_source && snapshots.iter().any(snapshot::SnapshotFile::shares_files);
    // This fails only if the engine does not exist yet.
    let _ = try_change_engine(&pod.files, back, spares_pages, dice);
}

fn try_change_engine(
    files: &SimulatedFiles,
    back: EngineBack,
    spares_pages: bool,
    dice: &Dice,
) -> io::Result<()> {
    let path = Path::new(ENGINE);
    let file = files.open(path, Open::Write)?;
    let length = file.length()?;
    match back {
        EngineBack::Empty => file.set_length(0)?,
        EngineBack::Earlier => file.set_length(dice.below(length))?,
        EngineBack::Damaged => {
            let place = dice.below(length);
            // Half of the flips are in the history.
            match largest_of_history(files)?.filter(|_| place.is_multiple_of(2) && !spares_pages) {
                Some((history, length)) => files.corrupt(&history, place % length)?,
                None => files.corrupt(path, place)?,
            }
        }
    }
    file.sync_data()
}

/// Returns the largest file of the history that is not empty, and its length.
fn largest_of_history(files: &SimulatedFiles) -> io::Result<Option<(PathBuf, u64)>> {
    let mut found = Vec::new();
    for name in files.list(Path::new(PAGES))? {
        let path = Path::new(PAGES).join(&name);
        if path.extension().is_some_and(|suffix| suffix == "pages") {
            found.push((files.open(&path, Open::Read)?.length()?, path));
        }
    }
    let largest = found.into_iter().max().filter(|(length, _)| *length > 0);
    Ok(largest.map(|(length, path)| (path, length)))
}

/// Flips a bit where a member must notice it.
pub(super) fn flip_bit(pod: &Pod, part: Part, dice: &Dice) {
    if let Some((path, length)) = flippable(&pod.files, part, dice) {
        // The file was found just before, so this cannot fail.
        let _ = pod.files.corrupt(&path, dice.below(length));
    }
}

/// Returns a file, and the length in which a flipped bit must be noticed. The last write of a log is left
/// out, because it may be torn.
fn flippable(files: &SimulatedFiles, part: Part, dice: &Dice) -> Option<(PathBuf, u64)> {
    let root = Path::new(DATA);
    match part {
        Part::Log => {
            let scan = log::scan(files, &root.join("log")).ok()?;
            let newest = scan.segments.last()?.sequence;
            let segment = dice.pick(&scan.segments)?;
            let certain = if segment.sequence == newest { segment.last_write } else { segment.used };
            Some((segment.path.clone(), certain))
        }
        Part::Snapshot => {
            let newest = snapshot::list(files, &root.join("snapshots")).ok()?.into_iter().next()?;
            let length = files.open(&newest.path, Open::Read).ok()?.length().ok()?;
            Some((newest.path, length))
        }
    }
}

/// Returns the identity on a volume, if it has a sound one.
pub(super) fn identity(files: &SimulatedFiles) -> Option<DiskIdentity> {
    IdentityFile::new(Arc::new(files.clone()), Path::new(DATA)).load().ok()?
}

/// Returns whether a volume holds no identity.
pub(super) fn is_blank(pod: &Pod) -> bool {
    let file = IdentityFile::new(Arc::new(pod.files.clone()), Path::new(DATA));
    matches!(file.load(), Ok(None))
}

/// Replaces the volume of a pod.
pub(super) fn replace(shared: &Simulation, ordinal: u16, volume: Volume, dice: &Dice) {
    let Some(pod) = shared.pods.get(usize::from(ordinal)) else { return };
    match volume {
        Volume::Nothing => pod.files.replace(&SimulatedFiles::new(dice.next())),
        Volume::OtherCluster => {
            if let Some(found) = identity(&pod.files) {
                let cluster = ClusterId(found.cluster.0 ^ dice.next().max(1));
                shared.other_clusters.borrow_mut().insert(cluster);
                let other = DiskIdentity { cluster, ..found };
                let file = IdentityFile::new(Arc::new(pod.files.clone()), Path::new(DATA));
                // A machine without power has a disk with free space.
                let _ = file.store(&other);
            }
        }
        Volume::Of(other) => {
            let Some(other) = shared.pods.get(usize::from(other)) else { return };
            let mine = pod.files.copy();
            pod.files.replace(&other.files);
            other.files.replace(&mine);
            note(shared, other);
        }
    }
    note(shared, pod);
}

/// Notes that a volume is about to be damaged or replaced. If its pod has joined anew since the last such fault, that
/// one is healed, and demands no further id.
pub(super) fn note_tampering(shared: &Simulation, ordinal: u16) {
    if let Some(pod) = shared.pods.get(usize::from(ordinal))
        && shared.must_wait.borrow().contains(&ordinal)
        && identity(&pod.files).is_some_and(|found| shared.invariants.borrow().is_successor(found.node_id))
    {
        note(shared, pod);
    }
    shared.invariants.borrow_mut().tamper(ordinal);
}

/// Notes whether a pod must not serve with its present volume.
fn note(shared: &Simulation, pod: &Pod) {
    let member = shared.invariants.borrow().has_applied(pod.ordinal);
    let mut must_wait = shared.must_wait.borrow_mut();
    match identity(&pod.files) {
        Some(found) => {
            let others =
                found.ordinal != pod.ordinal || shared.other_clusters.borrow().contains(&found.cluster);
            if others {
                must_wait.insert(pod.ordinal);
            } else {
                must_wait.remove(&pod.ordinal);
            }
        }
        // Before the first bootstrap, any empty volume is right.
        None if member => {
            must_wait.insert(pod.ordinal);
        }
        None => {}
    }
}

/// Fills the volume of a pod until it has `bytes` with the reserve file, or only that.
pub(super) fn leave_free(pod: &Pod, bytes: u64) {
    let reserve = pod.files.about(&Path::new(DATA).join(crate::storage::reserve::RESERVE_FILE));
    pod.files.set_free(bytes.saturating_sub(reserve.map_or(0, |about| about.bytes)));
}
