//! The released module `setstone::storage`.

pub use crate::core::storage::{
    Batch, Damage, DataDirectory, Done, Engine, Entry, Log, LogId, MemoryEngine, SledEngine, SnapshotReader,
    SnapshotWriter, Snapshots, Vote, read_small_file, replace_file,
};

pub mod check {
    use std::path::Path;

    use crate::core::env::Files;
    pub use crate::core::storage::check::{LogReport, Report, SnapshotReport};

    pub fn check(
        files: &dyn Files,
        root: &Path,
        scan_state: &mut dyn FnMut(&Path) -> Result<String, String>,
    ) -> Report {
        crate::core::storage::check::check(files, root, None, scan_state)
    }
}

pub mod directory {
    pub use crate::core::storage::directory::{Contents, DataDirectory, DirectoryError, contents};
}

pub mod engine {
    pub use crate::core::storage::engine::{
        Batch, DividedEngine, Engine, EngineError, MemoryEngine, Note, PageStore, Pairs, Result, SMALL_STATE,
        SharedPages, SledEngine, SoundPages, WriteBehind,
    };

    pub mod state {
        pub use crate::core::storage::engine::state::{
            EngineKind, OpenedState, close_state, doubt, index, note_whole, open_state, reset_state,
            verify_history,
        };
    }
}

pub mod log {
    pub use crate::core::storage::log::{
        Damage, Done, Entry, Log, LogId, Observer, OpenError, Options, Recovered, Scan, ScannedSegment,
        Stats, Tail, Vote, is_unused, scan,
    };

    pub mod format {
        pub use crate::core::storage::log::format::{
            BadHeader, ENTRY_PREFIX_BYTES, HEADER_BYTES, RECORD_HEADER_BYTES, Record, RecordHeader, SECTOR,
            SegmentHeader, State, VERSION, WriteBuffer, decode_entry, decode_header, decode_record,
            encode_header, entry_record_bytes, record_at,
        };
    }
}

pub mod snapshot {
    pub use crate::core::storage::snapshot::{
        Incoming, Outgoing, RawSnapshot, Result, SnapshotError, SnapshotFile, SnapshotHeader, SnapshotReader,
        SnapshotWriter, Snapshots, VERSION, Verified, is_snapshot, length_without_digest, list, open_backup,
        open_verified, verify, verify_digest,
    };
}

impl Log {
    pub fn look(
        env: &crate::core::env::Env,
        directory: &std::path::Path,
    ) -> Result<log::Recovered, log::OpenError> {
        Self::inspect(env, directory)
    }
}

impl snapshot::Incoming {
    pub fn finish(self) -> snapshot::Result<(snapshot::SnapshotFile, snapshot::Verified)> {
        self.finish_if(|_| Ok(()))
    }

    pub fn finish_if(
        self,
        check: impl FnOnce(&snapshot::SnapshotHeader) -> snapshot::Result<()>,
    ) -> snapshot::Result<(snapshot::SnapshotFile, snapshot::Verified)> {
        self.finish_as(false, check)
    }
}
