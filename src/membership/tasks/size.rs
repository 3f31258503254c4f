//! The desired size, kept up to date from its source. A size that cannot be read is unknown, and an unknown
//! size changes nothing.
//!
//! The starter, the leader's plan and the status all use the one value that this task publishes. A pod without a
//! service account token follows the replicated size. The leader reads the `StatefulSet` every 2 s, and records each
//! new size in the log. Followers read it within 2 s of such a record, and otherwise every 15 s. So only a leader that
//! takes over in those 2 s can briefly act on the old size.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::env::kubernetes::{self, Kubernetes, PodManagement, SetError, StatefulSet, Volumes};
use crate::env::owner::{Seen, Traces};
use crate::identity::OrdinalRange;
use crate::limits;
use crate::membership::ports::local::{Lead, Local, is_led};
use crate::membership::values::facts::Desired;
use crate::metrics::Metrics;
use crate::status::{UnreadableCause, UnreadableSet};
use crate::supervisor::Duty;

/// Source of the desired size.
#[derive(Clone)]
pub(crate) enum SizeSource {
    /// No source. No member is ever outside the desired range.
    Fixed,
    /// The replicated setting (`setstone members resize N`).
    Setting,
    /// The pod's own `StatefulSet`.
    StatefulSet(Arc<dyn Kubernetes>),
    /// The replicated setting, because the pod has no token with which to read its `StatefulSet`.
    NoToken,
}

/// The latest report of the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    /// The desired size.
    pub(crate) desired: Desired,
    /// The `metadata.generation` of the `StatefulSet`: 1 at its creation, higher after each change. `None` if
    /// there is no `StatefulSet` or it cannot be read.
    pub(crate) generation: Option<i64>,
    /// What earlier pods have left, for a pod whose disk is empty. `None` if that cannot be read.
    pub(crate) volumes: Option<Volumes>,
    /// The policy of the `StatefulSet` at its last successful read.
    pub(crate) management: PodManagement,
    /// Why the `StatefulSet` cannot be read, unless that may pass by itself.
    pub(crate) unreadable: Option<UnreadableSet>,
    /// The data directory, if it ends with the container although the pod has a volume claim.
    pub(crate) data_outside_claim: Option<String>,
}

impl Size {
    pub(crate) fn traces(&self) -> Option<Traces> {
        self.volumes.as_ref().map(|volumes| volumes.traces)
    }

    /// Returns the pods that the `StatefulSet` requests now; `None` if it cannot be read.
    pub(in crate::membership) fn requested(&self) -> Option<OrdinalRange> {
        self.generation.and(self.desired.range())
    }

    /// Returns the number of pods that found a cluster if no setting names it: those that the `StatefulSet` requests.
    /// Returns 0 unless it is known that no further pod has a volume, which might hold a cluster.
    pub(in crate::membership) fn founders(&self) -> u16 {
        let has_no_others = self.traces().is_some_and(|traces| !traces.other_volumes);
        self.requested().filter(|_| has_no_others).map_or(0, |range| range.size)
    }

    /// Returns whether Kubernetes shows that the volume of a pod that is alone is new, and not the replacement
    /// of a lost one (docs/design/start.md).
    pub(in crate::membership) fn shows_new_volume(&self) -> bool {
        match (self.generation, self.traces()) {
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
                ..Self::default()
            },
        }
    }
}

impl SizeSource {
    /// Returns the size to assume before the source was read.
    pub(crate) fn at_start(&self) -> Size {
        match self {
            Self::Fixed | Self::Setting => Size::default(),
            Self::NoToken => {
                let detail = "it has no service account token".into();
                Size {
                    unreadable: Some(UnreadableSet { cause: UnreadableCause::NoToken, detail }),
                    ..Size::default()
                }
            }
            Self::StatefulSet(_) => Seen::Unknown("it was not asked yet".into()).into(),
        }
    }

    /// Reads the source once, within `limit`. `recorded` is the size in the applied state.
    pub(crate) async fn look_within(&self, recorded: Option<OrdinalRange>, limit: Duration) -> Seen {
        match self {
            Self::Fixed => Seen::Unknown("there is no source of the size".into()),
            Self::Setting | Self::NoToken => match recorded {
                Some(OrdinalRange { start, size }) => Seen::Wants { start, size, generation: 0 },
                None => Seen::Unknown("no size was set".into()),
            },
            Self::StatefulSet(api) => kubernetes::seen(&read_set(api.as_ref(), limit).await),
        }
    }
}

async fn read_set(api: &dyn Kubernetes, limit: Duration) -> Result<StatefulSet, SetError> {
    timeout(limit, api.stateful_set())
        .await
        .unwrap_or_else(|_| Err(SetError::Failed("no answer in time".into())))
}

/// What the task remembers of failed requests.
#[derive(Default)]
struct Failures {
    /// While the `StatefulSet` cannot be read: the time from which the status reports that.
    report_from: Option<Instant>,
    /// The last failure to list the claims that was logged.
    logged: Option<String>,
}

impl Failures {
    /// Notes a read, and returns what the status reports. A refusal counts at once, and any other failure when it lasts.
    fn after(&mut self, read: &Result<StatefulSet, SetError>, now: Instant) -> Option<UnreadableSet> {
        let earlier = self.report_from.take();
        let (cause, from) = match read.as_ref().err()? {
            SetError::BeingDeleted => return None,
            SetError::Forbidden(_) => (UnreadableCause::Forbidden, now),
            SetError::NotFound => (UnreadableCause::NotFound, now),
            SetError::Failed(_) => {
                (UnreadableCause::Unreachable, earlier.unwrap_or(now + limits::OWNER_MEMORY))
            }
        };
        self.report_from = Some(from);
        (from <= now).then(|| UnreadableSet { cause, detail: kubernetes::seen(read).to_string() })
    }
}

/// Task that keeps [`Size`] up to date.
pub(crate) struct SizeKeeper {
    /// The source to read.
    pub(crate) source: SizeSource,
    /// Provides the size in the applied state.
    pub(crate) local: Arc<dyn Local>,
    /// Tells whether this member leads. A leader reads the source more often.
    pub(crate) lead: Arc<dyn Lead>,
    /// Receives each new size.
    pub(crate) size: watch::Sender<Size>,
    /// Wakes the task to read the source at once.
    pub(crate) hurry: Arc<Notify>,
    pub(crate) metrics: Metrics,
}

impl SizeKeeper {
    /// Reads the source until `cancel`.
    pub(crate) async fn run(self, duty: Duty, cancel: CancellationToken) {
        cancel.run_until_cancelled(self.keep(&duty)).await;
    }

    async fn keep(&self, duty: &Duty) {
        let mut failures = Failures::default();
        loop {
            let recorded = self.local.recorded();
            let size = match &self.source {
                SizeSource::Fixed => return,
                // Without a setting no member is outside the range.
                SizeSource::Setting | SizeSource::NoToken => Size {
                    desired: recorded.map_or(Desired::NotUsed, Desired::Known),
                    ..self.source.at_start()
                },
                SizeSource::StatefulSet(api) => self.read(api.as_ref(), &mut failures).await,
            };
            self.metrics.stateful_set_unreadable.set(size.unreadable.is_some().into());
            if matches!(size.desired, Desired::Unknown(_)) {
                // That is a problem of its own, which an operator may accept.
                duty.rests(limits::OWNER_INTERVAL_FOLLOWER);
            } else {
                duty.succeeded(limits::OWNER_INTERVAL_FOLLOWER);
            }
            self.size.send_if_modified(|old| {
                let changed = *old != size;
                if old.desired != size.desired
                    && let Desired::Unknown(reason) = &size.desired
                {
                    tracing::warn!(
                        reason,
                        "the desired size cannot be read; no member is added or removed because of it"
                    );
                }
                *old = size;
                changed
            });
            tokio::select! {
                () = self.pause(recorded) => {}
                () = self.hurry.notified() => {}
            }
        }
    }

    /// Reads the `StatefulSet` once, and for an empty disk also its volume claims.
    async fn read(&self, api: &dyn Kubernetes, failures: &mut Failures) -> Size {
        let read = read_set(api, limits::OWNER_PATIENCE).await;
        // A pod keeps its mounts, so neither a failed read nor a new template ends this.
        let known = self.size.borrow().data_outside_claim.clone();
        let outside = api.data_in_container().filter(|_| read.as_ref().is_ok_and(|set| set.mounts_claim));
        let size = Size {
            data_outside_claim: known.or_else(|| Some(outside?.display().to_string())),
            management: read.as_ref().map_or(self.size.borrow().management, |set| set.management),
            unreadable: failures.after(&read, Instant::now()),
            ..kubernetes::seen(&read).into()
        };
        let Some(set) = read.ok().filter(|_| self.local.disk().is_fresh()) else { return size };
        // Readiness needs a new size at once, and the claims may take long.
        if self.size.borrow().requested() != size.requested() {
            self.size.send_replace(size.clone());
        }
        Size { volumes: volumes(api, &set, &mut failures.logged).await, ..size }
    }

    /// Waits until the next read. A follower waits longer, but reads soon after it loses or becomes the leader.
    /// It also does when the leader has replaced the size that was `recorded` at the last read. As the next leader, it
    /// would otherwise undo that scaling until its first read.
    async fn pause(&self, recorded: Option<OrdinalRange>) {
        let SizeSource::StatefulSet(_) = self.source else { return sleep(limits::RECONCILE_INTERVAL).await };
        let begin = Instant::now();
        loop {
            sleep(limits::OWNER_INTERVAL).await;
            let follows = is_led(self.local.as_ref()) && self.lead.leading().is_none();
            let is_outdated = self.local.recorded() != recorded;
            if !follows || is_outdated || begin.elapsed() >= limits::OWNER_INTERVAL_FOLLOWER {
                return;
            }
        }
    }
}

impl Drop for SizeKeeper {
    /// After a panic, the leader must not add or remove members by the last size that was read.
    fn drop(&mut self) {
        if std::thread::panicking() {
            let reason = "the task that reads it has panicked";
            self.size.send_modify(|size| size.desired = Desired::Unknown(reason.into()));
        }
    }
}

/// Lists the volume claims. `logged` is the last failure that was logged.
async fn volumes(api: &dyn Kubernetes, set: &StatefulSet, logged: &mut Option<String>) -> Option<Volumes> {
    // The list may have several pages.
    let volumes = timeout(2 * limits::OWNER_PATIENCE, api.volumes(set)).await;
    let volumes = volumes.unwrap_or_else(|_| Err("no answer in time".into()));
    let failure = volumes.as_ref().err();
    if let Some(reason) = failure.filter(|reason| logged.as_ref() != Some(reason)) {
        tracing::warn!(
            reason,
            "the volume claims cannot be listed; until they can, this pod does not bootstrap a cluster"
        );
    }
    *logged = failure.cloned();
    volumes.ok()
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;

    use super::*;
    use crate::env::kubernetes::PodList;
    use crate::membership::startup::starter::tests::fake::Fake;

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
            let size = Size { generation, volumes: traces.map(Volumes::unnamed), ..Size::default() };
            assert_eq!(size.shows_new_volume(), new, "{size:?}");
        }
    }

    /// An API server with a set of one pod, whose other ordinals have claims or not. It takes the next of `delays` for
    /// a list of them.
    struct Slow {
        other_volumes: bool,
        delays: parking_lot::Mutex<Vec<Duration>>,
    }

    impl Kubernetes for Slow {
        fn stateful_set(&self) -> BoxFuture<'_, Result<StatefulSet, SetError>> {
            Box::pin(async {
                sleep(Duration::from_secs(6)).await;
                Ok(StatefulSet { size: 1, generation: 1, ..StatefulSet::default() })
            })
        }

        fn pods(&self) -> BoxFuture<'_, Result<PodList, String>> {
            unreachable!("the size does not depend on the pods")
        }

        fn volumes(&self, _: &StatefulSet) -> BoxFuture<'_, Result<Volumes, String>> {
            let delay = self.delays.lock().pop();
            Box::pin(async move {
                sleep(delay.ok_or("the API server responded with 500")?).await;
                Ok(Volumes::unnamed(Traces { other_volumes: self.other_volumes, never_ready: false }))
            })
        }
    }

    /// Returns whether a blank pod may found a cluster at any time in ten minutes.
    async fn may_ever_found(other_volumes: bool, seconds: &[u64]) -> bool {
        let delays = seconds.iter().rev().copied().map(Duration::from_secs).collect();
        let source = SizeSource::StatefulSet(Arc::new(Slow {
            other_volumes,
            delays: parking_lot::Mutex::new(delays),
        }));
        let ((size, mut sizes), fake) = (watch::channel(source.at_start()), Fake::blank());
        let keeper = SizeKeeper {
            source,
            local: fake.clone(),
            lead: fake,
            size,
            hurry: Arc::default(),
            metrics: Metrics::new(),
        };
        let cancel = CancellationToken::new();
        let running = tokio::spawn(keeper.run(Duty::default(), cancel.clone()));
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

    #[tokio::test(start_paused = true)]
    async fn a_blank_pod_reads_its_set_once_in_a_round() {
        let api = Slow { other_volumes: false, delays: vec![Duration::ZERO].into() };
        let (size, fake, begin) = (watch::Sender::default(), Fake::blank(), Instant::now());
        let (source, hurry, metrics) = (SizeSource::Fixed, Arc::default(), Metrics::new());
        let keeper = SizeKeeper { source, local: fake.clone(), lead: fake, size, hurry, metrics };
        assert_eq!(keeper.read(&api, &mut Failures::default()).await.founders(), 1);
        assert_eq!(begin.elapsed(), Duration::from_secs(6));
    }

    /// A pod with its data directory in its container, or not, and the answer to a read of its set.
    struct Pod(Option<&'static str>, Result<StatefulSet, SetError>);

    impl Kubernetes for Pod {
        fn stateful_set(&self) -> BoxFuture<'_, Result<StatefulSet, SetError>> {
            Box::pin(async { self.1.clone() })
        }

        fn pods(&self) -> BoxFuture<'_, Result<PodList, String>> {
            unreachable!("the size does not depend on the pods")
        }

        fn volumes(&self, _: &StatefulSet) -> BoxFuture<'_, Result<Volumes, String>> {
            Box::pin(async { Err("refused".into()) })
        }

        fn data_in_container(&self) -> Option<&std::path::Path> {
            self.0.map(AsRef::as_ref)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn data_beside_a_claim_is_reported_from_the_first_read_on() {
        let set = |mounts_claim| Ok(StatefulSet { mounts_claim, ..StatefulSet::default() });
        let (size, fake) = (watch::Sender::default(), Fake::blank());
        let (source, hurry, metrics) = (SizeSource::Fixed, Arc::default(), Metrics::new());
        let keeper = SizeKeeper { source, local: fake.clone(), lead: fake, size, hurry, metrics };
        for (pod, expected) in [
            (Pod(None, set(true)), None),
            (Pod(Some("/d"), set(false)), None),
            (Pod(Some("/d"), set(true)), Some("/d")),
            (Pod(Some("/d"), Err(SetError::NotFound)), Some("/d")),
        ] {
            let size = keeper.read(&pod, &mut Failures::default()).await;
            assert_eq!(size.data_outside_claim.as_deref(), expected);
            keeper.size.send_replace(size);
        }
    }

    #[test]
    fn a_refusal_is_reported_at_once_and_another_failure_when_it_lasts() {
        use UnreadableCause::{Forbidden, NotFound, Unreachable};
        let (mut failures, begin) = (Failures::default(), Instant::now());
        let failed = || Err(SetError::Failed("500".into()));
        for (second, read, expected) in [
            (0, failed(), None),
            (29, failed(), None),
            (30, failed(), Some(Unreachable)),
            (31, Ok(StatefulSet::default()), None),
            (32, failed(), None),
            (33, Err(SetError::Forbidden("403".into())), Some(Forbidden)),
            // Only a successful read ends the report.
            (34, failed(), Some(Unreachable)),
            (35, Err(SetError::BeingDeleted), None),
            (36, Err(SetError::NotFound), Some(NotFound)),
        ] {
            let reported = failures.after(&read, begin + Duration::from_secs(second));
            assert_eq!(reported.map(|set| set.cause), expected, "at {second} s");
        }
    }

    #[test]
    fn the_requested_pods_found_a_cluster_only_if_no_other_has_a_volume() {
        let three = Size::from(Seen::Wants { start: 0, size: 3, generation: 2 });
        let with = |other_volumes| Size {
            volumes: Some(Volumes::unnamed(Traces { other_volumes, never_ready: false })),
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
