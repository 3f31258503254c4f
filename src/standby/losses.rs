//! What a forced promotion, a drill or a reload would give up. Changes nothing.

use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;

use super::actions::{Done, Last};
use super::forced;
use super::sides::source_cluster::{Kind, SourceCluster};
use super::sides::target::Target;
use super::sides::{descent, roles, verdict};
use crate::client::{Client as _, Consistency, Range, Remote};
use crate::error::Error;
use crate::mvcc::role::{NO_SOURCE, describe};
use crate::proto::standby::{Promotion, RoleState};

/// Time for which a forced promotion waits for the revision of the source before it asks the operator. Clients wait too.
const STANDBY_GLANCE: Duration = Duration::from_secs(2);

/// Describes the loss by a forced promotion; `None` if the cluster is a primary already.
pub(super) async fn of_force(old: Option<&SourceCluster>, to: &mut Target) -> Result<Option<Done>, Error> {
    let ours = to.call(roles::read).await?;
    if ours.has_drill_data() {
        let why = forced::check_source_is_gone(&ours, old).await?;
        return Ok(ours.promotion.map(|drill| of_failover_after(&drill, &why)));
    }
    if to.state().await?.value.source.is_none() {
        return Ok(None);
    }
    let last = Last::of(to).await?;
    let fate = if roles::records_purposes(&ours) {
        "The copier of the source demotes it as soon as it reaches this cluster"
    } else {
        "It does not demote the source"
    };
    let (revision, source) = match old {
        Some(old) => {
            let (revision, found) = glance(old).await?;
            (revision, format!("The source {found}. Unless a clean promotion succeeds"))
        }
        None => (None, "Without --from".into()),
    };
    Ok(Some(Done {
        json: json!({ "last_revision": last.revision, "last_time": last.time, "source_revision": revision }),
        text: format!("The cluster has {}. {source}, this gives up all later writes. {fate}", last.text()),
    }))
}

/// Describes the loss by a failover to a cluster that has the data of a drill.
fn of_failover_after(drill: &Promotion, why_gone: &str) -> Done {
    let last = Last::new(drill.last_revision, drill.synced);
    Done {
        json: json!({ "last_revision": last.revision, "last_time": last.time, "source_revision": null }),
        text: format!(
            "The source counts as gone ({why_gone}). The cluster has {}. This makes its drill a failover: it keeps the \
             test data, and gives up all later writes of the source",
            last.text()
        ),
    }
}

/// Describes what a drill does. Fails at a primary, whose data a drill's test writes would change.
pub(super) async fn of_drill(to: &mut Target) -> Result<Done, Error> {
    if to.state().await?.value.source.is_none() {
        return Err(Error::Invalid(
            "the cluster at --endpoints is a primary, or a drill has opened it; nothing was changed. Write no test \
             data before you know which".into(),
        ));
    }
    let last = Last::of(to).await?;
    Ok(Done {
        json: json!({ "last_revision": last.revision, "last_time": last.time }),
        text: format!(
            "The cluster has {}. A drill opens it beside its source, and it gets no later write until a reload",
            last.text()
        ),
    })
}

/// Returns the revision of the source, and what a person must know of it. A wrong password must not look like a lost region.
async fn glance(old: &SourceCluster) -> Result<(Option<i64>, String), Error> {
    // The probe repeats its call until the timeout, and so hides the reason.
    let (probed, tls_error) =
        futures::join!(timeout(STANDBY_GLANCE, old.probe()), old.tls_error(STANDBY_GLANCE));
    Ok(match probed {
        Ok(Ok((_, theirs))) => {
            let state = if theirs.is_writable() { "still accepts writes, and is" } else { "is" };
            (Some(theirs.revision), format!("{state} at revision {}", theirs.revision))
        }
        Ok(Err(error)) => {
            forced::check_may_be_lost(&error)?;
            (None, format!("may still accept writes, but cannot be read ({error})"))
        }
        Err(_) => {
            tls_error.as_ref().map_or(Ok(()), forced::check_may_be_lost)?;
            (None, format!("may still accept writes, but gives no answer in {STANDBY_GLANCE:?}"))
        }
    })
}

/// Describes the loss by a reload.
pub(super) async fn of_reload(old: &SourceCluster, to: &mut Target) -> Result<Done, Error> {
    let (state, (kind, theirs)) = (to.state().await?, old.probe().await?);
    let (cluster, revision) = (state.header.cluster.0, state.header.revision);
    verdict::check_distinct(cluster, theirs.cluster)?;
    verdict::check_no_drill(&theirs)?;
    if state.value.source.is_none() {
        return Err(Error::Invalid(
            "the cluster at --endpoints is a primary or a drill; nothing was changed. If clients must not use it, demote it first \
             with `setstone standby demote`".into(),
        ));
    }
    let ours = (kind == Kind::Setstone).then_some(to.call(roles::read).await?);
    if let Some(ours) = &ours {
        verdict::check_source(&RoleState { follows: NO_SOURCE, ..ours.clone() }, &theirs)?;
    }
    let (keys, source_keys) = (Box::pin(own_keys(to)).await.ok(), count(old.remote()).await.ok());
    let own_revisions = ours.and_then(|ours| own_revisions(&ours, &theirs));
    let lacks = own_revisions
        .map(|own| format!(". The source lacks at least {} of this cluster", counted(Some(own), "revision")));
    let text = format!(
        "This replaces all keys, leases, users and limits of {}, which has {} at revision {revision}. Its source has {} \
         at revision {}{}",
        describe(cluster, &roles::address(to.remote())),
        counted(keys, "key"),
        counted(source_keys, "key"),
        theirs.revision,
        lacks.unwrap_or_default(),
    );
    let json = json!({
        "revision": revision,
        "keys": keys,
        "source_revision": theirs.revision,
        "source_keys": source_keys,
        "own_revisions": own_revisions,
    });
    Ok(Done { json, text })
}

/// Returns the least number of revisions that only a demoted cluster has. The histories have parted at a promotion, or
/// before it if one side has lost data. So 0 would prove nothing.
fn own_revisions(ours: &RoleState, theirs: &RoleState) -> Option<i64> {
    let drill = ours.promotion.filter(|it| it.from == theirs.cluster).map(|it| (it.revision, it.revision));
    let failover =
        theirs.promotion.filter(|it| it.from == ours.cluster).map(|it| (it.revision, it.last_revision));
    let (_, shared) = drill.max(failover).filter(|_| ours.is_demoted_for(theirs.cluster))?;
    // After a jump, the difference is no number of writes.
    descent::judge_revisions(shared, ours.revision).ok()?;
    Some(ours.revision.saturating_sub(shared)).filter(|own| *own > 0)
}

async fn own_keys(to: &Target) -> Result<i64, Error> {
    match count(to.remote()).await {
        // A demoted cluster serves no keys.
        Err(_) => descent::count_keys(&to.snapshot().await?).await,
        counted => counted,
    }
}

async fn count(store: &Remote) -> Result<i64, Error> {
    let all = Range { key: "\0".into(), range_end: "\0".into(), count_only: true, ..Range::default() };
    Ok(store.get(all, Consistency::Linearizable).await?.value.count)
}

fn counted(count: Option<i64>, noun: &str) -> String {
    match count {
        Some(1) => format!("1 {noun}"),
        Some(count) => format!("{count} {noun}s"),
        None => format!("an unknown number of {noun}s"),
    }
}
