//! Three member processes on loopback.

use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use crate::protocol::{Request, Start, System, Variant};
use crate::{MEMBERS, Result};

/// Maximum time for an answer, beyond the duration of its workload. It suffices to write the keys with one sync
/// of 25 ms each.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(300);
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Cluster {
    pub members: Vec<Member>,
    directory: TempDir,
}

pub struct Member {
    name: String,
    process: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Cluster {
    /// Creates a directory in `parent`, and no process yet.
    pub fn new(parent: &Path) -> Result<Self> {
        let directory = TempDir::with_prefix_in("vs-hiqlite-", parent)
            .map_err(|error| format!("cannot create a directory in {}: {error}", parent.display()))?;
        Ok(Self { members: Vec::new(), directory })
    }

    /// Starts the members, and waits until all of them vote.
    pub async fn start(&mut self, system: System, variant: Variant) -> Result<()> {
        let listeners: Vec<_> =
            (0..2 * MEMBERS).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<std::io::Result<_>>()?;
        let mut peers: Vec<_> =
            listeners.into_iter().map(|listener| listener.local_addr()).collect::<std::io::Result<_>>()?;
        let apis = peers.split_off(MEMBERS.into());
        for ordinal in 0..MEMBERS {
            let directory = self.directory.path().join(ordinal.to_string());
            let start =
                Start { system, variant, ordinal, peers: peers.clone(), apis: apis.clone(), directory };
            let mut member = Member::spawn(format!("member {ordinal} of {system:?}"))?;
            member.send(&start).await?;
            self.members.push(member);
        }
        for member in &mut self.members {
            member.receive::<()>(ANSWER_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Returns the position of the leader.
    pub async fn leader(&mut self) -> Result<usize> {
        for (position, member) in self.members.iter_mut().enumerate() {
            if member.ask(Request::IsLeader).await? {
                return Ok(position);
            }
        }
        Err("the cluster has no leader; repeat the run on an idle machine".into())
    }

    /// Returns the mean resident memory of the members, in MiB.
    pub fn memory(&self) -> Result<f64> {
        let kibibytes = self.members.iter().map(Member::resident_kibibytes).sum::<Result<f64>>()?;
        Ok(kibibytes / 1024.0 / f64::from(MEMBERS))
    }

    /// Kills the members, and then removes their data.
    pub async fn stop(mut self) -> Result<()> {
        for member in &mut self.members {
            let killed = timeout(KILL_TIMEOUT, member.process.kill()).await;
            killed.map_err(|_| format!("{} did not end", member.name))??;
        }
        Ok(self.directory.close()?)
    }
}

impl Member {
    fn spawn(name: String) -> Result<Self> {
        // Both systems read settings from the environment, and hiqlite also a proxy.
        let mut process = Command::new(std::env::current_exe()?)
            .arg("member")
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let (input, output) = process.stdin.take().zip(process.stdout.take()).ok_or("a pipe is missing")?;
        Ok(Self { name, process, input, output: BufReader::new(output).lines() })
    }

    pub async fn ask<T: DeserializeOwned>(&mut self, request: Request) -> Result<T> {
        let work = match request {
            Request::Measure(_, duration) | Request::MeasureAlone(.., duration) => 2 * duration,
            Request::IsLeader | Request::Fill | Request::Verify => Duration::ZERO,
        };
        self.send(&request).await?;
        self.receive(work + ANSWER_TIMEOUT).await.map_err(|error| format!("{request:?}: {error}").into())
    }

    /// Sends a message. This never waits, because the pipe holds at most this one line.
    async fn send(&mut self, message: &impl Serialize) -> Result<()> {
        let line = serde_json::to_string(message)? + "\n";
        let sent = self.input.write_all(line.as_bytes()).await;
        sent.map_err(|error| format!("{} has ended: {error}", self.name).into())
    }

    async fn receive<T: DeserializeOwned>(&mut self, limit: Duration) -> Result<T> {
        let line = timeout(limit, self.output.next_line())
            .await
            .map_err(|_| format!("{} did not answer in {} s", self.name, limit.as_secs()))??
            .ok_or_else(|| format!("{} has ended", self.name))?;
        Ok(serde_json::from_str(&line)?)
    }

    fn resident_kibibytes(&self) -> Result<f64> {
        let id = self.process.id().ok_or_else(|| format!("{} has ended", self.name))?;
        let status = std::fs::read_to_string(format!("/proc/{id}/status"))?;
        let field = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next());
        Ok(field.ok_or_else(|| format!("{} has ended", self.name))?.parse()?)
    }
}
