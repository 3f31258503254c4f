//! Applications that never repeat a call, and what they notice of an event.
//!
//! Such a program has workers with names of the form `CLIENT/KIND`, each of which makes one call after the other. It
//! prints `workers NAME…` once, and then `ok NAME` or `failed NAME ERROR` for each call.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use crate::Process;
use crate::waiting::Looks;

/// Deadline for the progress of all workers. It exceeds that of a call, so that a worker reports its own hang.
pub const PATIENCE: Duration = Duration::from_mins(2);

/// The calls of a bystander since its start.
#[derive(Clone, Debug, Default)]
pub struct Calls {
    /// Number of successes by worker.
    pub succeeded: BTreeMap<String, usize>,
    /// Number of failures by worker and error.
    pub failed: BTreeMap<String, usize>,
    bytes_read: usize,
}

impl Calls {
    /// Counts the complete lines that are new in the program's output.
    pub fn update(&mut self, output: &str) {
        for line in output[self.bytes_read..].split_inclusive('\n').filter(|line| line.ends_with('\n')) {
            self.bytes_read += line.len();
            match line.trim_end().split_once(' ') {
                Some(("workers", names)) => {
                    self.succeeded.extend(names.split(' ').map(|name| (name.into(), 0)));
                }
                Some(("ok", name)) => *self.succeeded.get_mut(name).expect("the list of workers") += 1,
                Some(("failed", error)) => *self.failed.entry(error.into()).or_default() += 1,
                // The log of a pod includes the standard error.
                _ => {}
            }
        }
    }

    fn since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = (&'a str, usize)> {
        self.succeeded
            .iter()
            .map(|(name, count)| (&**name, count - earlier.succeeded.get(name).unwrap_or(&0)))
    }

    /// Returns whether each worker has begun a call after `earlier`, with success. All older calls have ended then.
    pub fn all_work_since(&self, earlier: &Self) -> bool {
        !self.succeeded.is_empty() && self.since(earlier).all(|(_, count)| count >= 2)
    }

    /// Returns the number of successes since `earlier`, or `None` if a kind of call has none.
    pub fn of_every_kind_since(&self, earlier: &Self) -> Option<usize> {
        let mut kinds = BTreeMap::<_, usize>::new();
        for (name, count) in self.since(earlier) {
            *kinds.entry(name.rsplit('/').next()).or_default() += count;
        }
        (*kinds.values().min()? > 0).then(|| kinds.values().sum())
    }
}

/// Returns the command of the bystander that uses etcd's Go client.
pub fn go(arguments: &[&str]) -> Command {
    let program = std::env::var_os("BYSTANDER").filter(|path| !path.is_empty());
    crate::command::command(
        program.expect("BYSTANDER must be the path that tests/tools/bystander prints"),
        arguments,
    )
}

/// A running bystander.
pub struct Bystander {
    process: Process,
    calls: Calls,
}

impl Bystander {
    /// Starts a program, and waits until all its workers succeed.
    pub async fn start(command: &mut Command) -> Self {
        let mut bystander = Self { process: Process::start(command), calls: Calls::default() };
        bystander.works().await;
        bystander
    }

    /// Returns the calls so far.
    pub fn calls(&mut self) -> Calls {
        self.process.assert_runs();
        self.calls.update(&self.process.stdout());
        self.calls.clone()
    }

    /// Waits until the open calls have ended, and each worker has succeeded again.
    pub async fn works(&mut self) {
        let (before, mut looks) = (self.calls(), Looks::within(PATIENCE));
        while !self.calls().all_work_since(&before) {
            looks.next(format!("NOTICED: a worker is stuck: {:?} after {before:?}", self.calls)).await;
        }
    }

    /// Repeats an event until calls of every kind have succeeded during it, and waits for the open calls. Returns
    /// the number of these successes.
    pub async fn through(&mut self, mut event: impl AsyncFnMut()) -> usize {
        let (before, mut looks) = (self.calls(), Looks::within(PATIENCE));
        loop {
            event().await;
            if let Some(count) = self.calls().of_every_kind_since(&before) {
                self.works().await;
                return count;
            }
            looks.next(format!("NOTICED: a kind of call is stuck: {:?} after {before:?}", self.calls)).await;
        }
    }

    /// Like [`Self::through`], and checks that no call has failed.
    pub async fn notices_nothing(&mut self, what: &str, event: impl AsyncFnMut()) {
        let count = self.through(event).await;
        assert!(self.calls.failed.is_empty(), "NOTICED: {what}: {:#?}", self.calls.failed);
        println!("{what}: {count} calls without an error");
    }
}
