//! The status of a member: one value, which both ports serve as JSON, and which the command, the pages and the gauges show.
//!
//! Fields only grow. A member of an older version lacks some, which then have their defaults. The test harness includes
//! this file, so it uses nothing else of the crate.

use serde::{Deserialize, Serialize};

/// Declares parts of the status.
macro_rules! parts {
    ($($part:item)*) => {$(
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        $part
    )*};
}

parts! {
    /// What a member reports about itself.
    #[allow(clippy::struct_excessive_bools)] // Each is a field of the JSON.
    pub struct MemberStatus {
        pub name: String,
        pub version: String,
        pub ready: bool,
        pub serving: bool,
        /// Whether it has not caught up since its start, and has lacked a leader for less than a minute.
        pub starting: bool,
        pub clauses: Vec<Condition>,
        pub start: StartDecision,
        /// An operator's request that was not carried out.
        pub request: Option<String>,
        /// Errors of the connections to peers that do not answer.
        pub unreached: Vec<String>,
        pub last_stop: Option<StopDecision>,
        /// What the leader sees of the desired size, and its next step.
        pub scale: Vec<String>,
        /// What the policy of the pod's `StatefulSet` means for a lost node, and how to change it.
        pub pod_management: Option<String>,
        /// `None` if the pod can read its `StatefulSet`, or if the member does not take its size from one.
        pub unreadable_stateful_set: Option<UnreadableSet>,
        /// The data directory, if it is on the mount of `/` although the pod has a volume claim.
        pub data_outside_claim: Option<String>,
        pub disk: DiskStatus,
        /// `None` before consensus runs.
        pub memory: Option<MemoryStatus>,
        /// `None` before consensus runs, and for a store without a quota.
        pub quota: Option<Quota>,
        pub consensus: ConsensusStatus,
        /// `None` before consensus runs.
        pub times: Option<Timing>,
        pub alarms: Vec<String>,
        pub members: Vec<ListedMember>,
        /// `None` if every desired pod and every added member has joined.
        pub missing_members: Option<MissingMembers>,
        pub location: Location,
        /// Zones that should lead, by this member's settings.
        pub preferred_leader_zones: Vec<String>,
        /// `None` before this member has asked the others.
        pub survival: Option<Survival>,
        /// The peers that this member has asked in its last survey. Empty before version 0.7.0.
        pub links: Vec<Link>,
        /// What follows from the `links` of all members that have answered it.
        pub broken_links: Vec<BrokenLink>,
        /// The other voters that answer this member. Empty unless it leads.
        pub followers: Vec<Follower>,
        /// Names of the voters that have lacked a committed entry for a minute, and do not catch up.
        pub lagging_voters: Vec<String>,
        pub backup_failures: Vec<String>,
        /// Why the level of the cluster does not rise.
        pub level_held_back: Option<String>,
        /// Cluster id of the store that this cluster follows in a move.
        pub follows: Option<String>,
        /// Whether the cluster is a standby to which no copier has given a source. `follows` is a placeholder then.
        pub awaits_source: bool,
        /// `primary`, `standby`, `halted`, `demoted` or `drill`; `None` before consensus runs.
        pub role: Option<String>,
        /// Where the primary is, if the cluster is demoted.
        pub primary: Option<String>,
        /// Whether the source was demoted in favour of this cluster when the copier last read it.
        pub source_demoted: bool,
        /// Why a copier of this cluster copies nothing.
        pub obstacle: Option<FollowerObstacle>,
        /// `None` unless the cluster follows another one.
        pub lag: Option<Lag>,
        /// `None` unless the cluster follows, and this member has no room below its quota.
        pub standby_full: Option<QuotaUse>,
        /// Level of the cluster, as far as this member knows.
        pub level: u32,
        /// Highest level that this member reads.
        pub newest_level: u32,
        /// `alarms`, with their kinds.
        pub raised_alarms: Vec<RaisedAlarm>,
        /// With `folder_note`, these are the `backup_failures`.
        pub failing_uploads: FailingUploads,
        /// The full backups, by the `own_backups` of all members that answer. `None` without automatic backups.
        pub backups: Option<BackupTimes>,
        /// The same by this member's last look into the folder, which it takes only when it has the turn.
        pub own_backups: Option<BackupTimes>,
        /// Why this member could not remove old backups, if it has made the newest one.
        pub backup_removal_error: Option<String>,
        /// The public keys to which this member encrypts its uploads, each cut to 62 characters. Empty until it has
        /// read its key file; `None` if it has no such file.
        pub backup_keys: Option<Vec<String>>,
        /// Why this member cannot use its key file.
        pub backup_key_error: Option<String>,
        /// Whether its key file no longer has any of the `backup_keys`.
        pub backup_key_file_replaced: bool,
        /// Names of the serving members that use none of those `backup_keys` which the key file still has.
        pub backup_keys_lacked_by: Vec<String>,
        /// What the folder of backups has that this member lacks, while there is no leader.
        pub folder_note: Option<String>,
        /// What protects the data from strangers.
        pub protection: Protection,
        /// Why the audit log loses lines, or has just lost some.
        pub audit_loss: Option<String>,
        pub unusable_certificates: Vec<UnusableCertificate>,
        pub certificates: Vec<Certificate>,
        /// The periodic tasks that run. Peers get only the problems that follow from them.
        pub duties: Vec<DutyStatus>,
        pub failed_tasks: Vec<FailedTask>,
        /// Whether this is only the part that every user may see.
        pub partial: bool,
        /// Derived from the other fields; the most severe one comes first.
        pub problems: Vec<Problem>,
    }

    /// Something that a person should know. `docs/errors.md` lists the codes.
    pub struct Problem {
        pub code: String,
        pub severity: Severity,
        /// Name of the member that it is about; `None` for the whole cluster.
        pub member: Option<String>,
        pub text: String,
        pub next_step: String,
    }

    /// What protects the data from strangers.
    #[derive(Copy, Eq)]
    pub struct Protection {
        /// Whether this member has `--root-password-file`.
        pub has_root_password: bool,
        /// Whether nothing is known to keep strangers from its peer port.
        pub peer_port_open: bool,
        /// `None` until the member has caught up.
        pub users: Option<Users>,
    }

    #[derive(Copy, Eq)]
    pub struct Users {
        /// Whether authentication is enabled.
        pub enabled: bool,
        /// Whether the user `root` exists.
        pub has_root: bool,
        /// Whether its password is known to differ from this member's `--root-password-file`.
        pub root_password_differs: bool,
    }

    /// The row of a periodic task.
    pub struct DutyStatus {
        pub name: String,
        /// `None` if it has done no work since the member started.
        pub seconds_since_success: Option<u64>,
        /// Time until its next round; 0 if that is due or runs.
        pub due_in_seconds: u64,
        /// Time for which it has been due without progress.
        pub late_seconds: u64,
        /// It is overdue if it is later than this.
        pub patience_seconds: u64,
        /// `None` unless its last round has failed.
        pub last_error: Option<String>,
    }

    /// A task that has panicked.
    pub struct FailedTask {
        pub name: String,
        /// The message of the panic.
        pub panic: String,
    }

    /// How far a store is behind the one that it follows.
    #[derive(Copy, Eq)]
    pub struct Lag {
        /// Age of the newest state of the source that the store has; `None` if that is unknown.
        pub seconds: Option<i64>,
        /// Number of revisions that it lacks; `None` if the source has not answered lately.
        pub revisions: Option<i64>,
        /// Whether it refuses its source.
        pub halted: bool,
    }

    #[derive(Copy, Eq)]
    pub struct QuotaUse {
        /// Size of the store, as the quota counts it.
        pub used_bytes: u64,
        pub quota_bytes: u64,
        /// Time for which the member has had no room.
        pub seconds: u64,
    }

    #[derive(Copy, Eq)]
    pub struct Quota {
        /// Size of the store, as the quota counts it.
        pub used_bytes: u64,
        pub quota_bytes: u64,
        /// Whether the member has `--compact-near-quota`, with which the alarm ends once there is room.
        pub compacts: bool,
    }

    pub struct FollowerObstacle {
        /// Whether both clusters accept writes after a promotion.
        pub two_primaries: bool,
        pub text: String,
    }

    pub struct RaisedAlarm {
        /// etcd's name: `NOSPACE` or `CORRUPT`.
        pub kind: String,
        /// Node id of its member.
        pub member: String,
        /// Whether that member has reported a full volume.
        pub full_volume: bool,
        /// Whether a CORRUPT alarm stops only that member.
        pub quarantine: bool,
        pub text: String,
    }

    /// The last automatic full backup, and the next one. Times are seconds since 1970.
    #[derive(Copy, Eq)]
    pub struct BackupTimes {
        /// `None` if none is known.
        pub last: Option<LastBackup>,
        /// It is in the past while the attempt runs, and `None` while no member can make a backup.
        pub next_try: Option<u64>,
    }

    /// The greater one is the newer one.
    #[derive(Copy, Eq, PartialOrd, Ord)]
    pub struct LastBackup {
        pub revision: i64,
        pub time: u64,
    }

    /// What fails about automatic backups.
    pub struct FailingUploads {
        pub backups: Option<UploadFailure>,
        pub changes: Option<UploadFailure>,
        pub restore: Option<UploadFailure>,
        pub retention: Option<UploadFailure>,
    }

    pub struct UploadFailure {
        /// Name of the member that has reported it.
        pub member: String,
        pub text: String,
    }

    /// A certificate in use. Its dates are seconds since 1970.
    pub struct Certificate {
        pub port: String,
        #[serde(rename = "use")]
        pub usage: String,
        pub start: u64,
        pub expiry: u64,
        /// `None` once it has expired.
        pub seconds_left: Option<u64>,
        /// Whether it should have been renewed.
        pub overdue: bool,
    }

    /// TLS files that have changed and cannot be used. The port keeps the previous ones.
    pub struct UnusableCertificate {
        pub port: String,
        pub error: String,
        /// Time for which they have been unusable.
        pub seconds: u64,
    }

    /// The way to a peer.
    #[derive(Copy, Eq)]
    pub struct Link {
        pub ordinal: u16,
        /// Whether the peer has answered.
        pub reached: bool,
    }

    /// A member that gets no answer from a peer that runs.
    pub struct BrokenLink {
        /// Name of the member that asks.
        pub from: String,
        /// Name of the peer.
        pub to: String,
        /// Time for which the link has been broken.
        pub seconds: u64,
    }

    /// What a leader knows of another voter.
    pub struct Follower {
        /// Its node id.
        pub id: String,
        /// Index of the last entry that it is known to have.
        pub matched_index: u64,
        /// Whether the transfer of a snapshot to it advances.
        pub receives_snapshot: bool,
    }

    /// Desired pods, or members that were added by hand, that have not joined.
    pub struct MissingMembers {
        pub count: usize,
        pub first_ordinal: u16,
        /// Whether they were added by hand.
        pub added_by_hand: bool,
        /// Time for which no pod has been joining.
        pub seconds: u64,
    }

    /// A clause of readiness.
    pub struct Condition {
        pub name: String,
        pub holds: bool,
        pub detail: String,
    }

    pub struct StartDecision {
        pub decided: String,
        /// The command that would help.
        pub hint: Option<String>,
    }

    /// Why a pod cannot read its `StatefulSet`, and so cannot follow `kubectl scale`.
    #[derive(Eq)]
    pub struct UnreadableSet {
        pub cause: UnreadableCause,
        /// The error, for people.
        pub detail: String,
    }

    pub struct StopDecision {
        /// Number of the boot that has stopped.
        pub start: u64,
        pub decided: String,
    }

    pub struct DiskStatus {
        /// What the disk is, such as `a member`.
        pub is: String,
        /// Whether it no longer counts as the member that `node` names.
        pub lost: bool,
        pub cluster: String,
        /// Ids of the clusters that recoveries have replaced by this one.
        pub replaced_clusters: Vec<String>,
        pub node: String,
        pub boot: u64,
        pub state_bytes: u64,
        pub log_bytes: u64,
        pub snapshot_bytes: u64,
        /// 0 if the volume is not checked.
        pub free_bytes: i64,
        /// What the volume is short of.
        pub shortage: Option<String>,
        pub sick: Option<String>,
        /// Whether the state is known to be damaged, and not repaired.
        pub damaged: bool,
    }

    #[derive(Copy, Eq)]
    pub struct MemoryStatus {
        /// Estimate for the indexes of keys and pages, with the history.
        pub index_bytes: u64,
        /// What the member's memory leaves to them.
        pub index_room_bytes: u64,
    }

    pub struct ConsensusStatus {
        pub leader: Option<String>,
        pub term: u64,
        pub purged_index: Option<u64>,
        pub last_index: u64,
        pub committed_index: u64,
        pub applied_index: u64,
        pub revision: i64,
        pub compacted_revision: i64,
        pub failure: Option<String>,
    }

    /// Measurements, and the timeouts in effect.
    pub struct Timing {
        pub flush_millis: f64,
        pub election_step_millis: f64,
        pub peers: Vec<PeerTiming>,
    }

    pub struct PeerTiming {
        pub id: String,
        /// `None` before the first measurement.
        pub round_trip_millis: Option<f64>,
        pub timeout_millis: f64,
    }

    /// Where a member runs.
    #[derive(Eq)]
    pub struct Location {
        /// Its node in Kubernetes; `None` if that is unknown.
        pub node: Option<String>,
        /// Its zone; `None` if that is unknown.
        pub zone: Option<String>,
    }

    /// How many more members, nodes and zones may fail at once before the quorum is lost.
    pub struct Survival {
        pub members: usize,
        /// `None` if a voter's node is unknown.
        pub nodes: Option<usize>,
        /// `None` if a voter's zone is unknown.
        pub zones: Option<usize>,
        pub locations: Vec<LocatedMember>,
        pub risks: Vec<QuorumRisk>,
    }

    pub struct LocatedMember {
        pub ordinal: u16,
        pub name: String,
        pub location: Location,
        pub votes: bool,
        /// Whether it answers, serves, and has no sick disk.
        pub well: bool,
    }

    /// A node or zone whose loss would be that of the quorum.
    pub struct QuorumRisk {
        /// `node` or `zone`.
        pub kind: String,
        pub name: String,
        /// Name of the member to move elsewhere; empty if no move helps before failed members return.
        pub member: String,
    }

    pub struct ListedMember {
        /// Its node id.
        pub id: String,
        /// Its id in etcd's API, in hexadecimal.
        pub member_id: String,
        pub name: String,
        #[serde(rename = "peerURLs")]
        pub peer_urls: Vec<String>,
        #[serde(rename = "clientURLs")]
        pub client_urls: Vec<String>,
        pub learner: bool,
        pub leader: bool,
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum UnreadableCause {
    NoToken,
    Forbidden,
    NotFound,
    /// The API server gives no usable answer. It also stands for the causes of later versions.
    #[default]
    #[serde(other)]
    Unreachable,
}

impl MemberStatus {
    /// Reads a status from its JSON; `None` if that is something else.
    pub fn of(json: &serde_json::Value) -> Option<Self> {
        Self::deserialize(json).ok().filter(|_| json.is_object())
    }

    /// Returns the part that the metrics, the probes and etcd's calls show to every user.
    #[must_use]
    pub fn for_any_user(self) -> Self {
        Self {
            name: self.name,
            version: self.version,
            ready: self.ready,
            serving: self.serving,
            starting: self.starting,
            clauses: self.clauses,
            disk: self.disk,
            consensus: self.consensus,
            alarms: self.alarms,
            members: self.members,
            follows: self.follows,
            awaits_source: self.awaits_source,
            quota: self.quota,
            role: self.role,
            primary: self.primary,
            lag: self.lag,
            level: self.level,
            newest_level: self.newest_level,
            raised_alarms: self.raised_alarms,
            certificates: self.certificates,
            partial: true,
            ..Self::default()
        }
    }

    /// Returns the member with this node id.
    pub fn member(&self, id: &str) -> Option<&ListedMember> {
        self.members.iter().find(|member| member.id == id)
    }
}

impl BackupTimes {
    /// Adds what other members know. The next try of a member that has missed the last backup does not count: that
    /// member will only find it.
    #[must_use]
    pub fn joined(self, others: &[Self]) -> Self {
        let all = || others.iter().chain([&self]);
        let last = all().filter_map(|times| times.last).max();
        let next_try = all().filter(|times| times.last == last).filter_map(|times| times.next_try).min();
        Self { last, next_try }
    }
}

/// How urgent a problem is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Severity {
    /// It needs no person.
    Info,
    Warning,
    /// It also stands for the severities of later versions.
    #[default]
    #[serde(other)]
    Critical,
}

impl Severity {
    /// Returns its name, as in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}
