//! The scenarios: their initial worlds and their budgets of faults.

use std::sync::Mutex;

use setstone_types::identity::{NodeId, Ordinal};

use super::heal;
use super::model::{FOREIGN, Model};
use super::rules::{Mistake, Rules};
use super::state::{Budget, File, Log, Members, PODS, Said, Volume, World};

/// Returns a world in which the set wants `size` pods, no pod exists, and all volumes are blank.
fn nothing(size: u16) -> World {
    World { size, api: true, first_generation: true, ..World::default() }
}

fn model(mistake: Mistake) -> Model {
    Model {
        rules: Rules(mistake),
        begin: Vec::new(),
        expected: 3,
        max_voters: setstone_types::limits::MAX_VOTERS,
        zones: "",
        parallel: true,
        late: Vec::new(),
        lossy: false,
        sizes: Vec::new(),
        struck: Vec::new(),
        reordered: false,
        copies: false,
        healing: Mutex::default(),
    }
}

/// Returns a cluster of this size that serves and has acknowledged something. The model's own steps create
/// it.
fn founded(size: u16, expected: u16) -> World {
    let model = Model { expected, ..model(Mistake::None) };
    let mut world = nothing(size);
    while !heal::is_well(&model, &world) {
        world = heal::step(&model, &world).expect("a cluster is founded").1;
    }
    world
}

/// Returns the world without its pods. The volumes stay as they were.
fn asleep(world: World) -> World {
    World { pods: Default::default(), ..world }
}

fn with(world: World, left: Budget) -> Vec<World> {
    vec![World { left, ..world }]
}

/// Returns a member's volume of another cluster.
pub fn foreign(at: usize) -> Volume {
    let id = |ordinal| NodeId::new(ordinal, NodeId::FIRST_INCARNATION);
    let configs = vec![(0..PODS as Ordinal).map(id).collect()];
    let mut log = Log::default();
    log.push(0, Said::Members(Members { configs, ..Members::default() }));
    log.push(1, Said::Blank(id(0)));
    Volume {
        nth: 9,
        file: File::Member,
        cluster: FOREIGN,
        node: id(at as Ordinal),
        ordinal: at as Ordinal,
        boot: 1,
        vote: (1, id(0)),
        log,
        ..Volume::default()
    }
}

/// A first bootstrap. Any step may be the last of a process; letters arrive late or never.
pub fn bootstrap(parallel: bool, mistake: Mistake) -> Model {
    let left = Budget { crashes: 1, attempts: 2, ..Budget::default() };
    Model { begin: with(nothing(3), left), parallel, ..model(mistake) }
}

/// A first bootstrap in which one pod uses the last answers that it got, however old they are.
pub fn bootstrap_late(late: usize) -> Model {
    let left = Budget { crashes: 1, attempts: 1, ..Budget::default() };
    Model { begin: with(nothing(3), left), late: vec![late], ..model(Mistake::None) }
}

/// Letters of an attempt arrive after those of the next.
pub fn bootstrap_reordered() -> Model {
    Model { reordered: true, ..bootstrap(true, Mistake::None) }
}

/// Up to two volumes are lost, one after the other or both at once.
pub fn replace(parallel: bool, mistake: Mistake) -> Model {
    let left = Budget { losses: 2, ..Budget::default() };
    Model { begin: with(founded(3, 3), left), parallel, struck: vec![0, 2], ..model(mistake) }
}

/// A volume is lost. Any step of the join that follows may be the last of a process.
pub fn join(mistake: Mistake) -> Model {
    let left = Budget { losses: 1, crashes: 2, ..Budget::default() };
    Model { begin: with(founded(3, 3), left), struck: vec![2], ..model(mistake) }
}

/// Two of three pods vote, and the third is in another zone. Any step of the exchange may be the last of a process.
pub fn exchange() -> Model {
    let left = Budget { crashes: 1, ..Budget::default() };
    Model { begin: with(founded(3, 3), left), max_voters: 2, zones: "aab", ..model(Mistake::None) }
}

/// A volume is restored from an older snapshot.
pub fn rolled_back(mistake: Mistake) -> Model {
    let left = Budget { snapshots: 1, rollbacks: 1, writes: 1, marks: 1, crashes: 1, ..Budget::default() };
    Model { begin: with(founded(3, 3), left), struck: vec![2], ..model(mistake) }
}

/// A volume of another cluster is attached to a pod while all pods restart. With `Parallel`, a process may
/// crash.
pub fn foreign_volume(parallel: bool) -> Model {
    let left = Budget { foreign: 1, crashes: u8::from(parallel), ..Budget::default() };
    Model {
        begin: with(asleep(founded(3, 3)), left),
        parallel,
        lossy: true,
        struck: vec![0, 2],
        ..model(Mistake::None)
    }
}

/// A pod is deleted by force while its node is cut off, and its old process returns.
pub fn zombie(copies: bool) -> Model {
    let left = Budget { zombies: 1, writes: 1, crashes: 1, ..Budget::default() };
    Model { begin: with(founded(3, 3), left), struck: vec![0, 2], copies, ..model(Mistake::None) }
}

/// A set is scaled twice. Its pods stop one after another while the API server comes and goes, or all at
/// once.
pub fn scaling(parallel: bool, mistake: Mistake) -> Model {
    let flips = if parallel { 0 } else { 2 };
    let left = Budget { scalings: 2, flips, ..Budget::default() };
    Model {
        begin: with(founded(3, 3), left),
        parallel,
        sizes: if parallel { vec![1, 3] } else { vec![1, 2, 3] },
        ..model(mistake)
    }
}

/// A set grows from one pod and shrinks back, with a crash on the way to two.
pub fn growing(parallel: bool, top: u16, mistake: Mistake) -> Model {
    let left = Budget { scalings: 2, crashes: u8::from(top == 2), ..Budget::default() };
    Model { begin: with(founded(1, 1), left), expected: 1, parallel, sizes: vec![1, top], ..model(mistake) }
}

/// The whole set sleeps and wakes, one pod after another. A volume may be lost meanwhile.
pub fn hibernation() -> Model {
    let left = Budget { scalings: 2, losses: 1, ..Budget::default() };
    let begin = with(founded(3, 3), left);
    Model { begin, parallel: false, sizes: vec![0, 3], struck: vec![1], ..model(Mistake::None) }
}

/// All pods restart on volumes with data, and answers are lost. With `Parallel`, a process may crash.
pub fn cold_start(parallel: bool, mistake: Mistake) -> Model {
    let left = Budget { losses: 1, crashes: u8::from(parallel), attempts: 1, ..Budget::default() };
    Model {
        begin: with(asleep(founded(3, 3)), left),
        parallel,
        lossy: true,
        struck: vec![0],
        ..model(mistake)
    }
}

/// One pod of three is left. The volumes of the others stay, and its own is lost.
pub fn scaled_down_and_lost() -> Model {
    let unmistaken = model(Mistake::None);
    let mut world = World { size: 1, first_generation: false, ..founded(3, 3) };
    while !heal::is_well(&unmistaken, &world) {
        world = heal::step(&unmistaken, &world).expect("two are let go").1;
    }
    let left = Budget { losses: 1, scalings: 1, attempts: 1, ..Budget::default() };
    Model { begin: with(world, left), sizes: vec![3], struck: vec![0], ..model(Mistake::None) }
}

/// A set of `first` pods is scaled. At any moment, a template is rolled out whose pods cannot reach their peers.
pub fn bad_rollout(parallel: bool, first: u16, mistake: Mistake) -> Model {
    let left = Budget { scalings: if parallel { 1 } else { 2 }, rollouts: 1, ..Budget::default() };
    let begin = with(founded(first, first), left);
    // Pods that all stop at once can pass the leadership around without end here, so such a set does not sleep.
    let sizes = (u16::from(parallel)..=3).collect();
    Model { begin, expected: first, parallel, sizes, ..model(mistake) }
}
