//! The observer of a thread.

use std::cell::RefCell;

use super::Seen;

type Sink = Box<dyn Fn(Seen)>;

thread_local! {
    static SINK: RefCell<Option<Sink>> = const { RefCell::new(None) };
}

/// Reports an event to the observer of this thread, if it has one.
pub fn tell(seen: impl FnOnce() -> Seen) {
    SINK.with_borrow(|sink| {
        if let Some(sink) = sink {
            sink(seen());
        }
    });
}

/// Returns whether this thread has an observer.
pub fn is_active() -> bool {
    SINK.with_borrow(Option::is_some)
}

/// Guard: until it is dropped, this thread has an observer.
#[derive(Debug)]
pub struct Observing(());

impl Observing {
    /// Sends the events of this thread to `sink`.
    pub fn begin(sink: Sink) -> Self {
        SINK.set(Some(sink));
        Self(())
    }
}

impl Drop for Observing {
    fn drop(&mut self) {
        SINK.set(None);
    }
}
