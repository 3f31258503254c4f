//! Makes a cluster follow the feed of its source (`docs/design/standby.md`). Both have roles.
//!
//! The process keeps nothing that another one would need. Of several copiers, one delivers, and the others wait until
//! it stops.

use std::cell::RefCell;
use std::time::Duration;

use futures::future::{Either, select, try_join};
use tokio::time::{Instant, sleep};

use super::backlog::{self, Next, Reader};
use super::intake::{self, Lag};
use crate::client::Refusal;
use crate::error::Error;
use crate::limits;
use crate::mvcc::conditions::Standby;
use crate::mvcc::restore::Portion;
use crate::mvcc::role::{NO_SOURCE, RoleChange};
use crate::proto::standby::RoleState;
use crate::raft::codec;
use crate::standby::sides::descent::{self, Break};
use crate::standby::sides::errors::{PAUSE, cannot, may_pass, needs_snapshot};
use crate::standby::sides::progress::Progress;
use crate::standby::sides::source_cluster::SourceCluster;
use crate::standby::sides::target::Target;
use crate::standby::sides::{load, roles, verdict};

/// The same while a snapshot is loaded. One piece may wait 20 s for room.
const STANDBY_TAKE_OVER_LOAD: Duration = Duration::from_secs(30);

/// Follows until the cluster is a primary, and returns its state then. Outlives errors that may pass, until they have
/// lasted for the time `patience`.
pub(crate) async fn run(
    source: &SourceCluster,
    to: Target,
    patience: Duration,
    progress: &Progress,
) -> Result<RoleState, Error> {
    let mut delivery =
        Delivery { source, to, progress, cursor: None, needs_snapshot: None, failing_since: None };
    let mut said = None;
    loop {
        let error = match Box::pin(delivery.attempt()).await {
            Ok(Some(primary)) => return Ok(primary),
            Ok(None) => continue,
            Err(error) => error,
        };
        let is_first = delivery.failing_since.is_none();
        let lasted = delivery.failing_since.get_or_insert_with(Instant::now).elapsed();
        if !may_pass(&error) || lasted >= patience {
            // A promotion also changes the source.
            return delivery.to.role().await.ok().filter(RoleState::is_primary).ok_or(error);
        }
        if said.replace(error.clone()).is_none_or(|said| is_first || said != error) {
            progress.tell(&format!("{error}; trying again"));
        }
        sleep(PAUSE).await;
    }
}

struct Delivery<'a> {
    source: &'a SourceCluster,
    to: Target,
    progress: &'a Progress,
    /// The last cursor that this process has given the cluster.
    cursor: Option<u64>,
    /// Why the feed cannot bring the changes after that cursor.
    needs_snapshot: Option<String>,
    failing_since: Option<Instant>,
}

impl Delivery<'_> {
    /// Follows one feed, or waits for another copier. Returns the state of the cluster if it is a primary.
    async fn attempt(&mut self) -> Result<Option<RoleState>, Error> {
        let ours = self.to.role().await?;
        if ours.is_primary() {
            return Ok(Some(ours));
        }
        self.judge(&ours, &self.source.role().await?).await?;
        if self.is_fed_by_another(&ours).await? {
            (self.failing_since, self.needs_snapshot) = (None, None);
            return Ok(None);
        }
        let (at, mut lag) = (self.to.local.now(), Lag::default());
        let (feed, load) = self.open(&ours).await?;
        lag.add(at, feed.state.clone());
        lag.delivered = if load.is_some() { feed.state.revision } else { ours.revision };
        let (lag, (writer, reader)) = (RefCell::new(lag), backlog::new(&self.to.local));
        let intake = Box::pin(intake::run(self.source, &ours, feed, writer, &lag));
        let delivery = Box::pin(self.deliver(ours.clone(), load, reader, &lag));
        let ended = match select(intake, delivery).await {
            // The backlog may have the last writes of a lost source.
            Either::Left((error, delivery)) => delivery.await.and(Err(error)),
            Either::Right((delivered, _)) => delivered,
        };
        match ended {
            Err(error) if error.is_remote_refusal(Refusal::NotContinued) => {
                self.needs_snapshot = Some("the history of the source has a gap".into());
                Ok(None)
            }
            ended => ended.map(|()| None),
        }
    }

    async fn judge(&mut self, ours: &RoleState, theirs: &RoleState) -> Result<(), Error> {
        verdict::check_source(ours, theirs)?;
        match verdict::check_descent(ours, theirs) {
            Ok(()) => Ok(()),
            Err(found) => Err(self.halt(ours, theirs, found).await),
        }
    }

    /// Notes in the cluster that it refuses the source, and returns the error for that. Only its own source halts it for
    /// good, because `--from` may be a mistake.
    async fn halt(&mut self, ours: &RoleState, theirs: &RoleState, found: Break) -> Error {
        let noted = if ours.is_halted() {
            Ok(())
        } else if ours.follows == theirs.cluster {
            self.to.change(ours, RoleChange::Halt).await.map(drop)
        } else {
            self.to.record(ours.follows, Standby { is_foreign: true, ..Standby::default() }).await
        };
        noted.map_or_else(cannot("note that the cluster refuses its source"), |()| found.error())
    }

    /// Returns whether another copier works, after a wait if that is possible.
    async fn is_fed_by_another(&mut self, ours: &RoleState) -> Result<bool, Error> {
        let patience = match ours.loading {
            Some(_) => STANDBY_TAKE_OVER_LOAD,
            None if ours.was_fed() && self.cursor != Some(ours.cursor) => limits::STANDBY_TAKE_OVER,
            None => Duration::ZERO,
        };
        let until = Instant::now() + patience;
        while Instant::now() < until {
            sleep(limits::STANDBY_LOOK).await;
            if self.to.role().await?.activity() != ours.activity() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Opens a feed. Returns why a snapshot must precede it, unless it continues the keys of the cluster.
    async fn open(&mut self, ours: &RoleState) -> Result<(roles::Feed, Option<String>), Error> {
        let first = (ours.follows == NO_SOURCE).then(|| "the cluster does not follow the source yet".into());
        let load = self.needs_snapshot.take().or(first);
        let after = if load.is_some() { 0 } else { ours.revision };
        let both = try_join(
            roles::feed(self.source.remote(), after, Some(ours.cluster)),
            roles::feed(self.to.remote(), after, None),
        );
        let (feed, own) = both.await.map_err(cannot("compare the cluster with its source"))?;
        self.judge(ours, &feed.state).await?;
        if own.state.turn != ours.turn || load.is_none() && own.fingerprint.is_none() {
            return Err(Error::NotServing("another process has changed the cluster".into()));
        }
        match feed.fingerprint {
            None => Ok((
                feed,
                load.or(Some(format!("the source is compacted above revision {after} of the cluster"))),
            )),
            theirs if theirs == own.fingerprint => Ok((feed, None)),
            Some(_) => Err(self.halt(ours, &feed.state, Break::Diverged).await),
        }
    }

    /// Loads a snapshot while the feed fills the backlog. Returns the new state, if that feed may continue it.
    async fn load(
        &mut self,
        ours: &RoleState,
        theirs: &RoleState,
        backlog: &Reader,
    ) -> Result<Option<RoleState>, Error> {
        let snapshot = if ours.follows == NO_SOURCE {
            self.source.snapshot().await?
        } else {
            match descent::fetch(self.source, &self.to, false).await? {
                Ok(snapshot) => snapshot,
                Err(found) => return Err(self.halt(ours, theirs, found).await),
            }
        };
        // A source that has returned with another history has broken the feed.
        let is_of_feed = !backlog.has_ended();
        let now = self.to.role().await?;
        if (now.turn, now.cursor) != (ours.turn, ours.cursor)
            || now.loading.is_some() && now.loading != ours.loading
        {
            return Ok(None);
        }
        match load::upload(&self.to, snapshot.for_loading().await?, theirs.cluster, self.progress).await {
            Err(error) if error.is_remote_refusal(Refusal::RestoreUnknown) => return Ok(None),
            loaded => loaded?,
        }
        Ok(Some(self.to.role().await?)
            .filter(|now| is_of_feed && now.turn == ours.turn + 1 && !now.was_fed()))
    }

    /// Passes the backlog on, until it has ended or the cluster takes no more from this process.
    async fn deliver(
        &mut self,
        mut ours: RoleState,
        load: Option<String>,
        mut backlog: Reader,
        lag: &RefCell<Lag>,
    ) -> Result<(), Error> {
        let theirs = lag.borrow().theirs.clone();
        if let Some(why) = load {
            self.progress.tell(&format!("{why}: loading a snapshot"));
            let Some(loaded) = Box::pin(self.load(&ours, &theirs, &backlog)).await? else { return Ok(()) };
            ours = loaded;
        }
        // The first portion has no changes, so a full cluster takes its compaction.
        let (mut portion, mut index) = (Portion::default(), 0);
        portion.repeat.compacted = theirs.compacted;
        loop {
            let last = portion.repeat.changes.last().map_or(0, |change| change.revision.main);
            let (handover, next) = (portion.handover, self.to.local.random.next_u64());
            ours.revision = ours.revision.max(last);
            portion.found = lag.borrow_mut().findings(index, ours.revision);
            (portion.cursor, portion.next) = (std::mem::replace(&mut ours.cursor, next), next);
            (portion.repeat.source, portion.predecessor) = (theirs.cluster, theirs.predecessor());
            if !self.apply(portion).await? {
                return Ok(());
            }
            (self.cursor, self.failing_since) = (Some(next), None);
            lag.borrow_mut().delivered = ours.revision;
            self.progress.lag(ours.revision, lag.borrow().theirs.revision.max(ours.revision));
            (portion, index) = match backlog.next().await? {
                Next::Portion(portion, reached) => (*portion, index.max(reached)),
                Next::Idle => (Portion { handover, ..Portion::default() }, index),
                Next::Ended => return Ok(()),
            };
        }
    }

    /// Returns whether the cluster has taken a portion. Waits through its elections, so that the backlog is not lost.
    async fn apply(&mut self, portion: Portion) -> Result<bool, Error> {
        let (portion, until) = (codec::portion_to_wire(portion), Instant::now() + limits::MIGRATE_PATIENCE);
        loop {
            match self.to.call(async |remote| roles::apply(remote, portion.clone()).await).await {
                Ok(_) => return Ok(true),
                Err(error) if error.is_remote_refusal(Refusal::NotFollowing) => return Ok(false),
                Err(error) if needs_snapshot(&error) => {
                    self.needs_snapshot = Some(error.to_string());
                    return Ok(false);
                }
                Err(error) if error.is_remote_refusal(Refusal::NoSpace) => {
                    return Err(Error::Invalid(format!(
                        "{error}: the cluster needs the quota and the volumes of its source"
                    )));
                }
                Err(error) if may_pass(&error) && Instant::now() < until => sleep(PAUSE).await,
                Err(error) => return Err(cannot("write to the cluster")(error)),
            }
        }
    }
}
