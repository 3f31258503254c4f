//! Collects panic messages in a simulation. Runtimes only report that a task panicked, not why.

use std::cell::RefCell;
use std::panic::PanicHookInfo;
use std::sync::Once;

use crate::env::observer;

thread_local! {
    static SAID: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Messages of the standard library for a panic during another panic, which ends the process.
const ENDS_THE_PROCESS: [&str; 2] =
    ["panic in a destructor during cleanup", "panic in a function that cannot unwind"];

/// From now on, collects the messages of panics in threads that simulate, instead of printing them.
pub(super) fn listen() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic: &PanicHookInfo<'_>| {
            if !observer::is_active() {
                return before(panic);
            }
            let text = panic.to_string().replace('\n', ": ");
            if ENDS_THE_PROCESS.iter().any(|ending| text.contains(ending)) {
                // The process ends, so print the collected messages now.
                for said in take() {
                    eprintln!("panic: {said}");
                }
                return before(panic);
            }
            SAID.with_borrow_mut(|said| said.push(text));
        }));
    });
}

/// Returns the messages that this thread has collected since the last call.
pub(super) fn take() -> Vec<String> {
    SAID.take()
}
