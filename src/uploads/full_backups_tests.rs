use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use setstone_fakes::simulated_files::SimulatedFiles;

use super::*;
use crate::backups::place::Places;
use crate::env::tasks::Threads;
use crate::env::{Clock, Files as _};
use crate::identity::ClusterId;

const FOLDER: &str = "/backups";
const EVERY: Duration = Duration::from_hours(6);

/// The wall clock of tokio's time, from a day in 2026 on.
#[derive(Debug)]
struct Wall(Instant);

impl Clock for Wall {
    fn unix_millis(&self) -> u64 {
        1_769_839_200_000 + self.0.elapsed().as_millis() as u64
    }
}

/// Members that share a folder. Their ranks are those that a test gives them.
struct World {
    files: SimulatedFiles,
    clock: Arc<Wall>,
    ranks: Arc<Mutex<[Option<u32>; 3]>>,
}

struct Fake {
    ordinal: u16,
    ranks: Arc<Mutex<[Option<u32>; 3]>>,
    has_reported_failure: bool,
}

impl Member for Fake {
    fn id(&self) -> (Branch, Ordinal) {
        (Branch { cluster: ClusterId(7), timeline: 0 }, self.ordinal)
    }

    fn introduce<'a>(&'a self, _: &'a mut Catalog) -> BoxFuture<'a, Result<(), PlaceError>> {
        Box::pin(async { Ok(()) })
    }

    fn report<'a>(&'a self, _: Option<&'a str>) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    fn has_reported_failure(&self) -> bool {
        self.has_reported_failure
    }

    fn known_failure(&self) -> Option<String> {
        None
    }

    fn has_jumped_since(&self, _: i64) -> bool {
        false
    }

    fn wait_for_need(&self, _: i64) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    fn rank(&self) -> Option<u32> {
        self.ranks.lock()[usize::from(self.ordinal)]
    }

    fn backup(&self) -> BoxFuture<'_, Result<(Backup, Label), Error>> {
        Box::pin(async { Ok((Backup::of_bytes(Bytes::from(vec![7; 100_000]), 42), Label::default())) })
    }
}

impl World {
    fn new() -> Self {
        let files = SimulatedFiles::new(1);
        files.create_dir_all(Path::new(FOLDER)).unwrap();
        let ranks = Arc::new(Mutex::new([Some(0), Some(1), Some(2)]));
        Self { files, clock: Arc::new(Wall(Instant::now())), ranks }
    }

    fn keeper(&self, ordinal: u16, keep: usize) -> Keeper<Fake> {
        let settings = Backups { to: FOLDER.parse().unwrap(), every: EVERY, keep };
        let places = Places::new(Arc::new(self.files.clone()), Arc::new(Threads));
        let world = Surroundings {
            key_holders: Arc::new(std::collections::BTreeSet::new),
            places,
            clock: self.clock.clone(),
            random: Arc::new(crate::env::random::SystemRandom),
            tasks: Arc::new(Threads),
            keeping: crate::config::Keeping::default(),
            supersedes: Vec::new(),
        };
        let member = Fake { ordinal, ranks: self.ranks.clone(), has_reported_failure: false };
        Keeper::new(member, settings, world, Metrics::new())
    }

    /// Runs all members for this time, as a process does from its start to its end.
    async fn run(&self, keep: usize, time: Duration) {
        let members = (0..3).map(|ordinal| self.keeper(ordinal, keep).run());
        let _ = timeout(time, futures::future::join_all(members)).await;
    }

    /// The hour of each backup since the beginning, and the member that made it.
    fn made(&self) -> Vec<(u64, u16)> {
        let names = self.files.list(Path::new(FOLDER)).unwrap();
        let made = names.iter().filter_map(|name| Name::parse(name));
        made.map(|name| ((name.seconds - 1_769_839_200) / 3_600, name.member)).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn one_member_makes_one_backup_in_each_interval() {
    let world = World::new();
    world.run(9, Duration::from_hours(20)).await;
    assert_eq!(world.made(), [(0, 0), (6, 0), (12, 0), (18, 0)]);
    // All restart, and another member leads.
    *world.ranks.lock() = [Some(2), Some(0), Some(1)];
    world.run(9, Duration::from_hours(9)).await;
    assert_eq!(world.made()[4..], [(24, 1)]);
}

#[tokio::test(start_paused = true)]
async fn another_member_steps_in_for_a_dead_one() {
    let world = World::new();
    world.run(9, Duration::from_hours(1)).await;
    let others = [1, 2].map(|ordinal| world.keeper(ordinal, 9).run());
    let _ = timeout(Duration::from_hours(11), futures::future::join_all(others)).await;
    assert_eq!(world.made(), [(0, 0), (6, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_member_with_an_open_failure_does_not_wait_for_the_others() {
    let world = World::new();
    let mut last = world.keeper(2, 1);
    last.step().await;
    assert_eq!(world.made(), []);
    last.member.has_reported_failure = true;
    last.step().await;
    last.step().await;
    assert_eq!(world.made(), [(0, 2)], "and it makes none that is not due");
}

#[tokio::test(start_paused = true)]
async fn only_old_backups_of_this_cluster_are_removed() {
    let world = World::new();
    let strangers = [
        "manual-20200131T060000.250Z.db",
        "setstone-0000000000000001-20200131T060000Z-r1-m0.snapshot",
        "setstone-x.snapshot",
    ];
    for name in strangers {
        world.files.open(&Path::new(FOLDER).join(name), crate::env::files::Open::Create).unwrap();
    }
    world.run(2, Duration::from_hours(31)).await;
    let names = world.files.list(Path::new(FOLDER)).unwrap();
    assert!(strangers.iter().all(|name| names.contains(&(*name).to_owned())), "{names:?}");
    assert_eq!(names.iter().filter(|name| name.contains(&ClusterId(7).to_string())).count(), 2);
}

#[tokio::test(start_paused = true)]
async fn no_backup_is_removed_while_the_time_to_keep_is_a_mistake() {
    let world = World::new();
    let mut keeper = world.keeper(0, 1);
    keeper.world.keeping.too_short = Some((Duration::from_secs(30), EVERY));
    let _ = timeout(Duration::from_hours(13), keeper.run()).await;
    assert_eq!(world.made(), [(0, 0), (6, 0), (12, 0)]);
    world.run(1, EVERY).await;
    assert_eq!(world.made(), [(18, 0)], "the first backup after the correction removes them");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn backups_go_by_age_and_take_their_changes_along() {
    use crate::backups::folder::names::{Chain, Part, PieceName};
    let world = World::new();
    let mut keeper = world.keeper(0, 1);
    keeper.world.keeping.keep_for = Some(Duration::from_hours(10));
    let chain = Chain { cluster: ClusterId(7), millis: 0, revision: 1 };
    // The backups have revision 42.
    let parts = [(0, 1), (1_000, 30), (2_000, 50)].map(|(number, revision)| Part {
        chain,
        term: 1,
        number,
        revision,
    });
    let folder = keeper.folder.clone();
    for (part, to) in parts.into_iter().zip([30, 50, 51]) {
        for number in part.number..part.number + 1_000 {
            let from = if number == part.number { part.revision } else { to };
            let piece = PieceName { part, number, millis: 0, from, to };
            folder.places.put(&folder.at(&piece), Bytes::new()).await.unwrap();
        }
    }
    let _ = timeout(Duration::from_hours(25), keeper.run()).await;
    assert_eq!(world.made(), [(6, 0), (12, 0), (18, 0), (24, 0)]);
    assert_eq!(folder.catalog().await.unwrap().parts, parts[1..]);
}

#[tokio::test(start_paused = true)]
async fn the_last_backups_of_days_stay_beside_the_newest_ones() {
    let world = World::new();
    let mut keeper = world.keeper(0, 2);
    keeper.world.keeping.calendar.days = 1;
    // The first backup is made at 06:00.
    let _ = timeout(Duration::from_hours(55), keeper.run()).await;
    assert_eq!(world.made(), [(36, 0), (48, 0), (54, 0)]);
}

#[tokio::test(start_paused = true)]
async fn two_that_believe_it_is_their_turn_do_no_harm() {
    let world = World::new();
    *world.ranks.lock() = [Some(0); 3];
    world.run(1, Duration::from_hours(1)).await;
    let names = world.files.list(Path::new(FOLDER)).unwrap();
    assert!(!names.is_empty());
    for name in names {
        let file = world.files.open(&Path::new(FOLDER).join(&name), crate::env::files::Open::Read).unwrap();
        // The content is padded to 512 bytes, and followed by the digest.
        assert_eq!(file.length().unwrap(), 100_352 + 32, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_replaces_none_of_the_same_second_and_revision() {
    let world = World::new();
    for _ in 0..3 {
        let mut keeper = world.keeper(0, 5);
        let mut catalog = keeper.look().await.unwrap();
        keeper.make(&mut catalog).await.unwrap();
    }
    assert_eq!(world.made().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_reads_otherwise_is_none() {
    let world = World::new();
    let keeper = world.keeper(0, 1);
    let place = keeper.settings.to.join("a");
    let (mut saved, mut written) = (Sum::default(), Sum::default());
    keeper.save(&place, Backup::of_bytes(Bytes::from_static(b"x"), 1), &mut saved).await.unwrap();
    written.add(&vec![0; saved.bytes as usize]);
    let failure = keeper.verify(&place, &written).await.unwrap_err();
    assert!(matches!(failure, Failure::Differs(_)), "{failure}");
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_cannot_be_read_back_stays_and_removes_no_other() {
    let world = World::new();
    world.run(1, Duration::from_hours(1)).await;
    sleep(EVERY).await;
    let mut keeper = world.keeper(0, 1);
    keeper.unverified = Some(keeper.make(&mut Catalog::default()).await.unwrap());
    world.files.stop_after(0);
    world.files.create_dir_all(Path::new("/fails")).unwrap_err();
    assert!(matches!(keeper.confirm().await, Err(Failure::Unverified(_))));
    world.files.kill();
    assert_eq!(world.made(), [(0, 0), (7, 0)]);
    sleep(Duration::from_hours(1)).await;
    keeper.step().await;
    assert_eq!(world.made(), [(7, 0)], "it is verified later, and no further one is made");
}

#[tokio::test(start_paused = true)]
async fn failures_are_counted_until_the_folder_is_there() {
    let world = World::new();
    world.files.remove_dir_all(Path::new(FOLDER)).unwrap();
    let mut keeper = world.keeper(0, 1);
    assert_eq!(keeper.step().await, limits::BACKUP_RETRY);
    assert_eq!((keeper.metrics.backup_failures.get(), keeper.metrics.backup_time.get()), (1, 0));
    world.files.create_dir_all(Path::new(FOLDER)).unwrap();
    keeper.step().await;
    assert_eq!(keeper.metrics.backup_failures.get(), 1);
    assert!(keeper.metrics.backup_time.get() > 0 && keeper.metrics.backup_bytes.get() > 100_000);
}
