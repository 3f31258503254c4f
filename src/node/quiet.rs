//! The log of a member's own threads: that of its program, without the chatter of openraft.
//!
//! At level info, openraft logs every step, and it warns about every lost heartbeat: hundreds of lines a second while
//! a member is down. The module `raft` logs once what an operator needs to know.

use std::cell::RefCell;
use std::sync::Arc;

use futures::future::BoxFuture;
use tracing::dispatcher::{self, DefaultGuard};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{Interest, NoSubscriber};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

use crate::env::{Tasks, Work};

/// Returns the caller's log without the chatter, or `None` if the caller has no subscriber. Setting one would then end
/// tracing's forwarding to the crate `log`, for the whole process.
pub(super) fn of_caller() -> Option<Dispatch> {
    let host = dispatcher::get_default(Dispatch::clone);
    (!host.is::<NoSubscriber>()).then(|| Dispatch::new(Quiet(host)))
}

/// Makes this thread use `log` until it ends.
pub(super) fn use_on_this_thread(log: Option<&Dispatch>) {
    thread_local! {
        static IN_USE: RefCell<Option<DefaultGuard>> = const { RefCell::new(None) };
    }
    IN_USE.set(log.map(dispatcher::set_default));
}

/// Returns `tasks`, whose threads for lasting work use `log`.
pub(super) fn tasks(tasks: Arc<dyn Tasks>, log: Dispatch) -> Arc<dyn Tasks> {
    Arc::new(Logged { inner: tasks, log })
}

#[derive(Debug)]
struct Logged<T> {
    inner: T,
    log: Dispatch,
}

impl Tasks for Logged<Arc<dyn Tasks>> {
    fn drive(&self, name: &'static str, work: Box<dyn Work>) -> BoxFuture<'static, ()> {
        self.inner.drive(name, Box::new(Logged { inner: work, log: self.log.clone() }))
    }

    fn blocking(&self, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        self.inner.blocking(job)
    }

    fn has_threads(&self) -> bool {
        self.inner.has_threads()
    }
}

impl Work for Logged<Box<dyn Work>> {
    fn wait(&mut self) -> BoxFuture<'_, bool> {
        self.inner.wait()
    }

    fn step(&mut self) {
        dispatcher::with_default(&self.log, || self.inner.step());
    }

    fn is_brief(&self) -> bool {
        self.inner.is_brief()
    }
}

/// Passes everything but the chatter to the subscriber of the program.
struct Quiet(Dispatch);

fn is_chatter(metadata: &Metadata<'_>) -> bool {
    metadata.target().starts_with("openraft") && *metadata.level() != Level::ERROR
}

impl Subscriber for Quiet {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if is_chatter(metadata) { Interest::never() } else { self.0.register_callsite(metadata) }
    }

    /// The process uses the highest hint of all subscribers, and the program's has its own.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::OFF)
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        !is_chatter(metadata) && self.0.enabled(metadata)
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        self.0.new_span(span)
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        self.0.record(span, values);
    }

    fn record_follows_from(&self, span: &Id, follows: &Id) {
        self.0.record_follows_from(span, follows);
    }

    fn event(&self, event: &Event<'_>) {
        self.0.event(event);
    }

    fn enter(&self, span: &Id) {
        self.0.enter(span);
    }

    fn exit(&self, span: &Id) {
        self.0.exit(span);
    }

    fn clone_span(&self, span: &Id) -> Id {
        self.0.clone_span(span)
    }

    fn try_close(&self, span: Id) -> bool {
        self.0.try_close(span)
    }
}
