//! Requests to stop the process: SIGTERM, SIGINT and, if configured, the end of standard input.

use std::io::{self, Read};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

/// Stream of requests to stop.
#[derive(Debug)]
pub(super) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    input: Option<mpsc::Receiver<()>>,
}

impl Signals {
    /// Starts to listen.
    ///
    /// # Errors
    /// The system refuses a signal handler.
    pub fn new(with_input: bool) -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            input: with_input.then(watch_input),
        })
    }

    /// Waits for the next request to stop, and returns its name.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            () = input_ended(&mut self.input) => "end of standard input",
        }
    }
}

/// Waits for the end of standard input. Never returns if standard input is not watched, or its end was
/// already reported.
async fn input_ended(input: &mut Option<mpsc::Receiver<()>>) {
    match input {
        Some(end) => {
            end.recv().await;
            *input = None;
        }
        None => std::future::pending().await,
    }
}

/// Reads standard input to its end, on its own thread. A blocking read of a pipe cannot be cancelled, and
/// would keep the runtime from shutting down.
fn watch_input() -> mpsc::Receiver<()> {
    let (end, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut buffer = [0; 1024];
        let mut input = io::stdin().lock();
        while matches!(input.read(&mut buffer), Ok(1..)) {}
        drop(end);
    });
    receiver
}
