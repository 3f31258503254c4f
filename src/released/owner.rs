//! The released trait `Owner`, as a source for the core. It knows no policy, no zones and no names of claims.

use std::ops::Deref;
use std::sync::Arc;

use futures::future::BoxFuture;

use crate::core::env::kubernetes::{Kubernetes, PodList, SetError, StatefulSet, Volumes};
use crate::core::env::owner::{Owner, Seen};

/// Wraps any pointer to an [`Owner`].
pub(super) struct Adapter<P>(pub(super) P);

pub(super) fn shared(owner: Arc<dyn Owner>) -> Arc<dyn Kubernetes> {
    Arc::new(Adapter(owner))
}

impl<P: Deref<Target: Owner> + Send + Sync> Kubernetes for Adapter<P> {
    fn stateful_set(&self) -> BoxFuture<'_, Result<StatefulSet, SetError>> {
        Box::pin(async {
            match self.0.look().await {
                Seen::Wants { start, size, generation } => {
                    Ok(StatefulSet { start, size, generation, ..StatefulSet::default() })
                }
                Seen::Gone => Err(SetError::NotFound),
                Seen::BeingDeleted => Err(SetError::BeingDeleted),
                Seen::Unknown(reason) => Err(SetError::Failed(reason)),
            }
        })
    }

    fn pods(&self) -> BoxFuture<'_, Result<PodList, String>> {
        Box::pin(async { Ok(PodList { addresses: self.0.pods().await?, ..PodList::default() }) })
    }

    fn volumes<'a>(&'a self, set: &'a StatefulSet) -> BoxFuture<'a, Result<Volumes, String>> {
        Box::pin(async move {
            let traces = self.0.traces().await?;
            // An owner judges the claims by a read of its own.
            if self.stateful_set().await.as_ref() != Ok(set) {
                return Err("the StatefulSet may have changed meanwhile".into());
            }
            Ok(Volumes::unnamed(traces))
        })
    }
}

#[cfg(feature = "simulation")]
impl Owner for crate::simulation::world::SimulatedOwner {
    fn look(&self) -> BoxFuture<'_, Seen> {
        let read = self.stateful_set();
        Box::pin(async { crate::core::env::kubernetes::seen(&read.await) })
    }

    fn traces(&self) -> BoxFuture<'_, Result<super::env::owner::Traces, String>> {
        Box::pin(std::future::ready(Ok(self.present_traces())))
    }
}
