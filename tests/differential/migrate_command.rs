//! A running `setstone migrate`.

use std::time::Duration;

use harness::command::command;
use harness::{Process, Signal};

use crate::support::measured_binary;

/// Deadline for everything that a test waits for.
pub const PATIENCE: Duration = Duration::from_mins(2);

/// The process. It is killed with this value.
pub struct Migrate {
    process: Process,
    is_cut_over: bool,
}

impl Migrate {
    /// Starts the command for the cluster at `to`.
    pub fn start(to: &str, arguments: &[&str]) -> Self {
        let mut migrate = command(measured_binary(), &["--endpoints", to, "migrate"]);
        let mut process = Process::start_with_one_log(migrate.args(arguments));
        process.patience = PATIENCE;
        Self { process, is_cut_over: arguments.contains(&"--cut-over") }
    }

    pub fn id(&self) -> u32 {
        self.process.id()
    }

    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Kills the command, which must still run.
    pub async fn kill(&mut self) {
        self.process.assert_runs();
        self.signal(Signal::KILL);
        self.process.ended().await;
    }

    /// Waits for `wait`, and fails at once if the command ends before. Only a cut-over may end, with success.
    pub async fn during<T>(&mut self, wait: impl Future<Output = T>) -> T {
        let (mut wait, mut looks) = (Box::pin(wait), tokio::time::interval(harness::waiting::LOOK));
        loop {
            tokio::select! {
                biased;
                found = &mut wait => return found,
                _ = looks.tick() => if let Some(status) = self.process.status() {
                    assert!(status.success() && self.is_cut_over, "the command ended with {status}");
                },
            }
        }
    }

    /// Waits until the command has printed a text.
    pub async fn says(&mut self, text: &str) {
        self.process.says(text).await;
    }

    /// Waits until the command ends. Returns its exit code, and what it printed.
    pub async fn end(mut self) -> (Option<i32>, String) {
        (self.process.ended().await.code(), self.process.log())
    }

    /// Waits until the command ends with an exit code, and has printed a text. Returns all that it printed.
    pub async fn ends(self, code: i32, text: &str) -> String {
        let (found, printed) = self.end().await;
        assert!(
            found == Some(code) && printed.contains(text),
            "not {code} and `{text}`: {found:?}\n{printed}"
        );
        printed
    }
}
