//! The kinds of problems. Their names are stable. `UPDATE_DOCS=1 cargo test --bin setstone` writes their table in
//! `docs/errors.md`.

use crate::status::{Problem, Severity};

/// Who finds a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The member that it is about.
    Member,
    /// Every member, as far as it is up to date.
    Cluster,
    /// Each member that gets the answers which show it. No member may get all of them.
    Survey,
    /// The command or the page that asks members.
    Caller,
}

/// Generates [`Code`] from rows with the name, the severity, the scope and the usual next step. The comment of a row is
/// its meaning in `docs/errors.md`, so its links start from there.
macro_rules! codes {
    ($($(#[doc = $meaning:literal])* $code:ident $name:literal $severity:ident $scope:ident $step:expr;)*) => {
        /// A kind of problem.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code { $($code,)* }

        impl Code {
            pub const ALL: &[Self] = &[$(Self::$code,)*];

            /// Returns the meaning, in Markdown.
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Self::$code => concat!($($meaning),*).trim_start(),)*
                }
            }

            fn row(self) -> (&'static str, Severity, Scope, &'static str) {
                match self {
                    $(Self::$code => ($name, Severity::$severity, Scope::$scope, $step),)*
                }
            }
        }
    };
}

codes! {
    /// the member knows no leader. If that lasts for a minute, see [a lost majority](disasters.md#a-lost-majority).
    /// While another member serves, one that has just started reports `not_serving` for a minute instead
    NoLeader "no_leader" Critical Member
        "if this lasts, start the missing members, and check their connections on the peer port";
    /// a background task of the member has panicked
    TaskFailed "task_failed" Critical Member "restart the member, and report the panic in its log as a bug";
    /// the member cannot start without manual action, or reaches no majority
    NeedsOperator "needs_operator" Critical Member "see docs/disasters.md";
    /// the member's storage has failed; see [repair](operating.md#repair)
    StorageFailed "storage_failed" Critical Member "read the member's log, and check its volume";
    /// the member's data is damaged, and not yet [repaired](operating.md#repair). After a compaction or restore has
    /// removed the damage, the problem lasts until the member has read its data once more
    StateDamaged "state_damaged" Critical Member
        "if another member is sound, wait for the repair; otherwise see docs/operating.md, \"Repair\"";
    /// the pod's data directory is [outside its volume](reference/kubernetes.md#data-outside-the-claim), so a restart
    /// empties it
    DataNotOnVolume "data_not_on_volume" Critical Member
        "save a backup, then put --data-dir below the claim's mount (docs/reference/kubernetes.md, \"Data outside the claim\")";
    /// the [volume is nearly full](operating.md#a-full-volume), or lacks inodes
    VolumeShort "volume_short" Critical Member
        "enlarge its volume, or free space or inodes on it (docs/operating.md, \"A full volume\")";
    /// the NOSPACE alarm is raised, for [a full store](#a-full-store) or [volume](operating.md#a-full-volume)
    NoSpace "no_space" Critical Cluster
        "find large prefixes with `setstone du`, and delete keys with `setstone del --prefix PREFIX`, or raise `--quota-backend-bytes`. \
         Then run `setstone compact REVISION` with the current revision, `setstone defrag --cluster` and `setstone alarm disarm` \
         (docs/errors.md, \"A full store\")";
    /// the CORRUPT alarm is raised, because [the members' data differs](disasters.md#a-member-that-differs)
    Corrupt "corrupt" Critical Cluster
        "see docs/disasters.md, \"A member that differs\". If the promotion of a standby has blocked this cluster, keep the alarm";
    /// a restore from the backup folder would not give the newest state, or the leader has been unable to read the
    /// folder for 2 minutes
    BackupUnusable "backup_unusable" Critical Cluster
        "save a backup with `setstone snapshot save`, and check the folder";
    /// the member uploads nothing, because it lacks a [usable backup key](encryption.md#if-a-key-is-wrong)
    BackupKeyUnusable "backup_key_unusable" Critical Member
        "correct the file of --backup-key-file; the member reads it again by itself";
    /// the member has [a root password](users.md#a-root-password), but authentication is off
    AuthenticationOff "authentication_off" Critical Member
        "run `setstone auth enable`, or remove --root-password-file if the store is meant to run without authentication";
    /// a standby has stopped, because [its source has lost data](standby.md#if-the-source-loses-data)
    StandbyHalted "standby_halted" Critical Cluster
        "`setstone standby reload --from SOURCE` discards the data and follows again; if it has the best data, and clients use no other cluster, `setstone standby promote --force` makes it the primary";
    /// after a promotion, [both clusters accept writes](standby.md#when-the-old-primary-returns)
    TwoPrimaries "two_primaries" Critical Cluster
        "run `setstone standby demote --from PRIMARY` at the cluster that clients must not use";
    /// a promotion was interrupted, and neither cluster accepts writes
    NoPrimary "no_primary" Critical Cluster "run `setstone standby promote --from SOURCE` at this cluster again";
    /// the endpoints belong to different clusters. If they are correct, see [members that started
    /// alone](disasters.md#members-that-started-alone)
    DifferentClusters "different_clusters" Critical Caller "check --endpoints";
    /// an endpoint reports an error. It is an etcd, or a member whose full status is not available
    MemberError "member_error" Critical Caller "read the member's log";
    /// an endpoint or a pod gave no status. Check your credentials too
    NoAnswer "no_answer" Warning Caller "check that the member runs, and that you can reach it";
    /// the list is incomplete, because the user lacks the role `root`, or the member has just started. Shown only with
    /// `--check` or `--json`
    Incomplete "incomplete" Warning Member
        "ask as a user with the role root";
    /// a periodic task keeps failing, or hangs
    DutyOverdue "duty_overdue" Warning Member "read the member's log; if that shows no cause, restart the member";
    /// the member is starting, catching up, stopping or quarantined
    NotServing "not_serving" Warning Member "if this lasts, read the member's log";
    /// the member is [cut off from a leader](applications.md#a-broken-link) that has a majority without it
    CutOff "cut_off" Warning Member
        "use the other members, and check the network between the peer ports of this member and the leader";
    /// another member does not answer, does not serve, or has a sick disk
    MemberDown "member_down" Warning Cluster "run `setstone status` at that member, or start it";
    /// some pods or added members have not joined, and none has been joining for a minute. Remove an added member that
    /// will not come
    MembersMissing "members_missing" Warning Cluster
        "start them (`kubectl describe pods` says why they wait), or lower the desired size";
    /// for a minute, one running member has been unable to reach another. The loss of a third member may stop all
    /// writes
    LinkBroken "link_broken" Warning Survey
        "check the firewall, DNS, certificates and MTU between the two, before any member restarts";
    /// a voter answers its leader, but has lacked a committed write for a minute, and does not catch up
    VoterLags "voter_lags" Warning Survey "check its disk, and the MTU and bandwidth between it and the leader";
    /// the member's [disk is slow or hangs](operating.md#a-sick-disk)
    DiskSick "disk_sick" Warning Member "check the volume and its node";
    /// keys, leases and history are about to [fill the member's memory](operating.md#memory-for-keys-and-history)
    MemoryShort "memory_short" Warning Member
        "give it more memory, or compact the history at the primary (docs/operating.md, \"Memory for keys and history\")";
    /// [one node or zone holds the quorum](zones.md#when-one-node-or-zone-holds-the-quorum)
    QuorumInOneLocation "quorum_in_one_location" Warning Cluster
        "bring the failed members back; until then, moving a pod does not help";
    /// the pod [cannot read its StatefulSet](reference/kubernetes.md#the-token-and-the-role), so it does not follow
    /// scaling
    StatefulSetUnreadable "stateful_set_unreadable" Warning Member
        "before you scale down, restore its access to the API server";
    /// a full backup has failed. Without `--backup-changes`, it also appears if the first one is not complete after 15
    /// seconds
    BackupsFail "backups_fail" Warning Cluster "check the folder of --backup-to, and the member's access to it";
    /// changes are not uploaded, or a restore would lose a write that is 20 seconds old. It ends when the lag is below
    /// 5 seconds
    UploadsFail "uploads_fail" Warning Cluster "check the folder of --backup-to, and the leader's access to it";
    /// another member uses none of this member's [backup keys](encryption.md#if-a-key-is-wrong), or a running member's
    /// key file has become unusable
    BackupKeysDiffer "backup_keys_differ" Warning Member
        "finish the rollout, or give all members the same key file (docs/encryption.md)";
    /// `--backup-keep-for` is [implausibly short](reference/backups.md#automatic-backups), so no backup is removed
    RetentionIgnored "retention_ignored" Warning Cluster "correct --backup-keep-for before the folder fills up";
    /// the cluster was demoted, and serves no keys. After `setstone standby demote`, [reload
    /// it](standby.md#when-the-old-primary-returns)
    Demoted "demoted" Warning Cluster
        "run `setstone standby follow --from PRIMARY` at this cluster. If the promotion was interrupted, repeat it";
    /// the standby is in [a drill](standby.md#run-a-drill), and copies nothing
    Drill "drill" Warning Cluster
        "to end the drill, run `setstone standby demote --from PRIMARY` and `setstone standby reload --from PRIMARY` at this cluster";
    /// a standby's copier copies nothing, or a primary's copier has not seen its standby for 30 seconds
    CannotFollow "cannot_follow" Warning Cluster "correct this, or stop this cluster's copier (`setstone standby follow`)";
    /// a cluster that follows another is more than 30 seconds behind, or its lag is unknown
    StandbyLags "standby_lags" Warning Cluster "check that the copier (`setstone standby follow` or `setstone migrate`) runs, and read its log";
    /// a member of a standby has been at or above its quota for 10 seconds, which prevents a promotion
    StandbyFull "standby_full" Warning Member
        "raise its --quota-backend-bytes, or compact the primary and run `setstone defrag` here";
    /// the cluster has users, but [its peer port is unprotected](users.md#the-peer-port)
    PeerPortOpen "peer_port_open" Warning Member
        "set up TLS between the members (docs/securing.md), or close that port to all others and set `SETSTONE_PEER_NETWORK_PROTECTED=true`";
    /// a certificate has expired, or [expires soon](tls.md#expiry)
    CertificateExpires "certificate_expires" Warning Member "replace it";
    /// for 30 seconds, a port's [TLS files](tls.md#rules) have been missing or unusable. The member uses the previous
    /// ones
    CertificateUnusable "certificate_unusable" Warning Member
        "correct the files before the member restarts, because it cannot start with them";
    /// the [audit log](sharing.md#who-changed-it) loses lines. The problem ends within a minute once the log can be
    /// written
    AuditLinesLost "audit_lines_lost" Warning Member "check the file of --audit-log, or its reader";
    /// the member cannot connect to a peer
    PeerUnreached "peer_unreached" Info Member "if that peer runs, check DNS, the peer port and the certificates";
    /// the member did not carry out `setstone bootstrap` or `setstone recover`
    RequestUnfulfilled "request_unfulfilled" Info Member "repeat the command if it is still needed";
    /// the member's `--root-password-file` does not have [the password of `root`](users.md#reset-the-root-password), as
    /// after a change of its Secret
    RootPasswordDiffers "root_password_differs" Info Member
        "to give root the password in that file, run `setstone user reset-root --password-file FILE` at a member \
         (docs/disasters.md, \"A lost root password\")";
    /// there is no leader, and the backup folder has writes that the member lacks. That matters for a
    /// [recovery](disasters.md#a-lost-majority)
    FolderIsAhead "folder_is_ahead" Info Member "consider this before a recovery (docs/disasters.md)";
    /// the member could not remove old backups. The next backup tries again
    OldBackupsStay "old_backups_stay" Info Member
        "unless the folder is append-only on purpose, allow the members to delete in it";
    /// the [level](upgrading.md#the-level-of-the-cluster) has not yet risen after an upgrade
    LevelHeldBack "level_held_back" Info Cluster "finish the upgrade of all members, and wait for --level-delay";
    /// while one pod is down, Kubernetes recreates no higher one, unless you [switch to
    /// `Parallel`](../k8s/README.md#switch-to-parallel)
    OrderedReady "ordered_ready" Info Cluster
        "delete the StatefulSet with `--cascade=orphan`, and create it with `podManagementPolicy: Parallel` (k8s/README.md, \"Switch to Parallel\")";
}

impl Code {
    pub fn name(self) -> &'static str {
        self.row().0
    }

    pub fn severity(self) -> Severity {
        self.row().1
    }

    pub fn scope(self) -> Scope {
        self.row().2
    }

    /// Returns whether a problem is of this kind.
    pub fn is(self, problem: &Problem) -> bool {
        problem.code == self.name()
    }

    /// Returns a problem of this kind. `member` is empty for one of the whole cluster.
    pub fn at(self, member: &str, text: impl Into<String>) -> Problem {
        let (code, severity, _, step) = self.row();
        let member = (!member.is_empty()).then(|| member.into());
        Problem { code: code.into(), severity, member, text: text.into(), next_step: step.into() }
    }
}
