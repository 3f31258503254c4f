//! The member. This module is private: `lib.rs` and `released` list what programs can name. `ARCHITECTURE.md` has the
//! map of its parts.

/// Replaces the standard macro, from which `tracing` takes the target of an event.
macro_rules! module_path {
    () => {
        $crate::core::log_target::here!()
    };
}

pub(crate) mod api;
pub(crate) mod audit;
pub(crate) mod backups;
pub(crate) mod budget;
pub(crate) mod compression;
pub(crate) mod discovery;
pub(crate) mod duties;
pub(crate) mod env;
pub(crate) mod error;
pub(crate) mod identity;
pub(crate) mod json;
pub(crate) mod limits;
pub(crate) mod log_target;
pub(crate) mod membership;
pub(crate) mod metrics;
pub(crate) mod mvcc;
pub(crate) mod node;
pub(crate) mod problems;
pub(crate) mod proto;
pub(crate) mod raft;
pub(crate) mod seams;
pub(crate) mod settings;
pub(crate) mod sha256;
#[cfg(feature = "cli")]
pub(crate) mod standby;
pub(crate) mod status;
pub(crate) mod storage;
pub(crate) mod supervisor;
pub(crate) mod traces;
pub(crate) mod transport;
pub(crate) mod watch;

#[cfg(all(test, feature = "cli"))]
mod tests {
    #[test]
    fn the_targets_of_the_log_do_not_name_this_module() {
        let span =
            tracing::subscriber::with_default(tracing_subscriber::registry(), || tracing::error_span!("any"));
        assert_eq!(span.metadata().map(tracing::Metadata::target), Some("setstone::tests"));
    }
}
