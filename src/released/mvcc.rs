//! The released module `setstone::mvcc`.

use self::command::{Command, LogPosition, Outcome, Refusal, Reply, Request, Txn, TxnResult};
use super::commands::{ClusterCommand, released_outcome, released_replies};
pub use crate::core::mvcc::{
    Area, AreaHistory, Changes, CopiedItems, Damage, EmptyRange, Entry, Event, EventKind, EventsRead,
    HashForm, HashPlan, History, HistoryError, HistoryReader, IndexCopy, Interests, KeyValue, KvHash,
    LoadError, RangePlan, Reason, Revision, SavedState, SavedStateReader, State, WatchOptions, WatchedKeys,
    next_part_pairs, queue, read_events,
};

pub mod alarm {
    pub use crate::core::mvcc::alarm::{Alarm, AlarmKind, Alarms};
    pub use crate::released::commands::{AlarmCommand, Cause};
}

pub mod auth {
    pub use crate::core::mvcc::auth::Principal as Identity;
    pub use crate::core::mvcc::auth::{Access, Auth, AuthEvent, By, Permission, Principal, ROOT, User};
    pub use crate::released::commands::AuthCommand;
}

pub mod check {
    pub use setstone_client::mvcc::check::*;
}

pub mod cluster {
    pub use crate::core::mvcc::cluster::{
        Added, Adding, Admission, ByHand, Cluster, ClusterEvent, EventLog, Mark, Standing, TooManyPods,
        Touched,
    };
    pub use crate::released::commands::ClusterCommand;
}

pub mod command {
    pub use setstone_client::mvcc::command::*;

    pub use crate::core::mvcc::command::LogPosition;
    pub use crate::released::commands::{Command, Reply, Request};
}

pub mod history {
    pub use crate::core::mvcc::records::history::{Changes, History, HistoryError};
}

pub mod layout {
    pub use crate::core::mvcc::layout::{
        AREA_HISTORY, HISTORY, RAFT, SMALL, history_span, is_content, small_span,
    };
}

pub mod lease {
    pub use crate::core::mvcc::lease::{Granted, Lease, Leases, MAX_TTL};
    pub use crate::released::commands::LeaseCommand;
}

pub mod restore {
    pub use crate::core::mvcc::restore::{Change, Repeat, RestoreHead, RestoreMode, Source};
    pub use crate::released::restore_commands::{RestoreCommand, RestoreItem, digest};
}

#[derive(Debug, Default)]
pub struct Applied {
    pub replies: Vec<Result<Reply, Refusal>>,
    pub changes: Changes,
    pub events: Vec<Event>,
    pub auth: Vec<auth::AuthEvent>,
}

impl Applied {
    pub fn is_unreadable(&self) -> bool {
        self.replies.iter().any(|reply| matches!(reply, Err(Refusal::Unreadable)))
    }
}

impl State {
    pub fn apply(&mut self, history: &dyn History, at: LogPosition, requests: &[Request]) -> Applied {
        let requests: Vec<_> = requests.iter().cloned().map(Into::into).collect();
        let done = self.apply_entry(history, at, &requests, &[], &crate::core::mvcc::Frames::default());
        Applied {
            replies: released_replies(done.replies),
            changes: done.changes,
            events: done.events,
            auth: done.auth,
        }
    }

    pub fn changes_to_load(&self, copy: Option<(Area, i64)>) -> u64 {
        let left = self.to_load(copy);
        left.changes + left.bytes / 1_024
    }

    pub fn refuses(&self, command: &Command) -> Option<Refusal> {
        self.forbids(&command.clone().into())
    }

    pub fn may_run(&self, by: auth::By<'_>, command: &Command) -> Result<(), Refusal> {
        self.may_apply(by, &command.clone().into())
    }

    pub fn read_txn(&self, history: &dyn History, txn: &Txn) -> Result<Option<TxnResult>, Refusal> {
        if txn.is_read_only() { self.read_txn_within(history, txn, usize::MAX) } else { Ok(None) }
    }
}

impl alarm::Alarms {
    pub fn refuses(&self, command: &Command) -> Option<Refusal> {
        self.forbid(&command.clone().into())
    }
}

impl cluster::Cluster {
    pub fn apply(&mut self, command: &ClusterCommand, index: u64, touched: &mut cluster::Touched) -> Outcome {
        released_outcome(self.run(&command.clone().into(), index, touched))
    }
}

impl auth::Principal {
    /// The released name of `ANONYMOUS`.
    pub const NOBODY: Self = Self::ANONYMOUS;
}
