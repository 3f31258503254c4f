//! Watches the store in this process through a session of the member's hub, without the network.

use bytes::Buf as _;
use futures::FutureExt as _;
use futures::stream::BoxStream;
use prost::Message as _;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::sync::watch::Receiver;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::link::{self, Link};
use super::local::Local;
use super::watch::{self, Source, Watch, WatchEvent, Watched};
use super::wire;
use crate::error::{Error, StartError};
use crate::limits;
use crate::mvcc::{WatchOptions, WatchedKeys};
use crate::proto::mvccpb;
use crate::watch::{Create, Delivery, Outgoing, Refused, Session, Update};

/// Begins a watch of the store in this process. Returns its items, and the way to ask for progress.
///
/// During the start, the member applies its old log entries again, which are not news. A watcher that is created
/// then begins as soon as that is done, however long the quorum takes, and the calls of the client wait for it.
pub(super) fn open(
    link: Receiver<Link>,
    watch: Watch,
) -> (BoxStream<'static, Result<Watched, Error>>, mpsc::Sender<()>) {
    let (ask, progress_requests) = mpsc::channel(1);
    let local = link.borrow().local.clone();
    let may_restart = link.borrow().may_restart;
    let session = if local.store.is_caught_up() { begin(&local, &watch) } else { None };
    let has_session = session.is_some();
    let (attempts, last_error) = tokio::sync::watch::channel(None);
    let source =
        LocalWatch { link, watch, progress_requests, session, attempts: Some(attempts), has_ended: false };
    if has_session {
        return (watch::items(source), ask);
    }
    if Handle::try_current().is_ok() {
        local.starting.add(last_error);
    }
    let mut failed = local.failed.clone();
    let hopeless = async move {
        // The last instance may fail without being stopped.
        let failure = failed
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|failure| failure.clone())
            .map(StartError::into_public);
        match failure {
            Some(Error::Stopped) if !may_restart => Error::Stopped,
            Some(failure) if !may_restart => Error::NotServing(failure.to_string()),
            _ => std::future::pending().await,
        }
    };
    (watch::begin(source, hopeless), ask)
}

struct LocalWatch {
    link: Receiver<Link>,
    /// Its start revision advances with the items, for the session after a restart.
    watch: Watch,
    progress_requests: mpsc::Receiver<()>,
    session: Option<Begun>,
    /// Dropped when the watch has begun.
    attempts: Option<tokio::sync::watch::Sender<Option<Error>>>,
    has_ended: bool,
}

/// A session with the watcher.
struct Begun {
    /// Its first update, which has the revision to continue at. A session withholds it after its instance has stopped.
    first: Option<Update>,
    session: Session,
    /// Cancelled when the instance stops.
    stopping: CancellationToken,
}

impl Source for LocalWatch {
    async fn next(&mut self) -> Option<Result<Watched, Error>> {
        if self.has_ended {
            return None;
        }
        let mut item = self.item().await;
        // The session after a restart begins too.
        while self.attempts.is_none() && matches!(item, Ok(Watched::Began(_))) {
            item = self.item().await;
        }
        self.attempts = None;
        self.has_ended = matches!(item, Err(_) | Ok(Watched::Compacted(_)));
        let delivered = match &item {
            Ok(Watched::Began(revision)) if self.watch.start_revision == 0 => Some(*revision),
            Ok(Watched::Progress(revision)) => Some(*revision),
            Ok(Watched::Events(events)) => events.last().map(|event| event.kv.mod_revision),
            Ok(Watched::Began(_) | Watched::Compacted(_)) | Err(_) => None,
        };
        if let Some(delivered) = delivered {
            self.watch.start_revision = self.watch.start_revision.max(delivered + 1);
        }
        Some(item)
    }
}

impl LocalWatch {
    async fn item(&mut self) -> Result<Watched, Error> {
        loop {
            let stopping = if let Some(Begun { first, session, stopping }) = &mut self.session {
                if let Some(update) = first.take() {
                    return watched(update);
                }
                if let Some(update) = next_update(session, &mut self.progress_requests).await {
                    return watched(update);
                }
                stopping.clone()
            } else {
                let local = link::after_restart(self.link.clone()).await;
                let beginning = local.refusing.run_until_cancelled(begin_after_start(&local, &self.watch));
                self.session = beginning.await.flatten();
                if self.session.is_some() {
                    continue;
                }
                local.refusing.clone()
            };
            self.session = None;
            if !stopping.is_cancelled() && is_demoted(&*link::after_restart(self.link.clone()).await) {
                return Err(crate::client::Refusal::Following.into());
            }
            // An instance that has failed ends its sessions a moment before it stops.
            let may_restart = self.link.borrow().may_restart;
            if !may_restart {
                return Err(Error::Stopped);
            }
            timeout(limits::REQUEST_TIMEOUT, stopping.cancelled()).await.map_err(|_| link::restarting())?;
        }
    }
}

/// Reads the state itself, whose lock is held while a demotion ends the sessions.
fn is_demoted(local: &Local) -> bool {
    let mut is_demoted = false;
    local.store.look(&mut |state| is_demoted = state.demotion().is_some());
    is_demoted
}

/// Returns the next update of a session, or `None` if the session has ended.
async fn next_update(session: &mut Session, progress_requests: &mut mpsc::Receiver<()>) -> Option<Update> {
    loop {
        let may_ask = !session.is_interrupted();
        tokio::select! {
            update = session.step() => if let Some(update) = update.ok()? {
                return Some(update);
            },
            Some(()) = progress_requests.recv(), if may_ask => session.ask_progress(),
        }
    }
}

/// Converts an update of a session to an item for the caller.
fn watched(update: Update) -> Result<Watched, Error> {
    match update {
        Update::Created { revision, .. } => Ok(Watched::Began(revision)),
        Update::Events(delivery) => Ok(Watched::Events(events(delivery)?)),
        Update::Progress { revision, .. } => Ok(Watched::Progress(revision)),
        Update::Compacted { compacted, .. } => Ok(Watched::Compacted(compacted)),
        Update::Refused { reason: Refused::EmptyRange, .. } => {
            Err(Error::Invalid("the watched range is empty".into()))
        }
        Update::Refused { reason: Refused::NegativeStart, .. } => {
            Err(Error::Invalid("the start revision is negative".into()))
        }
        Update::Refused { reason: Refused::TooMany, .. } => Err(Error::TooManyRequests),
        Update::Refused { reason: Refused::DuplicateId, .. }
        | Update::Canceled { .. }
        | Update::Denied { .. }
        | Update::TooLarge { .. } => Err(Error::Remote {
            code: Code::ResourceExhausted as i32,
            text: "the watch was canceled: a single revision has too many events for it".into(),
            outcome_unknown: false,
        }),
    }
}

/// Waits until the member has started, and opens a session with the watcher.
async fn begin_after_start(local: &Local, watch: &Watch) -> Option<Begun> {
    local.store.opened().await;
    while !local.store.is_caught_up() {
        match local.store.barrier().await {
            Ok(()) => break,
            Err(Error::Stopped) => return None,
            // Some errors come at once.
            Err(_) => tokio::time::sleep(limits::HEARTBEAT).await,
        }
    }
    begin(local, watch)
}

/// Opens a session with the watcher, unless the member does not serve.
fn begin(local: &Local, watch: &Watch) -> Option<Begun> {
    let mut session = local.hub.open_for(&local.hub.budget().share())?;
    session.create(create(watch));
    let first = session.next().now_or_never()?.ok()?;
    Some(Begun { first: Some(first), session, stopping: local.refusing.clone() })
}

fn create(watch: &Watch) -> Create {
    let options = WatchOptions::default()
        .with(WatchOptions::NO_PUT, watch.no_put)
        .with(WatchOptions::NO_DELETE, watch.no_delete)
        .with(WatchOptions::PREVIOUS, watch.prev_kv)
        .with(WatchOptions::PROGRESS, watch.progress);
    Create {
        keys: WatchedKeys::new(&watch.key, &watch.range_end),
        watch_id: 0,
        start_revision: watch.start_revision,
        options,
    }
}

fn events(mut delivery: Delivery) -> Result<Vec<WatchEvent>, Error> {
    let mut events = Vec::new();
    while let Some((receiver, _)) = delivery.next_receiver() {
        for message in delivery.messages(&receiver) {
            for outgoing in &message.events {
                events.push(decode(outgoing)?);
            }
        }
    }
    Ok(events)
}

fn decode(outgoing: &Outgoing) -> Result<WatchEvent, Error> {
    let previous = outgoing.previous.clone().unwrap_or_default();
    mvccpb::Event::decode(outgoing.event.encoded().clone().chain(previous))
        .map(wire::watch_event)
        .map_err(|error| Error::Storage(format!("cannot decode an event of the store: {error}")))
}
