//! Final test of the clusters that make automatic backups, to an object store that loses and delays answers.
//!
//! Once the store works again, the uploads must catch up, and no member may report a failure. Then all volumes are lost,
//! and the pods start with the folder as their seed. They must have what `docs/backup.md` promises, above every revision
//! that a client has seen.
//!
//! The uploads have 40 seconds after the object store's last fault, or 85 with the default interval.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use setstone_types::hash::mix;
use setstone_world::Objects;
use tokio::time::{Instant, sleep};

use super::AUDIT;
use super::disaster::all_pods_serve;
use super::history::State;
use super::plan::Plan;
use super::shared::Shared;
use super::upkeep::Treatment;
use super::workload::Caller;
use super::world::{BEGIN_UNIX_MILLIS, Dice, Pod};
use crate::backups::folder::{self, At, Folder, Wanted};
use crate::backups::place::Spool;
use crate::client::Kv;
use crate::config::{Backups, Config, Place};
use crate::limits;
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Head, Item};
use crate::status::MemberStatus;

/// Pause between two attempts.
const AGAIN: Duration = Duration::from_millis(100);
/// Time in which the uploads recover: the last delayed request, a pause after its failure, and an inspection.
const RECOVERY: Duration = Duration::from_secs(40);
/// Time by which that pause has grown if a backup has failed three times.
const GROWTH: Duration = limits::BACKUP_RETRY.saturating_mul(3);
/// Age of the writes that a total loss may cost.
const AT_RISK: Duration = Duration::from_secs(5);
/// Share of the requests that have a mishap in the last seconds before the object store works again, in percent.
const LAST_UNRELIABLE: u64 = 50;
/// Number of earlier revisions that are read from the folder.
const SAMPLES: usize = 3;
/// Key that is written until the loss. Its value is the simulated time of the write.
const LAST: &str = "last";

/// The values of some keys.
type Values = BTreeMap<Bytes, Bytes>;

/// The automatic backups of a run.
pub(super) struct Uploads {
    objects: Objects,
    dice: Dice,
    settings: Backups,
    has_changes: bool,
    is_lost: Cell<bool>,
}

impl Uploads {
    /// Returns the backups of a plan, if it has some. These plans replace no volume, and have no other final test.
    pub(super) fn of(plan: &Plan) -> Option<Self> {
        if plan.seed % 8 != 3 || plan.upkeep {
            return None;
        }
        let dice = Dice::new(mix(plan.seed) ^ 0x7570_6c6f);
        let objects = Objects::new(Dice::new(dice.next()));
        objects.set_unreliable(dice.within(2, 25));
        if dice.chance(50) {
            objects.make_write_once();
        }
        let mut settings = Backups::to("s3://backups/simulation".parse::<Place>().ok()?);
        if dice.chance(50) {
            (settings.every, settings.keep) = (limits::BACKUP_INTERVAL_MIN, 1);
        }
        let has_changes = dice.chance(75);
        Some(Self { objects, settings, has_changes, dice, is_lost: Cell::new(false) })
    }
}

/// Returns the settings of a pod with the backups of the run, if it has some.
pub(super) fn configure(shared: &Shared, pod: &Pod, mut config: Config) -> Config {
    if let Some(uploads) = &shared.uploads {
        config.internal.places = Some(uploads.objects.places(&pod.files, Arc::new(pod.tasks.clone())));
        config.seed = uploads.is_lost.get().then(|| uploads.settings.to.clone());
        config.tuning.maintenance.backups = Some(uploads.settings.clone());
        config.internal.keeping.changes = uploads.has_changes;
    }
    config
}

/// Runs the test, in the place of the calm phases. The driver limits the time.
pub(super) async fn run(shared: &Shared, uploads: &Uploads, place: &Pod) {
    let places = uploads.objects.observer(&place.files, Arc::new(place.tasks.clone()));
    let mut operator = Operator {
        shared,
        uploads,
        caller: Caller::new("operator", shared.clone(), place, AUDIT),
        folder: Folder { places, place: uploads.settings.to.clone() },
        spool: Spool { files: Arc::new(place.files.clone()), directory: "/".into() },
    };
    match operator.run().await {
        Ok(()) if uploads.has_changes => shared.count("total losses with uploaded changes"),
        Ok(()) => shared.count("total losses after a restore"),
        Err(wrong) => shared.complain(format!("BACKUPS: {wrong}")),
    }
}

/// Returns the values that stay as they are: no lease ends them, and this test does not write them.
fn lasting(pairs: impl Iterator<Item = (Bytes, Bytes, i64)>) -> Values {
    let stays = |(key, _, lease): &(Bytes, Bytes, i64)| *lease == 0 && key != LAST && key != Caller::TOUCHED;
    pairs.filter(stays).map(|(key, value, _)| (key, value)).collect()
}

fn of_state(state: &State) -> Values {
    lasting(state.values().map(|kv| (kv.key.clone(), kv.value.clone(), kv.lease)))
}

fn of_items(items: &[Item]) -> Values {
    lasting(items.iter().filter_map(|item| match &item.item {
        Some(Kind::Change(change)) => Some((change.key.clone(), change.value.clone(), change.lease)),
        _ => None,
    }))
}

struct Operator<'a> {
    shared: &'a Shared,
    uploads: &'a Uploads,
    caller: Caller,
    folder: Folder,
    spool: Spool,
}

impl Operator<'_> {
    async fn run(&mut self) -> Result<(), String> {
        if self.uploads.has_changes {
            // Each new leader begins its uploads anew, so the last one must meet faults too.
            self.uploads.objects.set_unreliable(LAST_UNRELIABLE);
            self.write_for_seconds().await;
        }
        self.begins("uploads that work again");
        self.uploads.objects.set_unreliable(0);
        let (state, revision) = self.read().await;
        self.uploads_recover(if self.uploads.has_changes { revision } else { 0 }).await?;
        // A backup brings back leases that have ended.
        self.shared.leases.borrow_mut().begins_anew();
        let (expected, owed) = if self.uploads.has_changes {
            self.compare_revisions(revision).await?;
            (of_state(&state), self.write_for_seconds().await)
        } else {
            (self.restore().await?, None)
        };
        let (_, seen) = self.read().await;
        self.lose_all_volumes().await;
        all_pods_serve(&mut self.caller, self.shared).await;

        let (state, revision) = self.read().await;
        let (held, last) = (of_state(&state), state.get(LAST.as_bytes()));
        if held != expected {
            return Err(format!("the cluster held {expected:?}, and its seed has {held:?}"));
        }
        let last = last.and_then(|kv| std::str::from_utf8(&kv.value).ok()?.parse::<u64>().ok());
        if last < owed {
            return Err(format!(
                "the write of {owed:?} ms was acknowledged {AT_RISK:?} before the loss, and the seed ends at {last:?}"
            ));
        }
        if revision < seen + i64::from(limits::RECOVERY_REVISIONS / 2) {
            return Err(format!("clients saw revision {seen}, and the seed has jumped only to {revision}"));
        }
        Ok(())
    }

    /// Begins a step, with a new deadline.
    fn begins(&self, what: &str) {
        self.shared.waiting_for.replace(what.into());
        self.shared.treat(Treatment::Calm);
    }

    async fn read(&mut self) -> (State, i64) {
        loop {
            match self.caller.everything(0).await {
                Ok(found) => return found,
                Err(_) => self.caller.forget(0),
            }
            sleep(AGAIN).await;
        }
    }

    fn now(&self) -> u64 {
        BEGIN_UNIX_MILLIS + self.shared.now.millis()
    }

    /// Returns the existing keys of a state in the folder, as a restore sends them.
    async fn fetch(&self, at: Option<At>) -> Result<(Head, Vec<Item>), String> {
        let (Folder { places, place }, wanted) = (&self.folder, Wanted { at, only: None });
        let saved = folder::fetch(places, place, wanted, self.now(), &self.spool).await;
        let saved = saved.map_err(|error| error.to_string())?;
        let (survey, mut content) = saved.existing().map_err(|error| error.to_string())?;
        let items = std::iter::from_fn(|| content.next().transpose()).collect::<Result<_, _>>();
        Ok((survey.head, items.map_err(|error| error.to_string())?))
    }

    /// Returns why a restore does not reach `revision`, or a member says that it does not.
    async fn check_uploads(&self, revision: i64) -> Result<(), String> {
        let failure = self.shared.reports.borrow().values().find_map(|report| {
            MemberStatus::of(&serde_json::from_str(&report.status).ok()?)?.backup_failures.pop()
        });
        failure.map_or(Ok(()), |failure| Err(format!("status says: {failure}")))?;
        let reached = self.fetch(None).await?.0.revision;
        if reached < revision {
            Err(format!("the folder has revision {reached} of {revision}"))
        } else {
            Ok(())
        }
    }

    async fn uploads_recover(&self, revision: i64) -> Result<(), String> {
        // A short interval limits the pause.
        let may_grow = self.uploads.settings.every > limits::BACKUP_INTERVAL_MIN;
        let limit = self.shared.ground.stretched(RECOVERY) + if may_grow { GROWTH } else { Duration::ZERO };
        let deadline = Instant::now() + limit;
        while let Err(why) = self.check_uploads(revision).await {
            if Instant::now() > deadline {
                return Err(format!("{limit:?} after the last fault of the object store, {why}"));
            }
            sleep(limits::PIECE_INTERVAL).await;
        }
        Ok(())
    }

    /// Checks some revisions that the folder lists against what clients have read at them.
    async fn compare_revisions(&self, newest: i64) -> Result<(), String> {
        let mut catalog = self.folder.catalog().await.map_err(|error| error.to_string())?;
        let listed = self.folder.decide(&mut catalog, |catalog| folder::reachable(catalog, self.now())).await;
        let (reaches, _) = listed.map_err(|error| error.to_string())?;
        let is_listed =
            |at: &i64| reaches.iter().any(|reach| (reach.revisions.0..=reach.revisions.1).contains(at));
        let known: Vec<i64> =
            self.shared.states.borrow().range(..=newest).map(|(at, _)| *at).filter(is_listed).collect();
        for revision in (0..SAMPLES).filter_map(|_| self.uploads.dice.pick(&known).copied()) {
            let found = of_items(&self.fetch(Some(At::Revision(revision))).await?.1);
            let read = self.shared.states.borrow().get(&revision).map(of_state);
            if read.as_ref() != Some(&found) {
                return Err(format!("revision {revision} was {read:?}, and the folder gives {found:?}"));
            }
            self.shared.count("revisions read from a folder");
        }
        Ok(())
    }

    /// Writes for some seconds. Returns the last value that a total loss must not cost now.
    async fn write_for_seconds(&mut self) -> Option<u64> {
        self.begins("the last writes");
        let at_risk = self.shared.ground.stretched(AT_RISK);
        let end = Instant::now() + at_risk + Duration::from_millis(self.uploads.dice.below(2_000));
        let mut owed = None;
        while Instant::now() < end {
            let number = self.shared.now.millis();
            let written = Kv::put(self.caller.member(0).ok()?, LAST, number.to_string()).await;
            if written.is_ok() && Instant::now() + at_risk <= end {
                owed = Some(number);
            }
            sleep(3 * AGAIN).await;
        }
        owed
    }

    /// Restores the newest backup, and leaves the members time for the next one. Returns what was restored.
    async fn restore(&mut self) -> Result<Values, String> {
        self.begins("a restore from the folder");
        let (head, items) = self.fetch(None).await?;
        loop {
            let member = self.caller.member(0).map_err(|error| error.to_string())?;
            match member.restore(head, None, futures::stream::iter([Ok(items.clone())])).await {
                Ok(_) => break,
                Err(_) => sleep(limits::PIECE_INTERVAL).await,
            }
        }
        // The leader may still pause after a failure.
        sleep(limits::BACKUP_RETRY + self.shared.ground.stretched(AT_RISK)).await;
        Ok(of_items(&items))
    }

    async fn lose_all_volumes(&self) {
        self.uploads.is_lost.set(true);
        (0..self.shared.plan.size).for_each(|pod| self.shared.treat(Treatment::Replace(pod)));
        // The machines are without power for longer.
        sleep(AGAIN).await;
        self.shared.invariants.borrow_mut().begins_anew();
    }
}
