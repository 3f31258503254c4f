//! The cluster that takes over the etcd.

use bytes::Bytes;

use super::snapshot;
use crate::cli::restore::leader;
use crate::client::content::{self, Lease, Repeat, item::Item};
use crate::client::{Answer, Client, Following, Refusal, Remote, StoreHash};
use crate::core::error::Error;
use crate::core::limits;
use crate::core::mvcc::auth::ROOT;

/// Id of a lease that marks the content of the cluster as outdated. The next snapshot replaces it with the content.
///
/// The cluster refuses a snapshot that is older than its revision. So none can be loaded while another process repeats
/// changes, and every process that sees this lease stops doing that.
pub(super) const OUTDATED: i64 = 0x5e75_7000_0000_0001;

/// The cluster.
pub(super) struct Target {
    /// Client of the user that the cluster knows at present.
    remote: Remote,
    /// Client of another user. The users of the etcd replace those of the cluster when a snapshot is loaded.
    spare: Option<Remote>,
}

impl Target {
    pub(super) fn new(remote: Remote, spare: Option<Remote>) -> Self {
        Self { remote, spare }
    }

    pub(super) fn remote(&self) -> &Remote {
        &self.remote
    }

    /// Returns what the cluster follows, and its revision. Changes the user if the cluster knows only the other one.
    pub(super) async fn state(&mut self) -> Result<Answer<Following>, Error> {
        let result = self.remote.following().await;
        let is_refused = matches!(&result, Err(Error::Remote { text, .. })
            if text.contains("authentication failed") || text.ends_with("permission denied"));
        let Some(spare) = self.spare.as_mut().filter(|_| is_refused) else { return result };
        let state = spare.following().await?;
        std::mem::swap(&mut self.remote, spare);
        Ok(state)
    }

    /// Refuses a cluster that neither follows nor is empty, before anything is loaded.
    pub(super) async fn check_takes_a_snapshot(&mut self) -> Result<(), Error> {
        let state = self.state().await?;
        if state.value.source.is_some() {
            return Ok(());
        }
        let revision = state.header.revision;
        let has_others = |names: Answer<Vec<String>>| names.value.iter().any(|name| name != ROOT);
        let what = if revision > 1 {
            format!("holds data already and is at revision {revision}")
        } else if !self.remote.leases().await?.value.is_empty() {
            "has leases".into()
        } else if has_others(self.remote.user_list().await?) || has_others(self.remote.role_list().await?) {
            "has users or roles besides root".into()
        } else {
            return Ok(());
        };
        Err(Error::Invalid(format!(
            "the cluster at --endpoints {what}; only an empty cluster can take over an etcd. If a cut-over has opened \
             it, the move is complete"
        )))
    }

    /// Returns whether the cluster, which follows, waits for another snapshot.
    pub(super) async fn is_outdated(&self) -> Result<bool, Error> {
        Ok(self.remote.time_to_live(OUTDATED, false).await?.value.granted > 0)
    }

    /// Makes every process that follows the etcd with the cluster id `source` wait for another snapshot.
    pub(super) async fn mark_outdated(&self, source: u64) -> Result<(), Error> {
        let items = vec![content::Item { item: Some(Item::Lease(Lease { id: OUTDATED, ttl: 1 })) }];
        match self.remote.repeat(Repeat { source, items, ..Repeat::default() }).await {
            // The upload then finds out what has happened.
            Err(error) if error.is_remote_refusal(Refusal::NotFollowing) => Ok(()),
            marked => marked.map(drop),
        }
    }

    /// Returns the hash of the password of `root`, if authentication is enabled. Only a snapshot has it.
    pub(super) async fn root_password(&self) -> Result<Option<Bytes>, Error> {
        if !self.remote.auth_status().await?.value.enabled {
            return Ok(None);
        }
        let mut content = snapshot::fetch(&self.remote, "the snapshot of the cluster").await?;
        while let Some(item) = content.next().map_err(|error| Error::Storage(error.to_string()))? {
            if let Some(Item::User(user)) = item.item
                && user.name == ROOT
            {
                return Ok(Some(user.password));
            }
        }
        Err(Error::NotServing("the snapshot of the cluster lacks the user root".into()))
    }

    /// Returns the hash of all pairs at the newest revision.
    pub(super) async fn hash(&self) -> Result<StoreHash, Error> {
        let connection = leader(self.remote.connections()).await?;
        Ok(connection.with_timeout(limits::CALLER_LONG_TIMEOUT).hash(0).await?.value)
    }
}
