//! The copier: follows without an end, through every change of the roles (`docs/design/standby.md`).
//!
//! A copier records in its own cluster why it copies nothing. An error never ends an earlier report, because a second
//! primary may only have changed its password.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::etcd::mover::Mover;
use super::feed::delivery;
use super::sides::errors::{Failure, PAUSE, may_pass};
use super::sides::progress::Progress;
use super::sides::source_cluster::{Kind, SourceCluster};
use super::sides::target::Target;
use super::sides::{load, roles, verdict};
use crate::error::Error;
use crate::limits;
use crate::mvcc::Revision;
use crate::mvcc::role::{NO_SOURCE, Obstacle, RoleChange, describe};
use crate::proto::standby::RoleState;

/// Returns what kind of source `old` is. Refuses one that the cluster cannot follow.
pub(super) async fn agree(old: &SourceCluster, to: &mut Target) -> Result<Kind, Error> {
    let (kind, theirs) = old.probe().await?;
    verdict::check_distinct(to.call(roles::read).await?.cluster, theirs.cluster)?;
    verdict::check_no_drill(&theirs)?;
    Ok(kind)
}

/// Why nothing is copied at present.
enum Rest {
    /// The cluster is the primary, as this text says.
    Primary(String),
    /// The cluster accepts writes, and the source is not known to be its standby, for this reason.
    Unconfirmed(String),
    /// Both accept writes.
    TwoPrimaries(String),
    /// The copier has closed the cluster, as this text says.
    Closed(String),
}

/// What only this process knows.
#[derive(Default)]
struct Seen {
    /// The last id under which the source has followed the cluster. A recovery or a seed gives the cluster another one.
    followed: Option<u64>,
    /// The cluster's last revision under that id.
    revision: i64,
}

impl Seen {
    /// Notes the cluster's id and revision. A recovery and a seed raise the revision. Any other new cluster has lost the
    /// data, and is no primary.
    fn note(&mut self, cluster: u64, revision: i64) {
        if self.followed.is_none_or(|id| id == cluster) {
            self.revision = revision;
        } else if revision <= self.revision {
            self.followed = None;
        }
    }
}

/// Follows, and starts again after every error. It also outlives a promotion, and follows again after a demotion.
pub(super) async fn run(old: &SourceCluster, to: &mut Target, progress: &Progress) -> Infallible {
    let (mut said, mut pause, mut seen, mut has_reported) = (String::new(), PAUSE, Seen::default(), false);
    let mut unconfirmed_since = None;
    loop {
        let started = Instant::now();
        let before = to.call(roles::read_with_ancestors).await;
        let rest = Box::pin(follow(old, to, before.as_ref().ok(), &mut seen, progress)).await;
        let since = unconfirmed_since.take();
        let (text, two_primaries) = match rest {
            Ok(Rest::Unconfirmed(text)) => {
                let lasted = unconfirmed_since.insert(since.unwrap_or(started)).elapsed();
                // Only an answer ends a reported problem.
                (text, (has_reported || lasted >= limits::STANDBY_UNCONFIRMED).then_some(false))
            }
            Ok(Rest::Primary(text) | Rest::Closed(text)) => (text, None),
            Ok(Rest::TwoPrimaries(text)) => (text, Some(true)),
            // The lag tells of these.
            Err(error) if may_pass(&error) => (Failure::from(error).text(progress), None),
            Err(error) => (Failure::from(error).text(progress), Some(false)),
        };
        let obstacle = two_primaries.map(|two_primaries| Obstacle {
            at: to.local.now(),
            two_primaries,
            text: text.clone(),
        });
        let is_obstacle = obstacle.is_some();
        if let Some(before) = before.as_ref().ok().filter(|_| is_obstacle || has_reported) {
            // It has no effect if the role has changed meanwhile. After an error, the next round repeats it.
            has_reported = to.change(before, RoleChange::Report(obstacle)).await.is_err() || is_obstacle;
        }
        if text != said || started.elapsed() > limits::STANDBY_PAUSE {
            progress.tell(&text);
        }
        pause = if text == said { (pause * 2).min(limits::STANDBY_PAUSE) } else { PAUSE };
        said = text;
        let _ = timeout(pause, Box::pin(next_change(old, to, before))).await;
    }
}

/// Waits for a reason to look again. An old primary loses every write that it accepts during a pause.
async fn next_change(old: &SourceCluster, to: &mut Target, known: Result<RoleState, Error>) {
    match known {
        Ok(known) => tokio::select! {
            () = next_turn(to, &known) => {}
            () = failover(old, &known), if known.is_primary() => {}
        },
        Err(error) if may_pass(&error) => {
            sleep(limits::STANDBY_LOOK).await;
            while to.role().await.is_err_and(|error| may_pass(&error)) {
                sleep(limits::STANDBY_LOOK).await;
            }
        }
        Err(_) => pending().await,
    }
}

/// Waits until the cluster has left the turn of `known`.
async fn next_turn(to: &mut Target, known: &RoleState) {
    while !to.role().await.is_ok_and(|now| now.turn != known.turn) {
        sleep(limits::STANDBY_LOOK).await;
    }
}

/// Waits until a failover of the other cluster has replaced the primary `ours`.
async fn failover(old: &SourceCluster, ours: &RoleState) {
    loop {
        sleep(limits::STANDBY_LOOK).await;
        match old.role().await {
            Ok(theirs) if verdict::is_replaced(ours, &theirs) => return,
            // A wrong password is not tried each second.
            Err(error) if !may_pass(&error) => pending().await,
            Ok(_) | Err(_) => {}
        }
    }
}

/// Closes the primary `ours`, which a failover of `theirs` has replaced.
async fn close(
    old: &SourceCluster,
    to: &mut Target,
    ours: &RoleState,
    theirs: &RoleState,
) -> Result<Rest, Error> {
    let address = roles::address(old.remote());
    let primary = describe(theirs.cluster, &address);
    let now = to.yield_to(ours, theirs, address).await?;
    if !now.is_demoted_for(theirs.cluster) {
        return Err(Error::NotServing("another process has changed the cluster".into()));
    }
    Ok(Rest::Closed(format!(
        "{primary} has replaced this cluster in a failover, so this one is demoted at revision {}, and keeps its data",
        now.revision
    )))
}

/// Follows, or looks at the source of a primary. `ours` is the role of the cluster, if it is known.
async fn follow(
    old: &SourceCluster,
    to: &mut Target,
    ours: Option<&RoleState>,
    seen: &mut Seen,
    progress: &Progress,
) -> Result<Rest, Error> {
    let state = to.state().await?;
    // A cluster that has just returned may not have answered the first question.
    let again = if ours.is_none() { to.call(roles::read_with_ancestors).await.ok() } else { None };
    let ours = ours.or(again.as_ref());
    if ours.is_some_and(RoleState::is_drill) {
        return Ok(Rest::Primary(
            "the cluster is open for a drill; it follows again after a demotion and a reload".into(),
        ));
    }
    let cluster = state.header.cluster;
    if state.value.source.is_none() {
        let was_promoted = to.call(roles::read).await?.turn > 0;
        // A long --timeout must not let the last report expire.
        let answer = timeout(limits::STANDBY_PAUSE, old.probe()).await.ok().map(|probe| Ok(probe?.1));
        if let (Some(ours), Some(Ok(theirs))) = (ours, &answer)
            && verdict::is_replaced(ours, theirs)
        {
            return close(old, to, ours, theirs).await;
        }
        let own = (cluster.0, state.header.revision);
        if let Some(rest) = of_primary(old, own, answer, was_promoted, seen, progress)? {
            return Ok(rest);
        }
        load::enlist(to, progress).await?;
    }
    if ours.is_none_or(|ours| ours.move_target) {
        to.mark_move_target(false).await?;
    }
    let revision = match agree(old, to).await? {
        Kind::Setstone => delivery::run(old, to.clone(), Duration::MAX, progress).await?.revision,
        Kind::Etcd => {
            let mut mover = Mover::new(old.clone(), to.clone(), progress).await?;
            mover.retry(Duration::MAX, Mover::follow_to_the_end).await?
        }
    };
    Ok(Rest::Primary(format!("the cluster was opened for writes at revision {revision}")))
}

/// Judges the answer, if there is one, of the source of a cluster that accepts writes. Returns `None` if the cluster is
/// meant to become its standby.
fn of_primary(
    old: &SourceCluster,
    (cluster, revision): (u64, i64),
    answer: Option<Result<RoleState, Error>>,
    was_promoted: bool,
    seen: &mut Seen,
    progress: &Progress,
) -> Result<Option<Rest>, Error> {
    let stays = || {
        Rest::Primary("the cluster is the primary; it stays open, and follows again after a demotion".into())
    };
    let unconfirmed = |why: &str| {
        Rest::Unconfirmed(format!(
            "a switchover would leave no standby, and a second primary would go unnoticed: {why}. The cluster accepts \
             writes, and {} cannot confirm that it is its standby",
            roles::address(old.remote())
        ))
    };
    seen.note(cluster, revision);
    let has_drill =
        matches!(&answer, Some(Ok(theirs)) if theirs.is_drill() && theirs.predecessor() == cluster);
    let is_new = revision == Revision::EMPTY_STORE && !was_promoted && seen.followed.is_none() && !has_drill;
    let theirs = match answer {
        Some(Ok(theirs)) if !theirs.is_drill() => theirs,
        _ if is_new => return Ok(None),
        Some(Ok(_)) => return Ok(Some(unconfirmed("it is open for a drill"))),
        Some(Err(error)) => return Ok(Some(unconfirmed(&Failure::from(error).text(progress)))),
        None => return Ok(Some(unconfirmed("it does not answer; check --from"))),
    };
    verdict::check_distinct(cluster, theirs.cluster)?;
    if theirs.is_writable() && (was_promoted || theirs.predecessor() == cluster) {
        let other = describe(theirs.cluster, &roles::address(old.remote()));
        return Ok(Some(Rest::TwoPrimaries(format!(
            "after a promotion, both this cluster and {other} accept writes"
        ))));
    }
    seen.followed = Some(theirs.follows).filter(|id| *id == cluster || seen.followed == Some(*id));
    if was_promoted && seen.followed.is_none() && ![0, NO_SOURCE].contains(&theirs.follows) {
        return Ok(Some(unconfirmed(&format!("it follows {}", describe(theirs.follows, "")))));
    }
    Ok((was_promoted || seen.followed.is_some() || theirs.follows == NO_SOURCE).then(stays))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_cluster_stays_the_primary_only_if_it_continues_the_revisions() {
        for (before, after, stays) in [(50, 1, false), (1, 1, false), (50, 2, false), (50, 1_000_050, true)] {
            let mut seen = Seen { followed: Some(7), ..Seen::default() };
            seen.note(7, before);
            seen.note(8, after);
            seen.note(8, after);
            assert_eq!(seen.followed.is_some(), stays, "{before} {after}");
        }
    }
}
