//! The life of the installation that the manual recommends. `docs/life.md` describes it, and `.ci/life` runs it.
//!
//! | File | Has |
//! |---|---|
//! | `site`, `certificates`, `link`, `throttle` | one region: its pods, volumes, bucket and follower |
//! | `schedule` | which events a round has (pure) |
//! | `events` | what operators and the world do |
//! | `clients`, `ledger` | the application; nothing is lost (pure) |
//! | `green` | green is true |
//! | `causes` | red has a cause (pure) |
//! | `operator` | red ends |
//! | `unnoticed` | applications notice nothing |
//! | `encryption` | the bucket can neither read nor alter backups |
//! | `growth` | nothing grows with age |
//!
//! All of these run in one task, so they share their state through cells.
//!
//! The default settings hide some faults. To look for them, use these:
//!
//! | Fault | Settings | Hidden by |
//! |---|---|---|
//! | something grows in a process | `LIFE_EVENTS='Scale+Secrets FullQuota Switchover+Upkeep'` | restarts |
//! | restarts prevent periodic compaction | `LIFE_QUOTA=64 LIFE_EVENTS=Restart` | compaction near the quota |
//! | a copy needs room for uncompressed values | `LIFE_QUOTA=768 LIFE_EVENTS=TotalLoss` | the fixed part of a volume's size |
//!
//! A run has too few keys to fill a member's memory with history.
//!
//! `LIFE_ENCRYPTION=0` skips the steps of encryption. `LIFE_QUOTA` is the quota in MiB (default 16). Values that
//! compress well take half of it, and the volumes keep their size.

mod causes;
mod certificates;
mod clients;
mod encryption;
mod events;
mod green;
mod growth;
mod ledger;
mod link;
mod operator;
mod schedule;
mod site;
mod throttle;
mod unnoticed;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use harness::Dice;
use setstone_types::identity::Level;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use super::upgrade::Programs;
use certificates::Certificates;
use ledger::Ledger;
use schedule::{Coverage, Event, Round};
use site::Site;

const SECOND: Duration = Duration::from_secs(1);
/// Deadline of a command with its repetitions, and of a problem whose cause has ended.
const PATIENCE: Duration = Duration::from_mins(4);

struct Life {
    sites: [Site; 2],
    certificates: Certificates,
    /// Index of the site to which the operator points the clients.
    primary: watch::Sender<usize>,
    /// Number of the application's password.
    password: Cell<u32>,
    round: RefCell<Round>,
    /// The earlier rounds, each with its end.
    past: RefCell<Vec<(Instant, Round)>>,
    /// The clients that have not succeeded since the last round.
    idle: RefCell<BTreeSet<&'static str>>,
    ledger: RefCell<Ledger>,
    /// Held for each write of the ledger, and while a check compares it with the stores.
    pen: Mutex<()>,
    /// Time and revision of each such check.
    checked: RefCell<Vec<(Instant, i64)>>,
}

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().expect(variable))
}

/// Prints a line with the time, in the form that the members' logs have.
fn say(what: impl Display) {
    println!("{} {what}", humantime::format_rfc3339_millis(SystemTime::now()));
}

/// Lets time pass: the length of an outage or of a step of a rotation, or the pause between two attempts. The pods run on the
/// real clock, so only a sleep does that.
async fn pass(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Repeats an attempt until it succeeds, as an operator does during other trouble.
async fn insist<T, E: Display>(what: &str, mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let begin = Instant::now();
    loop {
        match attempt().await {
            Ok(done) => return done,
            Err(error) => assert!(begin.elapsed() < PATIENCE, "RED DOES NOT END: {what}: {error}"),
        }
        pass(2 * SECOND).await;
    }
}

impl Life {
    fn primary(&self) -> &Site {
        &self.sites[*self.primary.borrow()]
    }

    fn standby(&self) -> &Site {
        &self.sites[1 - *self.primary.borrow()]
    }

    fn note_success(&self, client: &str) {
        self.idle.borrow_mut().remove(client);
    }

    fn round(&self) -> Round {
        self.round.borrow().clone()
    }

    /// Runs commands at whichever site is the primary, until they succeed.
    async fn command(&self, script: &str) {
        insist(script, async || self.primary().operate(script).await).await;
    }

    async fn install(root: &Path, release: &Path) -> Self {
        let sites = [Site::new(root, "east", "primary").await, Site::new(root, "west", "standby").await];
        let certificates = Certificates::new(root, sites.iter().flat_map(Site::hosts).collect());
        for (site, other) in sites.iter().zip(sites.iter().rev()) {
            site.install(release, other).await;
        }
        let life = Self {
            sites,
            certificates,
            primary: watch::Sender::new(0),
            password: Cell::new(0),
            round: RefCell::default(),
            past: RefCell::default(),
            idle: RefCell::default(),
            ledger: RefCell::default(),
            pen: Mutex::new(()),
            checked: RefCell::default(),
        };
        clients::prepare(&life).await;
        life.standby().start_follower();
        life
    }

    /// Lives for one event on the release, and then upgrades both sites in a drawn order.
    async fn upgrade(&self, dice: &mut Dice, program: &Path) {
        let event = dice.one_of(&[Event::Restart, Event::Scale, Event::Upkeep, Event::LostDisk]);
        events::happen(self, Round::draw(dice, vec![event])).await;
        let first = dice.below(2);
        for site in [&self.sites[first], &self.sites[1 - first]] {
            site.ready().await;
            say(format!("{} upgrades", site.name));
            site.choose(program);
            site.roll().await;
            self.standby().start_follower();
        }
        for site in &self.sites {
            insist("the level rises", async || {
                let levels: Vec<_> = site.statuses().await.iter().map(|status| status.level).collect();
                if levels == [Level::NEWEST.0; 4] { Ok(()) } else { Err(format!("{levels:?}")) }
            })
            .await;
        }
        self.primary().start_follower();
    }

    async fn rounds(&self, dice: &mut Dice, end: Instant, record: &Path) {
        let chosen = schedule::parse(&std::env::var("LIFE_EVENTS").unwrap_or_default());
        let is_drawn = chosen.is_empty();
        let (mut chosen, mut growth) = (chosen.into_iter().cycle(), growth::Growth::default());
        let coverage = || Coverage::of(&harness::files::text(record));
        green::verify(self).await;
        growth.check(self).await;
        // Few drawn rounds have only planned events.
        if is_drawn {
            for event in schedule::UNNOTICED {
                unnoticed::happen(self, Round { events: vec![event], seed: dice.roll(), ..Round::default() })
                    .await;
            }
            green::verify(self).await;
            growth.check(self).await;
            let slow = Round { events: vec![Event::SlowBucket], seed: dice.roll(), ..Round::default() };
            events::happen(self, slow).await;
            green::verify(self).await;
        }
        if number("LIFE_ENCRYPTION", 1) != 0 {
            Box::pin(encryption::introduce(self, dice, &mut growth)).await;
        }
        while Instant::now() < end {
            let events = chosen.next().unwrap_or_else(|| coverage().draw(dice));
            let line = schedule::name(&events) + "\n";
            unnoticed::happen(self, Round::draw(dice, events)).await;
            green::verify(self).await;
            growth.check(self).await;
            // Lives that run side by side share the file.
            let mut file = std::fs::File::options().create(true).append(true).open(record).unwrap();
            file.write_all(line.as_bytes()).unwrap();
        }
        growth.check_trends();
        println!("{}", coverage());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "weekly life: needs root, nft, releases, object stores, bystander"]
async fn a_long_life_keeps_the_promises_of_the_manual() {
    let (seed, begin) = (number("LIFE_SEED", 0), Instant::now());
    let end = begin + Duration::from_mins(number("LIFE_MINUTES", 25));
    let lives = Path::new(env!("CARGO_TARGET_TMPDIR")).join("lives");
    let root = lives.join(format!("{seed}-{}", std::process::id()));
    say(format!("life {seed}; after a failure, its logs stay in {}", root.display()));
    let program = PathBuf::from(crate::support::measured_binary());
    let (release, mut dice) = (Programs::unpack(), Dice(seed));
    let life = Life::install(&root, &release.released).await;
    let story = async {
        life.upgrade(&mut dice, &program.canonicalize().unwrap()).await;
        let record = lives.join("rounds");
        tokio::select! {
            () = life.rounds(&mut dice, end, &record) => {}
            _ = futures::future::join_all(life.sites.iter().map(|site| green::monitor(&life, site))) => {}
            _ = futures::future::join_all(life.sites.iter().map(|site| operator::attend(&life, site))) => {}
        }
    };
    tokio::select! {
        () = Box::pin(story) => {}
        () = Box::pin(clients::run(&life)) => {}
    }
    for site in &life.sites {
        site.world.playground.hurry().await;
    }
    drop(life);
    std::fs::remove_dir_all(root).unwrap();
    say(format!("life {seed} has found nothing in {} s", begin.elapsed().as_secs()));
}
