//! The released module `setstone::env`.

pub use crate::core::env::owner::Owner;
pub use crate::core::env::{
    Clock, Env, File, Files, Listener, Lookup, Names, Network, Random, Stream, Tasks, Work, clock, files,
    names, owner, random, run_blocking,
};

pub mod log_filter {
    pub use crate::core::env::log_filter::LogFilter;
}

pub mod network {
    pub use crate::core::env::network::{Listener, Network, Stream, Tcp, listen};
}

pub mod process {
    pub use crate::core::env::process::{ProcessUse, usage};
}

pub mod real_files {
    pub use crate::core::env::real_files::{RealFiles, read_stream, write_stream};
}

pub mod real_names {
    pub use crate::core::env::real_names::{Dns, DnsSetupError};
}

pub mod simulated {
    pub use crate::core::env::simulated::{
        Bug, EntryId, Seen, VoteSeen, digest, is_running, mix, planted, stoppable, tell,
    };
    #[cfg(feature = "simulation")]
    pub use crate::core::env::simulated::{Simulating, is_spoiled, random, spoil};

    #[cfg(feature = "simulation")]
    pub mod stopping {
        pub use crate::core::env::simulated::stopping::{Stoppable, go_on, stands_still, stop, stoppable};
    }

    // Every seed draws from all of these.
    /// A seed from which on plans include users and suspended processes.
    pub const FIRST_LATER_SEED: u64 = 100;
    /// A seed from which on plans include maintenance.
    pub const FIRST_UPKEEP_SEED: u64 = 200;
    /// A seed from which on plans include backups.
    pub const FIRST_RESTORE_SEED: u64 = 3_000;
    /// A seed from which on plans include a store to follow.
    pub const FIRST_FOLLOW_SEED: u64 = 4_000;
    /// A seed from which on plans include the newest level.
    pub const FIRST_LEVEL_SEED: u64 = 5_000;

    impl Bug {
        /// Returns a seed from which on plans can reveal the bug.
        pub const fn first_seed(self) -> u64 {
            match self {
                Self::CompactYoung
                | Self::NeverCompact
                | Self::FillUnnoticed
                | Self::AlarmStays
                | Self::GrowWithoutSpace
                | Self::CorruptUntold
                | Self::CorruptMisnamed
                | Self::ServeCorrupt => FIRST_UPKEEP_SEED,
                Self::RevokeKeepsRights
                | Self::AskOnlyAtTheDoor
                | Self::ReadersWrite
                | Self::ReadWithoutQuorum => FIRST_LATER_SEED,
                Self::SwitchEarly
                | Self::MissRestore
                | Self::RestoreOldRevision
                | Self::RestoreHalf
                | Self::SweepPresent
                | Self::RestoreUntold
                | Self::StartEmpty => FIRST_RESTORE_SEED,
                Self::RepeatTwice
                | Self::AcceptGap
                | Self::PutWhileFollowing
                | Self::ShortLeasesAfterMove => FIRST_FOLLOW_SEED,
                Self::LinkUnsynced => FIRST_LEVEL_SEED,
                _ => 0,
            }
        }
    }
}

pub mod simulated_files {
    pub use crate::core::env::simulated_files::{Crash, SimulatedFiles};
}

pub mod system_names {
    pub use crate::core::env::system_names::SystemNames;
}

pub mod tasks {
    pub use crate::core::env::tasks::{Tasks, Threads, Work, run_blocking};
}

pub mod unix_sockets {
    pub use crate::core::env::unix_sockets::connect;
}

pub mod unsynced_files {
    pub use crate::core::env::unsynced_files::UnsyncedFiles;
}
