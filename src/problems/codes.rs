//! The kinds of problems. Their names are stable, and `docs/errors.md` has a row for each.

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

/// Generates [`Code`] from rows with the name, the severity, the scope and the usual next step.
macro_rules! codes {
    ($($code:ident $name:literal $severity:ident $scope:ident $step:expr;)*) => {
        /// A kind of problem.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code { $($code,)* }

        impl Code {
            pub const ALL: &[Self] = &[$(Self::$code,)*];

            fn row(self) -> (&'static str, Severity, Scope, &'static str) {
                match self {
                    $(Self::$code => ($name, Severity::$severity, Scope::$scope, $step),)*
                }
            }
        }
    };
}

codes! {
    NoLeader "no_leader" Critical Member
        "if this lasts, start the missing members, and check their connections on the peer port";
    TaskFailed "task_failed" Critical Member "restart the member, and report the panic in its log as a bug";
    NeedsOperator "needs_operator" Critical Member "see docs/disasters.md";
    StorageFailed "storage_failed" Critical Member "read the member's log, and check its volume";
    StateDamaged "state_damaged" Critical Member
        "if another member is sound, wait for the repair; otherwise see docs/operating.md, \"Repair\"";
    DataNotOnVolume "data_not_on_volume" Critical Member
        "save a backup, then put --data-dir below the claim's mount (docs/reference/kubernetes.md, \"Data outside the claim\")";
    VolumeShort "volume_short" Critical Member
        "enlarge its volume, or free space or inodes on it (docs/operating.md, \"A full volume\")";
    NoSpace "no_space" Critical Cluster
        "find large prefixes with `setstone du`, and delete keys with `setstone del --prefix PREFIX`, or raise `--quota-backend-bytes`. \
         Then run `setstone compact REVISION` with the current revision, `setstone defrag --cluster` and `setstone alarm disarm` \
         (docs/errors.md, \"A full store\")";
    Corrupt "corrupt" Critical Cluster
        "see docs/disasters.md, \"A member that differs\". If the promotion of a standby has blocked this cluster, keep the alarm";
    BackupUnusable "backup_unusable" Critical Cluster
        "save a backup with `setstone snapshot save`, and check the folder";
    BackupKeyUnusable "backup_key_unusable" Critical Member
        "correct the file of --backup-key-file; the member reads it again by itself";
    AuthenticationOff "authentication_off" Critical Member
        "run `setstone auth enable`, or remove --root-password-file if the store is meant to run without authentication";
    StandbyHalted "standby_halted" Critical Cluster
        "`setstone standby reload --from SOURCE` discards the data and follows again; if it has the best data, and clients use no other cluster, `setstone standby promote --force` makes it the primary";
    TwoPrimaries "two_primaries" Critical Cluster
        "run `setstone standby demote --from PRIMARY` at the cluster that clients must not use";
    NoPrimary "no_primary" Critical Cluster "run `setstone standby promote --from SOURCE` at this cluster again";
    DifferentClusters "different_clusters" Critical Caller "check --endpoints";
    MemberError "member_error" Critical Caller "read the member's log";
    NoAnswer "no_answer" Warning Caller "check that the member runs, and that you can reach it";
    Incomplete "incomplete" Warning Member
        "ask as a user with the role root";
    DutyOverdue "duty_overdue" Warning Member "read the member's log; if that shows no cause, restart the member";
    NotServing "not_serving" Warning Member "if this lasts, read the member's log";
    CutOff "cut_off" Warning Member
        "use the other members, and check the network between the peer ports of this member and the leader";
    MemberDown "member_down" Warning Cluster "run `setstone status` at that member, or start it";
    MembersMissing "members_missing" Warning Cluster
        "start them (`kubectl describe pods` says why they wait), or lower the desired size";
    LinkBroken "link_broken" Warning Survey
        "check the firewall, DNS, certificates and MTU between the two, before any member restarts";
    VoterLags "voter_lags" Warning Survey "check its disk, and the MTU and bandwidth between it and the leader";
    DiskSick "disk_sick" Warning Member "check the volume and its node";
    MemoryShort "memory_short" Warning Member
        "give it more memory, or compact the history at the primary (docs/operating.md, \"Memory for keys and history\")";
    QuorumInOneLocation "quorum_in_one_location" Warning Cluster
        "bring the failed members back; until then, moving a pod does not help";
    StatefulSetUnreadable "stateful_set_unreadable" Warning Member
        "before you scale down, restore its access to the API server";
    BackupsFail "backups_fail" Warning Cluster "check the folder of --backup-to, and the member's access to it";
    UploadsFail "uploads_fail" Warning Cluster "check the folder of --backup-to, and the leader's access to it";
    BackupKeysDiffer "backup_keys_differ" Warning Member
        "finish the rollout, or give all members the same key file (docs/encryption.md)";
    RetentionIgnored "retention_ignored" Warning Cluster "correct --backup-keep-for before the folder fills up";
    Demoted "demoted" Warning Cluster
        "run `setstone standby follow --from PRIMARY` at this cluster. If the promotion was interrupted, repeat it";
    Drill "drill" Warning Cluster
        "to end the drill, run `setstone standby demote --from PRIMARY` and `setstone standby reload --from PRIMARY` at this cluster";
    CannotFollow "cannot_follow" Warning Cluster "correct this, or stop this cluster's copier (`setstone standby follow`)";
    StandbyLags "standby_lags" Warning Cluster "check that the copier (`setstone standby follow` or `setstone migrate`) runs, and read its log";
    StandbyFull "standby_full" Warning Member
        "raise its --quota-backend-bytes, or compact the primary and run `setstone defrag` here";
    PeerPortOpen "peer_port_open" Warning Member
        "set up TLS between the members (docs/securing.md), or close that port to all others and set `SETSTONE_PEER_NETWORK_PROTECTED=true`";
    CertificateExpires "certificate_expires" Warning Member "replace it";
    CertificateUnusable "certificate_unusable" Warning Member
        "correct the files before the member restarts, because it cannot start with them";
    AuditLinesLost "audit_lines_lost" Warning Member "check the file of --audit-log, or its reader";
    PeerUnreached "peer_unreached" Info Member "if that peer runs, check DNS, the peer port and the certificates";
    RequestUnfulfilled "request_unfulfilled" Info Member "repeat the command if it is still needed";
    FolderIsAhead "folder_is_ahead" Info Member "consider this before a recovery (docs/disasters.md)";
    OldBackupsStay "old_backups_stay" Info Member
        "unless the folder is append-only on purpose, allow the members to delete in it";
    LevelHeldBack "level_held_back" Info Cluster "finish the upgrade of all members, and wait for --level-delay";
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
