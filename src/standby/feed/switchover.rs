//! The clean promotion of a standby whose source has a role too (`docs/design/standby.md`).
//!
//! Both clusters store how far it is, and each step names the turn that it is meant for. So another process can continue
//! it, and a late request has no effect.
//!
//! A command that fails or is interrupted undoes the demotion. Before the seal, nothing can have opened the standby, so
//! that works even if the standby is lost. After the seal, the command first ends the sealed turn at the standby, and
//! checks that it has not opened. If a cluster does not answer, the source stays demoted until the command is repeated.

use std::pin::pin;
use std::time::Duration;

use futures::future::try_join;
use tokio::time::{Instant, sleep, timeout};

use super::delivery;
use crate::error::Error;
use crate::limits;
use crate::mvcc::role::{NO_SOURCE, RoleChange};
use crate::proto::standby::RoleState;
use crate::standby::sides::descent::Break;
use crate::standby::sides::errors::{Failure, Interrupt, PAUSE, may_pass};
use crate::standby::sides::progress::Progress;
use crate::standby::sides::source_cluster::SourceCluster;
use crate::standby::sides::target::Target;
use crate::standby::sides::{roles, verdict};

/// Interval at which a promotion asks whether the standby has the last change. It adds to the pause of writes.
const STANDBY_POLL: Duration = Duration::from_millis(20);

/// One run of the command.
pub(crate) struct Switchover<'a> {
    source: &'a SourceCluster,
    to: Target,
    progress: &'a Progress,
    /// Id of the cluster and turn of the source, once the source may be demoted.
    begun: Option<(u64, u64)>,
    /// Turn of the cluster for which this command has sealed the demotion.
    sealed: Option<u64>,
}

impl<'a> Switchover<'a> {
    pub(crate) fn new(source: &'a SourceCluster, to: Target, progress: &'a Progress) -> Self {
        Self { source, to, progress, begun: None, sealed: None }
    }

    /// Tries what a promotion needs, and changes nothing. Returns what it has found out about the stores.
    pub(crate) async fn check(&mut self) -> Result<String, Error> {
        let (ours, theirs) = (self.to.role().await?, self.source.role().await?);
        self.to.check_takes_a_snapshot().await?;
        self.to.check_alarms().await?;
        verdict::check_promotion(&ours, &theirs)?;
        if !ours.is_primary() {
            verdict::check_descent(&ours, &theirs).map_err(Break::error)?;
        }
        if ours.is_primary() || ours.follows == NO_SOURCE {
            return Ok("the cluster has not loaded the source yet".into());
        }
        self.to.check_room().await?;
        let feed = |cluster| roles::feed(cluster, ours.revision, None);
        let (one, other) = try_join(feed(self.to.remote()), feed(self.source.remote())).await?;
        match one.fingerprint.zip(other.fingerprint) {
            Some((one, other)) if one == other => {
                Ok(format!("both stores are equal at revision {}", ours.revision))
            }
            Some(_) => Err(Break::Diverged.error()),
            None => {
                Ok(format!("the stores were not compared, because revision {} is compacted", ours.revision))
            }
        }
    }

    /// Promotes the cluster, and returns its new state. `limit` is the time for which the source may be demoted.
    pub(crate) async fn run(&mut self, limit: Duration, interrupt: Interrupt) -> Result<RoleState, Failure> {
        // It delivers only if no other copier does.
        let following =
            pin!(delivery::run(self.source, self.to.clone(), limits::MIGRATE_UNBLOCK, self.progress));
        let steps = async {
            self.retry(limits::MIGRATE_LONGEST_CUT_OVER, Self::prepare).await?;
            self.retry(limit, Self::hand_over).await
        };
        let result = tokio::select! {
            biased;
            reason = interrupt => Err(reason),
            opened = Box::pin(steps) => opened.map_err(Failure::from),
            opened = following => opened.map_err(Failure::from),
        };
        let Err(failed) = result else { return result };
        let undone = self.retry(limits::MIGRATE_UNBLOCK, Self::undo).await;
        // An answer was lost, or another command was faster.
        if let Some(opened) = self.to.role().await.ok().filter(RoleState::is_primary) {
            return Ok(opened);
        }
        let why = failed.text(self.progress);
        Err(match undone {
            Ok(false) => failed,
            Ok(true) => Failure::Failed(format!("{why}. The source accepts writes again")),
            Err(error) => Failure::Unknown(format!(
                "{why}. The source may be demoted, and that was not undone: {error}. Run this command again"
            )),
        })
    }

    /// Returns whether the cluster has opened in the turn that this command has sealed. Nothing undoes that demotion.
    pub(crate) fn has_closed_source(&self, opened: &RoleState) -> bool {
        opened.promotion.is_some_and(|promotion| Some(promotion.turn) == self.sealed)
    }

    /// Repeats a step after errors that may pass, for the time `limit`.
    async fn retry<T>(
        &mut self,
        limit: Duration,
        step: impl AsyncFn(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut last = String::new();
        let attempts = async {
            loop {
                match Box::pin(step(self)).await {
                    Err(error) if may_pass(&error) => last = format!(": {error}"),
                    result => return result,
                }
                sleep(PAUSE).await;
            }
        };
        let result = timeout(limit, attempts).await;
        result.map_err(|_| {
            Error::Invalid(format!("a step did not succeed within {} s{last}", limit.as_secs_f64()))
        })?
    }

    /// Reads the source, and then the cluster. In this order, no switchover fits between both without ending that turn
    /// of the source.
    async fn read(&mut self) -> Result<(RoleState, RoleState), Error> {
        let (theirs, ours) = (self.source.role().await?, self.to.role().await?);
        verdict::check_promotion(&ours, &theirs)?;
        if theirs.is_demoted_for(ours.cluster) {
            self.begun = Some((ours.cluster, theirs.turn));
        }
        Ok((theirs, ours))
    }

    /// Does all that takes long while the source still accepts writes.
    async fn prepare(&mut self) -> Result<(), Error> {
        self.catch_up().await?;
        self.progress.tell(&self.check().await?);
        self.catch_up().await
    }

    /// Waits until a copier delivers, and the cluster is near its source.
    async fn catch_up(&mut self) -> Result<(), Error> {
        for _ in 0..limits::MIGRATE_CATCH_UPS {
            let (theirs, first) = self.read().await?;
            let (mut ours, mut moved) = (first.clone(), Instant::now());
            while ours.cursor == first.cursor
                || !ours.was_fed()
                || ours.follows != theirs.cluster
                || ours.revision < theirs.revision
            {
                sleep(limits::HEARTBEAT).await;
                let before = std::mem::replace(&mut ours, self.to.role().await?);
                if (before.revision, before.loading) != (ours.revision, ours.loading) {
                    moved = Instant::now();
                } else if moved.elapsed() > limits::MIGRATE_OTHER_LOAD {
                    return Err(Error::Invalid(
                        "the cluster does not advance; let `setstone standby follow` catch up first".into(),
                    ));
                }
            }
            let newest = self.source.role().await?.revision;
            if newest - self.to.role().await?.revision <= limits::MIGRATE_LAG {
                return Ok(());
            }
        }
        Err(Error::Invalid(
            "the cluster does not catch up with its source; make the clients write less".into(),
        ))
    }

    /// Demotes the source, waits for its last change, seals the demotion, and opens the cluster.
    async fn hand_over(&mut self) -> Result<RoleState, Error> {
        let (mut theirs, mut ours) = self.read().await?;
        let expect = |holds: bool| {
            if holds {
                Ok(())
            } else {
                Err(Error::Invalid("another command has changed the role of a cluster".into()))
            }
        };
        expect(ours.follows == theirs.cluster)?;
        if theirs.is_primary() {
            self.progress.tell("demoting the source");
            self.begun = Some((ours.cluster, theirs.turn));
            let demote = RoleChange::Demote {
                primary: ours.cluster,
                address: roles::address(self.to.remote()),
                halts: false,
            };
            theirs = roles::change(self.source.remote(), &theirs, demote).await?;
        }
        verdict::check_promotion(&ours, &theirs)?;
        while ours.handover != Some(theirs.turn) {
            sleep(STANDBY_POLL).await;
            ours = self.to.role().await?;
            expect(theirs.is_demoted_for(ours.cluster) && ours.follows == theirs.cluster)?;
        }
        // The last changes may have filled it.
        if ours.full == Some(true) {
            self.to.check_room().await?;
        }
        let sealed = roles::change(self.source.remote(), &theirs, RoleChange::Seal(ours.turn)).await?;
        expect(sealed.turn == theirs.turn && sealed.demotion.is_some_and(|it| it.seal == Some(ours.turn)))?;
        self.sealed = Some(ours.turn);
        let opened = self.to.change(&ours, RoleChange::Open(theirs.turn)).await?;
        expect(opened.is_primary()).map(|()| opened)
    }

    /// Undoes the demotion, if the cluster has not opened and cannot any more. Returns whether the source is a primary
    /// again.
    async fn undo(&mut self) -> Result<bool, Error> {
        let Some((cluster, turn)) = self.begun else { return Ok(false) };
        let mut theirs = self.source.role().await?;
        if theirs.is_primary() && theirs.turn == turn {
            // The demotion may still be on its way.
            theirs = roles::change(self.source.remote(), &theirs, RoleChange::Cancel).await?;
        }
        let Some(demotion) =
            theirs.demotion.clone().filter(|it| it.primary == cluster && !theirs.is_halted())
        else {
            return Ok(theirs.is_primary());
        };
        let may_be_open = match demotion.seal {
            Some(turn) => {
                let sealed = RoleState { cluster, turn, ..RoleState::default() };
                !verdict::has_stayed_closed(&self.to.change(&sealed, RoleChange::Cancel).await?, turn)
            }
            // Only force can have opened it, so its answer is not needed.
            None => matches!(timeout(PAUSE, self.to.role()).await, Ok(Ok(ours)) if ours.is_primary()),
        };
        if may_be_open {
            return Err(Error::Invalid("the cluster has opened".into()));
        }
        let now = roles::change(self.source.remote(), &theirs, RoleChange::Reinstate(demotion.seal)).await?;
        if now.is_primary() { Ok(true) } else { Err(Error::NotServing("the demotion has changed".into())) }
    }
}
