//! Reads a snapshot of the etcd or of the cluster.

use futures::StreamExt as _;

use super::local::Local;
use crate::backups::folder::Saved;
use crate::backups::place::{Place, PlaceError, Remedy};
use crate::backups::{BackupError, Content};
use crate::client::content::Head;
use crate::client::{Client, Remote};
use crate::embedded::cluster_calls::leader;
use crate::error::Error;

/// A verified snapshot in a file without a name.
pub struct Snapshot {
    pub head: Head,
    pub local: Local,
    name: &'static str,
    saved: Saved,
}

impl Snapshot {
    /// Returns the content from its beginning.
    pub async fn content(&self) -> Result<Box<dyn Content>, Error> {
        open(&self.local, self.saved.clone(), self.name, Saved::open).await
    }

    /// Returns the content in the form that a cluster loads.
    pub(crate) async fn for_loading(&self) -> Result<Box<dyn Content>, Error> {
        open(&self.local, self.saved.clone(), self.name, Saved::exact).await
    }
}

/// Copies a snapshot and verifies it. `name` is for messages.
pub async fn fetch(store: &Remote, local: &Local, name: &'static str) -> Result<Snapshot, Error> {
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
    let saved = Saved::of_file(file);
    let head = *open(local, saved.clone(), name, Saved::open).await?.head();
    Ok(Snapshot { head, local: local.clone(), name, saved })
}

async fn open(
    local: &Local,
    saved: Saved,
    name: &'static str,
    read: impl FnOnce(&Saved) -> Result<Box<dyn Content>, BackupError> + Send + 'static,
) -> Result<Box<dyn Content>, Error> {
    // This may read the whole file.
    local.blocking(move || read(&saved).map_err(|error| Error::Invalid(format!("{name}: {error}")))).await
}
