//! The state machine and its parts.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::auth::Auth;
use super::cluster_state::cluster::{Cluster, Touched};
use super::cluster_state::conditions::Conditions;
use super::cluster_state::role::Work;
use super::cluster_state::timeline::Timeline;
use super::key_index::index::Index;
use super::key_index::prefix_limits::PrefixLimits;
use super::key_index::sums::CompactionHashes;
use super::lease::Leases;
use super::records::area::Area;
use super::records::revision::Revision;
use super::records::tally::Tally;
use super::refusal::Refusal;
use super::restore::{RestoreHead, RestoreMode, Source};
use crate::identity::MemberIds;
use crate::times;

/// Compacted revision of a store that was never compacted. The value is etcd's; `HashKV` returns it.
pub(super) const NEVER: i64 = -1;

/// The state machine. The key index and the small state are in memory, the records are in the engine.
pub struct State {
    /// Main revision of the last change.
    pub(super) revision: i64,
    pub(super) compacted: i64,
    pub(super) index: Index,
    pub(super) cluster: Cluster,
    pub(super) leases: Leases,
    pub(super) auth: Auth,
    pub(super) progress: Progress,
    pub(super) compaction_hashes: CompactionHashes,
    /// Size of all records in bytes, including their keys, with raw values.
    pub(super) history_bytes: u64,
    /// The part of that size which compression saves.
    pub(super) saved_bytes: u64,
    /// The records that this process has loaded or written, and that no copy of the key index covers.
    pub(super) uncopied: ToLoad,
    /// Tally of all changes in the records.
    pub(super) history_tally: Tally,
    /// Tally of the users and roles.
    pub(super) auth_tally: Tally,
    /// The running round of the verification.
    pub(super) round: Option<Round>,
    /// Indexes of some recent log entries, each with the numbers of the logical digest after it.
    pub(super) kept_digests: VecDeque<(u64, Vec<u64>)>,
    /// The running proof that damaged pages hold only dead records.
    pub(super) recount: Option<Box<Recount>>,
    /// Dead records that cannot be read, and that compaction has not reached yet. The digest does not count them.
    pub(super) unreadable: VecDeque<Range<Revision>>,
    /// The keys of such records that compaction has just reached, until the caller takes them.
    pub(super) dropped: Option<(Bytes, Bytes)>,
    /// Where the engine stores all of this but the cluster state.
    pub(super) area: Area,
    /// Number of the restore that brought the content; 0 if none did.
    pub(super) restored: u64,
    /// The ids under which clients know the members. They outlast a restore and a recovery.
    pub(super) member_ids: MemberIds,
    /// The newest timeline. Like the cluster state, it outlasts a restore.
    pub(super) timeline: Option<Timeline>,
    /// The conditions, which also do; `None` while they have their old forms.
    pub(super) conditions: Option<Conditions>,
    /// The times of the revisions. They are in no backup and no digest.
    pub(super) times: times::table::Table,
    /// The content of a restore that has not ended.
    pub(super) staged: Option<Box<Staged>>,
    /// The content that a restore has replaced, until the caller takes it.
    pub(super) former: Option<Box<State>>,
    /// Whether the engine may hold a content that no reader needs.
    pub(super) has_leftovers: bool,
    /// The store that this one follows.
    pub(super) following: Option<Source>,
}

/// A part of the history that a start reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ToLoad {
    /// Number of changes.
    pub changes: u64,
    /// Size of their records as they are stored, in bytes.
    pub bytes: u64,
}

/// Progress of physical compaction. It is stored in the engine, so that a pass continues after a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// Compacted revision of the last completed pass.
    pub done: i64,
    /// Compacted revision of the running pass, if it is above `done`.
    pub target: i64,
    /// Revision at which the running pass continues.
    pub cursor: Revision,
}

/// A round of the verification ([`super::checks::verify`]).
#[derive(Clone, Copy, Debug)]
pub(super) struct Round {
    /// Revision of the store when the round began.
    pub through: i64,
    /// Revision at which the round continues.
    pub cursor: Revision,
    /// What the round must find: the history at its start, without what compaction has removed ahead of it.
    pub expected: Tally,
    pub found: Tally,
}

/// Progress of the proof that damaged pages hold only dead records ([`super::checks::recount`]).
#[derive(Debug, Default)]
pub(super) struct Recount {
    /// Revision of the store when the proof began.
    pub through: i64,
    /// Tally, size and saved bytes of the history at that time.
    pub before: (Tally, u64, u64),
    /// The same of the records that were read.
    pub found: (Tally, u64, u64),
    /// Key at which the walk through the index continues. The records are read after its end.
    pub next_key: Option<Bytes>,
    /// Revision at which reading continues.
    pub cursor: Revision,
    /// Keys and revisions that the index keeps, less those that were read.
    pub missing: Tally,
    /// The records that cannot be read, in order.
    pub unreadable: VecDeque<Range<Revision>>,
}

/// A restore that has not ended, as it is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Restoring {
    pub id: u64,
    pub area: Area,
    pub mode: RestoreMode,
    pub head: RestoreHead,
    /// Revision of the store after the restore.
    pub target: i64,
    /// Number of pieces in the area.
    pub pieces: u64,
    /// Digest of their items.
    pub digest: u32,
}

/// The content of a restore that has not ended.
pub(super) struct Staged {
    pub restoring: Restoring,
    pub content: State,
    /// Revision of the last change; the default if there is none.
    pub last: Revision,
    /// Leases that the newest changes of keys name, and that do not exist.
    pub unleased: BTreeMap<Bytes, i64>,
}

impl Default for State {
    fn default() -> Self {
        Self::new()
    }
}

impl State {
    /// Returns the state of an empty store, at revision 1.
    pub fn new() -> Self {
        Self {
            revision: Revision::EMPTY_STORE,
            compacted: NEVER,
            index: Index::default(),
            cluster: Cluster::default(),
            leases: Leases::default(),
            auth: Auth::default(),
            progress: Progress::default(),
            compaction_hashes: CompactionHashes::default(),
            history_bytes: 0,
            saved_bytes: 0,
            uncopied: ToLoad::default(),
            history_tally: Tally::default(),
            auth_tally: Tally::default(),
            round: None,
            kept_digests: VecDeque::new(),
            recount: None,
            unreadable: VecDeque::new(),
            dropped: None,
            area: Area::FIRST,
            restored: 0,
            member_ids: MemberIds::default(),
            timeline: None,
            conditions: None,
            times: times::table::Table::default(),
            staged: None,
            former: None,
            has_leftovers: false,
            following: None,
        }
    }

    /// Returns the store's revision: the main revision of the last change, or 1.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the compacted revision, below which reads are refused. It is -1 if the store was never
    /// compacted, as in etcd.
    pub fn compacted(&self) -> i64 {
        self.compacted
    }

    /// Takes the keys out of the index of a state that is about to be replaced. No key may be read afterwards. Dropping
    /// the result frees their memory, which takes long.
    #[must_use]
    pub fn take_keys(&mut self) -> impl Sized + use<> {
        self.index.take_keys()
    }

    /// Returns the number of existing keys.
    pub fn keys(&self) -> usize {
        self.index.live()
    }

    /// Returns the size of the existing keys and their raw values, in bytes.
    pub fn live_bytes(&self) -> u64 {
        self.index.live_bytes()
    }

    /// Returns where the engine stores the content. It changes when a restore replaces the content.
    pub fn area(&self) -> Area {
        self.area
    }

    /// Returns the number of the restore that brought the content; 0 if none did. A cluster that started from an
    /// automatic backup has the id of that backup's cluster here.
    pub fn restored(&self) -> u64 {
        self.restored
    }

    /// Returns the ids under which clients know the members.
    pub fn member_ids(&self) -> MemberIds {
        self.member_ids
    }

    /// Returns the newest timeline. After a recovery, it is that of the replaced cluster.
    pub fn timeline(&self) -> Option<Timeline> {
        self.timeline
    }

    /// Returns a number that rises with each change of users, roles or authentication.
    pub fn users_version(&self) -> u64 {
        // Enabling keeps the auth revision.
        self.auth.revision().saturating_mul(2) | u64::from(self.auth.is_enabled())
    }

    /// Begins a timeline, unless another one has continued its parent first.
    pub(super) fn begin_timeline(&mut self, next: Timeline, touched: &mut Touched) {
        let present = self.timeline.filter(|present| present.cluster == next.cluster);
        if present.map_or(0, |present| present.id) == next.parent {
            let discarded = self.conditions.as_ref().and_then(|conditions| conditions.succession.discarded);
            self.timeline = Some(if discarded == Some((next.cluster, next.parent)) {
                Timeline { start: 0, fork: 0, ..next }
            } else {
                Timeline { fork: next.fork.min(self.revision), ..next }
            });
            touched.timeline = true;
        }
    }

    /// Returns the store that this one follows.
    pub fn following(&self) -> Option<Source> {
        self.following
    }

    /// Returns the size of all records in bytes, with raw values and without the engine's overhead. This is the part of the store
    /// that grows. It is equal on members whose physical compaction has made equal progress.
    pub fn history_bytes(&self) -> u64 {
        self.history_bytes
    }

    /// Returns the part of [`Self::history_bytes`] that compression saves.
    pub fn saved_bytes(&self) -> u64 {
        self.saved_bytes
    }

    /// Returns the size of all records as they are stored, in bytes.
    pub fn stored_bytes(&self) -> u64 {
        self.history_bytes.saturating_sub(self.saved_bytes)
    }

    /// Takes [`Self::saved_bytes`] from the engine, after [`State::load_after`] has read only the end of the history.
    pub fn resume_saved_bytes(&mut self, bytes: u64) {
        self.saved_bytes = bytes;
    }

    /// Refuses reads of keys while a CORRUPT alarm stops all members, or the cluster is demoted.
    pub(super) fn check_readable(&self) -> Result<(), Refusal> {
        if self.cluster.alarms.stop_all() {
            return Err(Refusal::Corrupt);
        }
        if self.role().permits(Work::Read) { Ok(()) } else { Err(Refusal::Following) }
    }

    /// Returns the cluster state.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the leases.
    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Returns the limits of prefixes.
    pub fn limits(&self) -> &PrefixLimits {
        self.index.limits()
    }

    /// Returns users, roles and permissions.
    pub fn auth(&self) -> &Auth {
        &self.auth
    }
}
