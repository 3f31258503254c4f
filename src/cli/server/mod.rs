//! The commands that run a member.
//!
//! * `config`, `log_queue`: its configuration, and the output of its log
//! * `serve`: runs it with our command line
//! * `etcd`: runs it with etcd's

/// Replaces the standard macro, from which `tracing` takes the target of an event.
macro_rules! module_path {
    () => {
        $crate::core::log_target::here!()
    };
}

pub(super) mod config;
pub(super) mod etcd;
pub(super) mod log_queue;
pub(crate) mod serve;

#[cfg(test)]
mod tests {
    #[test]
    fn the_targets_of_the_log_do_not_name_this_folder() {
        let span =
            tracing::subscriber::with_default(tracing_subscriber::registry(), || tracing::error_span!("any"));
        assert_eq!(span.metadata().map(tracing::Metadata::target), Some("setstone::cli::tests"));
    }
}
