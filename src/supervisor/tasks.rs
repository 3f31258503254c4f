//! The list of a member's tasks and threads.

use std::time::Duration;

use crate::limits::{AUDIT_PATIENCE, DUTY_PATIENCE, DUTY_PATIENCE_LONG, UPLOAD_LAG_MAX};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Consensus or leases need it, so its panic fails the member.
    Vital,
    /// Its panic is a critical problem. The member stays, because the same input may reach all members.
    Other,
    /// The same for a periodic task. It is overdue when it has been late for this long.
    Duty(Duration),
}

/// Generates [`Task`] from rows with the name and the kind.
macro_rules! tasks {
    ($($task:ident $name:literal $kind:expr;)*) => {
        /// A task or thread of a member.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Task { $($task,)* }

        impl Task {
            pub(crate) const ALL: &[Self] = &[$(Self::$task,)*];

            fn row(self) -> (&'static str, Kind) {
                use Kind::{Duty, Other, Vital};
                match self {
                    $(Self::$task => ($name, $kind),)*
                }
            }
        }
    };
}

tasks! {
    // Threads, by the names that they give to `Tasks::drive`.
    Log "log" Vital;
    Engine "engine" Vital;
    LogRemover "log-remover" Other;
    Audit "audit" Other;

    // Tasks of `node` and `membership`.
    Starter "starter" Vital;
    Runner "runner" Vital;
    Readiness "readiness" Vital;
    PeerPort "peer-port" Vital;
    ClientPort "client-port" Vital;
    AdminPort "admin-port" Other;
    Seed "seed" Other;
    Events "events" Other;
    Publisher "own-addresses" Other;
    PodAddresses "pod-addresses" Other;
    FolderComparison "folder-comparison" Other;
    RootUser "root-user" Other;
    Traces "traces" Other;
    Size "desired-size" Duty(DUTY_PATIENCE);
    Membership "membership" Duty(DUTY_PATIENCE_LONG);
    Survey "member-survey" Duty(DUTY_PATIENCE);
    Certificates "certificate-reload" Duty(DUTY_PATIENCE);
    MemoryLimit "memory-limit" Duty(DUTY_PATIENCE);
    LevelFile "level-file" Duty(DUTY_PATIENCE);

    // Tasks of `raft`.
    Proposer "proposer" Vital;
    Forwarder "forwarder" Vital;
    ReadIndex "read-index" Vital;
    Commits "commits" Vital;
    Votes "votes" Vital;
    Heartbeats "heartbeats" Vital;
    Elections "elections" Vital;
    Failover "failover" Vital;
    Fitness "fitness" Vital;
    LeaseExpiry "lease-expiry" Vital;
    LeaseRenewals "lease-renewals" Vital;
    Snapshots "snapshots" Duty(DUTY_PATIENCE_LONG);
    Compaction "compaction" Duty(DUTY_PATIENCE_LONG);
    Reserve "reserve" Duty(DUTY_PATIENCE_LONG);
    IndexCopy "index-copy" Duty(DUTY_PATIENCE_LONG);
    Cache "cache-trim" Duty(DUTY_PATIENCE);
    FormerPeers "former-peers" Duty(DUTY_PATIENCE);
    Marks "marks" Duty(DUTY_PATIENCE);
    Level "level" Duty(DUTY_PATIENCE_LONG);
    IdleRestores "idle-restores" Duty(DUTY_PATIENCE);

    // Tasks of `duties`.
    Space "free-space" Duty(DUTY_PATIENCE);
    Scrub "scrub" Duty(DUTY_PATIENCE_LONG);
    Timers "timers" Duty(DUTY_PATIENCE_LONG);
    AutoCompaction "auto-compaction" Duty(DUTY_PATIENCE);
    Quota "quota" Duty(DUTY_PATIENCE_LONG);
    QueueCapacity "queue-capacity" Other;
    Defragmentation "defragmentation" Duty(DUTY_PATIENCE_LONG);
    IndexMemory "index-memory" Duty(DUTY_PATIENCE_LONG);
    Digests "digest-check" Duty(DUTY_PATIENCE_LONG);
    Hashes "corruption-check" Duty(DUTY_PATIENCE_LONG);
    Clocks "clock-check" Duty(DUTY_PATIENCE);

    // Backups.
    Backups "backups" Duty(DUTY_PATIENCE);
    Tenure "backup-folder" Duty(AUDIT_PATIENCE);
    FolderWatch "backup-changes" Duty(UPLOAD_LAG_MAX);
    OldReports "old-backup-reports" Other;

    // Any task that does one job and ends, such as recording an event.
    Job "job" Other;
}

impl Task {
    pub(crate) fn name(self) -> &'static str {
        self.row().0
    }

    /// Returns whether its panic fails the member.
    pub(crate) fn is_vital(self) -> bool {
        self.row().1 == Kind::Vital
    }

    /// Returns the time for which a duty may be late; `None` for a task without a row in the status.
    pub(crate) fn patience(self) -> Option<Duration> {
        match self.row().1 {
            Kind::Duty(patience) => Some(patience),
            Kind::Vital | Kind::Other => None,
        }
    }
}
