//! `setstone serve` as a process.

use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::process::{Command, Stdio};

use crate::blocking::block_on;
use crate::ports::free_addresses;
use crate::web::{self, Reply};
use crate::{Process, Signal, metrics, usage};

/// A member with a client port and an admin port.
pub struct Member {
    /// Process of the member.
    pub process: Process,
    /// Address of the client port.
    pub client: SocketAddr,
    /// Address of the admin port.
    pub admin: SocketAddr,
}

impl Member {
    /// Starts a command of `setstone serve` on free ports, and does not wait. Its standard input is an open pipe.
    pub fn spawn(serve: &mut Command) -> Self {
        let [client, admin] = free_addresses();
        serve.args(["--listen-client", &client.to_string(), "--listen-admin", &admin.to_string()]);
        Self { process: Process::start_with(serve, |serve| serve.stdin(Stdio::piped())), client, admin }
    }

    /// Waits until the member reports that it is ready. It may answer clients earlier, but it is ready only once it
    /// has caught up.
    pub async fn serves(&mut self) {
        self.until("it serves", |member| member.http("/readyz").status == 200).await;
    }

    /// Waits until a condition holds. The member must not end before.
    pub async fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let mut looks = crate::waiting::Looks::within(self.patience);
        while !holds(self) {
            self.assert_runs();
            looks.next(what).await;
        }
    }

    /// Returns the answer of the admin port. Without an answer, the status is 0 and the body is empty.
    pub fn http(&self, path: &str) -> Reply {
        block_on(web::try_get(self.admin, path)).unwrap_or_default()
    }

    /// Returns the value of a series, which must exist.
    pub fn metric(&self, series: &str) -> f64 {
        metrics::value(&self.http("/metrics").body, series).unwrap_or_else(|| panic!("no {series}"))
    }

    /// Returns the resident memory in bytes.
    pub fn resident(&self) -> usize {
        usage::resident(self.id()) as usize
    }

    /// Sends SIGTERM, and returns the exit code.
    pub async fn terminate(mut self) -> i32 {
        self.signal(Signal::TERM);
        let code = self.exit_code().await;
        if code != 0 {
            println!("{}", self.log());
        }
        code
    }
}

impl Deref for Member {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}

impl DerefMut for Member {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.process
    }
}
