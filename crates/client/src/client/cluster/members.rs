//! Lists and changes the members of a cluster.

use std::fmt;

use futures::TryFutureExt as _;

use crate::client::{Client, MemberInfo, Short};
use crate::error::Error;
use crate::identity::NodeId;

/// Change of the members, for [`Client::change_members`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberChange {
    /// Allows a new member to join. Start its process after that.
    Add {
        /// URLs of its peer port, such as `http://10.0.0.4:2380`.
        peer_urls: Vec<String>,
        /// Whether it joins as a learner, which does not vote until it is promoted.
        is_learner: bool,
    },
    /// Makes a learner a voter.
    Promote(NodeId),
    /// Removes a member.
    Remove(NodeId),
}

/// The members of a cluster. [`Kv::membership`](crate::client::Kv::membership) returns this.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use setstone::client::{Kv, Options, Remote};
///
/// # async fn example() -> Result<(), setstone::Error> {
/// let store = Remote::new("127.0.0.1:2379", &Options::default())?;
/// let members = store.membership();
/// let new = members.add_learner("http://10.0.0.4:2380").await?;
/// // Start the new member, and wait until it has caught up.
/// members.promote(new.id).await?;
/// for member in members.list().await? {
///     println!("{} at {:?}", member.name, member.peer_urls);
/// }
/// # Ok(())
/// # }
/// ```
pub struct Members<'a, C: ?Sized>(pub(crate) &'a C);

impl<C: ?Sized> fmt::Debug for Members<'_, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Members")
    }
}

impl<'a, C: Client + ?Sized> Members<'a, C> {
    /// Returns all members.
    pub fn list(&self) -> Short<'a, Vec<MemberInfo>> {
        Box::pin(self.0.members().map_ok(|answer| answer.value))
    }

    /// Allows a new member to join as a voter. `peer_url` is the URL of its peer port. Returns the new member.
    /// Start its process after that.
    ///
    /// # Errors
    /// The pods of a `StatefulSet` join by themselves, so such a cluster refuses.
    pub fn add(&self, peer_url: impl Into<String>) -> Short<'a, MemberInfo> {
        self.added(peer_url.into(), false)
    }

    /// Allows a new member to join as a learner, which does not vote until it is promoted. Otherwise like
    /// [`Members::add`].
    pub fn add_learner(&self, peer_url: impl Into<String>) -> Short<'a, MemberInfo> {
        self.added(peer_url.into(), true)
    }

    /// Makes a learner a voter. Returns all members.
    pub fn promote(&self, id: NodeId) -> Short<'a, Vec<MemberInfo>> {
        Box::pin(self.0.change_members(MemberChange::Promote(id)).map_ok(|answer| answer.value))
    }

    /// Removes a member. Returns the remaining members.
    pub fn remove(&self, id: NodeId) -> Short<'a, Vec<MemberInfo>> {
        Box::pin(self.0.change_members(MemberChange::Remove(id)).map_ok(|answer| answer.value))
    }

    fn added(&self, peer_url: String, is_learner: bool) -> Short<'a, MemberInfo> {
        let change = MemberChange::Add { peer_urls: vec![peer_url.clone()], is_learner };
        let changed = self.0.change_members(change);
        Box::pin(async move {
            let members = changed.await?.value;
            let is_new = |member: &MemberInfo| member.peer_urls.iter().any(|url| url == peer_url.trim());
            members.into_iter().find(is_new).ok_or_else(|| {
                Error::OutcomeUnknown(format!("the cluster does not list the new member at {peer_url}"))
            })
        })
    }
}
