//! Members with etcd's command line: etcd itself, or `setstone etcd`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::command::command;
use crate::ports::free_addresses;
use crate::{Process, Signal, files};

/// Deadline for everything that a test waits for. A member that joins takes several elections.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// A member: its addresses and files, and its process unless it was killed.
pub struct Member {
    /// Program, and the arguments before the flags.
    pub program: Vec<String>,
    /// Value of `--name`.
    pub name: String,
    /// Scheme of both URLs. With `unix`, sockets beside the data directory replace the ports.
    pub scheme: &'static str,
    /// Address of the client port.
    pub client: SocketAddr,
    /// Address of the peer port.
    pub peer: SocketAddr,
    /// Host in the peer URL, if it is not the address.
    pub peer_host: Option<&'static str>,
    /// Data directory.
    pub data: PathBuf,
    /// File for `--log-outputs`.
    pub log: PathBuf,
    /// The last process that was started.
    pub process: Option<Process>,
}

/// Returns the program of the members under test: `etcd` of this binary, or else the words of `SETSTONE_STORE`.
/// With `SETSTONE_STORE=DIR/etcd`, a test of a client runs against etcd itself.
pub fn program(setstone: impl FnOnce() -> String) -> Vec<String> {
    match std::env::var("SETSTONE_STORE") {
        Ok(words) => words.split_whitespace().map(str::to_owned).collect(),
        Err(_) => vec![setstone(), "etcd".into()],
    }
}

/// Returns the flag `--initial-cluster` with these members.
pub fn initial_cluster<'a>(members: impl IntoIterator<Item = &'a Member>) -> String {
    let founders = members.into_iter().map(|member| format!("{}={}", member.name, member.peer_url()));
    format!("--initial-cluster={}", founders.collect::<Vec<_>>().join(","))
}

impl Member {
    /// Prepares a member on free ports, with its files below `root`.
    pub fn new(program: &[&str], root: &Path, name: &str) -> Self {
        let program = program.iter().map(|word| (*word).to_owned()).collect();
        let ([client, peer], data, log) =
            (free_addresses(), root.join(name), root.join(format!("{name}.log")));
        Self {
            program,
            name: name.into(),
            scheme: "http",
            client,
            peer,
            peer_host: None,
            data,
            log,
            process: None,
        }
    }

    /// Returns the client URL.
    pub fn client_url(&self) -> String {
        self.url("client", &self.client.to_string())
    }

    /// Returns the peer URL.
    pub fn peer_url(&self) -> String {
        let host = self.peer_host.map_or_else(|| self.peer.ip().to_string(), str::to_owned);
        self.url("peer", &format!("{host}:{}", self.peer.port()))
    }

    fn url(&self, kind: &str, address: &str) -> String {
        match self.scheme {
            "unix" => format!("unix://{}-{kind}.sock:1", self.data.display()),
            scheme => format!("{scheme}://{address}"),
        }
    }

    /// Returns the flags for name, URLs and data directory. They use each spelling that Go accepts.
    pub fn flags(&self) -> Vec<String> {
        let (client, peer, data) = (self.client_url(), self.peer_url(), self.data.to_str().unwrap());
        let flags: [&[&str]; 3] = [
            &["--name", &self.name, "--data-dir", data],
            &["--listen-client-urls", &client, "--advertise-client-urls", &client],
            &["-listen-peer-urls", &peer, &format!("--initial-advertise-peer-urls={peer}")],
        ];
        flags.concat().into_iter().map(str::to_owned).collect()
    }

    /// Returns the command with the member's own flags.
    pub fn command(&self) -> Command {
        let mut command = command(&self.program[0], &[]);
        command.args(&self.program[1..]).args(self.flags());
        command
    }

    /// Starts the member with its log and `more`, and does not wait. Of equal flags, the last one counts.
    pub fn spawn(&mut self, more: &[&str]) {
        self.replace(self.command().arg("--log-outputs").arg(&self.log).args(more));
    }

    /// Kills the member's process, deletes its log, and starts this command instead.
    pub fn replace(&mut self, command: &mut Command) {
        self.kill();
        let _ = std::fs::remove_file(&self.log);
        self.process.insert(Process::start(command)).patience = PATIENCE;
    }

    /// Starts the member, and waits until it serves.
    pub async fn start(&mut self, more: &[&str]) {
        self.spawn(more);
        self.serves().await;
    }

    /// Returns the process, which must have been started.
    pub fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("the member has no process")
    }

    /// Returns the log of the last process.
    pub fn said(&self) -> String {
        files::text(&self.log)
    }

    /// Waits until the log contains a text. The process must still run then.
    pub async fn says(&mut self, text: &str) {
        let log = self.log.clone();
        self.process().until(text, |_| files::text(&log).contains(text)).await;
        self.process().assert_runs();
    }

    /// Waits for the line of the log that scripts wait for.
    pub async fn serves(&mut self) {
        self.says("ready to serve client requests").await;
    }

    /// Kills the process, if there is one.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Waits until the process ends by itself, and returns its exit code.
    pub async fn exit_code(&mut self) -> i32 {
        self.process().exit_code().await
    }

    /// Sends SIGTERM, and checks that the process ends with success.
    pub async fn terminate(&mut self) {
        self.process().signal(Signal::TERM);
        assert_eq!(self.exit_code().await, 0);
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("--- the end of the log of {}\n{}", self.name, files::tail(&self.log));
        }
    }
}
