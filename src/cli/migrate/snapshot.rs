//! Reads a snapshot of the etcd or of the cluster.

use futures::StreamExt as _;

use crate::cli::restore::leader;
use crate::client::{Client, Remote};
use crate::core::backups::place::{Place, PlaceError, Places, Remedy, Spool};
use crate::core::backups::{self, Content};
use crate::core::error::Error;

/// Copies a snapshot to a file without a name, verifies it and opens it. `name` is for messages.
pub(super) async fn fetch(store: &Remote, name: &'static str) -> Result<Box<dyn Content>, Error> {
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
    let fetched = kept.map_err(|error| match error.remedy {
        Remedy::Wait => Error::NotServing(error.to_string()),
        Remedy::Change => Error::Invalid(error.to_string()),
    })?;
    // This reads the whole file, and must not delay signals and deadlines.
    let opened = tokio::task::spawn_blocking(move || backups::open(&fetched, fetched.path())).await;
    opened.map_err(|_| Error::Stopped)?.map_err(|error| Error::Invalid(format!("{name}: {error}")))
}
