//! The lists of a member's tasks and threads, and of its short duties.

use std::time::Duration;

use self::Kind::{Duty, Other, Vital};
use crate::limits::{DUTY_PATIENCE_LONG, UPLOAD_LAG_MAX};

/// Time for which the row of the inspection may be late. Two inspections fit into it.
const AUDIT_PATIENCE: Duration = Duration::from_secs(30);
/// Time for which a duty with short rounds may be late. It covers several elections, and several attempts that time out.
const DUTY_PATIENCE: Duration = Duration::from_mins(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Consensus or leases need it, so its panic fails the member.
    Vital,
    /// Its panic is a critical problem. The member stays, because the same input may reach all members.
    Other,
    /// The same for a periodic task. It is overdue when it has been late for this long.
    Duty(Duration),
}

/// Generates an enum from rows with the name and the kind.
macro_rules! list {
    ($(#[$doc:meta])* enum $list:ident; $($variant:ident $name:literal $kind:expr;)*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum $list { $($variant,)* }

        impl $list {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)*];

            fn row(self) -> (&'static str, Kind) {
                match self {
                    $(Self::$variant => ($name, $kind),)*
                }
            }
        }

        impl From<$list> for Supervised {
            fn from(listed: $list) -> Self {
                Self::$list(listed)
            }
        }
    };
}

list! {
    /// A task or thread of a member.
    enum Task;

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
    Space "free-space" Duty(DUTY_PATIENCE_LONG);
    IndexCopy "index-copy" Duty(DUTY_PATIENCE_LONG);

    // Tasks of `duties`.
    Scrub "scrub" Duty(DUTY_PATIENCE_LONG);
    Timers "timers" Duty(DUTY_PATIENCE_LONG);
    AutoCompaction "auto-compaction" Duty(DUTY_PATIENCE);
    Quota "quota" Duty(DUTY_PATIENCE_LONG);
    Defragmentation "defragmentation" Duty(DUTY_PATIENCE_LONG);
    IndexMemory "index-memory" Duty(DUTY_PATIENCE_LONG);
    Digests "digest-check" Duty(DUTY_PATIENCE_LONG);
    Hashes "corruption-check" Duty(DUTY_PATIENCE_LONG);

    // Backups.
    Backups "backups" Duty(DUTY_PATIENCE);
    FolderLeader "backup-folder" Duty(AUDIT_PATIENCE);
    FolderWatch "backup-changes" Duty(UPLOAD_LAG_MAX);

    // Runs the short duties.
    Ticker "ticker" Other;

    // Any task that does one job and ends, such as recording an event.
    Job "job" Other;
}

list! {
    /// A duty whose rounds are short, and never block their thread. A [`Ticker`](super::Ticker) runs it.
    enum ShortDuty;

    Certificates "certificate-reload" Duty(DUTY_PATIENCE);
    MemoryLimit "memory-limit" Duty(DUTY_PATIENCE);
    Cache "cache-trim" Duty(DUTY_PATIENCE);
    FormerPeers "former-peers" Duty(DUTY_PATIENCE);
    Marks "marks" Duty(DUTY_PATIENCE);
    Level "level" Duty(DUTY_PATIENCE_LONG);
    IdleRestores "idle-restores" Duty(DUTY_PATIENCE);
    Clocks "clock-check" Duty(DUTY_PATIENCE);
    RootReset "root-reset" Other;
    RootPassword "root-password" Other;
    OldReports "old-backup-reports" Other;
}

/// What the status names if it panics or is late.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Supervised {
    Task(Task),
    ShortDuty(ShortDuty),
}

impl Supervised {
    fn row(self) -> (&'static str, Kind) {
        match self {
            Self::Task(task) => task.row(),
            Self::ShortDuty(duty) => duty.row(),
        }
    }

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
