//! Unix sockets for clients and between members.

use std::path::Path;
use std::process::Command;

use harness::{Process, Signal};
use setstone::client::{Kv, Options, Remote};

use super::{etcd, until};

/// Two members that have no port.
struct Members {
    root: tempfile::TempDir,
    processes: Vec<Process>,
}

const NAMES: [&str; 2] = ["a", "b"];

impl Members {
    fn new() -> Self {
        Self { root: tempfile::tempdir().unwrap(), processes: Vec::new() }
    }

    fn url(&self, member: &str, kind: &str) -> String {
        format!("unix://{}", self.root.path().join(format!("{member}-{kind}.sock:1")).display())
    }

    fn command(&self, member: &str) -> Command {
        let cluster = NAMES.map(|name| format!("{name}={}", self.url(name, "peer"))).join(",");
        let (client, peer) = (self.url(member, "client"), self.url(member, "peer"));
        let mut command = etcd(&["--name", member, "--initial-cluster", &cluster]);
        command.arg("--data-dir").arg(self.root.path().join(member));
        for (flag, url) in [("listen", &peer), ("initial-advertise", &peer)] {
            command.args([&format!("--{flag}-peer-urls"), url]);
        }
        for flag in ["listen", "advertise"] {
            command.args([&format!("--{flag}-client-urls"), &client]);
        }
        command
    }

    fn start(&mut self) {
        self.processes = NAMES.map(|name| Process::start(&mut self.command(name))).into();
    }

    fn sockets(&self) -> usize {
        let files = std::fs::read_dir(self.root.path()).unwrap();
        files.filter(|file| file.as_ref().unwrap().path().to_string_lossy().contains(".sock")).count()
    }

    fn client(&self, member: &str) -> Remote {
        Remote::new(&self.url(member, "client"), &Options::default()).unwrap()
    }
}

#[tokio::test]
async fn members_and_clients_need_no_ports() {
    let mut members = Members::new();
    members.start();
    until("the members serve", async || members.client("a").put("k", "first").await.ok()).await;
    assert_eq!(members.client("b").get("k").await.unwrap().unwrap().value, "first");
    assert_eq!(members.sockets(), 4);

    // The killed processes leave their sockets behind.
    members.processes.clear();
    assert_eq!(members.sockets(), 4);
    members.start();
    let pair = until("they serve again", async || members.client("b").get("k").await.ok()).await;
    assert_eq!(pair.unwrap().value, "first");

    for process in &members.processes {
        process.signal(Signal::TERM);
    }
    until("the sockets are gone", async || (members.sockets() == 0).then_some(())).await;
}

#[test]
fn a_file_that_is_no_socket_stays() {
    let members = Members::new();
    let file = members.url("a", "client");
    let file = Path::new(file.strip_prefix("unix://").unwrap());
    std::fs::write(file, "precious").unwrap();
    let ended = members.command("a").output().unwrap();
    assert!(!ended.status.success());
    let said = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(said.contains("there is a file that is no socket"), "{said}");
    assert_eq!(std::fs::read(file).unwrap(), b"precious");
}
