//! Local invariants: what a part knows of its own state, whatever its callers send and its disk returns.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

/// States that a condition holds. If it does not, a build for tests or for the simulator panics. A release logs an
/// error, once for each place, and goes on as it would without the check.
///
/// Every build evaluates the condition, so it must cost little beside the work around it, and change nothing. The
/// message is evaluated only for a report.
///
/// ```should_panic
/// let held = 1;
/// setstone_types::invariant!(held >= 2, "2 bytes are released, but only {held} are held");
/// ```
#[macro_export]
macro_rules! invariant {
    ($holds:expr, $($message:tt)+) => {{
        let holds: bool = $holds;
        if !holds {
            static SITE: $crate::invariant::Site = $crate::invariant::Site::new(file!(), line!());
            SITE.broken(format_args!($($message)+));
        }
    }};
}

/// The place of an invariant in the source.
#[derive(Debug)]
pub struct Site {
    file: &'static str,
    line: u32,
    /// A state that is wrong often stays so, and would fill the log.
    is_logged: AtomicBool,
}

impl Site {
    /// Returns the place at this line.
    pub const fn new(file: &'static str, line: u32) -> Self {
        Self { file, line, is_logged: AtomicBool::new(false) }
    }

    /// Reports that the invariant does not hold.
    #[cold]
    #[track_caller]
    pub fn broken(&self, message: fmt::Arguments<'_>) {
        // A second panic, in a destructor, would abort the process.
        self.report(crate::IS_TEST_BUILD && !std::thread::panicking(), message);
    }

    #[track_caller]
    fn report(&self, panics: bool, message: fmt::Arguments<'_>) {
        assert!(!panics, "broken invariant: {message}");
        if !self.is_logged.swap(true, Ordering::Relaxed) {
            tracing::error!(
                file = self.file,
                line = self.line,
                "broken invariant: {message}; please report this bug"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::sync::Arc;

    use super::*;

    #[test]
    #[should_panic(expected = "broken invariant: 3 is odd")]
    fn a_broken_one_fails_a_test() {
        for number in [2_u8, 3] {
            invariant!(number.is_multiple_of(2), "{number} is odd");
        }
    }

    #[test]
    #[should_panic(expected = "the first")]
    fn a_broken_one_in_a_destructor_does_not_hide_an_earlier_panic() {
        struct Guard(bool);
        impl Drop for Guard {
            fn drop(&mut self) {
                invariant!(self.0, "the second");
            }
        }
        let _guard = Guard(false);
        panic!("the first");
    }

    #[test]
    fn a_release_logs_a_broken_one_once_and_goes_on() {
        let (mut reader, writer) = std::io::pipe().unwrap();
        let log = tracing_subscriber::fmt().with_ansi(false).with_writer(Arc::new(writer)).finish();
        let site = Site::new("log.rs", 7);
        tracing::subscriber::with_default(log, || {
            site.report(false, format_args!("one"));
            site.report(false, format_args!("two"));
        });
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        assert_eq!(text.lines().count(), 1, "{text}");
        for part in ["ERROR", "broken invariant: one", "file=\"log.rs\"", "line=7"] {
            assert!(text.contains(part), "{text}");
        }
    }
}
