//! The sizes at which the code takes another path to the same result: a block splits, a step ends, a list is read twice.
//!
//! A small store reaches few of them. So a test or a simulation may pass in a tiny value for each (`Thresholds`), and the
//! comparisons note which ones were crossed (`docs/simulation.md`). No setting changes them, and in a release they are constants.

pub mod varied;

macro_rules! thresholds {
    ($($(#[$doc:meta])* $name:ident = $real:expr, tiny $tiny:expr;)+) => {
        /// A size that changes no answer. Limits that refuse, and settings, are not among them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Threshold {
            $($(#[$doc])* $name,)+
        }

        impl Threshold {
            /// Returns the value in production.
            #[inline]
            #[allow(clippy::match_same_arms)]
            pub const fn real(self) -> usize {
                match self {
                    $(Self::$name => $real,)+
                }
            }
        }

        /// Each threshold, with its name and its tiny values.
        const TABLE: &[(Threshold, &str, &[usize])] = &[$((Threshold::$name, stringify!($name), &$tiny)),+];
    };
}

thresholds! {
    // The key index and the history
    /// Number of entries in a full block of the index. With entries of 40 bytes, a block is exactly one size class of
    /// the allocator.
    BlockKeys = 64, tiny [2, 3, 8];
    /// A block with fewer entries is merged into the one before it, if both fit.
    FewBlockKeys = 16, tiny [2, 3];
    /// Number of blocks in a section, about.
    SectionBlocks = 256, tiny [1, 2, 4];
    /// Size of a value from which on the index cannot hold its key in the short form, which has three bytes for it.
    ShortFormBytes = 1 << 24, tiny [2, 500];
    RecordGatherBytes = super::RECORD_GATHER_BYTES, tiny [1, 60, 300];
    /// Size of the smallest value that is compressed, in bytes. Smaller ones shrink little, and share their records.
    CompressedLeastBytes = super::RECORD_GATHER_BYTES, tiny [50, 700, 1_400];
    /// Size above which a compressed value is stored in parts. It is part of the format, so it does not vary.
    CompressedRecordBytes = super::RECORD_BYTES, tiny [];
    /// Maximum distance, in main revisions, between the start of the last record and a revision that is searched
    /// in it before the engine is asked.
    NearRevisions = 1_024, tiny [1, 2, 5];
    CompactionStepRecords = super::COMPACTION_STEP_RECORDS, tiny [1, 3, 7];
    /// Raw size of the records at which a step of compaction ends, in bytes. Writes wait meanwhile.
    CompactionStepBytes = 1 << 20, tiny [1, 300];
    /// Number of changes that a start reads in a tenth of a second. A copy of the index that saves less is not made.
    IndexCopyChanges = 100_000, tiny [8, 30];
    /// Number of keys that are copied at a time. Writes wait meanwhile.
    IndexCopyStepKeys = 1_024, tiny [2, 7];

    // Apply
    /// Maximum number of keys of a range that apply reads for an answer.
    ApplyReadKeys = 64, tiny [0, 2, 8];
    /// Size of the pairs that apply reads for the answers of one entry, in bytes. The rest is read afterwards.
    ApplyReadBytes = 1 << 20, tiny [1, 100, 1_000];
    /// Number of keys from which on an entry is applied on a thread that may block. Fewer take a few milliseconds.
    LongApplyKeys = 4_096, tiny [1, 2, 5];
    /// Size from which on an entry is applied on such a thread, in bytes.
    LongApplyBytes = 4 << 20, tiny [500, 1_500];

    // Lists
    /// Maximum number of keys of the index that one step of a read visits.
    StepKeys = 4_096, tiny [1, 2, 7];
    StepPairs = super::STEP_PAIRS, tiny [1, 2, 5];
    /// Size of the pairs at which a step ends, in bytes.
    StepBytes = 128 << 10, tiny [4, 200, 3_000];
    /// Number of pairs that are read in the order of the files when the order does not matter. Each takes 24 bytes.
    FileOrderPairs = 65_536, tiny [1, 3, 8];
    /// Size up to which an answer is read once and kept in memory, in bytes. A larger one is read twice: for its length,
    /// and while it is sent. 10,000 objects of 3 KB fit, if the budget has room.
    KeptAnswerBytes = 48 << 20, tiny [0, 500, 5_000];
    ShortAnswerBytes = super::SHORT_ANSWER_BYTES, tiny [0, 1_000];
    /// Maximum number of pairs of a range that uses the cache: the largest page that an API server asks for. A longer list
    /// would only replace the pairs of others.
    CachedRangePairs = 10_000, tiny [3, 12];
    /// Maximum size of that cache, in bytes. In production only the memory budget limits it.
    PairCacheBytes = usize::MAX, tiny [1_000, 5_000];

    // Watches
    WatchStepBytes = super::WATCH_STEP_BYTES, tiny [1, 200, 3_000];
    /// Maximum number of keys of the index that one step of a lagging watcher visits. With more, it reads the history.
    WatchIndexKeys = 65_536, tiny [1, 4];
    /// Number of changes after which a step that uses the index ends with the next revision.
    WatchPlanChanges = super::STEP_PAIRS, tiny [1, 2, 5];
    /// Size of the previous pairs of one revision, in bytes, above which they are read while they are sent.
    WatchPreviousBytes = 4 << 20, tiny [0, 200, 2_000];
    /// Number of events from which on a delivery is prepared on a thread that may block, and encoded while it is sent.
    LongDeliveryEvents = 8_192, tiny [1, 4];

    // The budget
    /// Size of the received writes of one connection, in bytes, above which the member reads no further ones.
    WaitingWriteBytes = 16 << 20, tiny [1, 4_000];
    /// Memory of the lists and events of one connection, in bytes, above which further lists wait, and watchers read the
    /// history.
    ReadBytesPerConnection = 64 << 20, tiny [1, 600_000];
    UnreadAnswerBytes = super::UNREAD_ANSWER_BYTES, tiny [1, 4_000];
    /// Cost of the writes that one member has on their way to the log, in bytes. It keeps the next entry full, and is
    /// what a modest client's write may wait behind, for each member.
    WriteWindowBytes = 2 << 20, tiny [4 << 10, 16 << 10];
    /// Memory that a connection may take in each window even if the budget is exhausted, in bytes. It is enough for some
    /// ordinary calls.
    ShareMinBytes = 256 << 10, tiny [4 << 10, 32 << 10];

    // The state engine and its snapshots
    /// Size of a full page in bytes: two history records of the usual size, with their keys. A larger record has a
    /// page of its own.
    PageBytes = (4 << 10) + 128, tiny [128, 300, 1_000];
    /// Pages in a frame of the whole tree. It is part of the format: a frame with fewer pages ends the whole tree.
    FramePages = 4_096, tiny [1, 2, 5];
    /// Length of the tree's changes, in bytes, from which on it is written anew. Larger trees wait for as much as they have.
    TreeChangesBytes = 1 << 20, tiny [0, 500, 8_000];
    /// Smallest size at which a new file of pages is begun, in bytes.
    PageFileBytes = 1 << 20, tiny [2_000, 8_000, 32_000];
    EngineWriteBytes = super::ENGINE_WRITE_BYTES, tiny [1, 2_000, 16_000];
    /// Bytes of pages that one step moves out of a file. Commits wait meanwhile.
    CleanStepBytes = 2 << 20, tiny [1, 1_000];
    /// Pages that a linked snapshot notes at a time. Commits wait meanwhile.
    ShareStepPages = 1_024, tiny [1, 3];
    /// Size of the largest store whose linked snapshots are compared with the digest of the content, in bytes. That reads
    /// every page, so of a larger store only the new pages are read.
    SnapshotVerifiedBytes = super::LOG_BYTES_BEFORE_SNAPSHOT as usize, tiny [0, 10_000, 50_000];
    SnapshotChunkBytes = super::SNAPSHOT_CHUNK_BYTES, tiny [2_000, 10_000];
    /// Number of pages that a resumed transfer skips in one step.
    SkippedPages = 16_384, tiny [1, 3];

    // Backups and the standby
    RestorePieceItems = super::RESTORE_PIECE_ITEMS, tiny [4, 9];
    /// Size at which an uploaded piece of changes ends with the next revision, in bytes. One piece is in memory.
    PieceBytes = 8 << 20, tiny [2_000, 10_000];
    /// Size at which a portion of changes that is compressed together ends, in bytes.
    PiecePortionBytes = 256 << 10, tiny [1, 1_000];
    /// Number of keys that a fingerprint reads at most while it holds the lock of the state.
    FingerprintStepKeys = 256, tiny [1, 3];
    /// Bytes of changes that wait in a follower's memory. Further ones wait in temporary files.
    StandbyQueueMemory = 8 << 20, tiny [0, 500];
    /// Size of one such file in bytes. It is freed as a whole.
    StandbyQueueFile = 64 << 20, tiny [1, 2_000];
}

impl Threshold {
    /// Returns whether `amount` is at least this size.
    #[inline]
    pub fn is_reached_by(self, amount: usize) -> bool {
        self.note_crossed_if(|| amount >= self.get());
        amount >= self.get()
    }

    /// Returns whether `amount` is above this size.
    #[inline]
    pub fn is_exceeded_by(self, amount: usize) -> bool {
        self.note_crossed_if(|| amount > self.get());
        amount > self.get()
    }

    /// Notes that the code takes the path beyond this size.
    #[inline]
    pub fn note_crossed(self) {
        self.note_crossed_if(|| true);
    }
}
