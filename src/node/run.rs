//! Carries out the decisions of the starter: starts consensus, marks the disk as lost, or ends the process.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt as _;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::transport::server::Connected;

use super::auth::RootPassword;
use super::dial::{DialPods, NoPeers};
use super::disk::{self, LocalDisk};
use super::drain::Drain;
use super::pods::Reporter;
use super::tls::Peers;
use super::{root_user, watched};
use crate::audit::Audit;
use crate::backups::place::Places;
use crate::compression::Codec;
use crate::config::{Keeping, Tuning};
use crate::discovery::{AddressBook, PeerChannels, Speaker};
use crate::duties;
use crate::env::{Clock, Listener, Random, Stream, Tasks};
use crate::error::{Error, StartError};
use crate::identity::Level;
use crate::limits::{self, PerAddress};
use crate::membership::{Action, Local as _, MembershipService, Prepared, StartState, Step, Survey, name_in};
use crate::metrics::Metrics;
use crate::proto::peer::membership_server::MembershipServer;
use crate::proto::peer::reports_server::ReportsServer;
use crate::raft::boots::Boots;
use crate::raft::{Consensus, CoreSetup, Dial, Gate, Launch, Service};
use crate::supervisor::{Supervisor, Task};
use crate::transport::ConnectionLimit;
use crate::transport::addresses::Addresses;
use crate::uploads;
use crate::watch::Hub;

/// The task that starts consensus.
#[allow(clippy::struct_excessive_bools)] // Each is a setting.
pub(super) struct Runner {
    pub(super) disk: Arc<LocalDisk>,
    pub(super) gate: Gate,
    pub(super) hub: Hub,
    pub(super) service: Service,
    pub(super) channels: Option<PeerChannels>,
    pub(super) random: Arc<dyn Random>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) tasks: Arc<dyn Tasks>,
    pub(super) tuning: Tuning,
    pub(super) keeping: Keeping,
    pub(super) compares_clocks: bool,
    /// Whether a cluster that this member founds is a standby.
    pub(super) starts_as_standby: bool,
    pub(super) places: Places,
    pub(super) uploads: Arc<OnceLock<uploads::Uploading>>,
    pub(super) compact_near_quota: bool,
    pub(super) history_memory: crate::config::HistoryMemory,
    pub(super) codec: Option<Codec>,
    pub(super) audit: Option<Audit>,
    pub(super) token_ttl: Duration,
    /// Password of the user `root`, if the cluster must have that user.
    pub(super) root: Option<Arc<RootPassword>>,
    pub(super) survey: watch::Receiver<Survey>,
    pub(super) metrics: Metrics,
    pub(super) state: watch::Receiver<StartState>,
    pub(super) supervisor: Supervisor,
    pub(super) clients: crate::raft::Clients,
    pub(super) failure: watch::Sender<Option<StartError>>,
}

impl Runner {
    /// Runs until `cancel`, or until this member has failed.
    pub(super) async fn run(mut self, drain: Drain, cancel: CancellationToken) {
        let (departure, supervisor) = (self.service.departure(), self.supervisor.clone());
        tokio::select! {
            panic = supervisor.failed() => {
                // The other tasks must not carry on without that one, as a leader without its leases would.
                self.gate.consensus().inspect(|consensus| consensus.core.cancel_tasks());
                self.failure.send_replace(Some(Error::Storage(panic).into()));
            }
            error = drain.before_removal(departure) => drop(self.failure.send_replace(Some(error))),
            result = self.follow() => {
                if let Err(error) = result {
                    self.failure.send_replace(Some(error));
                }
            }
            () = cancel.cancelled() => {}
        }
    }

    async fn follow(&mut self) -> Result<(), StartError> {
        let mut repaired: Option<String> = None;
        let mut is_settled = false;
        loop {
            let state = self.state.borrow_and_update().clone();
            let awaited = self.disk.awaited_repair();
            self.gate.explain(awaited.as_ref().map_or(&state.text, |awaited| &awaited.text));
            match &state.step {
                Step::Wait | Step::Refuse | Step::Hold => {}
                Step::BecomeLost => {
                    let reason = match &state.action {
                        Action::BecomeLost { reason } => reason.as_str(),
                        _ => &state.text,
                    };
                    if self.gate.consensus().is_some() {
                        if let Err(error) = self.disk.lose(reason) {
                            tracing::warn!(%error, "cannot record that the disk is lost; the next start decides again");
                        }
                        return Err(StartError::Disk(format!("the disk is lost: {reason}")));
                    }
                    self.disk.wait_for_room().await;
                    self.disk.lose(reason)?;
                }
                Step::Stop => return Err(StartError::Disk(state.text.clone())),
                Step::Recover(own) => {
                    self.disk.recover(own.clone()).await?;
                    return Err(StartError::Disk("recovered; the next start uses the new cluster".into()));
                }
                Step::Release if awaited.is_some() => {
                    if let Some(sender) = self.disk.repair(&*self.dial()).await? {
                        let sender = name_in(&self.disk.disk().membership, sender);
                        let text = format!("the damaged state was replaced by that of {sender}");
                        tracing::info!("{text}");
                        repaired = Some(text);
                    }
                    // The decision may have changed meanwhile.
                    continue;
                }
                Step::Release => self.start(None).await?,
                Step::Initialise(prepared) => self.start(Some(prepared)).await?,
            }
            if let Some((consensus, text)) =
                self.gate.consensus().and_then(|runs| Some((runs, repaired.take()?)))
            {
                drop(consensus.writes.tell(&text));
            }
            let changed = self.state.changed();
            match self.gate.consensus() {
                Some(consensus) => tokio::select! {
                    biased;
                    // A member that was removed before its first entry never gets one, so decisions count meanwhile.
                    () = consensus.core.wait_for_first_entry().then(|()| self.disk.wait_for_room()), if !is_settled => {
                        self.disk.settle()?;
                        is_settled = true;
                    }
                    changed = changed => changed.map_err(|_| Error::Stopped)?,
                    reason = consensus.core.failed() => return Err(Error::Storage(reason).into()),
                },
                None => changed.await.map_err(|_| Error::Stopped)?,
            }
        }
    }

    fn dial(&self) -> Arc<dyn Dial> {
        match &self.channels {
            Some(channels) => Arc::new(DialPods(channels.clone())),
            None => Arc::new(NoPeers),
        }
    }

    /// Starts consensus, once. Initialises the cluster if this member is the founder.
    async fn start(&self, founding: Option<&Prepared>) -> Result<(), StartError> {
        if self.gate.consensus().is_some() {
            return Ok(());
        }
        let (Some(mine), Some(opened)) = (self.disk.sender(), self.disk.opened()) else {
            return Err(Error::Start("the disk has no identity".into()).into());
        };
        self.plant(founding).await?;
        watched::bind(&self.hub, &opened.machine, mine.node);
        opened.machine.access().set_token_ttl(self.token_ttl);
        let consensus = Consensus::launch(Launch {
            core: CoreSetup {
                mine,
                log: opened.log.clone(),
                machine: opened.machine.clone(),
                snapshots: opened.snapshots.clone(),
                random: self.random.clone(),
                clock: self.clock.clone(),
                newest_level: Level::NEWEST,
                metrics: self.metrics.clone(),
                supervisor: self.supervisor.clone(),
            },
            committed: opened.committed,
            dial: self.dial(),
            boots: Boots::default(),
            tuning: self.tuning.clone(),
            codec: self.codec,
            audit: self.audit.clone(),
            clients: self.clients.clone(),
        })
        .await?;
        let survey = self.survey.clone();
        let surroundings = uploads::Surroundings {
            places: self.places.clone(),
            clock: self.clock.clone(),
            random: self.random.clone(),
            tasks: self.tasks.clone(),
            keeping: self.keeping,
            supersedes: crate::membership::Local::disk(&*self.disk).supersedes,
            key_holders: Arc::new(move || survey.borrow().sound_key_holders()),
        };
        let volume = self.disk.volume();
        let uploads = uploads::start(&consensus, self.tuning.maintenance.backups.as_ref(), surroundings);
        duties::start(
            &consensus,
            &self.tuning,
            self.compact_near_quota,
            self.history_memory,
            volume,
            self.compares_clocks.then(|| self.clock.clone()),
            uploads.clone(),
        );
        if let Some(uploads) = uploads {
            self.uploads.get_or_init(|| uploads);
        }
        consensus.core.spawn(Task::LevelFile, disk::keep_level(self.disk.clone(), consensus.core.clone()));
        self.service.set(consensus.clone());
        self.gate.open(consensus.clone());
        if let Some(password) = self.root.clone() {
            consensus.core.spawn(
                Task::RootUser,
                root_user::run(
                    consensus.core.clone(),
                    consensus.writes.clone(),
                    password,
                    self.survey.clone(),
                ),
            );
        }
        if founding.is_some() {
            consensus.members.campaign().await?;
        }
        Ok(())
    }
}

impl Runner {
    /// If this member founds the cluster, gives its disk the first state: the founders, their level, and the backup
    /// and the user `root` that the cluster starts with.
    async fn plant(&self, founding: Option<&Prepared>) -> Result<(), StartError> {
        let seed = self.disk.seed().cloned();
        let Some(founding) = founding.cloned() else {
            if let Some(seed) = seed {
                tracing::info!(seed = %seed.place(), "not loaded: this member gets its data from its disk or from the others");
            }
            return Ok(());
        };
        let founders = self.disk.founders(&founding, &self.tuning)?;
        if seed.is_none() && self.root.is_none() && !self.starts_as_standby {
            return Ok(self.disk.begin_empty(&founding, founders).await?);
        }
        if let Some(seed) = &seed {
            self.gate.explain(&format!("the cluster is being started from {}", seed.place()));
        }
        let root = match &self.root {
            Some(root) => Some(root.hash().await?),
            None => None,
        };
        Ok(self
            .disk
            .clone()
            .plant(seed.as_deref(), root, &founding, founders, self.codec, self.starts_as_standby)
            .await?)
    }
}

/// A connection from a peer. It is closed with the port. Otherwise a leader, which keeps its streams to
/// followers open indefinitely, would continue to talk to a stopped member.
struct PeerStream {
    stream: Box<dyn Stream>,
    /// The members for which the peer may send messages.
    speaker: Speaker,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Completes when the peer has sent a message for another member; `None` if it may send for all.
    hung_up: Option<BoxFuture<'static, ()>>,
    /// Whether the connection was closed because of such a message.
    is_over: bool,
    /// Makes the connection count as a task of the node.
    _task: TaskTrackerToken,
}

impl PeerStream {
    /// Returns the stream, unless the port or the connection is closed.
    fn open(&mut self, cx: &mut Context<'_>) -> std::io::Result<Pin<&mut dyn Stream>> {
        if self.hung_up.as_mut().is_some_and(|hung_up| hung_up.as_mut().poll(cx).is_ready()) {
            self.is_over = true;
            self.hung_up = None;
        }
        if self.is_over || self.closed.as_mut().poll(cx).is_ready() {
            return Err(std::io::ErrorKind::ConnectionAborted.into());
        }
        Ok(Pin::new(&mut *self.stream))
    }
}

impl Connected for PeerStream {
    type ConnectInfo = Speaker;

    fn connect_info(&self) -> Speaker {
        self.speaker.clone()
    }
}

impl tokio::io::AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut tokio::io::ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        self.open(cx)?.poll_read(cx, buffer)
    }
}

impl tokio::io::AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        self.open(cx)?.poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        self.open(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut *self.stream).poll_shutdown(cx)
    }
}

/// Returns the connection limits of the peer ports.
pub(super) fn peer_connection_limit(metrics: &Metrics) -> ConnectionLimit {
    let each = PerAddress { connections: limits::PEER_CONNECTIONS_PER_ADDRESS, ..PerAddress::default() };
    let addresses = Addresses::new(each, metrics.slowed_reads.clone());
    ConnectionLimit::new(limits::PEER_CONNECTIONS, addresses, metrics.refused_connections("peer"))
}

/// Returns the accepted connections, each with the members for which the peer may send messages.
fn admitted(
    listener: Box<dyn Listener>,
    connection_limit: ConnectionLimit,
    tls: Option<(Peers, Arc<AddressBook>)>,
) -> BoxStream<'static, (Box<dyn Stream>, Speaker)> {
    let accepted = futures::stream::unfold(listener, |listener| async move {
        let connection = listener.accept().await;
        if connection.is_err() {
            // The usual reason is a lack of file descriptors. An immediate retry would only waste CPU time.
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Some((connection, listener))
    });
    // A connection that breaks while it is accepted must not end the port.
    let accepted = accepted.filter_map(move |connection| {
        let admitted = connection.ok().and_then(|(stream, from)| {
            connection_limit.admit_http2(stream, from.ip()).map(|stream| (stream, from))
        });
        std::future::ready(admitted)
    });
    let Some((peers, book)) = tls else {
        return accepted.map(|(stream, _)| (stream, Speaker::Anyone)).boxed();
    };
    let handshakes = accepted.map(move |(stream, from)| {
        let (peers, book) = (peers.clone(), Arc::clone(&book));
        async move { peers.admit(stream, from, &book).await }
    });
    handshakes.buffer_unordered(limits::TLS_HANDSHAKES).filter_map(std::future::ready).boxed()
}

/// The services of the peer port.
#[derive(Clone)]
pub(super) struct PeerServices {
    pub(super) raft: Service,
    pub(super) membership: MembershipServer<MembershipService>,
    pub(super) reports: ReportsServer<Reporter>,
}

/// Serves the peer port until `cancel`, with TLS if it is configured.
pub(super) async fn serve_peers(
    listener: Box<dyn Listener>,
    connection_limit: ConnectionLimit,
    tls: Option<(Peers, Arc<AddressBook>)>,
    services: PeerServices,
    tasks: TaskTracker,
    cancel: CancellationToken,
) {
    let closed = cancel.clone();
    let admitted = admitted(listener, connection_limit, tls);
    let streams = admitted.map(move |(stream, speaker)| {
        let closed = Box::pin(closed.clone().cancelled_owned());
        let hung_up = speaker.hung_up();
        Ok::<_, std::io::Error>(PeerStream {
            stream,
            speaker,
            closed,
            hung_up,
            is_over: false,
            _task: tasks.token(),
        })
    });
    let served = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(limits::PEER_KEEPALIVE))
        // This ping only frees the connection of a peer that is gone. It may wait behind a large answer.
        .http2_keepalive_timeout(Some(limits::UNREAD_TIMEOUT))
        .initial_stream_window_size(limits::PEER_STREAM_WINDOW)
        .initial_connection_window_size(limits::PEER_CONNECTION_WINDOW)
        .http2_max_pending_accept_reset_streams(Some(limits::CANCELLED_CALLS))
        .http2_max_local_error_reset_streams(Some(limits::RESET_STREAMS))
        .add_routes(services.raft.into_routes())
        .add_service(services.membership)
        .add_service(services.reports)
        .serve_with_incoming(streams);
    tokio::select! {
        result = served => {
            if let Err(error) = result {
                tracing::error!(%error, "the peer port has failed; restart this member");
            }
        }
        () = cancel.cancelled() => {}
    }
}
