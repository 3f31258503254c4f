//! The released module `setstone::env`.

pub use crate::core::env::{
    Clock, Env, File, Files, Listener, Lookup, Names, Network, Owner, Random, Stream, Tasks, Work, clock,
    files, names, owner, random, run_blocking,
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
        Bug, EntryId, FIRST_FOLLOW_SEED, FIRST_LATER_SEED, FIRST_LEVEL_SEED, FIRST_RESTORE_SEED,
        FIRST_UPKEEP_SEED, Seen, VoteSeen, digest, is_running, mix, planted, stoppable, tell,
    };
    #[cfg(feature = "simulation")]
    pub use crate::core::env::simulated::{Simulating, is_spoiled, random, spoil};

    #[cfg(feature = "simulation")]
    pub mod stopping {
        pub use crate::core::env::simulated::stopping::{Stoppable, go_on, stands_still, stop, stoppable};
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
