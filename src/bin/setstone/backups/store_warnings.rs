//! Warnings about the variables of an object store, in a command that has no log.

use tracing::{Level, Metadata};
use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt as _;

/// Prints these warnings to standard error until the process ends.
pub(crate) fn print() {
    let is_wanted = |event: &Metadata<'_>| {
        let is_about_variables = event.module_path().is_some_and(|path| path.ends_with("::cloud_settings"));
        is_about_variables && *event.level() <= Level::WARN
    };
    let lines = tracing_subscriber::fmt::layer().without_time().with_target(false).with_ansi(false);
    let lines = lines.with_writer(std::io::stderr).with_filter(filter_fn(is_wanted));
    // A program that calls the command line may have its own log, which then gets them.
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(lines)).ok();
}
