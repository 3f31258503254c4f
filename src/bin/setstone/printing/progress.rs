//! Shows on a terminal what a command waits for.

use std::borrow::Cow;
use std::io::{self, Write};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

/// A line on standard error with the work and its time. It moves while the command blocks, and ends when this is dropped.
pub(crate) struct Working(ProgressBar);

impl Working {
    pub(crate) fn on(work: impl Into<Cow<'static, str>>) -> Self {
        let bar = ProgressBar::new_spinner().with_message(work);
        if let Ok(style) = ProgressStyle::with_template("{spinner} {msg} {elapsed}") {
            bar.set_style(style);
        }
        if !bar.is_hidden() {
            bar.tick();
            bar.enable_steady_tick(Duration::from_millis(200));
        }
        Self(bar)
    }

    /// Returns what `work` gives, and shows `text` meanwhile.
    pub(crate) fn during<T>(text: &'static str, work: impl FnOnce() -> T) -> T {
        let _working = Self::on(text);
        work()
    }

    /// Returns `out`, for lines that are printed during the work.
    pub(crate) fn above<'a>(&self, out: &'a mut dyn Write) -> impl Write + use<'a> {
        io::LineWriter::new(Above(self.0.clone(), out))
    }

    /// Shows how many items of the work are done.
    pub(crate) fn count(&self, work: &str, done: i64) {
        self.0.set_message(format!("{work} ({done})"));
    }

    pub(crate) fn end(&self) {
        self.0.finish_and_clear();
    }
}

impl Drop for Working {
    fn drop(&mut self) {
        self.end();
    }
}

struct Above<'a>(ProgressBar, &'a mut dyn Write);

impl Write for Above<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.is_hidden() || self.0.is_finished() {
            return self.1.write(bytes);
        }
        // The next frame would erase half a line.
        if !bytes.ends_with(b"\n") && super::output::terminal_width().is_some() {
            self.0.finish_and_clear();
        }
        self.0.suspend(|| self.1.write_all(bytes).and_then(|()| self.1.flush())).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.flush()
    }
}
