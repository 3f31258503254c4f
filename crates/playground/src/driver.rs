//! Carries out the controller's actions, and reports the results to it.
//!
//! One task owns the controller and all edges: processes, probes, timers, addresses, names and proxies.
//! Everything else sends messages to this task. Invariants: actions are carried out in the given order; the
//! name of a pod is published before its process starts; the task never waits for one of its own messages.
//! Called by `mod`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::addresses::Subnet;
use super::api_server::ApiServer;
use super::commands::{Message, Reply};
use super::controller::{Action, Event, StatefulSet};
use super::dns::NameServer;
use super::environment::Facts;
use super::naming::{ADMIN_PORT, CLIENT_PORT, Naming};
use super::pending::Pending;
use super::pod::{ContainerId, Phase, Pod, PodKey};
use super::probe::probe;
use super::process::{Launch, Process, Signal};
use super::proxy::Proxy;
use super::run_directory::RunDirectory;
use super::status::{OrphanStatus, PodStatus, Status};
use super::volumes::Volumes;
use super::zone::Zone;
use crate::identity::Ordinal;
use crate::limits::PLAYGROUND_PODS;

/// Program that runs in the pods.
#[derive(Debug)]
pub(super) struct Program {
    pub(super) binary: PathBuf,
    pub(super) arguments: Vec<OsString>,
    pub(super) environment: Vec<(OsString, OsString)>,
    pub(super) probe_period: Duration,
    pub(super) expected: Ordinal,
}

/// Resources of one pod.
#[derive(Debug, Default)]
pub(super) struct Edges {
    address: Option<Ipv4Addr>,
    pub(super) process: Option<Process>,
    probe: Option<AbortOnDropHandle<()>>,
    timer: Option<AbortOnDropHandle<()>>,
    /// Whether the pod has its volume. True from the first start of a container until the pod is gone.
    pub(super) attached: bool,
    /// Container that waits for the volume.
    pub(super) held: Option<ContainerId>,
}

/// Parts of a running playground. The order of the fields matters: they are dropped from the top, processes
/// first and volumes last.
#[derive(Debug)]
pub(super) struct Driver {
    pub(super) pods: Pods,
    pub(super) set: StatefulSet,
    pub(super) naming: Naming,
    pub(super) program: Program,
    pub(super) subnet: Subnet,
    pub(super) dns: NameServer,
    pub(super) api: ApiServer,
    pub(super) service: Proxy,
    /// Leads to an admin port, so that the pods page has an address that outlives the pods.
    pub(super) admin: Proxy,
    pub(super) clients: BTreeMap<Ordinal, Proxy>,
    pub(super) messages: mpsc::Sender<Message>,
    pub(super) status: watch::Sender<Status>,
    pub(super) kills: Vec<(ContainerId, Reply)>,
    /// Changes of volumes that wait for pods to end.
    pub(super) pending: Pending,
    /// Ordinals whose volumes are being copied.
    pub(super) copying: BTreeSet<Ordinal>,
    pub(super) serial: u32,
    pub(super) _control: AbortOnDropHandle<()>,
    pub(super) run: RunDirectory,
    pub(super) volumes: Volumes,
}

/// Resources of all pods that exist, and of deleted pods whose process still runs.
#[derive(Debug, Default)]
pub(super) struct Pods(pub(super) BTreeMap<PodKey, Edges>);

impl Driver {
    /// Runs until the playground was stopped and all pods have ended. If `abandoned` is cancelled, stops all
    /// pods at once.
    pub(super) async fn run(mut self, mut inbox: mpsc::Receiver<Message>, abandoned: CancellationToken) {
        self.handle(Message::Event(Event::Sync));
        let mut hurried = false;
        while !(self.set.is_ending() && self.set.is_gone()) {
            let message = tokio::select! {
                Some(message) = inbox.recv() => message,
                () = abandoned.cancelled(), if !hurried => {
                    hurried = true;
                    Message::Event(Event::Hurry)
                }
            };
            self.handle(message);
        }
    }

    fn handle(&mut self, message: Message) {
        match message {
            Message::Event(event) => {
                if matches!(event, Event::TearDown | Event::Hurry) {
                    self.api.delete();
                }
                self.step(event);
            }
            Message::Request(request, reply) => self.handle_request(request, reply),
            Message::Copied(copied) => self.copied(copied),
        }
    }

    /// Processes an event, and all events that follow from it at once. For example, a process that cannot be
    /// started has ended.
    pub(super) fn step(&mut self, event: Event) {
        let mut events = VecDeque::from([event]);
        let mut ended = Vec::new();
        while let Some(event) = events.pop_front() {
            if let Event::ContainerExited { container, .. } = &event {
                ended.push(*container);
                if let Some(edges) = self.pods.0.get_mut(&container.pod) {
                    (edges.process, edges.probe, edges.timer) = (None, None, None);
                }
                if let Some(proxy) = self.clients.get(&container.pod.ordinal) {
                    proxy.look_again();
                }
            }
            for action in self.set.step(event) {
                tracing::debug!(?action, "playground");
                events.extend(self.carry_out(action));
            }
        }
        self.refresh();
        // Respond to kill requests only now, so that the caller sees the status after the kill.
        for (_, reply) in self.kills.extract_if(.., |(container, _)| ended.contains(container)) {
            drop(reply.send(Ok(())));
        }
    }

    fn carry_out(&mut self, action: Action) -> Vec<Event> {
        match action {
            Action::CreatePod(pod) => {
                self.pods.0.entry(pod).or_default();
                // Without an address, the start of the container fails and reports the reason.
                drop(self.address(pod));
                self.publish();
            }
            Action::StartContainer(container) => {
                return self.start_on_volume(container).into_iter().collect();
            }
            Action::Wait { container, wait } => {
                self.start_timer(container, wait, Event::BackOffElapsed { container });
            }
            // `refresh` derives the endpoints from the controller's state.
            Action::Ready { .. } => {}
            Action::Terminate { container, grace } => {
                if let Some(never_started) = self.cancel_start(container) {
                    return vec![never_started];
                }
                self.signal(container, Signal::TERM);
                if self.set.is_ending() {
                    // The pods of a zone that is down are suspended, and would use up the grace period.
                    self.signal(container, Signal::CONT);
                }
                self.start_timer(container, grace, Event::GraceElapsed { container });
            }
            Action::Kill(container) => {
                if let Some(never_started) = self.cancel_start(container) {
                    return vec![never_started];
                }
                self.signal(container, Signal::KILL);
            }
            Action::Forget(_) => self.publish(),
            Action::Linger { container, linger } => {
                self.start_timer(container, linger, Event::LingerElapsed { container });
            }
            Action::RemovePod(pod) => {
                if let Some(address) = self.pods.0.remove(&pod).and_then(|edges| edges.address) {
                    self.subnet.release(address);
                }
                self.publish();
                return self.apply_volume_changes().events;
            }
            Action::DeleteVolume(ordinal) => return self.delete_condemned_volume(ordinal),
        }
        Vec::new()
    }

    fn address(&mut self, pod: PodKey) -> Result<Ipv4Addr, String> {
        let edges = self.pods.0.entry(pod).or_default();
        if let Some(address) = edges.address {
            return Ok(address);
        }
        let address = self.subnet.allocate().map_err(|error| error.to_string())?;
        edges.address = Some(address);
        Ok(address)
    }

    pub(super) fn start(&mut self, container: ContainerId) -> Result<(), String> {
        let ordinal = container.pod.ordinal;
        let address = self.address(container.pod)?;
        self.publish();
        let name = self.naming.pod(ordinal);
        let volume = self.volumes.attach(&name).map_err(|error| error.to_string())?;
        let facts = Facts {
            naming: &self.naming,
            ordinal,
            expected: self.program.expected,
            address,
            client_address: self.subnet.client(ordinal).ok_or("no client address is left")?,
            dns: self.dns.address(),
            api_server: &self.api.url(),
            volume: &volume,
        };
        let mut environment: Vec<(OsString, OsString)> =
            facts.variables().into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        environment.extend(self.program.environment.iter().cloned());
        let launch = Launch {
            binary: self.program.binary.clone(),
            arguments: self.program.arguments.clone(),
            environment,
            log: self.volumes.log(&name),
        };
        let messages = self.messages.clone();
        let process = Process::start(&launch, move |exit| async move {
            let event = Event::ContainerExited { container, ran_for: exit.ran_for, how: exit.how };
            // Fails only when the playground has ended.
            drop(messages.send(Message::Event(event)).await);
        });
        let process = process.map_err(|error| format!("{}: {error}", launch.binary.display()))?;
        let probe = self.probe(container, SocketAddr::from((address, ADMIN_PORT)));
        let edges = self.pods.0.entry(container.pod).or_default();
        edges.process = Some(process);
        edges.probe = Some(probe);
        Ok(())
    }

    fn probe(&self, container: ContainerId, address: SocketAddr) -> AbortOnDropHandle<()> {
        let messages = self.messages.clone();
        let period = self.program.probe_period;
        AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                tokio::time::sleep(period).await;
                let success = probe(address, "/readyz").await;
                if messages.send(Message::Event(Event::Probed { container, success })).await.is_err() {
                    return;
                }
            }
        }))
    }

    fn start_timer(&mut self, container: ContainerId, wait: Duration, event: Event) {
        let messages = self.messages.clone();
        let timer = AbortOnDropHandle::new(tokio::spawn(async move {
            tokio::time::sleep(wait).await;
            drop(messages.send(Message::Event(event)).await);
        }));
        self.pods.0.entry(container.pod).or_default().timer = Some(timer);
    }

    fn signal(&self, container: ContainerId, signal: Signal) {
        if let Some(process) = self.pods.0.get(&container.pod).and_then(|edges| edges.process.as_ref()) {
            process.signal(signal);
        }
    }

    /// Returns whether the pod exists in the API server. A pod that was deleted by force does not.
    fn is_known(&self, key: PodKey) -> bool {
        self.set.pods().get(&key.ordinal).is_some_and(|pod| pod.key() == key)
    }

    /// Returns the existing pods with their addresses.
    fn addresses(&self) -> impl Iterator<Item = (Ordinal, Ipv4Addr)> {
        let known = self.pods.0.iter().filter(|(pod, _)| self.is_known(**pod));
        known.filter_map(|(pod, edges)| Some((pod.ordinal, edges.address?)))
    }

    /// Publishes the existing pods in DNS.
    fn publish(&mut self) {
        self.serial = self.serial.wrapping_add(1);
        let zone = Zone::of(&self.naming, self.serial, self.subnet.service(), self.addresses());
        self.dns.publish(zone);
    }

    /// Updates API server, proxies and status to the controller's state.
    pub(super) fn refresh(&mut self) {
        for ordinal in self.set.spec().ordinals() {
            if let Some(address) = self.subnet.client(ordinal) {
                let start = || Proxy::start(SocketAddr::from((address, CLIENT_PORT)));
                self.clients.entry(ordinal).or_insert_with(start);
            }
        }
        let backend = |pod: &Pod| {
            let address = self.pods.0.get(&pod.key())?.address?;
            Some(SocketAddr::from((address, CLIENT_PORT)))
        };
        let ready = self.set.pods().values().filter(|pod| pod.is_ready());
        self.service.set_backends(ready.filter_map(backend).collect());
        self.admin.set_backends(self.admin_ports());
        for (ordinal, proxy) in &self.clients {
            // A terminating pod would reset connections that this proxy has already accepted, and the client
            // could not know whether its request was processed. With an immediate refusal, the client uses
            // another pod.
            let takes = |pod: &&Pod| pod.running().is_some() && !pod.is_terminating();
            let running = self.set.pods().get(ordinal).filter(takes);
            proxy.set_backends(running.and_then(backend).into_iter().collect());
        }
        let pods = self.addresses().map(|(ordinal, address)| (self.naming.pod(ordinal), address));
        let volumes = (0..PLAYGROUND_PODS).map(|ordinal| self.naming.pod(ordinal));
        let volumes = volumes.filter(|pod| self.volumes.exists(pod));
        self.api.publish(pods.collect(), volumes.collect(), self.set.is_rolled_out());
        let status = self.describe();
        self.status.send_if_modified(|present| {
            let changed = *present != status;
            *present = status;
            changed
        });
    }

    /// Returns the admin port of the first ready pod. Without one, returns those of all pods that are not suspended.
    fn admin_ports(&self) -> Vec<SocketAddr> {
        let port = |pod: &Pod| Some(SocketAddr::from((self.pods.0.get(&pod.key())?.address?, ADMIN_PORT)));
        let running = self.set.pods().values().filter(|pod| pod.running().is_some());
        let process = |pod: &Pod| self.pods.0.get(&pod.key())?.process.as_ref();
        match running.clone().filter(|pod| pod.is_ready()).find_map(port) {
            Some(first) => vec![first],
            None => running
                .filter(|pod| !process(pod).is_some_and(Process::is_suspended))
                .filter_map(port)
                .collect(),
        }
    }

    fn describe(&self) -> Status {
        let mut ordinals: Vec<Ordinal> =
            self.set.spec().ordinals().chain(self.set.pods().keys().copied()).collect();
        ordinals.sort_unstable();
        ordinals.dedup();
        Status {
            name: self.naming.name().to_owned(),
            namespace: self.naming.namespace().to_owned(),
            replicas: self.set.spec().replicas,
            stopping: self.set.is_ending(),
            service: self.service.address(),
            dns: self.dns.address(),
            api_server: self.api.url(),
            api_mode: self.api.mode(),
            dns_mode: self.dns.mode(),
            headless_service: self.naming.headless_fqdn(),
            data: self.volumes.root().to_owned(),
            temporary: self.volumes.is_temporary(),
            run: self.run.path().to_owned(),
            pods: ordinals.into_iter().map(|ordinal| self.describe_pod(ordinal)).collect(),
            orphans: self.describe_orphans(),
        }
    }

    fn describe_orphans(&self) -> Vec<OrphanStatus> {
        let forgotten = self.pods.0.iter().filter(|(pod, _)| !self.is_known(**pod));
        let describe = |(pod, edges): (&PodKey, &Edges)| OrphanStatus {
            ordinal: pod.ordinal,
            uid: pod.uid,
            address: edges.address,
            pid: edges.process.as_ref().and_then(Process::pid),
        };
        forgotten.map(describe).collect()
    }

    fn describe_pod(&self, ordinal: Ordinal) -> PodStatus {
        let pod = self.set.pods().get(&ordinal);
        let edges = pod.and_then(|pod| self.pods.0.get(&pod.key()));
        PodStatus {
            ordinal,
            name: self.naming.pod(ordinal),
            fqdn: self.naming.pod_fqdn(ordinal),
            phase: match pod.map_or(Phase::Absent, Pod::phase) {
                Phase::Running if edges.is_some_and(|edges| edges.held.is_some()) => Phase::ContainerCreating,
                phase => phase,
            },
            ready: pod.is_some_and(Pod::is_ready),
            uid: pod.map(|pod| pod.key().uid),
            address: edges.and_then(|edges| edges.address),
            client_address: self.subnet.client(ordinal).map(|at| SocketAddr::from((at, CLIENT_PORT))),
            restarts: pod.map_or(0, Pod::restarts),
            pid: edges.and_then(|edges| edges.process.as_ref()).and_then(Process::pid),
            last_exit: pod.and_then(Pod::last_exit).map(str::to_owned),
        }
    }
}
