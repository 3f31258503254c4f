//! Reads a snapshot of the etcd or of the cluster.

use futures::StreamExt as _;

use super::local::Local;
use crate::cli::restore::leader;
use crate::client::content::Head;
use crate::client::{Client, Remote};
use crate::core::backups::place::{Fetched, Place, PlaceError, Remedy};
use crate::core::backups::{self, Content};
use crate::core::error::Error;

/// A verified snapshot in a file without a name.
pub(super) struct Snapshot {
    pub head: Head,
    pub local: Local,
    name: &'static str,
    file: Fetched,
    /// The content, until it is first read.
    unread: Option<Box<dyn Content>>,
}

impl Snapshot {
    /// Returns the content from its beginning.
    pub(super) async fn content(&mut self) -> Result<Box<dyn Content>, Error> {
        match self.unread.take() {
            Some(content) => Ok(content),
            None => open(&self.local, self.file.clone(), self.name).await,
        }
    }
}

/// Copies a snapshot and verifies it. `name` is for messages.
pub(super) async fn fetch(store: &Remote, local: &Local, name: &'static str) -> Result<Snapshot, Error> {
    // Another member may lag behind.
    let snapshot = leader(store.connections()).await?.snapshot().await?.value;
    let place: Place = name.parse().map_err(Error::Invalid)?;
    let pieces = futures::stream::unfold(Some(snapshot), move |snapshot| async move {
        let mut snapshot = snapshot?;
        match snapshot.next().await {
            Ok(piece) => Some((Ok(piece?), Some(snapshot))),
            Err(error) => {
                let (place, reason) = (name.into(), error.to_string());
                Some((Err(PlaceError { place, reason, remedy: Remedy::Wait }), None))
            }
        }
    });
    let kept = local.places().keep(&place, pieces.boxed(), &local.spool).await;
    let file = kept.map_err(|error| match error.remedy {
        Remedy::Wait => Error::NotServing(error.to_string()),
        Remedy::Change => Error::Invalid(error.to_string()),
    })?;
    let content = open(local, file.clone(), name).await?;
    Ok(Snapshot { head: *content.head(), local: local.clone(), name, file, unread: Some(content) })
}

async fn open(local: &Local, file: Fetched, name: &'static str) -> Result<Box<dyn Content>, Error> {
    // This reads the whole file.
    local
        .blocking(move || {
            backups::open(&file, file.path()).map_err(|error| Error::Invalid(format!("{name}: {error}")))
        })
        .await
}
