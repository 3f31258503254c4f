//! A cluster of three members, each in its own process with its own disk.
//!
//! Members start with etcd's command line. `SETSTONE_BIN` names the binary. `SETSTONE_STORE` may instead name
//! a command with arguments separated by spaces, which allows a session to run against etcd itself:
//! `SETSTONE_STORE=/path/to/etcd`. Each cluster has its own loopback addresses, so that no other connection
//! can take the port of a stopped member.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use harness::blocking::{block_on, until};
use harness::etcd::{Member, initial_cluster};
use harness::web::{Reply, request, try_ask};

const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
const ADMIN_PORT: u16 = 2381;
/// Timeout for a question about a member's state.
const ANSWER: Duration = Duration::from_secs(3);

/// A cluster whose processes end with this value. If the test fails, the ends of their logs are printed.
pub struct Cluster {
    root: PathBuf,
    store: Vec<String>,
    network: [u8; 2],
    members: Vec<Member>,
}

/// Returns the command that starts a member.
pub fn store() -> Vec<String> {
    if let Ok(command) = std::env::var("SETSTONE_STORE") {
        return command.split_whitespace().map(str::to_owned).collect();
    }
    let binary = std::env::var("SETSTONE_BIN")
        .expect("SETSTONE_BIN must name the binary, or SETSTONE_STORE a command that takes etcd's flags");
    vec![binary, "etcd".into()]
}

/// Returns whether the members are etcd's own.
pub fn is_etcd() -> bool {
    store().len() == 1
}

/// Returns free loopback addresses: 127.A.B.1 and up.
fn free_network() -> [u8; 2] {
    static NEXT: AtomicU8 = AtomicU8::new(1);
    let process = std::process::id();
    let first = 64 + (process % 128) as u8;
    until("loopback addresses", || {
        let second = NEXT.fetch_add(1, Ordering::Relaxed);
        let is_free = |port| TcpListener::bind((Ipv4Addr::new(127, first, second, 1), port)).is_ok();
        (is_free(CLIENT_PORT) && is_free(PEER_PORT)).then_some([first, second])
    })
}

/// Makes a JSON call, and returns the answer if it is a success.
fn post(member: &Member, path: &str, body: &str) -> Option<Reply> {
    let address = member.client;
    let call = try_ask(address, request(&format!("POST {path}"), &[("host", &address.to_string())], body));
    block_on(async { tokio::time::timeout(ANSWER, call).await })
        .ok()?
        .ok()
        .filter(|reply| reply.status == 200)
}

fn leads(member: &Member) -> bool {
    let status = post(member, "/v3/maintenance/status", "{}").map(|reply| reply.json());
    status.is_some_and(|status| {
        status["leader"].is_string() && status["leader"] == status["header"]["member_id"]
    })
}

fn spawn(member: &mut Member, initial: &str, state: &str) {
    let metrics = format!("--listen-metrics-urls=http://{}:{ADMIN_PORT}", member.client.ip());
    member.spawn(&[initial, "--initial-cluster-state", state, &metrics, "--log-level", "warn"]);
}

impl Cluster {
    /// Starts three members, and waits until all serve. `name` is used for their directory.
    pub fn start(name: &str) -> Self {
        Self::start_with(name, store())
    }

    /// Like [`Self::start`], with this command for the members.
    pub fn start_with(name: &str, store: Vec<String>) -> Self {
        let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&root);
        fs::create_dir_all(&root).unwrap();
        let mut cluster = Self { root, store, network: free_network(), members: Vec::new() };
        for _ in 0..3 {
            cluster.another();
        }
        cluster.restart();
        cluster
    }

    /// Starts the stopped members, and waits until all serve.
    pub fn restart(&mut self) {
        self.start_in_state("new");
    }

    /// Like [`Self::restart`], with this value of `--initial-cluster-state`.
    pub fn start_in_state(&mut self, state: &str) {
        let initial = initial_cluster(&self.members);
        for member in self.members.iter_mut().filter(|member| member.process.is_none()) {
            spawn(member, &initial, state);
        }
        for member in &self.members {
            until(&format!("{} serves", member.name), || post(member, "/v3/kv/range", r#"{"key":"AA=="}"#));
        }
    }

    /// Prepares another member. [`Self::start_added`] starts its process once the session has added it.
    pub fn another(&mut self) -> &Member {
        let (number, [a, b], store) = (self.members.len() as u8, self.network, &self.store);
        let program: Vec<&str> = store.iter().map(String::as_str).collect();
        let mut member = Member::new(&program, &self.root, &format!("m{number}"));
        [member.client, member.peer] =
            [CLIENT_PORT, PEER_PORT].map(|port| ([127, a, b, number + 1], port).into());
        self.members.push(member);
        &self.members[usize::from(number)]
    }

    /// Starts the last member, which was added before. While it is a learner, it only serves serializable
    /// reads.
    pub fn start_added(&mut self) {
        let initial = initial_cluster(&self.members);
        spawn(self.members.last_mut().unwrap(), &initial, "existing");
    }

    /// Stops the last member for good.
    pub fn forget_last(&mut self) {
        self.members.pop().unwrap();
    }

    /// Returns the members.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the client addresses, separated by commas.
    pub fn endpoints(&self) -> String {
        let all: Vec<String> = self.members.iter().map(|member| member.client.to_string()).collect();
        all.join(",")
    }

    /// Returns the index of the leader, as it reports itself.
    pub fn leader(&self) -> usize {
        until("a leader", || self.members.iter().position(|member| member.process.is_some() && leads(member)))
    }

    /// Kills the leader's process. Returns the leader's index.
    pub fn kill_leader(&mut self) -> usize {
        let leader = self.leader();
        self.members[leader].kill();
        leader
    }

    /// Sends SIGTERM to a member, and waits for its end.
    pub async fn terminate(&mut self, index: usize) {
        let mut process = self.members[index].process.take().unwrap();
        process.signal(harness::Signal::TERM);
        process.ended().await;
    }

    /// Waits until a removed member ends by itself, and deletes its data.
    pub async fn erase_removed(&mut self, index: usize) {
        self.members[index].process.take().unwrap().ended().await;
        fs::remove_dir_all(&self.members[index].data).unwrap();
    }

    /// Returns all ports of all members.
    pub fn ports(&self) -> Vec<SocketAddr> {
        let of = |member: &Member| {
            [CLIENT_PORT, PEER_PORT, ADMIN_PORT].map(|port| SocketAddr::new(member.client.ip(), port))
        };
        self.members.iter().flat_map(of).collect()
    }

    /// Returns the process ids of the members.
    pub fn process_ids(&self) -> Vec<u32> {
        self.members.iter().filter_map(|member| member.process.as_ref()).map(harness::Process::id).collect()
    }

    /// Returns whether all processes still run.
    pub fn all_run(&mut self) -> bool {
        self.members
            .iter_mut()
            .filter_map(|member| member.process.as_mut())
            .all(|process| process.status().is_none())
    }

    /// Returns whether any member has panicked, even if it continued.
    pub fn has_panicked(&self) -> bool {
        let errors = self.members.iter().filter_map(|member| Some(member.process.as_ref()?.log()));
        self.members.iter().map(Member::said).chain(errors).any(|text| text.contains("panicked at"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.members.clear();
        if !std::thread::panicking() {
            let _ = fs::remove_dir_all(&self.root);
        }
    }
}
