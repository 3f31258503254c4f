//! The released module `setstone::mvcc`.

pub use crate::core::mvcc::{
    Applied, Area, AreaHistory, Changes, CopiedItems, Damage, EmptyRange, Entry, Event, EventKind,
    EventsRead, HashForm, HashPlan, History, HistoryError, HistoryReader, IndexCopy, Interests, KeyValue,
    KvHash, LoadError, RangePlan, Reason, Revision, SavedState, SavedStateReader, State, WatchOptions,
    WatchedKeys, next_part_pairs, queue, read_events,
};

pub mod alarm {
    pub use crate::core::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Alarms, Cause};
}

pub mod auth {
    pub use crate::core::mvcc::auth::{
        Access, Auth, AuthCommand, AuthEvent, By, Identity, Permission, Principal, ROOT, User,
    };
}

pub mod check {
    pub use setstone_client::mvcc::check::*;
}

pub mod cluster {
    pub use crate::core::mvcc::cluster::{
        Added, Adding, Admission, ByHand, Cluster, ClusterCommand, ClusterEvent, EventLog, Mark, Standing,
        TooManyPods, Touched,
    };
}

pub mod command {
    pub use crate::core::mvcc::command::{Command, LogPosition, Reply, Request};
    pub use setstone_client::mvcc::command::*;
}

pub mod history {
    pub use crate::core::mvcc::history::{Changes, History, HistoryError};
}

pub mod layout {
    pub use crate::core::mvcc::layout::{
        AREA_HISTORY, HISTORY, RAFT, SMALL, history_span, is_content, small_span,
    };
}

pub mod lease {
    pub use crate::core::mvcc::lease::{Granted, Lease, LeaseCommand, Leases, MAX_TTL};
}

pub mod restore {
    pub use crate::core::mvcc::restore::{
        Change, Repeat, RestoreCommand, RestoreHead, RestoreItem, RestoreMode, Source, digest,
    };
}
