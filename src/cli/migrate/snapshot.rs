//! Reads a snapshot of the etcd or of the cluster.

use futures::StreamExt as _;

use crate::cli::restore::leader;
use crate::client::content::Head;
use crate::client::{Client, Remote};
use crate::core::backups::place::{Fetched, Place, PlaceError, Places, Remedy, Spool};
use crate::core::backups::{self, Content};
use crate::core::error::Error;

/// A verified snapshot in a file without a name.
pub(super) struct Snapshot {
    pub head: Head,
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
            None => open(self.file.clone(), self.name).await,
        }
    }
}

/// Copies a snapshot and verifies it. `name` is for messages.
pub(super) async fn fetch(store: &Remote, name: &'static str) -> Result<Snapshot, Error> {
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
    let kept = Places::real().keep(&place, pieces.boxed(), &Spool::temporary()).await;
    let file = kept.map_err(|error| match error.remedy {
        Remedy::Wait => Error::NotServing(error.to_string()),
        Remedy::Change => Error::Invalid(error.to_string()),
    })?;
    let content = open(file.clone(), name).await?;
    Ok(Snapshot { head: *content.head(), name, file, unread: Some(content) })
}

async fn open(file: Fetched, name: &'static str) -> Result<Box<dyn Content>, Error> {
    // This reads the whole file, and must not delay signals and deadlines.
    let opened = tokio::task::spawn_blocking(move || backups::open(&file, file.path())).await;
    opened.map_err(|_| Error::Stopped)?.map_err(|error| Error::Invalid(format!("{name}: {error}")))
}
