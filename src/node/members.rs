//! What the embedded client needs of its node besides the store: changes of the members, and password hashes.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::api::{self, Api};
use crate::client::MemberChange;
use crate::embedded::NodeServices;
use crate::error::Error;
use crate::membership::{ChangeRefusal, Operate, Operator, RequestedChange};

/// The parts of a node that provide them.
pub(super) struct Services {
    /// Passes changes to the leader.
    pub(super) operator: Arc<Operator>,
    pub(super) api: Option<Api>,
}

impl NodeServices for Services {
    fn hash_password(&self, password: String) -> BoxFuture<'_, Result<Bytes, Error>> {
        Box::pin(async move { self.api.as_ref().ok_or(Error::Stopped)?.hash_password(password).await })
    }

    fn change_members(&self, change: MemberChange) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let changed = match change {
                MemberChange::Add { peer_urls, is_learner } => {
                    let checked = api::peer_urls(&peer_urls);
                    let peer_urls = checked.map_err(|failure| Error::Invalid(failure.text.into_owned()))?;
                    self.operator.add(peer_urls, is_learner).await.map(drop)
                }
                MemberChange::Promote(id) => self.operator.fulfil(RequestedChange::Promote(id)).await,
                MemberChange::Remove(id) => self.operator.fulfil(RequestedChange::Remove(id)).await,
                other => return Err(Error::Invalid(format!("this member cannot make the change {other:?}"))),
            };
            changed.map_err(|refusal| refused(&refusal))
        })
    }
}

fn refused(refusal: &ChangeRefusal) -> Error {
    match refusal {
        ChangeRefusal::NotCommitted(_) | ChangeRefusal::Unknown(_) => {
            Error::OutcomeUnknown(refusal.to_string())
        }
        _ => Error::Invalid(format!("the members stay as they are: {refusal}")),
    }
}
