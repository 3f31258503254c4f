//! Loads a snapshot of the etcd into the cluster.

use futures::StreamExt as _;
use prost::Message as _;
use tokio::time::{Instant, sleep};

use super::descent::{self, Break};
use super::errors::PAUSE;
use super::progress::Progress;
use super::source_cluster::SourceCluster;
use super::target::Target;
use crate::backups::{self, Content};
use crate::client::content::Head;
use crate::client::{Answer, AuthStatus, Following, Refusal};
use crate::embedded::cluster_calls::leader;
use crate::error::Error;
use crate::limits;
use crate::mvcc::conditions::Standby;
use crate::mvcc::role::NO_SOURCE;

/// Added to the auth revision of an etcd without authentication, if the cluster has kept its own. etcd does not raise
/// its revision when it enables authentication, and the cluster must take over the etcd's `root` then.
const OWN_ROOT: u64 = 1 << 32;

/// Returns whether the cluster has the users of the etcd, by the state of authentication of both.
pub(crate) fn has_users(theirs: AuthStatus, is_enabled: bool, state: &Following) -> bool {
    let kept = if is_enabled && !theirs.enabled { OWN_ROOT } else { 0 };
    (is_enabled || !theirs.enabled)
        && theirs.revision.max(1).saturating_add(kept) == state.source_auth_revision
}

/// Loads a snapshot of the etcd with the cluster id `source`, unless another process does. Then this one waits for it.
/// Refuses a snapshot that does not continue what the cluster has; `mends` is that of [`descent::fetch`].
pub async fn load(
    old: &SourceCluster,
    to: &mut Target,
    source: u64,
    mends: bool,
    progress: &Progress,
) -> Result<Result<(), Break>, Error> {
    let before = to.state().await?;
    let snapshot = if before.value.source == Some(source) {
        to.record(source, Standby { is_outdated: true, ..Standby::default() }).await?;
        match descent::fetch(old, to, mends).await? {
            Ok(snapshot) => snapshot,
            Err(found) => return Ok(Err(found)),
        }
    } else {
        old.snapshot().await?
    };
    // Another process has loaded one meanwhile, and this one would take back what came since.
    let now = to.state().await?;
    if !is_loaded(to, source, &before.value, &now.value).await? {
        replace(to, snapshot.for_loading().await?, source, &before, progress).await?;
    }
    Ok(Ok(()))
}

/// Replaces the content of the cluster by a snapshot of the etcd, whatever either has.
pub async fn overwrite(
    old: &SourceCluster,
    to: &mut Target,
    source: u64,
    progress: &Progress,
) -> Result<(), Error> {
    let snapshot = old.snapshot().await?;
    // The cluster refuses an older snapshot of the store that it follows, but takes that of any other.
    let before = to.state().await?;
    if before.value.source == Some(source) {
        replace(to, snapshot.for_loading().await?, NO_SOURCE, &before, progress).await?;
    }
    let before = to.state().await?;
    replace(to, snapshot.for_loading().await?, source, &before, progress).await?;
    let is_done = to.state().await?.value.source == Some(source) && !to.findings().await?.is_halted;
    if is_done { Ok(()) } else { Err(Error::Invalid("another process has interfered; try again".into())) }
}

/// Uploads a content, after which the cluster follows `source`, or waits for another process that does.
/// `before` is the state of the cluster.
pub async fn replace(
    to: &mut Target,
    content: Box<dyn Content>,
    source: u64,
    before: &Answer<Following>,
    progress: &Progress,
) -> Result<(), Error> {
    match upload(to, content, source, progress).await {
        Err(error) if error.is_remote_refusal(Refusal::RestoreUnknown) => {
            progress.tell("another process loads a snapshot; waiting for it");
            Box::pin(wait_for_other(to, source, before)).await
        }
        loaded => loaded,
    }
}

/// Makes an empty cluster a standby. It then refuses writes and reports an unknown lag, also if no source ever answers.
pub(crate) async fn enlist(to: &mut Target, progress: &Progress) -> Result<(), Error> {
    to.check_takes_a_snapshot().await?;
    let state = to.state().await?;
    if state.value.source.is_some() {
        return Ok(());
    }
    replace(to, Box::new(backups::Empty::default()), NO_SOURCE, &state, progress).await
}

/// Uploads a content. The cluster refuses it with [`Refusal::RestoreUnknown`] if another process uploads a newer one.
pub async fn upload(
    to: &Target,
    mut content: Box<dyn Content>,
    source: u64,
    progress: &Progress,
) -> Result<(), Error> {
    let mut head = *content.head();
    if !head.auth_enabled
        && let Some(password) = to.root_password().await?
    {
        if source != NO_SOURCE {
            progress.tell("the source has no authentication; the cluster keeps its own, and its user root");
        }
        content = backups::with_root(content, password);
        head =
            Head { auth_enabled: true, auth_revision: head.auth_revision.saturating_add(OWN_ROOT), ..head };
    }
    let connection = leader(to.remote().connections()).await?;
    let revision = {
        let sent = progress.upload(head.bytes);
        let items = backups::stream(content, to.local.tasks.clone()).map(|items| {
            let items =
                items.map_err(|error| Error::Invalid(format!("the snapshot of the source: {error}")))?;
            sent(items.iter().map(|item| item.encoded_len() as u64).sum());
            Ok(items)
        });
        connection.restore(head, Some(source), std::pin::pin!(items)).await?.header.revision
    };
    if source != NO_SOURCE {
        progress.tell(&format!("loaded revision {revision}; following the source from there"));
    }
    Ok(())
}

/// Returns whether the cluster has got a snapshot, or was opened, between two looks at it.
async fn is_loaded(to: &Target, source: u64, before: &Following, now: &Following) -> Result<bool, Error> {
    Ok(now.source != before.source || now.source == Some(source) && !to.findings().await?.is_outdated)
}

/// Waits until another process has loaded a snapshot. The cluster takes only one at a time, the newest.
async fn wait_for_other(to: &mut Target, source: u64, before: &Answer<Following>) -> Result<(), Error> {
    let until = Instant::now() + limits::MIGRATE_OTHER_LOAD;
    loop {
        let now = to.state().await?;
        // A process that had not seen the mark yet may have made the snapshot too old.
        let has_moved = now.header.revision != before.header.revision;
        if has_moved || is_loaded(to, source, &before.value, &now.value).await? || Instant::now() >= until {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authentication_that_the_etcd_enables_later_is_a_change_of_users() {
        // The etcd is at auth revision 5.
        for (theirs, ours, loaded, expected) in [
            (false, false, 5, true),
            (true, true, 5, true),
            (false, true, 5 + OWN_ROOT, true),
            (true, true, 4, false),
            (true, false, 5, false),
            (true, true, 5 + OWN_ROOT, false),
        ] {
            let state = Following { source_auth_revision: loaded, ..Following::default() };
            let status = AuthStatus { enabled: theirs, revision: 5 };
            assert_eq!(has_users(status, ours, &state), expected, "{theirs} {ours} {loaded}");
        }
    }
}
