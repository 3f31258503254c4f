//! Values of the abstract world: volumes, processes, pods, letters on their way, and what a ghost records of
//! all of it.
//!
//! Everything is small and hashed, because each distinct world is one state. Terms, boots, nonces and indexes
//! are small numbers. Logs are whole, and worlds share them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::LocalKey;

use setstone::internal::identity::{
    Boot, ClusterId, DiskIdentity, DiskState, Member, Membership, NodeId, Ordinal,
};
use setstone::internal::membership::{Disk, Held, LogId, Vote};
use setstone_mvcc::cluster::{Cluster, ClusterCommand, Mark, Touched};

/// Number of ordinals.
pub const PODS: usize = 3;
/// Index of the zombie among the processes. The lower indexes are the ordinals of the pods.
pub const ZOMBIE: usize = PODS;

/// The sets of voters, and the learners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Members {
    /// One set of voters, or two during a joint change.
    pub configs: Vec<BTreeSet<NodeId>>,
    /// Members without a vote.
    pub learners: BTreeSet<NodeId>,
}

impl Members {
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.configs.iter().flatten().copied().collect()
    }

    pub fn ids(&self) -> BTreeSet<NodeId> {
        &self.voters() | &self.learners
    }

    pub fn is_voter(&self, id: NodeId) -> bool {
        self.configs.iter().any(|config| config.contains(&id))
    }

    pub fn contains(&self, id: NodeId) -> bool {
        self.is_voter(id) || self.learners.contains(&id)
    }

    pub fn has_quorum(&self, present: impl Fn(NodeId) -> bool) -> bool {
        !self.configs.is_empty()
            && self.configs.iter().all(|set| 2 * set.iter().filter(|id| present(**id)).count() > set.len())
    }

    fn real(&self) -> Membership {
        let member = |node_id| Member { node_id, ..Member::default() };
        Membership {
            configs: self.configs.iter().map(|config| config.iter().copied().collect()).collect(),
            members: self.ids().into_iter().map(member).collect(),
        }
    }
}

/// What a member has acknowledged as durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Durable {
    pub boot: u8,
    pub vote: (u8, NodeId),
    pub last: (u8, u8),
}

impl Durable {
    fn real(self) -> Mark {
        Mark {
            boot: self.boot.into(),
            vote_term: self.vote.0.into(),
            vote_node: self.vote.1.0,
            log_term: self.last.0.into(),
            log_index: self.last.1.into(),
        }
    }
}

/// Content of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Said {
    /// First entry of this leader.
    Blank(NodeId),
    /// Write of a client, by its number.
    Write(u8),
    Members(Members),
    Admit(Ordinal, u64),
    Marks(Vec<(NodeId, Durable)>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub term: u8,
    pub said: Said,
    /// Fingerprint of the log up to this entry.
    print: u64,
}

/// Entries of a log. Worlds share them, and each entry is hashed once for all worlds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log(Arc<Vec<Entry>>);

impl Log {
    pub fn push(&mut self, term: u8, said: Said) {
        let print = fingerprint(&(self.last().map(|entry| entry.print), term, &said));
        Arc::make_mut(&mut self.0).push(Entry { term, said, print });
    }

    /// Returns the first entries.
    pub fn up_to(&self, length: u8) -> Self {
        Self(Arc::new(self[..length.into()].to_vec()))
    }
}

impl Deref for Log {
    type Target = [Entry];

    fn deref(&self) -> &[Entry] {
        &self.0
    }
}

impl Hash for Log {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.last().map(|entry| entry.print).hash(state);
    }
}

/// Returns the last membership in a log.
pub fn last_members(log: &Log) -> Option<&Members> {
    log.iter().rev().find_map(|entry| match &entry.said {
        Said::Members(members) => Some(members),
        _ => None,
    })
}

/// Replicated state after some entries, as the crate's own state machine computes it, and its members.
pub type Replayed = (Cluster, BTreeSet<NodeId>);

/// Cache of results in a thread, by the fingerprint of their inputs. Worlds differ little, and need the same
/// results again and again.
pub type Kept<T> = RefCell<BTreeMap<u64, Rc<T>>>;

/// Returns a cached result, or computes it. The cache is cleared when it has `most` elements.
pub fn keep<T>(kept: &'static LocalKey<Kept<T>>, most: usize, print: u64, work: impl FnOnce() -> T) -> Rc<T> {
    kept.with_borrow_mut(|kept| {
        if kept.len() >= most {
            kept.clear();
        }
        kept.entry(print).or_insert_with(|| Rc::new(work())).clone()
    })
}

/// Returns the state after the first `applied` entries.
pub fn replay(log: &Log, applied: u8) -> Rc<Replayed> {
    thread_local!(static KEPT: Kept<Replayed> = Kept::default());
    let entries = &log[..log.len().min(applied.into())];
    keep(&KEPT, 1 << 12, entries.last().map_or(0, |entry| entry.print), || replay_entries(entries))
}

/// Returns the fingerprint of a value.
pub fn fingerprint(value: &(impl Hash + ?Sized)) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn replay_entries(entries: &[Entry]) -> Replayed {
    let (mut cluster, mut ids, mut touched) = (Cluster::default(), BTreeSet::new(), Touched::default());
    for (index, entry) in (1..).zip(entries) {
        match &entry.said {
            Said::Blank(_) | Said::Write(_) => {}
            Said::Members(members) => {
                ids = members.ids();
                let votes = ids.iter().map(|id| (*id, members.is_voter(*id))).collect();
                cluster.note_membership(&votes, &mut touched);
            }
            Said::Admit(ordinal, nonce) => {
                let command = ClusterCommand::Admit { ordinal: *ordinal, nonce: *nonce };
                cluster.run(&command, index, &mut touched);
            }
            Said::Marks(marks) => {
                let marks = marks.iter().map(|(id, mark)| (*id, mark.real())).collect();
                cluster.run(&ClusterCommand::Marks(marks), index, &mut touched);
            }
        }
    }
    (cluster, ids)
}

/// Content of the identity file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum File {
    #[default]
    None,
    Prepared(Members),
    Joining(u64),
    Member,
    Lost(Option<u64>),
}

/// A volume with identity, vote and log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Volume {
    /// Number of this volume within its ordinal. The next one replaces a lost volume.
    pub nth: u8,
    /// Number of rollbacks.
    pub branch: u8,
    /// The volume was rolled back and lacks data. Reset when it joins with a new id.
    pub rolled: bool,
    pub file: File,
    pub cluster: u64,
    pub node: NodeId,
    pub ordinal: Ordinal,
    pub boot: u8,
    pub vote: (u8, NodeId),
    pub log: Log,
}

impl Volume {
    pub fn last(&self) -> (u8, u8) {
        self.log.last().map_or((0, 0), |entry| (entry.term, self.log.len() as u8))
    }

    /// Returns the last membership that the volume knows.
    pub fn members(&self) -> Option<&Members> {
        last_members(&self.log).or(match &self.file {
            File::Prepared(voters) => Some(voters),
            _ => None,
        })
    }

    pub fn identity(&self) -> Option<DiskIdentity> {
        let state = match &self.file {
            File::None => return None,
            File::Prepared(voters) => DiskState::Prepared { voters: voters.real() },
            File::Joining(nonce) => DiskState::Joining { nonce: *nonce },
            File::Member => DiskState::Member,
            File::Lost(successor) => DiskState::Lost { reason: "lost".into(), successor: *successor },
        };
        Some(DiskIdentity {
            cluster: ClusterId(self.cluster),
            supersedes: Vec::new(),
            node_id: self.node,
            ordinal: self.ordinal,
            state,
            boot: self.boot.into(),
            last_stop: None,
        })
    }

    /// Returns what the pod of `ordinal` reports about the volume. It does not open another pod's disk.
    pub fn disk(&self, ordinal: Ordinal, boot: Boot, at_boot: Durable) -> Disk {
        let Some(identity) = self.identity() else { return Disk { ordinal, ..Disk::blank(boot.random) } };
        let opened = self.ordinal == ordinal;
        let held = if opened { held(self.vote, self.last()) } else { Held::default() };
        let membership = last_members(&self.log).filter(|_| opened).map(Members::real);
        let mut disk = Disk::from_identity(&identity, boot, held, membership);
        disk.at_boot = held_of(at_boot);
        disk
    }

    /// Stores what follows from a log with entries, by the crate's own rule.
    pub fn settle(&mut self) {
        if self.identity().and_then(|identity| identity.settled(!self.log.is_empty())).is_some() {
            self.file = File::Member;
        }
    }

    /// Returns a number that no other disk of the world draws.
    pub fn nonce(&self) -> u64 {
        let drawn = u64::from(self.boot) * 8 + u64::from(self.branch);
        1 + u64::from(self.nth) * 512 + drawn
    }
}

fn held(vote: (u8, NodeId), last: (u8, u8)) -> Held {
    Held {
        vote: Vote { term: vote.0.into(), node: vote.1.0 },
        last: LogId { term: last.0.into(), index: last.1.into() },
    }
}

fn held_of(durable: Durable) -> Held {
    held(durable.vote, durable.last)
}

/// State that a leader keeps in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lead {
    pub term: u8,
    /// What each member acknowledged to this leader.
    pub matched: BTreeMap<NodeId, Durable>,
    /// Set if this leader has to take the second step of a joint change: whether former voters stay as
    /// learners.
    pub finishing: Option<bool>,
    /// Disks that requested admission and are not learners yet.
    pub admitting: BTreeSet<(Ordinal, u64)>,
    /// Members that asked to be removed.
    pub retiring: BTreeSet<NodeId>,
}

/// An attempt at a first bootstrap.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Founding {
    pub cluster: u64,
    pub founders: BTreeSet<Ordinal>,
    /// Ordinals that have their identity.
    pub accepted: BTreeSet<Ordinal>,
}

/// Report of a pod, as another pod keeps it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Words {
    pub volume: Volume,
    pub boot: u8,
    pub random: u8,
    pub seen: BTreeMap<NodeId, (u8, u8)>,
    pub view: Option<View>,
}

/// Report of its consensus.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct View {
    pub leader: Option<NodeId>,
    pub commit: u8,
    /// What the members acknowledged to it as the leader.
    pub matched: BTreeMap<NodeId, Durable>,
    /// Desired size that it sees as the leader.
    pub size: Option<u16>,
}

/// Last answer of a pod, as a process keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Heard {
    #[default]
    Nothing,
    Silent,
    Absent,
    Words(Arc<Words>),
}

/// A process and its memory.
#[allow(clippy::struct_excessive_bools)] // The flags are independent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Process {
    pub boot: u8,
    pub random: u8,
    pub at_boot: Durable,
    /// Consensus runs: the process was released, initialised or admitted.
    pub part: bool,
    /// The process accepts no identity any more.
    pub closed: bool,
    /// Number of expired timeouts: 1 after two seconds, 2 after fifteen, 3 after a minute without a pod that it needs.
    pub waited: u8,
    /// Term and leader of the last accepted message.
    pub follows: Option<(u8, NodeId)>,
    pub lead: Option<Lead>,
    /// Number of entries that the process knows as committed, and has applied.
    pub commit: u8,
    /// The process has applied a read index since its start.
    pub caught_up: bool,
    /// Boots that the process has heard of, by member, without first boots.
    pub seen: BTreeMap<NodeId, (u8, u8)>,
    pub founding: Option<Founding>,
    /// The process was told to stop, and waits until it is no longer a member.
    pub retiring: bool,
    pub heard: [Heard; PODS],
}

/// A pod in the API server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Pod {
    pub process: Option<Process>,
    pub terminating: bool,
    /// The pod has a template with which it cannot reach its peers.
    pub isolated: bool,
}

/// A process whose pod was deleted by force while its node was cut off.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Zombie {
    pub ordinal: Ordinal,
    pub process: Process,
    /// Volume as the process sees it.
    pub volume: Volume,
    /// The volume was taken away, so every write fails.
    pub fenced: bool,
    /// The node is cut off.
    pub cut: bool,
}

/// An identity of a first bootstrap on its way to a pod. It may arrive at any time, or never.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Letter {
    pub from: Ordinal,
    pub to: Ordinal,
    pub cluster: u64,
    pub founders: BTreeSet<Ordinal>,
    /// What the disk was prepared for when the attempt began.
    pub replaces: u64,
}

/// Remaining faults and changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    pub crashes: u8,
    /// Volumes that may be lost, that is, damaged or replaced by blank ones.
    pub losses: u8,
    pub snapshots: u8,
    pub rollbacks: u8,
    pub foreign: u8,
    pub zombies: u8,
    pub scalings: u8,
    /// Rollouts of a template whose pods cannot reach their peers.
    pub rollouts: u8,
    pub writes: u8,
    pub marks: u8,
    pub attempts: u8,
    /// Number of times that the API server may go down or return.
    pub flips: u8,
}

/// Forbidden events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Broken {
    /// A second cluster acknowledged something.
    SecondCluster,
    /// Two leaders acknowledged different entries at one index.
    Fork,
    /// An elected leader lacks acknowledged entries.
    Forgot,
    /// Two disks acknowledged something under one id.
    TwoDisks,
    /// A change left fewer live voters than a majority.
    TooFew,
    /// A member was removed whose ordinal is wanted, without an admitted successor.
    Removed,
    /// A sound disk was declared lost.
    FalselyLost,
}

/// Records of the model that no process can see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ghost {
    /// Cluster that acknowledged something.
    pub cluster: Option<u64>,
    /// Acknowledged entries.
    pub acked: Log,
    /// Volume that acknowledged something, by cluster and node id.
    pub names: BTreeMap<(u64, NodeId), (Ordinal, u8)>,
    pub broken: Option<Broken>,
    /// A rolled-back disk took part, and no pod that answered it held any evidence. This cannot be noticed
    /// (see `docs/design/identity.md`).
    pub blind: bool,
    /// Ordinals whose volume was lost before anything was acknowledged.
    pub lost_early: BTreeSet<Ordinal>,
}

/// A world.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct World {
    /// `spec.replicas`.
    pub size: u16,
    /// `metadata.generation` is still 1.
    pub first_generation: bool,
    /// The API server answers.
    pub api: bool,
    /// During a rollout, the number of pods that it has replaced.
    pub replaced: Option<u8>,
    pub pods: [Option<Pod>; PODS],
    pub volumes: [Volume; PODS],
    pub zombie: Option<Zombie>,
    /// A volume snapshot.
    pub snapshot: Option<(Ordinal, Volume)>,
    pub letters: BTreeSet<Letter>,
    /// Number of attempts at a first bootstrap.
    pub attempts: u8,
    pub left: Budget,
    pub ghost: Ghost,
}

impl World {
    pub fn process(&self, at: usize) -> Option<&Process> {
        match at {
            ZOMBIE => self.zombie.as_ref().map(|zombie| &zombie.process),
            _ => self.pods[at].as_ref()?.process.as_ref(),
        }
    }

    pub fn process_mut(&mut self, at: usize) -> Option<&mut Process> {
        match at {
            ZOMBIE => self.zombie.as_mut().map(|zombie| &mut zombie.process),
            _ => self.pods[at].as_mut()?.process.as_mut(),
        }
    }

    /// Returns the volume as the process sees it.
    pub fn volume(&self, at: usize) -> &Volume {
        match (at, &self.zombie) {
            (ZOMBIE, Some(zombie)) => &zombie.volume,
            _ => &self.volumes[at],
        }
    }

    pub fn volume_mut(&mut self, at: usize) -> &mut Volume {
        match (at, &mut self.zombie) {
            (ZOMBIE, Some(zombie)) => &mut zombie.volume,
            _ => &mut self.volumes[at],
        }
    }

    pub fn ordinal(&self, at: usize) -> Ordinal {
        match (at, &self.zombie) {
            (ZOMBIE, Some(zombie)) => zombie.ordinal,
            _ => at as Ordinal,
        }
    }

    pub fn is_cut(&self, at: usize) -> bool {
        at == ZOMBIE && self.zombie.as_ref().is_some_and(|zombie| zombie.cut)
    }

    pub fn is_isolated(&self, at: usize) -> bool {
        matches!(self.pods.get(at), Some(Some(Pod { isolated: true, .. })))
    }

    pub fn can_write(&self, at: usize) -> bool {
        at != ZOMBIE || self.zombie.as_ref().is_some_and(|zombie| !zombie.fenced)
    }

    /// Ends a process. A pod that was told to stop is deleted with it.
    pub fn end(&mut self, at: usize) {
        if at == ZOMBIE {
            self.zombie = None;
        } else if self.pods[at].as_ref().is_some_and(|pod| pod.terminating) {
            self.pods[at] = None;
        } else if let Some(pod) = &mut self.pods[at] {
            pod.process = None;
        }
    }

    pub fn broke(&mut self, what: Broken) {
        self.ghost.broken.get_or_insert(what);
    }

    /// Returns whether the StatefulSet does not want this pod.
    pub fn is_outside(&self, ordinal: Ordinal) -> bool {
        ordinal >= self.size
    }
}

/// Converts an abstract mark to the crate's type.
pub fn real_mark(durable: Durable) -> Mark {
    durable.real()
}
