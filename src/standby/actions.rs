//! What the commands do, with each kind of source.

use std::time::Duration;

use futures::FutureExt as _;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::etcd::cut_over::{CutOver, Moved};
use super::etcd::mover::Mover;
use super::feed::delivery;
use super::feed::switchover::Switchover;
use super::sides::errors::{Failure, Interrupt, PAUSE, may_be_lost};
use super::sides::progress::Progress;
use super::sides::source_cluster::{Kind, SourceCluster};
use super::sides::target::Target;
use super::sides::{load, roles, verdict};
use super::{copier, forced};
use crate::backups::folder::names::time;
use crate::client::Refusal;
use crate::error::Error;
use crate::limits;
use crate::mvcc::role::{NO_SOURCE, Purpose, RoleChange, describe};
use crate::proto::standby::RoleState;

const OPEN_A_COPY: &str = "To open the cluster as a copy beside the source, let `setstone migrate --from SOURCE` catch \
    up, and run `setstone migrate --abort`";

/// The result of the command, for programs and for people.
#[derive(Debug, PartialEq)]
pub struct Done {
    pub json: Value,
    pub text: String,
}

impl Done {
    fn at(revision: i64, text: String) -> Self {
        Self { json: json!({ "revision": revision }), text }
    }

    fn equal(revision: i64) -> Self {
        Self::at(
            revision,
            format!("Both stores are equal at revision {revision}; clients can now write to this cluster"),
        )
    }

    fn by_another(revision: i64) -> Self {
        Self::at(
            revision,
            format!("The cluster was opened for writes at revision {revision}; it follows no longer"),
        )
    }

    fn of_move(moved: Moved) -> Self {
        match moved {
            Moved::ByThisCommand(revision) => Self::equal(revision),
            Moved::ByAnother(revision) => Self::by_another(revision),
        }
    }

    /// Returns the result of the promotion that has made the cluster a primary, if one has.
    fn of_promotion(ours: &RoleState) -> Option<Self> {
        let it = ours.promotion.filter(|_| ours.is_primary())?;
        if it.revision > it.last_revision {
            return Some(Last::new(it.last_revision, it.synced).forced(it.revision));
        }
        it.clean.then(|| Self::equal(it.revision))
    }
}

/// The cluster, and what all actions share.
pub struct Actions {
    pub to: Target,
    pub cut_over: CutOver,
    pub progress: Progress,
    /// Handles the signals that end a command from then on.
    pub interrupt: Box<dyn Fn() -> Result<Interrupt, Failure>>,
}

impl Actions {
    /// Returns what follows an etcd; `None` for a Setstone source, which has a feed.
    async fn mover(&mut self, old: &SourceCluster) -> Result<Option<Mover>, Error> {
        match copier::agree(old, &mut self.to).await? {
            Kind::Setstone => Ok(None),
            Kind::Etcd => Mover::new(old.clone(), self.to.clone(), &self.progress).await.map(Some),
        }
    }

    /// Follows until another process opens the cluster. There is nothing to put in order, so a signal ends the process.
    pub(super) async fn follow(&mut self, old: &SourceCluster) -> Result<Done, Error> {
        let mover = self.mover(old).await?;
        self.to.check_takes_a_snapshot().await?;
        // A standby stays one, even if this command stands in for its copier.
        if self.to.state().await?.value.source.is_none() || mover.is_some() {
            self.to.mark_move_target(true).await?;
        }
        if let Some(mut mover) = mover {
            return mover.retry(Duration::MAX, Mover::follow_to_the_end).await.map(Done::by_another);
        }
        load::enlist(&mut self.to, &self.progress).await?;
        let opened = delivery::run(old, self.to.clone(), Duration::MAX, &self.progress).await?;
        Ok(Done::by_another(opened.promotion.ok_or_else(was_replaced)?.revision))
    }

    /// Tries what a promotion needs, or with `is_cut_over` what `--cut-over` does.
    pub(super) async fn check(&mut self, old: &SourceCluster, is_cut_over: bool) -> Result<Done, Error> {
        let mover = if is_cut_over && self.is_copy(old).await? {
            Some(Mover::new(old.clone(), self.to.clone(), &self.progress).await?)
        } else {
            self.mover(old).await?
        };
        self.check_with(old, mover, "cut-over").await
    }

    async fn check_with(
        &mut self,
        old: &SourceCluster,
        mover: Option<Mover>,
        what: &str,
    ) -> Result<Done, Error> {
        let found = match mover {
            Some(mut mover) => self.cut_over.check(&mut mover).await?,
            None => Switchover::new(old, self.to.clone(), &self.progress).check().await?,
        };
        let revision = self.to.state().await?.header.revision;
        Ok(Done::at(revision, format!("A {what} has all that it needs; {found}. Nothing was changed")))
    }

    /// Tries what a clean promotion needs.
    pub(super) async fn check_promotion(&mut self, old: Option<&SourceCluster>) -> Result<Done, Error> {
        verdict::check_promoted(&self.to.call(roles::read).await?)?;
        let old = self.to.state().await?.value.source.and(old).ok_or_else(follows_none)?;
        let mover = self.mover(old).await?;
        self.check_with(old, mover, "promotion").await
    }

    pub(super) async fn overwrite(&mut self, old: &SourceCluster) -> Result<Done, Error> {
        match self.mover(old).await? {
            Some(mover) => load::overwrite(old, &mut self.to, mover.source, &self.progress).await?,
            None => self.load_again(old).await?,
        }
        let revision = self.to.state().await?.header.revision;
        Ok(Done::at(
            revision,
            format!("The cluster has the data of its source at revision {revision}, and can follow it"),
        ))
    }

    /// Gives up the data of the cluster, and follows until it has caught up.
    async fn load_again(&mut self, old: &SourceCluster) -> Result<(), Error> {
        load::enlist(&mut self.to, &self.progress).await?;
        let (ours, theirs) = (self.to.role().await?, old.role().await?);
        verdict::check_source(&RoleState { follows: NO_SOURCE, ..ours.clone() }, &theirs)?;
        self.to.change(&ours, RoleChange::Discard).await?;
        let following =
            Box::pin(delivery::run(old, self.to.clone(), limits::MIGRATE_PATIENCE, &self.progress));
        let is_near = |now: RoleState| {
            let contact = now.found.and_then(|found| found.contact).filter(|_| now.follows == theirs.cluster);
            contact.is_some_and(|contact| contact.behind <= limits::MIGRATE_LAG)
        };
        let caught_up = async {
            while !self.to.role().await.is_ok_and(is_near) {
                // Another process may do the load, so only the cluster can tell.
                sleep(PAUSE).await;
            }
        };
        tokio::select! {
            () = caught_up => Ok(()),
            opened = following => opened.and(Err(Error::Invalid("another command has opened the cluster".into()))),
        }
    }

    /// Returns whether `--cut-over` only copies a Setstone cluster. Refuses it where it does not say what becomes of the
    /// source.
    async fn is_copy(&mut self, old: &SourceCluster) -> Result<bool, Error> {
        let (kind, theirs) = old.probe().await?;
        verdict::check_no_drill(&theirs)?;
        if kind == Kind::Etcd && !self.cut_over.stops_writes && !self.cut_over.leaves_open {
            return Err(Error::Invalid(
                "--cut-over alone would leave the etcd writable, and later writes to it would be lost; nothing was \
                 changed. Add --stop-writes to block the etcd, or --leave-source-open if its clients have stopped or \
                 you want a copy".into()));
        }
        if self.cut_over.stops_writes || kind == Kind::Etcd {
            return Ok(false);
        }
        let state = self.to.state().await?;
        verdict::check_distinct(state.header.cluster.0, theirs.cluster)?;
        if theirs.is_demoted_for(state.header.cluster.0) {
            return Ok(false);
        }
        if state.value.source.is_some() {
            return Err(Error::Invalid(
                "the cluster follows already, so --cut-over alone does not say whether its Setstone source must be demoted. The \
                 cluster keeps its data, and nothing was changed. To demote the source and take its place, run `setstone \
                 standby promote --from SOURCE`. For an independent copy, see docs/migrating.md".into()));
        }
        let ours = self.to.call(roles::read).await?;
        // After a promotion from this source, the command only repeats its result.
        Ok(ours.predecessor() != theirs.cluster || Done::of_promotion(&ours).is_none())
    }

    /// Runs `--cut-over`.
    pub(super) async fn copy_or_cut_over(&mut self, old: &SourceCluster) -> Result<Done, Failure> {
        if !self.is_copy(old).await? {
            // An operator who moves an etcd has declared it the original, so a wrong copy of it is replaced.
            return Box::pin(self.cut_over(old, true)).await;
        }
        let mut mover = Mover::new(old.clone(), self.to.clone(), &self.progress).await?;
        // Before the load, because a cluster that follows refuses a second attempt.
        mover.retry(limits::MIGRATE_PATIENCE, async |mover| self.cut_over.check_leases(mover).await).await?;
        let moved = Box::pin(self.cut_over.run(&mut mover, (self.interrupt)()?)).await;
        let moved = moved.map_err(|failed| {
            let text = format!("{}. {OPEN_A_COPY}", failed.text(&self.progress));
            if failed.is_outcome_unknown() { Failure::Unknown(text) } else { Failure::Failed(text) }
        })?;
        let mut done = Done::of_move(moved);
        if matches!(moved, Moved::ByThisCommand(_)) {
            done.text += ". The source stays open, and its later writes do not reach this copy";
        }
        Ok(done)
    }

    /// Opens the cluster without a loss. With `mends`, a wrong copy of an etcd is replaced.
    async fn cut_over(&mut self, old: &SourceCluster, mends: bool) -> Result<Done, Failure> {
        let Some(mut mover) = self.mover(old).await? else {
            let (theirs, ours) = (old.role().await?, self.to.role().await?);
            verdict::check_promoted(&ours)?;
            if let Some(done) = Done::of_promotion(&ours).filter(|_| ours.predecessor() == theirs.cluster) {
                return check_closed(old, &self.progress, ours.cluster).await.map(|()| done);
            }
            load::enlist(&mut self.to, &self.progress).await?;
            let mut switchover = Switchover::new(old, self.to.clone(), &self.progress);
            let opened = Box::pin(switchover.run(self.cut_over.limit, (self.interrupt)()?)).await?;
            verdict::check_promoted(&opened)?;
            let revision = opened.promotion.ok_or_else(was_replaced)?.revision;
            // Another command may have opened the cluster, and left the source alone.
            if !switchover.has_closed_source(&opened) {
                check_closed(old, &self.progress, opened.cluster).await?;
            }
            return Ok(Done::of_promotion(&opened).unwrap_or_else(|| Done::by_another(revision)));
        };
        mover.mends = mends;
        let moved = Box::pin(self.cut_over.run(&mut mover, (self.interrupt)()?)).await?;
        if matches!(moved, Moved::ByAnother(_)) && !mends {
            check_closed(old, &self.progress, mover.to.state().await?.header.cluster.0).await?;
        }
        Ok(Done::of_move(moved))
    }

    /// Cuts over if the source is sound. Otherwise opens the cluster if `is_forced`.
    pub(super) async fn promote(
        &mut self,
        old: Option<&SourceCluster>,
        is_forced: bool,
    ) -> Result<Done, Failure> {
        let ours = self.to.call(roles::read).await?;
        if is_forced && ours.has_drill_data() {
            forced::check_source_is_gone(&ours, old).await?;
            if ours.is_drill() {
                let now = forced::keep_drill(&mut self.to, &ours).await?;
                let done = Done::of_promotion(&now).ok_or_else(was_replaced)?;
                let text = "The drill is a failover now. This cluster is the primary, and keeps the writes of the drill";
                return Ok(Done { text: text.into(), ..done });
            }
        }
        verdict::check_promoted(&ours)?;
        if let Some(done) = Done::of_promotion(&ours) {
            self.progress
                .tell("the cluster is a primary already, by an earlier promotion; nothing is changed");
            let Some(old) = old else { return Ok(done) };
            if !is_forced {
                check_closed(old, &self.progress, ours.cluster).await?;
            } else if let Ok((_, theirs)) = old.probe().await {
                verdict::check_given_up(&ours, &theirs)?;
            }
            return Ok(done);
        }
        let mut used = last_promotion(&ours);
        let interrupt = (self.interrupt)()?;
        if ours.is_primary() {
            Last::of(&mut self.to).await?;
        }
        if let Some(old) = old {
            let (failed, theirs) = match old.probe().await {
                Ok(_) => match Box::pin(self.cut_over(old, false)).await {
                    Ok(done) => return Ok(done),
                    Err(failed) => match old.probe().await {
                        Ok((_, theirs)) => (failed, Some(theirs)),
                        Err(error) if may_be_lost(&error) => (failed, None),
                        Err(_) => return Err(failed),
                    },
                },
                Err(error) => {
                    forced::check_may_be_lost(&error)?;
                    (error.into(), None)
                }
            };
            if interrupt.now_or_never().is_some() {
                return Err(failed);
            }
            self.check_force(failed, theirs.as_ref(), is_forced).await?;
            used = theirs.map_or(used, |theirs| theirs.revision.max(used));
        }
        Ok(self.open_by_force(used, Purpose::Failover).await?)
    }

    /// Opens a standby for a test, and never contacts its source.
    pub(super) async fn drill(&mut self) -> Result<Done, Error> {
        let used = last_promotion(&self.to.call(roles::read).await?);
        let mut done = self.open_by_force(used, Purpose::Drill).await?;
        done.text += ". To end the drill, run `setstone standby demote` and `setstone standby reload` here";
        Ok(done)
    }

    /// Opens the cluster far above its own revision, and above `used`.
    async fn open_by_force(&mut self, used: i64, purpose: Purpose) -> Result<Done, Error> {
        let last = Last::of(&mut self.to).await?;
        // A source that claims an absurd revision must not keep the cluster closed.
        let used = used.clamp(last.revision, last.revision + limits::STANDBY_LONGEST_JUMP / 2);
        let revision = forced::open(&mut self.to, used, purpose, &self.progress).await?;
        let stored = self.to.role().await.ok().as_ref().and_then(Done::of_promotion);
        Ok(stored.unwrap_or_else(|| last.forced(revision)))
    }

    /// Decides whether the cluster opens after a cut-over has failed. `theirs` is the state of a source that answers.
    async fn check_force(
        &mut self,
        failed: Failure,
        theirs: Option<&RoleState>,
        is_forced: bool,
    ) -> Result<(), Failure> {
        let (Ok(state), Ok(found)) = (self.to.state().await, self.to.findings().await) else {
            return Err(failed);
        };
        // Another command has opened the cluster.
        if state.value.source.is_none() {
            return Err(failed);
        }
        let is_own = |theirs: &RoleState| {
            [theirs.cluster, theirs.predecessor(), NO_SOURCE].map(Some).contains(&state.value.source)
        };
        let is_sound = theirs.is_some_and(|it| it.is_writable() && !it.is_drill() && is_own(it))
            && !found.is_halted
            && !found.is_foreign;
        let has_primary = theirs.is_some_and(|it| !it.is_primary());
        let why = failed.text(&self.progress);
        let text = match (is_forced, is_sound) {
            (true, false) => {
                self.progress.tell(&format!("The source is left as it is: {why}"));
                return Ok(());
            }
            // The fault is not that of the source, and force would lose writes for nothing.
            (true, true) => {
                format!("{why}. The source still accepts writes; to give it up, fence it or omit --from")
            }
            (false, _) if is_sound || has_primary || failed.is_outcome_unknown() => {
                return Err(failed);
            }
            (false, _) => {
                let has = Last::new(state.header.revision, found.synced).text();
                format!(
                    "{why}. The cluster has {has}. To give up later writes, fence the source and add --force"
                )
            }
        };
        Err(Failure::Failed(text))
    }

    /// Closes a primary in favour of another one. It keeps its data.
    pub(super) async fn demote(&mut self, old: &SourceCluster) -> Result<Done, Error> {
        let refuse = |why: &str| Err(Error::Invalid(format!("{why}; nothing was changed")));
        let mut ours = self.to.call(roles::read).await?;
        let ((_, theirs), address) = (old.probe().await?, roles::address(old.remote()));
        verdict::check_distinct(ours.cluster, theirs.cluster)?;
        verdict::check_no_drill(&theirs)?;
        if !theirs.is_writable() {
            return refuse(
                "the cluster at --from accepts no writes. To make it the primary, run `setstone standby promote` there",
            );
        }
        let primary = describe(theirs.cluster, &address);
        if ours.is_primary() {
            ours = self.to.yield_to(&ours, &theirs, address).await?;
        }
        if !(ours.is_demoted_for(theirs.cluster) && ours.is_halted()) {
            return refuse("the cluster at --endpoints is no primary");
        }
        // The copier of an old primary may have closed it at the same moment.
        if old.probe().await.is_ok_and(|(_, now)| !now.is_writable()) {
            return Err(Error::Invalid(format!(
                "this cluster is demoted, but {primary} has been demoted too, so neither accepts writes. Run `setstone \
                 standby promote --force` at the one to keep"
            )));
        }
        let text = format!(
            "The cluster is demoted at revision {}; the primary is {primary}. `setstone snapshot save --allow-unconfirmed` \
             saves its data. `setstone standby reload` discards that, and makes it a standby",
            ours.revision
        );
        Ok(Done::at(ours.revision, text))
    }

    pub(super) async fn abort(&mut self) -> Result<Done, Error> {
        self.to.state().await?.value.source.ok_or_else(follows_none)?;
        let revision = match self.to.remote().open_for_writes(0).await {
            Err(error) if error.is_remote_refusal(Refusal::NotContinued) => {
                return Err(Error::Invalid(
                    "the cluster is demoted, so only a promotion opens it; nothing was changed".into(),
                ));
            }
            opened => opened?.header.revision,
        };
        Ok(Done::at(
            revision,
            format!("Clients can now write to this cluster, which stays at revision {revision}"),
        ))
    }
}

/// Refuses to report the promotion of an open cluster unless its source is known to be closed.
async fn check_closed(old: &SourceCluster, progress: &Progress, cluster: u64) -> Result<(), Failure> {
    let (_, theirs) = old.probe().await.map_err(|error| {
        let why = Failure::from(error).text(progress);
        let text = format!(
            "this cluster accepts writes, and the source may do so too: {why}. Try again, or fence the source and run \
             `setstone standby promote --force`"
        );
        Failure::Failed(text)
    })?;
    verdict::check_closed(cluster, &theirs).map_err(Failure::from)
}

/// Returns the revision of the last known promotion of either side; 0 without one. An earlier drill or failover has used
/// the revisions from there on.
fn last_promotion(ours: &RoleState) -> i64 {
    ours.promotion.map_or(0, |promotion| promotion.revision).max(ours.replaced_at)
}

fn follows_none() -> Error {
    Error::Invalid("the cluster follows no other store; nothing was changed".into())
}

fn was_replaced() -> Error {
    Error::Invalid("the cluster at --endpoints accepts writes, but no promotion has opened it; keep the clients where they are".into())
}

/// The newest state of its source that a standby has.
pub(super) struct Last {
    pub revision: i64,
    /// Time up to which it has every write; `None` if that is unknown.
    pub time: Option<String>,
}

impl Last {
    /// Reads it from a cluster, which must follow.
    pub(super) async fn of(to: &mut Target) -> Result<Self, Error> {
        if to.state().await?.value.source.is_none() {
            return Err(follows_none());
        }
        let seconds = to.findings().await?.synced;
        let revision = to.state().await?.header.revision;
        Ok(Self::new(revision, seconds))
    }

    pub(super) fn new(revision: i64, seconds: Option<i64>) -> Self {
        Self { revision, time: seconds.map(|seconds| time(seconds.unsigned_abs().saturating_mul(1_000))) }
    }

    /// Returns the result of a forced promotion that has jumped to `revision`.
    fn forced(&self, revision: i64) -> Done {
        Done {
            json: json!({ "revision": revision, "last_revision": self.revision, "last_time": self.time }),
            text: format!(
                "The cluster has {}. Clients can now write to it; its revision has jumped to {revision}",
                self.text()
            ),
        }
    }

    pub(super) fn text(&self) -> String {
        let time = self.time.as_deref().unwrap_or("an unknown time");
        format!("the writes of its source up to revision {}, and all until {time}", self.revision)
    }
}
