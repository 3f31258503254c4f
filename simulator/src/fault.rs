//! Faults that a simulation can inject. Values only.

/// Part of a volume in which a bit is flipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The log, but not its last write, which may be torn.
    Log,
    /// The newest snapshot.
    Snapshot,
}

/// State in which the engine comes back after a clean stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineBack {
    /// Empty.
    Empty,
    /// At an earlier batch.
    Earlier,
    /// With a flipped bit.
    Damaged,
}

/// Replacement for a pod's volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Volume {
    /// An empty volume.
    Nothing,
    /// The volume of the same pod in another cluster.
    OtherCluster,
    /// The volume of this pod, which gets the other one in exchange.
    Of(u16),
}

/// A fault. Times are in simulated milliseconds; `time` is the duration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Machines of these pods lose power for the time `down`. Any part of the unsynced data may survive.
    PowerLoss { pods: Vec<u16>, down: u64 },
    /// The machine of a pod loses power after this many more disk operations.
    PowerLossInWrite { pod: u16, operations: u64 },
    /// The processes of these pods are killed. Their disks lose nothing.
    Kill { pods: Vec<u16> },
    /// A pod is deleted. It stops cleanly, and a new pod replaces it at another address.
    DeletePod { pod: u16 },
    /// The set is scaled, and later scaled back. Either membership follows the size, or the pods are just
    /// away (see [`super::plan::Plan::follows`]).
    Scale { replicas: u16, time: u64 },
    /// The API server does not answer, so that the size of the set is unknown.
    NoOwner { time: u64 },
    /// No message passes between these pods and the rest.
    Partition { pods: Vec<u16>, time: u64 },
    /// The same, on and off.
    Flapping { pods: Vec<u16>, period: u64, time: u64 },
    /// No message passes between two pods. Both still reach the rest.
    Cut { one: u16, other: u16, time: u64 },
    /// No message passes from one pod to another. The other direction works.
    OneWay { from: u16, to: u16, time: u64 },
    /// Messages between two pods are held until the fault ends.
    Stall { one: u16, other: u16, time: u64 },
    /// Of 1,000 messages, `permille` are lost, together with everything behind them on their connection.
    Lossy { permille: u64, time: u64 },
    /// Of 1,000 writes of a pod, `permille` break their connection in the middle of the message.
    Resets { pod: u16, permille: u64, time: u64 },
    /// Of 1,000 writes of a pod, `permille` arrive although the pod sees a broken connection. The pod sends
    /// the message again on a new connection while the receiver still has the old one.
    Repeats { pod: u16, permille: u64, time: u64 },
    /// A process is paused: no message reaches or leaves it, and its disk does nothing. Afterwards everything
    /// arrives at once.
    Paused { pod: u16, time: u64 },
    /// A process is stopped, as by SIGSTOP: paused, and its timers stand still too. Timers that expired
    /// meanwhile fire late, all at once.
    Stopped { pod: u16, time: u64 },
    /// Messages take up to `latency`.
    SlowNetwork { latency: u64, time: u64 },
    /// Disk and network of one pod take up to `latency`.
    SlowPod { pod: u16, latency: u64, time: u64 },
    /// Each disk operation takes up to `latency`.
    SlowDisk { pod: u16, latency: u64, time: u64 },
    /// A disk does nothing.
    StuckDisk { pod: u16, time: u64 },
    /// An fdatasync fails, after `after` successful ones.
    FailedSync { pod: u16, after: u64 },
    /// A volume has room for only this many more bytes.
    FullDisk { pod: u16, bytes: u64, time: u64 },
    /// Other data fills the volume in steps, until little more is free than the next log segment needs.
    Filling { pod: u16, time: u64 },
    /// A bit is flipped while the machine is down.
    BitFlip { pod: u16, part: Part },
    /// A pod stops cleanly, and its engine comes back in another state.
    Engine { pod: u16, back: EngineBack },
    /// The machine goes down and comes back with another volume.
    Replace { pod: u16, volume: Volume },
    /// The wall clock of a pod jumps by this many seconds.
    ClockJump { pod: u16, seconds: i64 },
    /// The DNS server answers with errors.
    NoNames { time: u64 },
    /// The DNS server does not answer.
    SilentNames { time: u64 },
    /// The name of a pod is not published.
    Unpublished { pod: u16, time: u64 },
    /// The name of a pod resolves to the address of another.
    StaleName { pod: u16, at: u16, time: u64 },
}

impl Fault {
    /// Returns the name under which the fault is counted.
    pub fn name(&self) -> &'static str {
        match self {
            Self::PowerLoss { pods, .. } if pods.len() > 1 => "power loss of several",
            Self::PowerLoss { .. } => "power loss",
            Self::PowerLossInWrite { .. } => "power loss in a write",
            Self::Kill { pods } if pods.len() > 1 => "kill of several",
            Self::Kill { .. } => "kill",
            Self::DeletePod { .. } => "pod deleted",
            Self::Scale { .. } => "scaled and back",
            Self::NoOwner { .. } => "API server away",
            Self::Partition { .. } => "partition",
            Self::Flapping { .. } => "flapping partition",
            Self::Cut { .. } => "partial partition",
            Self::OneWay { .. } => "one-way partition",
            Self::Stall { .. } => "stalled link",
            Self::Lossy { .. } => "lost messages",
            Self::Resets { .. } => "broken connections",
            Self::Repeats { .. } => "repeated messages",
            Self::Paused { .. } => "paused process",
            Self::Stopped { .. } => "stopped process",
            Self::SlowNetwork { .. } => "slow network",
            Self::SlowPod { .. } => "slow pod",
            Self::SlowDisk { .. } => "slow disk",
            Self::StuckDisk { .. } => "stuck disk",
            Self::FailedSync { .. } => "failed fdatasync",
            Self::FullDisk { .. } => "full disk",
            Self::Filling { .. } => "filling volume",
            Self::BitFlip { part: Part::Log, .. } => "bit flip in the log",
            Self::BitFlip { part: Part::Snapshot, .. } => "bit flip in a snapshot",
            Self::Engine { back: EngineBack::Empty, .. } => "engine back empty",
            Self::Engine { back: EngineBack::Earlier, .. } => "engine back at an earlier batch",
            Self::Engine { back: EngineBack::Damaged, .. } => "engine back damaged",
            Self::Replace { volume: Volume::Nothing, .. } => "empty volume",
            Self::Replace { volume: Volume::OtherCluster, .. } => "another cluster's volume",
            Self::Replace { volume: Volume::Of(_), .. } => "exchanged volumes",
            Self::ClockJump { .. } => "clock jump",
            Self::NoNames { .. } => "name server fails",
            Self::SilentNames { .. } => "name server silent",
            Self::Unpublished { .. } => "name absent",
            Self::StaleName { .. } => "stale name",
        }
    }

    /// Returns the pods whose disks may lack acknowledged data afterwards.
    pub fn tampers_with(&self) -> Vec<u16> {
        match self {
            Self::Replace { pod, volume: Volume::Of(other) } => vec![*pod, *other],
            Self::BitFlip { pod, .. } | Self::Replace { pod, .. } => vec![*pod],
            _ => Vec::new(),
        }
    }
}
