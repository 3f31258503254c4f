//! The queue between a member and the output of its log. An output that blocks loses lines, and delays no task.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use setstone_env::log_filter::LOST_LINES;

/// Size of the lines that may wait for the reader of the log, in bytes: about 20,000 lines, for bursts at level debug.
const LOG_LINES_BYTES: usize = 4 << 20;
/// Maximum time for which an exit or a panic waits for these lines. A reader that hangs must not prevent a restart.
const LOG_LINES_WAIT: Duration = Duration::from_secs(1);
/// Size of waiting lines from which a fatal error or a panic overtakes them, in bytes: the capacity of a pipe.
const LOG_BACKLOG_BYTES: usize = 64 << 10;
/// Number of such messages that a full queue still takes: one for each task of a member, with a margin.
const LOG_ERRORS: usize = 100;
const THREAD: &str = "log-output";

/// The queue of this process, if it runs a member.
static PROCESS: OnceLock<Arc<Queue>> = OnceLock::new();

/// Where a line goes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Destination {
    Log,
    Stderr,
}

/// Lines that wait for the thread that writes them.
#[derive(Default)]
pub(crate) struct Queue {
    waiting: Mutex<Waiting>,
    filled: Condvar,
    emptied: Condvar,
}

#[derive(Default)]
struct Waiting {
    lines: VecDeque<(Destination, Vec<u8>)>,
    /// Size of these lines, and of the one that is being written.
    bytes: usize,
    /// Number of lost lines that the log has not reported yet.
    lost: u64,
}

impl Waiting {
    /// Returns the position for a new line; `None` if there is no room.
    fn position(&self, destination: Destination) -> Option<usize> {
        let has_room = self.bytes < LOG_LINES_BYTES;
        if destination == Destination::Log || self.bytes < LOG_BACKLOG_BYTES {
            return has_room.then_some(self.lines.len());
        }
        // The process may end before the output catches up, so an error overtakes the log.
        let errors = self.lines.iter().take_while(|(to, _)| *to == Destination::Stderr).count();
        (has_room || errors < LOG_ERRORS).then_some(errors)
    }

    fn count_loss(&mut self) {
        self.lost += 1;
        LOST_LINES.fetch_add(1, Ordering::Relaxed);
    }
}

impl Queue {
    fn push(&self, destination: Destination, line: &[u8]) {
        let mut waiting = self.waiting.lock();
        let Some(position) = waiting.position(destination) else { return waiting.count_loss() };
        waiting.bytes += line.len();
        waiting.lines.insert(position, (destination, line.to_vec()));
        self.filled.notify_one();
    }

    /// Waits for a line, and writes it. Returns the number of lost lines to report, once the output has caught up.
    fn write_next(&self, output: &mut dyn Write) -> Option<u64> {
        let (destination, line) = {
            let mut waiting = self.waiting.lock();
            self.filled.wait_while(&mut waiting, |waiting| waiting.lines.is_empty());
            waiting.lines.pop_front()?
        };
        let written = match destination {
            Destination::Log => output.write_all(&line),
            Destination::Stderr => io::stderr().write_all(&line),
        };
        let mut waiting = self.waiting.lock();
        waiting.bytes -= line.len();
        if written.is_err() {
            waiting.count_loss();
        }
        if waiting.bytes > 0 {
            return None;
        }
        self.emptied.notify_all();
        (written.is_ok() && waiting.lost > 0).then(|| std::mem::take(&mut waiting.lost))
    }
}

impl Write for &Queue {
    /// The log writes each line with one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(Destination::Log, line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the thread that writes to `output` until the process ends. Returns its queue, which panics also use.
pub(crate) fn start(mut output: impl Write + Send + 'static) -> io::Result<Arc<Queue>> {
    let queue = Arc::new(Queue::default());
    let lines = queue.clone();
    std::thread::Builder::new().name(THREAD.into()).spawn(move || {
        loop {
            if let Some(lost) = lines.write_next(&mut output) {
                tracing::warn!(lost, "this log lacks some lines, because its output was blocked or failed");
            }
        }
    })?;
    if PROCESS.set(queue.clone()).is_ok() {
        std::panic::set_hook(Box::new(report_panic));
    }
    Ok(queue)
}

/// Replaces the standard hook, which would block on standard error.
fn report_panic(panic: &PanicHookInfo<'_>) {
    let (thread, trace) = (std::thread::current(), Backtrace::capture());
    let trace =
        if trace.status() == BacktraceStatus::Captured { format!("\n{trace}") } else { String::new() };
    print_error(&format!("thread '{}' {panic}{trace}", thread.name().unwrap_or("<unnamed>")));
    // Without the thread, nothing else would tell why the log ends.
    if thread.name() == Some(THREAD) {
        let _ = writeln!(io::stderr(), "the thread of the log {panic}");
    }
    flush();
}

/// Prints a line on standard error, after the waiting lines of the log unless these are many.
pub(crate) fn print_error(text: &str) {
    match PROCESS.get() {
        Some(queue) => queue.push(Destination::Stderr, format!("{text}\n").as_bytes()),
        None => eprintln!("{text}"),
    }
}

/// Waits until all lines are written, for at most `LOG_LINES_WAIT`.
pub(crate) fn flush() {
    if let Some(queue) = PROCESS.get() {
        queue.emptied.wait_while_for(&mut queue.waiting.lock(), |waiting| waiting.bytes > 0, LOG_LINES_WAIT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_lines_are_reported_once_the_output_works() {
        let (queue, mut output) = (Queue::default(), Vec::<u8>::new());
        for _ in 0..5 {
            queue.push(Destination::Log, &vec![b'x'; LOG_LINES_BYTES / 2]);
        }
        assert_eq!([queue.write_next(&mut output), queue.write_next(&mut output)], [None, Some(3)]);
        assert_eq!(output.len(), LOG_LINES_BYTES);

        queue.push(Destination::Log, b"to a full disk");
        assert_eq!(queue.write_next(&mut io::Cursor::new([0_u8; 0])), None);
        for lost in [Some(1), None] {
            queue.push(Destination::Log, b"line");
            assert_eq!(queue.write_next(&mut output), lost);
        }
        assert_eq!(LOST_LINES.load(Ordering::Relaxed), 4);
    }

    #[test]
    fn errors_overtake_a_full_queue_and_are_limited() {
        let queue = Queue::default();
        queue.push(Destination::Log, &vec![b'x'; LOG_LINES_BYTES]);
        for number in 0..LOG_ERRORS {
            queue.push(Destination::Stderr, &number.to_le_bytes());
            assert!(queue.waiting.lock().lines[number].1 == number.to_le_bytes());
        }
        assert_eq!(queue.waiting.lock().position(Destination::Stderr), None);
    }

    /// The hook belongs to the whole process, so the test runs itself in another one.
    #[test]
    fn a_panic_is_printed_after_the_waiting_lines() {
        const CHILD: &str = "PANICKING_TEST";
        if std::env::var_os(CHILD).is_some() {
            let queue = start(io::stderr()).unwrap();
            (0..500).for_each(|_| queue.push(Destination::Log, b"line\n"));
            let _ = std::panic::catch_unwind(|| panic!("on purpose"));
            std::process::exit(0);
        }
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        let output = harness::command::run(
            child
                .arg("a_panic_is_printed_after_the_waiting_lines")
                .env(CHILD, "1")
                .env("RUST_BACKTRACE", "0"),
        );
        let rest = harness::command::stderr(&output).strip_prefix(&"line\n".repeat(500)).unwrap();
        assert!(rest.contains("panicked at") && rest.contains("on purpose"), "{rest}");
    }
}
