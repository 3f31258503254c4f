//! Environment of a simulated pod: one implementation for each trait of `env`, all driven by the seed.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use setstone::internal::env::kubernetes::{Kubernetes, PodList, SetError, StatefulSet, Volumes};
use setstone::internal::env::owner::Traces;
use setstone::simulation::Bug;
use setstone::simulation::run;
use setstone_fakes::simulated_files::SimulatedFiles;
use setstone_types::hash::mix;

use super::ground::Ground;
use super::links::Links;
use super::network::{SimulatedNetwork, Zone};
use crate::env::files::{File, Files, Lock, Open, Space};
use crate::env::{Clock, Env};
pub use setstone_world::{BEGIN_UNIX_MILLIS, Dice, STEP_MICROS, SimulatedTasks};

/// Simulated time since the simulation began. Only the driver changes it.
#[derive(Clone, Debug, Default)]
pub struct Now(Arc<AtomicU64>);

impl Now {
    /// Returns the milliseconds since the simulation began.
    pub fn millis(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Sets the milliseconds since the simulation began.
    pub fn set(&self, millis: u64) {
        self.0.store(millis, Ordering::Relaxed);
    }
}

/// Wall clock with an adjustable error.
#[derive(Debug)]
struct PodClock(Now, Arc<AtomicI64>);

impl Clock for PodClock {
    fn unix_millis(&self) -> u64 {
        let error = self.1.load(Ordering::Relaxed) * 1_000;
        (BEGIN_UNIX_MILLIS + self.0.millis()).saturating_add_signed(error)
    }
}

/// Disk that counts its syncs, and whose planted bugs make it lie about durability.
#[derive(Debug)]
struct Disk(SimulatedFiles, Dice, Arc<AtomicU64>);

#[derive(Debug)]
struct DiskFile {
    file: Box<dyn File>,
    dice: Dice,
    syncs: Arc<AtomicU64>,
    is_snapshot: bool,
}

impl File for DiskFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(bytes, offset)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.syncs.fetch_add(1, Ordering::Relaxed);
        let lies = run::planted(Bug::AcknowledgeBeforeSync) && self.dice.below(8) != 0
            || self.is_snapshot && run::planted(Bug::UnsyncedSnapshot);
        if lies { Ok(()) } else { self.file.sync_data() }
    }
    fn allocate(&self, length: u64) -> io::Result<()> {
        self.file.allocate(length)
    }
    fn set_length(&self, length: u64) -> io::Result<()> {
        self.file.set_length(length)
    }
    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
}

impl Files for Disk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let is_in = |directory| path.parent().is_some_and(|parent| parent.ends_with(directory));
        // A starting log opens its newest segment this way, exactly once.
        if how == Open::Write && is_in("log") && run::planted(Bug::LeaveFileOpen) {
            std::mem::forget(self.0.open(path, Open::Read));
        }
        let file = self.0.open(path, how)?;
        let is_snapshot = path.ancestors().any(|directory| directory.ends_with("snapshots"));
        Ok(Box::new(DiskFile { file, dice: self.1.clone(), syncs: self.2.clone(), is_snapshot }))
    }
    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        self.0.list(directory)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.0.exists(path)
    }
    fn create_dir_all(&self, directory: &Path) -> io::Result<()> {
        self.0.create_dir_all(directory)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }
    fn hard_link(&self, file: &Path, link: &Path) -> io::Result<()> {
        self.0.hard_link(file, link)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.remove_file(path)
    }
    fn remove_dir_all(&self, directory: &Path) -> io::Result<()> {
        self.0.remove_dir_all(directory)
    }
    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        if run::planted(Bug::NoDirectorySync) {
            return Ok(());
        }
        self.2.fetch_add(1, Ordering::Relaxed);
        self.0.sync_dir(directory)
    }
    fn space(&self, path: &Path) -> io::Result<Space> {
        let space = self.0.space(path)?;
        Ok(if run::planted(Bug::FillUnnoticed) { Space { free: space.total, ..space } } else { space })
    }
    fn wait_for_space(&self) {
        self.0.wait_for_space();
    }
    fn machine_start(&self) -> Option<String> {
        self.0.machine_start()
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.0.lock(path)
    }
}

/// Everything that outlives the processes of a pod.
#[derive(Clone, Debug)]
pub struct Pod {
    /// Ordinal of the pod.
    pub ordinal: u16,
    /// Volume of the pod.
    pub files: SimulatedFiles,
    /// Blocking work of the pod, with the speed of its disk.
    pub tasks: SimulatedTasks,
    /// Network connections of the pod.
    pub network: SimulatedNetwork,
    /// Error of the wall clock, in seconds.
    pub clock_error: Arc<AtomicI64>,
    dice: Dice,
}

/// `StatefulSet` as members read it. Some requests get no answer.
pub struct SimulatedOwner {
    /// Size and generation.
    spec: Mutex<(u16, i64)>,
    /// Highest ordinal with a volume claim. Claims outlive their pods.
    highest_claim: Mutex<Option<u16>>,
    is_away: AtomicBool,
    dice: Dice,
}

impl SimulatedOwner {
    /// Returns a newly created set.
    pub fn new(size: u16, seed: u64) -> Self {
        Self {
            spec: Mutex::new((size, 1)),
            highest_claim: Mutex::new(None),
            is_away: AtomicBool::new(false),
            dice: Dice::new(mix(seed) ^ 0x6f77_6e65),
        }
    }

    /// Changes the size.
    pub fn scale(&self, size: u16) {
        let mut spec = self.spec.lock();
        *spec = (size, spec.1 + 1);
    }

    /// Notes that a pod has a volume claim.
    pub(super) fn claim(&self, ordinal: u16) {
        let mut highest = self.highest_claim.lock();
        *highest = Some(ordinal).max(*highest);
    }

    /// Makes the API server unavailable, or available again.
    pub fn set_away(&self, is_away: bool) {
        self.is_away.store(is_away, Ordering::Relaxed);
    }

    /// Returns the traces of earlier pods at the present size.
    pub(crate) fn present_traces(&self) -> Traces {
        Traces { other_volumes: *self.highest_claim.lock() >= Some(self.spec.lock().0), never_ready: false }
    }
}

impl Kubernetes for SimulatedOwner {
    fn stateful_set(&self) -> BoxFuture<'_, Result<StatefulSet, SetError>> {
        let (size, generation) = *self.spec.lock();
        let read = if self.dice.chance(10) || self.is_away.load(Ordering::Relaxed) {
            Err(SetError::Failed("the API server does not answer".into()))
        } else {
            Ok(StatefulSet { size, generation, ..StatefulSet::default() })
        };
        Box::pin(std::future::ready(read))
    }

    fn pods(&self) -> BoxFuture<'_, Result<PodList, String>> {
        Box::pin(std::future::ready(Err("the pods cannot be listed here".into())))
    }

    fn volumes(&self, _: &StatefulSet) -> BoxFuture<'_, Result<Volumes, String>> {
        // No time has passed since the set was read.
        Box::pin(std::future::ready(Ok(Volumes::unnamed(self.present_traces()))))
    }
}

impl Pod {
    /// Returns a pod with an empty volume.
    pub fn new(ordinal: u16, seed: u64) -> Self {
        let dice = Dice::new(mix(seed) ^ u64::from(ordinal));
        let files = SimulatedFiles::new(dice.next());
        Self {
            ordinal,
            tasks: SimulatedTasks::new(files.clone(), dice.clone()),
            files,
            network: SimulatedNetwork::new(dice.clone()),
            clock_error: Arc::default(),
            dice,
        }
    }

    /// Returns this pod with the disk and the link that it has on `ground`.
    pub(super) fn on(self, ground: &Ground, links: &Arc<Links>) -> Self {
        if ground.is_fast() {
            return self;
        }
        let tasks = SimulatedTasks { flush: ground.site(self.ordinal).flush, ..self.tasks };
        Self { tasks, network: self.network.over(links, self.ordinal), ..self }
    }

    /// Returns the environment for a process in this pod.
    pub fn env(&self, now: &Now, zone: &Zone) -> Env {
        Env {
            clock: Arc::new(PodClock(now.clone(), self.clock_error.clone())),
            random: Arc::new(Dice::new(self.dice.next())),
            files: Arc::new(Disk(self.files.clone(), self.dice.clone(), self.tasks.syncs.clone())),
            network: Arc::new(self.network.clone()),
            names: Arc::new(zone.clone()),
            tasks: Arc::new(self.tasks.clone()),
        }
    }
}
