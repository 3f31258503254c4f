//! A task that runs on one instance of a program at a time.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::clock::{now, since};
use super::failures;
use super::guard::Guard;
use super::queue::{Claim, HeldKey};
use super::single_tasks::SingleTasks;
use crate::client::keys::key_queues::Layer;
use crate::client::keys::keyspace;
use crate::client::{KeyValue, Keyspace, Leadership, Refusal};
use crate::error::{Error, ErrorKind};
use crate::limits::CALLER_RETRY_MAX;

/// Prefix of the keys of all tasks, in the whole store.
const PREFIX: &[u8] = b".setstone/tasks/";
/// Time that a task has to notice a shutdown, before its place is handed on anyway.
pub(crate) const NOTICE: Duration = Duration::from_millis(500);
/// Time that the last writes of a run may keep its place. With [`NOTICE`], it is below the 3 s that a member's stop waits.
const LAST_WRITES: Duration = Duration::from_secs(2);
/// Shortest and longest pause before a task that has failed runs again.
pub(super) const RERUN: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));

/// The run of a single task that has its place. [`Kv::singleton_runner`](crate::client::Kv::singleton_runner) returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Runner {
    /// Name of the instance: the one given to [`Kv::as_instance`](crate::client::Kv::as_instance), or else that of the embedded
    /// member. For a remote client it is the variable `HOSTNAME`, which names a pod, or else the process ID.
    pub instance: String,
    /// The [fencing token](Fence::token) of the run.
    pub token: i64,
}

/// What proves that a run of a single task is the current one. [`Kv::singleton`](crate::client::Kv::singleton) passes it to
/// the task.
///
/// A process may hang at any instruction, and continue when another one has taken its place. So the receiver of each
/// effect must check the fence: write through [`Fence::store`], and send [`Fence::token`] to other systems.
#[derive(Clone)]
pub struct Fence {
    pub(super) guard: Guard,
    store: Keyspace,
    /// Unix time in milliseconds.
    pub(super) due: i64,
    /// `None` unless the task is periodic.
    pub(super) run: Option<Arc<PeriodicRun>>,
}

/// What the clones of a periodic run's fence share.
pub(super) struct PeriodicRun {
    /// Key of the schedule in the whole store.
    pub(super) key: Bytes,
    pub(super) completion: Mutex<Completion>,
}

/// How far [`Fence::complete`] has got.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Completion {
    Open,
    /// It has begun or failed, or the run is over. Only the store can tell whether it took effect.
    Closed,
    Committed,
}

impl fmt::Debug for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fence")
            .field("token", &self.token())
            .field("store", &self.store)
            .finish_non_exhaustive()
    }
}

impl Fence {
    /// Returns the fencing token, which is higher than that of every earlier run. It is a revision of the store, so it
    /// goes back if a new cluster is seeded from an old backup and keeps its revisions.
    pub fn token(&self) -> i64 {
        self.guard.token
    }

    /// Returns the time for which this run of a periodic task was scheduled. A repetition has the same one, unless a later
    /// run has become due meanwhile, so other systems can use it to ignore a repeated request.
    ///
    /// For another single task, it is the time at which the run got its place.
    pub fn due(&self) -> SystemTime {
        UNIX_EPOCH + since(0, self.due)
    }

    /// Returns the store for the writes of this run. Once the run has lost its place, each write of a key fails with
    /// [`Error::Fenced`] and has no effect, also through the keyspaces, locks and single tasks made of this store.
    ///
    /// etcd's API has no condition for a revocation or a compaction. The fence is checked just before these calls.
    pub fn store(&self) -> &Keyspace {
        &self.store
    }
}

/// Returns a single task that calls a clone of `task` for each run.
///
/// [`Kv::singleton_every`](crate::client::Kv::singleton_every) and its like take an `FnMut`, which an `async move` closure is
/// not if it owns a value.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use setstone::client::toolkit::cloned;
/// use setstone::prelude::*;
///
/// # async fn example(store: Keyspace, hour: std::time::Duration) -> Result<(), Error> {
/// let key = String::from("hours");
/// store.singleton_every("clock", hour, cloned(async move |fence| fence.store().increment(key, 1).await.map(drop))).await
/// # }
/// ```
pub fn cloned<F>(task: impl FnOnce(Fence) -> F + Clone) -> impl FnMut(Fence) -> F {
    move |fence| task.clone()(fence)
}

/// Returns the tasks of the member of `store`. Those of a remote client never end.
pub(crate) fn tasks_of(store: &Keyspace) -> SingleTasks {
    match keyspace::bare(&store.store).layer() {
        Layer::Store(queues) => queues.tasks.clone(),
        _ => SingleTasks::default(),
    }
}

/// Runs `task` whenever this client holds the place, until it ends by itself.
pub(crate) async fn run<T, F>(
    store: &Keyspace,
    name: &[u8],
    ttl: Duration,
    mut task: impl FnMut(Fence) -> F,
) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let (tasks, (whole, prefix)) = (tasks_of(store), store.flatten());
    let name = lock_name(&[&prefix[..], name].concat());
    let (instance, mut reported) = (instance(store, &tasks), None);
    while !tasks.ending.is_cancelled() {
        let ended = tasks.ending.child_token();
        let ((report, taken), (running, stopped)) = (oneshot::channel(), oneshot::channel());
        let key = (name.clone(), instance.clone());
        let place = tasks.places.spawn(hold(whole.clone(), key, ttl, ended.clone(), report, stopped));
        let run = (ended.drop_guard(), running);
        let guard = match taken.await.map_err(|_| Error::Stopped)? {
            Ok(guard) => guard,
            Err(error) if may_pass(&error) => {
                if reported.replace(error.kind()) != Some(error.kind()) {
                    tracing::info!(%error, "a single task waits until the store takes writes");
                }
                // Some errors come at once, and nothing tells when the store is back.
                tasks.pause(CALLER_RETRY_MAX).await?;
                continue;
            }
            Err(error) => return Err(error),
        };
        let fenced = Keyspace::new(whole.clone().guarded(guard.clone()), &prefix);
        let fence = Fence { guard: guard.clone(), store: fenced, due: now(), run: None };
        let result = tokio::select! {
            biased;
            () = guard.lost() => Err(Error::Fenced),
            result = task(fence) => result,
        };
        drop(run);
        if !matches!(result, Err(Error::Fenced)) {
            // An error means that the runtime ends.
            let _ = place.await;
            return result;
        }
        tracing::info!(token = guard.token, "a single task has lost its place");
        // The error may be that of another fence, and come again at once.
        tasks.pause(RERUN.0).await?;
    }
    // A caller that repeats this call at once can still be cancelled.
    tokio::task::yield_now().await;
    Err(Error::Stopped)
}

/// Returns the name under which this program runs its tasks.
fn instance(store: &Keyspace, tasks: &SingleTasks) -> Bytes {
    let of_process =
        || std::env::var("HOSTNAME").unwrap_or_else(|_| format!("process {}", std::process::id()));
    store.instance().or_else(|| tasks.member.clone()).unwrap_or_else(|| of_process().into())
}

/// Returns the key of the run that has the place of a task. Its value is the name of the instance.
pub(crate) async fn holder(store: &Keyspace, name: &[u8]) -> Result<Option<KeyValue>, Error> {
    let (whole, prefix) = store.flatten();
    Leadership::leader(&whole, lock_name(&[&prefix[..], name].concat())).await
}

/// Runs `task` like [`run`], and again after each of its errors and panics.
pub(crate) async fn run_until_ok<T, E: fmt::Display, F>(
    store: &Keyspace,
    name: &[u8],
    ttl: Duration,
    mut task: impl FnMut(Fence) -> F,
) -> Result<T, Error>
where
    F: Future<Output = Result<T, E>>,
{
    let ((shortest, longest), tasks) = (RERUN, tasks_of(store));
    let mut pause = shortest;
    loop {
        let began = Instant::now();
        let attempt = |fence| {
            let begun = failures::begin(|| task(fence));
            async { Ok(failures::finish(begun).await) }
        };
        let error = match run(store, name, ttl, attempt).await? {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        if began.elapsed() > longest {
            pause = shortest;
        }
        tracing::warn!(task = %name.escape_ascii(), error, ?pause, "a single task has failed, and runs again");
        tasks.pause(pause).await?;
        pause = longest.min(2 * pause);
    }
}

/// Takes a place, and holds it until `ended`. This is a task of its own, so that the place is given up although nobody
/// polls the call.
async fn hold(
    whole: Keyspace,
    (name, instance): (Vec<u8>, Bytes),
    ttl: Duration,
    ended: CancellationToken,
    report: oneshot::Sender<Result<Guard, Error>>,
    stopped: oneshot::Receiver<()>,
) {
    let claim = Claim::InTurnUnchanged;
    // A report fails if the call was dropped, which also cancels `ended`.
    let held = match HeldKey::acquire(Arc::new(whole), &name, instance, ttl, claim, ended.cancelled()).await {
        Ok(Some(held)) => held,
        Ok(None) => return,
        Err(error) => return drop(report.send(Err(error))),
    };
    let (key, last_writes) = (held.key().clone(), TaskTracker::new());
    let guard = Guard { key, token: held.token(), period: held.period(), ended, last_writes };
    drop(report.send(Ok(guard.clone())));
    guard.ended.cancelled().await;
    let _ = tokio::time::timeout(NOTICE, stopped).await;
    guard.last_writes.close();
    let _ = tokio::time::timeout(LAST_WRITES, guard.last_writes.wait()).await;
    // If this fails, the place is free when its lease expires.
    let _ = held.release().await;
}

/// Returns whether the store can get over an error without a change of this program.
pub(crate) fn may_pass(error: &Error) -> bool {
    use Refusal::{Corrupt, Following, LeaseNotFound, NoSpace};
    *error != Error::Stopped
        && matches!(
            error.kind(),
            ErrorKind::Unavailable
                | ErrorKind::OutcomeUnknown
                | ErrorKind::Refused(LeaseNotFound | NoSpace | Corrupt | Following)
        )
}

/// Returns the name of a task's lock. A lock waits for every key below `NAME/`, so the name has no slash of its own.
pub(super) fn lock_name(task: &[u8]) -> Vec<u8> {
    escaped(PREFIX, task)
}

/// Returns `prefix` followed by `part`, in which slashes are escaped.
pub(crate) fn escaped(prefix: &[u8], part: &[u8]) -> Vec<u8> {
    let mut name = prefix.to_vec();
    for byte in part {
        match byte {
            b'/' => name.extend(b"%2F"),
            b'%' => name.extend(b"%25"),
            other => name.push(*other),
        }
    }
    name
}
