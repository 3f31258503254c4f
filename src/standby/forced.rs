//! Opens a cluster without closing its source: for a drill, or as a failover.
//!
//! An etcd that is addressed with the wrong scheme only closes the connection, so it counts as lost. `migrate --abort`
//! records no failover. Backups lack the failovers, so a cluster that is seeded from them has none.
//!
//! `--force` first tries a clean promotion. It stops if that fails although the source is a writable primary that
//! continues the standby, because force would lose writes for nothing. It also stops if the source refuses
//! authentication or TLS, because a lost region refuses nothing.
//!
//! The jump is 2,500,000,000. The old primary jumps by 1,000,000,000 with each restore or recovery, so it stays below
//! the new primary through two of them, and a third does not land on used revisions.
//!
//! At level 5, and with a command from before 0.8.0, the log does not record whether a promotion was a drill.

use super::sides::errors::may_be_lost;
use super::sides::progress::Progress;
use super::sides::source_cluster::SourceCluster;
use super::sides::target::Target;
use super::sides::{roles, verdict};
use crate::error::Error;
use crate::limits;
use crate::mvcc::role::{Purpose, RoleChange};
use crate::proto::standby::RoleState;

/// Opens the cluster far above the revision `used`, the highest one that is known of either side. Returns its revision.
pub(super) async fn open(
    to: &mut Target,
    used: i64,
    purpose: Purpose,
    progress: &Progress,
) -> Result<i64, Error> {
    let least = used.saturating_add(limits::STANDBY_JUMP);
    for _ in 0..limits::STANDBY_TURNS {
        let ours = to.call(roles::read).await?;
        if !roles::records_purposes(&ours) {
            progress.tell(match purpose {
                Purpose::Drill => {
                    "the cluster is below level 6, so the drill is not recorded: it passes /primary, and the commands \
                     that end it must run at this cluster"
                }
                Purpose::Failover => {
                    "the cluster is below level 6, so the failover is not recorded: if the old primary returns, run \
                     `setstone standby demote` there"
                }
            });
            return open_without_record(to, least).await;
        }
        let now = to.change(&ours, RoleChange::ForceFor(purpose, least)).await?;
        if now.is_primary() {
            let own =
                now.promotion.filter(|it| it.revision >= least && roles::purpose(&now) == Some(purpose));
            return own.map(|it| it.revision).ok_or_else(|| opened_by_another(now.revision));
        }
    }
    Err(Error::Invalid(
        "the cluster did not open, because another process keeps changing it; try again".into(),
    ))
}

async fn open_without_record(to: &Target, least: i64) -> Result<i64, Error> {
    let revision = to.remote().open_for_writes(-least).await?.header.revision;
    if revision >= least { Ok(revision) } else { Err(opened_by_another(revision)) }
}

fn opened_by_another(revision: i64) -> Error {
    Error::Invalid(format!(
        "another command has opened the cluster, which is at revision {revision}; `setstone events` shows how"
    ))
}

/// Refuses to make test data the primary's, unless the source is lost or closed. Its copier would close it.
/// Returns why the source counts as gone.
pub(super) async fn check_source_is_gone(
    ours: &RoleState,
    old: Option<&SourceCluster>,
) -> Result<String, Error> {
    let why = match old {
        None => "only --from can show that its source is lost".into(),
        Some(old) => match old.probe().await {
            Ok((_, theirs)) => {
                verdict::check_distinct(ours.cluster, theirs.cluster)?;
                if !theirs.is_writable() || theirs.is_drill() {
                    return Ok("it is no open primary".into());
                }
                "its source still accepts writes".into()
            }
            Err(error) if may_be_lost(&error) => return Ok(error.to_string()),
            // A wrong password or CA must not look like a lost region.
            Err(error) => format!("its source answers, and may accept writes ({error})"),
        },
    };
    Err(Error::Invalid(format!(
        "the cluster has the data of a drill, and {why}; nothing was changed. To end the drill, run `setstone standby \
         demote` and `setstone standby reload` here. For a failover, stop the source first, and name it with --from"
    )))
}

/// Refuses to give up a source whose probe has failed with `error`, unless it may be lost.
pub(super) fn check_may_be_lost(error: &Error) -> Result<(), Error> {
    if may_be_lost(error) {
        return Ok(());
    }
    let why = if let Error::Invalid(text) = error { text } else { &error.to_string() };
    Err(Error::Invalid(format!(
        "the source answers, and may accept writes ({why}); nothing was changed. Correct its address, credentials or \
         certificates. To give it up, fence it, or omit --from and SETSTONE_FROM"
    )))
}

/// Makes an open drill a failover. Returns the new state.
pub(super) async fn keep_drill(to: &mut Target, ours: &RoleState) -> Result<RoleState, Error> {
    let now = to.change(ours, RoleChange::DrillToFailover).await?;
    if now.is_primary() && roles::purpose(&now) == Some(Purpose::Failover) {
        return Ok(now);
    }
    Err(Error::Invalid("another command has changed the role of the cluster; see `setstone status`".into()))
}
