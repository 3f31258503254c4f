//! The desired size, kept up to date from its source. A size that cannot be read is unknown, and an unknown
//! size changes nothing.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::facts::Desired;
use super::local::{Lead, Local};
use crate::core::env::owner::{Owner, Seen, Traces};
use crate::core::identity::OrdinalRange;
use crate::core::limits;

/// Source of the desired size.
#[derive(Clone, Default)]
pub enum SizeSource {
    /// No source. No member is ever outside the desired range.
    #[default]
    Fixed,
    /// The replicated setting (`setstone members resize N`).
    Setting,
    /// The pod's own `StatefulSet`.
    Owner(Arc<dyn Owner>),
}

/// The latest report of the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The desired size.
    pub desired: Desired,
    /// The `metadata.generation` of the `StatefulSet`: 1 at its creation, higher after each change. `None` if
    /// there is no `StatefulSet` or it cannot be read.
    pub generation: Option<i64>,
    /// Traces of earlier pods, for a pod whose disk is empty. `None` if they cannot be read.
    pub traces: Option<Traces>,
}

impl Size {
    /// Returns the pods that the `StatefulSet` requests now; `None` if it cannot be read.
    pub(super) fn requested(&self) -> Option<OrdinalRange> {
        self.generation.and(self.desired.range())
    }

    /// Returns the number of pods that found a cluster if no setting names it: those that the `StatefulSet` requests.
    /// Returns 0 unless it is known that no further pod has a volume, which might hold a cluster.
    pub(super) fn founders(&self) -> u16 {
        let has_no_others = self.traces.is_some_and(|traces| !traces.other_volumes);
        self.requested().filter(|_| has_no_others).map_or(0, |range| range.size)
    }

    /// Returns whether Kubernetes shows that the volume of a pod that is alone is new, and not the replacement
    /// of a lost one (docs/design/start.md).
    pub(super) fn shows_new_volume(&self) -> bool {
        match (self.generation, self.traces) {
            // There is no StatefulSet, or it was not read, and then no cluster is founded.
            (None, _) => true,
            (Some(_), None) => false,
            (Some(generation), Some(traces)) => {
                !traces.other_volumes && (generation == 1 || traces.never_ready)
            }
        }
    }
}

impl From<Seen> for Size {
    fn from(seen: Seen) -> Self {
        let unknown = |reason: &str| Self { desired: Desired::Unknown(reason.to_owned()), ..Self::default() };
        match seen {
            Seen::Unknown(reason) => unknown(&reason),
            Seen::Gone => unknown("the StatefulSet does not exist"),
            Seen::BeingDeleted => unknown("the StatefulSet is being deleted"),
            Seen::Wants { start, size, generation } => Self {
                desired: Desired::Known(OrdinalRange { start, size }),
                generation: Some(generation),
                traces: None,
            },
        }
    }
}

impl SizeSource {
    /// Returns the size to assume before the source was read.
    pub fn at_start(&self) -> Size {
        match self {
            Self::Fixed | Self::Setting => Size::default(),
            Self::Owner(_) => Seen::Unknown("it was not asked yet".into()).into(),
        }
    }

    /// Reads the source once, within `limit`. `recorded` is the size in the applied state.
    pub(crate) async fn look_within(&self, recorded: Option<OrdinalRange>, limit: Duration) -> Seen {
        match self {
            Self::Fixed => Seen::Unknown("there is no source of the size".into()),
            Self::Setting => match recorded {
                Some(OrdinalRange { start, size }) => Seen::Wants { start, size, generation: 0 },
                None => Seen::Unknown("no size was set".into()),
            },
            Self::Owner(owner) => timeout(limit, owner.look())
                .await
                .unwrap_or_else(|_| Seen::Unknown("no answer in time".into())),
        }
    }
}

/// Task that keeps [`Size`] up to date.
pub struct SizeKeeper {
    /// The source to read.
    pub source: SizeSource,
    /// Provides the size in the applied state.
    pub local: Arc<dyn Local>,
    /// Tells whether this member leads. A leader reads the source more often.
    pub lead: Arc<dyn Lead>,
    /// Receives each new size.
    pub size: watch::Sender<Size>,
    /// Wakes the task to read the source at once.
    pub hurry: Arc<Notify>,
}

impl SizeKeeper {
    /// Reads the source until `cancel`.
    pub async fn run(self, cancel: CancellationToken) {
        cancel.run_until_cancelled(self.keep()).await;
    }

    async fn keep(&self) {
        let mut logged = None;
        loop {
            let size = match &self.source {
                SizeSource::Fixed => return,
                // Without a setting no member is outside the range.
                SizeSource::Setting => Size {
                    desired: self.local.recorded().map_or(Desired::NotUsed, Desired::Known),
                    ..Size::default()
                },
                SizeSource::Owner(owner) => {
                    let look =
                        async || Size::from(self.source.look_within(None, limits::OWNER_PATIENCE).await);
                    let size = look().await;
                    if size.requested().is_some() && self.local.disk().is_fresh() {
                        // Readiness needs a new size at once, and the claims may take long.
                        if self.size.borrow().requested() != size.requested() {
                            self.size.send_replace(size.clone());
                        }
                        let traces = traces(owner.as_ref(), &mut logged).await;
                        // Which volumes are those of other pods depends on the size.
                        let later = look().await;
                        Size { traces: traces.filter(|_| later == size), ..later }
                    } else {
                        size
                    }
                }
            };
            self.size.send_if_modified(|old| {
                let changed = *old != size;
                if changed && let Desired::Unknown(reason) = &size.desired {
                    tracing::warn!(
                        reason,
                        "the desired size cannot be read; no member is added or removed because of it"
                    );
                }
                *old = size;
                changed
            });
            tokio::select! {
                () = self.pause() => {}
                () = self.hurry.notified() => {}
            }
        }
    }

    /// Waits until the next read. A follower waits longer, but reads soon after it loses or becomes the leader.
    async fn pause(&self) {
        let SizeSource::Owner(_) = self.source else { return sleep(limits::RECONCILE_INTERVAL).await };
        let begin = Instant::now();
        loop {
            sleep(limits::OWNER_INTERVAL).await;
            let is_led = self.local.consensus().is_some_and(|view| view.leader.is_some());
            let follows = is_led && self.lead.leading().is_none();
            if !follows || begin.elapsed() >= limits::OWNER_INTERVAL_FOLLOWER {
                return;
            }
        }
    }
}

/// Reads the traces of earlier pods. `logged` is the last failure that was logged.
async fn traces(owner: &dyn Owner, logged: &mut Option<String>) -> Option<Traces> {
    // One request for the set, and one for each page of the claims.
    let traces = timeout(2 * limits::OWNER_PATIENCE, owner.traces()).await;
    let traces = traces.unwrap_or_else(|_| Err("no answer in time".into()));
    let failure = traces.as_ref().err();
    if let Some(reason) = failure.filter(|reason| logged.as_ref() != Some(reason)) {
        tracing::warn!(
            reason,
            "the volume claims cannot be listed; until they can, this pod founds no cluster"
        );
    }
    *logged = failure.cloned();
    traces.ok()
}

#[cfg(test)]
mod tests {
    use super::super::starter::tests::fake::Fake;
    use super::*;

    /// The table in docs/design/start.md.
    #[test]
    fn a_volume_is_new_if_nothing_speaks_against_it() {
        let traces = |other_volumes, never_ready| Some(Traces { other_volumes, never_ready });
        for (generation, traces, new) in [
            // Outside Kubernetes.
            (None, None, true),
            // A list that failed shows nothing.
            (Some(1), None, false),
            (Some(2), None, false),
            // An unchanged set had no other pods, but one of the same name before it may have had.
            (Some(1), traces(false, false), true),
            (Some(1), traces(true, true), false),
            // A set that was corrected before it was ever ready, and one that was in use.
            (Some(2), traces(false, true), true),
            (Some(7), traces(false, true), true),
            (Some(2), traces(false, false), false),
            (Some(2), traces(true, true), false),
        ] {
            let size = Size { generation, traces, ..Size::default() };
            assert_eq!(size.shows_new_volume(), new, "{size:?}");
        }
    }

    /// An API server with a set of one pod, whose other ordinals have claims or not. It takes the next of `delays` for
    /// a list of them.
    struct Slow {
        other_volumes: bool,
        delays: parking_lot::Mutex<Vec<Duration>>,
    }

    impl Owner for Slow {
        fn look(&self) -> futures::future::BoxFuture<'_, Seen> {
            Box::pin(async {
                sleep(Duration::from_secs(6)).await;
                Seen::Wants { start: 0, size: 1, generation: 1 }
            })
        }

        fn traces(&self) -> futures::future::BoxFuture<'_, Result<Traces, String>> {
            let delay = self.delays.lock().pop();
            Box::pin(async move {
                sleep(delay.ok_or("the API server responded with 500")?).await;
                Ok(Traces { other_volumes: self.other_volumes, never_ready: false })
            })
        }
    }

    /// Returns whether a blank pod may found a cluster at any time in ten minutes.
    async fn may_ever_found(other_volumes: bool, seconds: &[u64]) -> bool {
        let delays = seconds.iter().rev().copied().map(Duration::from_secs).collect();
        let source =
            SizeSource::Owner(Arc::new(Slow { other_volumes, delays: parking_lot::Mutex::new(delays) }));
        let ((size, mut sizes), fake) = (watch::channel(source.at_start()), Fake::blank());
        let keeper = SizeKeeper { source, local: fake.clone(), lead: fake, size, hurry: Arc::default() };
        let cancel = CancellationToken::new();
        let running = tokio::spawn(keeper.run(cancel.clone()));
        let may_found = sizes.wait_for(|size| size.requested().is_some() && size.shows_new_volume());
        let may_found = timeout(Duration::from_mins(10), may_found).await.is_ok();
        let stopping = Instant::now();
        cancel.cancel();
        assert!(running.await.is_ok() && stopping.elapsed().is_zero(), "a stop does not wait for a request");
        may_found
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_api_server_is_heard_and_a_list_that_fails_shows_nothing() {
        assert!(may_ever_found(false, &[12]).await);
        assert!(may_ever_found(false, &[3600, 0]).await);
        assert!(!may_ever_found(false, &[3600]).await);
        assert!(!may_ever_found(true, &[0, 0, 3600, 0]).await);
    }

    #[test]
    fn the_requested_pods_found_a_cluster_only_if_no_other_has_a_volume() {
        let three = Size::from(Seen::Wants { start: 0, size: 3, generation: 2 });
        let with = |other_volumes| Size {
            traces: Some(Traces { other_volumes, never_ready: false }),
            ..three.clone()
        };
        let setting = Size { generation: None, ..with(false) };
        assert_eq!([with(false), with(true), setting, three].map(|size| size.founders()), [3, 0, 0, 0]);
    }

    #[test]
    fn a_size_that_was_not_read_requests_nothing() {
        let range = OrdinalRange { start: 0, size: 1 };
        let read = Size::from(Seen::Wants { start: 0, size: 1, generation: 4 });
        assert_eq!(read.requested(), Some(range));
        // The replicated setting may be as old as the disk.
        let setting = Size { desired: Desired::Known(range), ..Size::default() };
        assert_eq!(setting.requested(), None);
        assert_eq!(Size::from(Seen::Unknown("refused".into())).requested(), None);
    }
}
