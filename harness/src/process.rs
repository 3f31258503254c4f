//! Programs that run beside a test.

use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tempfile::NamedTempFile;

use crate::waiting::Looks;
use crate::{blocking, files};

/// A child process, which is killed when this value is dropped. If the test fails, the end of its output is printed.
pub struct Process {
    /// The process, for its pipes.
    pub child: Child,
    /// Deadline of each wait for this process.
    pub patience: Duration,
    line: String,
    /// Standard output and standard error. Unlike pipes, files never block the process.
    outputs: [NamedTempFile; 2],
}

/// Sends a signal to a process.
pub fn signal_to(id: u32, signal: Signal) {
    kill_process(Pid::from_raw(id.cast_signed()).unwrap(), signal).unwrap();
}

#[track_caller]
pub(crate) fn spawn(command: &mut Command) -> Child {
    match command.spawn() {
        Ok(child) => child,
        Err(error) => panic!("{command:?}: {error}; CONTRIBUTING.md lists the programs that tests need"),
    }
}

impl Process {
    /// Starts a process without input, and records its output.
    pub fn start(command: &mut Command) -> Self {
        Self::start_with(command, |command| command)
    }

    /// Like [`Self::start`], after `redirect` has replaced some of the standard streams.
    pub fn start_with(command: &mut Command, redirect: impl FnOnce(&mut Command) -> &mut Command) -> Self {
        Self::launch(command, [(); 2].map(|()| NamedTempFile::new().unwrap()), redirect)
    }

    /// Like [`Self::start`], but the standard output goes into the log too, in the order of the writes.
    pub fn start_with_one_log(command: &mut Command) -> Self {
        let outputs = [(); 2].map(|()| NamedTempFile::new().unwrap());
        let log = outputs[1].as_file().try_clone().unwrap();
        Self::launch(command, outputs, |command| command.stdout(log))
    }

    fn launch(
        command: &mut Command,
        outputs: [NamedTempFile; 2],
        redirect: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Self {
        let [output, errors] = outputs.each_ref().map(|file| file.as_file().try_clone().unwrap());
        command.stdin(Stdio::null()).stdout(output).stderr(errors);
        let line = [command.get_program()].into_iter().chain(command.get_args()).collect::<Vec<_>>();
        let line = line.join(" ".as_ref()).to_string_lossy().into_owned();
        Self { child: spawn(redirect(command)), patience: blocking::PATIENCE, line, outputs }
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the standard output so far.
    pub fn stdout(&self) -> String {
        files::text(self.outputs[0].path())
    }

    /// Returns the standard error so far.
    pub fn log(&self) -> String {
        files::text(self.outputs[1].path())
    }

    /// Returns the exit status, or `None` while the process runs.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Panics if the process has ended.
    #[track_caller]
    pub fn assert_runs(&mut self) {
        assert_eq!(self.status(), None, "`{}` has ended", self.line);
    }

    /// Waits until a condition holds. The process must not end before.
    pub async fn until(&mut self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        let mut looks = Looks::within(self.patience);
        loop {
            // Read before the condition: a process may meet it and end at once.
            let status = self.status();
            if holds(self) {
                return;
            }
            assert_eq!(status, None, "`{}` has ended before: {what}", self.line);
            looks.next(what).await;
        }
    }

    /// Waits until the standard error contains a text.
    pub async fn says(&mut self, text: &str) {
        self.until(text, |process| process.log().contains(text)).await;
    }

    /// Waits until the process ends by itself.
    pub async fn ended(&mut self) -> ExitStatus {
        let mut looks = Looks::within(self.patience);
        loop {
            match self.status() {
                Some(status) => return status,
                None => looks.next(format!("`{}` ends", self.line)).await,
            }
        }
    }

    /// Waits until the process ends by itself, and returns its exit code.
    pub async fn exit_code(&mut self) -> i32 {
        self.ended().await.code().expect("a signal has ended the process")
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        signal_to(self.id(), signal);
    }

    /// Sends SIGSTOP, and waits until every thread has stopped. This takes a while on a busy machine.
    pub async fn pause(&mut self) {
        self.signal(Signal::STOP);
        let tasks = format!("/proc/{}/task", self.id());
        // The state follows the name in parentheses. The thread may have ended meanwhile.
        let is_stopped = |stat: String| stat.rsplit_once(") ").is_none_or(|(_, rest)| rest.starts_with('T'));
        self.until("it stops", |_| {
            files::entries(&tasks).iter().all(|task| is_stopped(files::text(task.join("stat"))))
        })
        .await;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The id of a process that has not been waited for cannot belong to another one.
        if matches!(self.child.try_wait(), Ok(None)) {
            // Fails unless the process leads a group of its own, as a script with children may.
            let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
        if std::thread::panicking() {
            let [output, errors] = self.outputs.each_ref().map(|file| files::tail(file.path()));
            println!("--- the end of the output of `{}`\n{output}{errors}", self.line);
        }
    }
}
