//! The bits that a seed flips in the files of the state engine.
//!
//! The tree of pages is a cache, so any member may lose it. A page may be shared with the snapshot, and then only a peer
//! has its records. So one member gets damaged pages, in plans that leave all other disks alone. Neither damage may
//! cost a member its disk.

use std::io;
use std::path::{Path, PathBuf};

use setstone_types::hash::mix;

use super::fault::{EngineBack, Fault};
use super::later::Basics;
use super::plan::Plan;
use super::shared::{DATA, Simulation};
use super::world::{Dice, Pod};
use crate::env::Files as _;
use crate::env::files::Open;

/// Returns additional restarts, because bits are flipped while a process is down.
pub(super) fn restarts(of: &Basics) -> Vec<(u64, Fault)> {
    let dice = Dice::new(mix(of.seed) ^ 0x6167_6169);
    let one = |_| {
        let pod =
            if dice.chance(50) { victim(of.seed, of.size) } else { dice.below(u64::from(of.size)) as u16 };
        let fault = if dice.chance(50) { Fault::DeletePod { pod } } else { Fault::Kill { pods: vec![pod] } };
        (dice.within(of.begin, of.heal), fault)
    };
    (0..dice.within(2, 6)).map(one).collect()
}

/// Removes everything else that happens to disks from a quarter of the plans, so that their pages can be damaged.
pub(super) fn with_room(mut plan: Plan) -> Plan {
    if plan.seed % 4 != 3 {
        return plan;
    }
    plan.faults.retain(|(_, fault)| fault.tampers_with().is_empty());
    Plan {
        rollback: None,
        lost: Vec::new(),
        resized: None,
        restored: None,
        follows: false,
        spoiled: None,
        ..plan
    }
}

/// Returns the pod whose pages a seed damages, if its plan permits that.
fn victim(seed: u64, size: u16) -> u16 {
    (mix(seed) % u64::from(size)) as u16
}

/// Flips bits around the starts of processes.
pub(super) struct Damage {
    dice: Dice,
    /// The pod whose pages are damaged.
    victim: Option<u16>,
}

impl Damage {
    /// Returns the damage of a plan.
    pub(super) fn of(plan: &Plan) -> Self {
        let dice = Dice::new(mix(plan.seed) ^ 0x666c_6970);
        let needs_all_disks = plan.size < 3
            || plan.follows
            || plan.rollback.is_some()
            || plan.restored.is_some()
            || plan.spoiled.is_some()
            || !plan.lost.is_empty()
            || plan.faults.iter().any(|(_, fault)| !fault.tampers_with().is_empty());
        Self { dice, victim: (!needs_all_disks).then(|| victim(plan.seed, plan.size)) }
    }

    /// Returns whether the plan leaves the disk of another pod sound, from which `ordinal` can repair its state. That pod
    /// needs the entries that `ordinal` has cut off its log (docs/design/repair.md). A pod that is scaled away misses
    /// them. One that lags gets them only from a third pod that is sound.
    pub(super) fn leaves_source_for(&self, shared: &Simulation, ordinal: u16) -> bool {
        let plan = &shared.plan;
        let rules_out = |fault: &Fault, other: u16| {
            matches!(fault, Fault::Engine { pod, back: EngineBack::Damaged } if *pod == other)
                || matches!(fault, Fault::Scale { replicas, .. } if (1..=other).contains(replicas))
                || fault.tampers_with().contains(&other)
        };
        let sound: Vec<u16> = (0..plan.size)
            .filter(|other| *other != ordinal && Some(*other) != self.victim)
            .filter(|other| !plan.faults.iter().any(|(_, fault)| rules_out(fault, *other)))
            .collect();
        let is_majority = sound.len() > usize::from(plan.size / 2);
        is_majority || sound.iter().any(|other| shared.invariants.borrow().has_applied_cut(*other, ordinal))
    }

    /// May flip a bit in a page of the state or of a linked snapshot, before a process starts.
    pub(super) fn before_start(&self, shared: &Simulation, pod: &Pod) {
        if self.victim != Some(pod.ordinal) || !self.is_due(shared, pod) {
            return;
        }
        let snapshots = Path::new(DATA).join("snapshots");
        let mut directories = found(pod, &snapshots, |name| name.ends_with(".linked"));
        directories.push(pages());
        let is_pages = |name: &str| Path::new(name).extension().is_some_and(|suffix| suffix == "pages");
        let files: Vec<_> =
            directories.iter().flat_map(|directory| found(pod, directory, is_pages)).collect();
        self.flip(shared, pod, &files, "bit flip in a page");
    }

    /// May flip a bit in the tree that a process has just written at its start. Returns whether it did; the process
    /// must end then. No change follows that tree, so only its own end shows whether it is complete.
    pub(super) fn after_start(&self, shared: &Simulation, pod: &Pod) -> bool {
        self.is_due(shared, pod) && self.flip(shared, pod, &trees(pod), "bit flip in the tree")
    }

    fn is_due(&self, shared: &Simulation, pod: &Pod) -> bool {
        shared.now.millis() < shared.plan.heal
            && shared.invariants.borrow().has_applied(pod.ordinal)
            && self.dice.chance(50)
    }

    /// Flips a bit in one of the files. Returns false if there is none, or the disk does not work.
    fn flip(&self, shared: &Simulation, pod: &Pod, files: &[PathBuf], what: &'static str) -> bool {
        let Some(path) = self.dice.pick(files) else { return false };
        let flipped = || -> io::Result<u64> {
            let offset = self.dice.below(pod.files.open(path, Open::Read)?.length()?);
            pod.files.corrupt(path, offset).map(|()| offset)
        };
        let Ok(offset) = flipped() else { return false };
        shared.count(what);
        shared.trace.add(&format!("FAULT {what}: pod {}, {} at {offset}", pod.ordinal, path.display()));
        true
    }
}

/// Flips a bit in the middle of a pod's tree of pages.
pub(super) fn flip_in_tree(pod: &Pod) -> io::Result<()> {
    let path = trees(pod).pop().ok_or(io::ErrorKind::NotFound)?;
    let length = pod.files.open(&path, Open::Read)?.length()?;
    pod.files.corrupt(&path, length / 2)
}

fn trees(pod: &Pod) -> Vec<PathBuf> {
    found(pod, &pages(), |name| name.starts_with("tree-"))
}

fn pages() -> PathBuf {
    Path::new(DATA).join("state/pages")
}

/// Returns the paths of the `wanted` names in a directory, which may not exist yet.
fn found(pod: &Pod, directory: &Path, wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let names = pod.files.list(directory).unwrap_or_default();
    names.iter().filter(|name| wanted(name)).map(|name| directory.join(name)).collect()
}
