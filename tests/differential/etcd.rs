//! Members of a real etcd on free ports. Their data directories are removed at the end.

use std::net::SocketAddr;
use std::path::Path;

use harness::command::{command, succeeds};
use harness::etcd::{Member, PATIENCE, initial_cluster};
use harness::ports::free_address;
use harness::waiting::within;
use harness::web::try_get;

/// With this program, where the system has it, etcd ends with the test even if the test is killed.
const SETPRIV: [&str; 4] = ["/usr/bin/setpriv", "--pdeathsig", "KILL", "--"];

/// An etcd process that is killed when this value is dropped.
pub struct Etcd {
    pub address: SocketAddr,
    member: Member,
    arguments: Vec<String>,
    _root: tempfile::TempDir,
}

impl Etcd {
    /// Prepares a member of the etcd in this directory.
    fn new(directory: &Path, name: &str) -> Self {
        let (root, etcd) = (tempfile::tempdir().unwrap(), directory.join("etcd"));
        let under: &[&str] = if Path::new(SETPRIV[0]).exists() { &SETPRIV } else { &[] };
        // This data need not survive a power loss.
        let program =
            [under, &[etcd.to_str().unwrap(), "--unsafe-no-fsync", "--log-level", "error"]].concat();
        let member = Member::new(&program, root.path(), name);
        Self { address: member.client, arguments: vec![initial_cluster([&member])], member, _root: root }
    }

    /// Starts the etcd in this directory, and waits until it serves.
    pub async fn start(directory: &Path) -> Self {
        Self::start_with(directory, &[]).await
    }

    /// Like [`Self::start`], with additional arguments.
    pub async fn start_with(directory: &Path, arguments: &[&str]) -> Self {
        Self::new(directory, "default").launch(arguments).await
    }

    /// Like [`Self::start_with`], with a second port for clients that uses TLS. Returns its URL too.
    pub async fn start_with_tls(directory: &Path, arguments: &[&str]) -> (Self, String) {
        let (etcd, url) = (Self::new(directory, "default"), format!("https://{}", free_address()));
        let urls = format!("{},{url}", etcd.member.client_url());
        let urls = ["--listen-client-urls", &urls, "--advertise-client-urls", &urls];
        (etcd.launch(&[&urls, arguments].concat()).await, url)
    }

    /// Starts an etcd with the content of a backup.
    pub async fn restored(directory: &Path, backup: &Path, arguments: &[&str]) -> Self {
        let etcd = Self::new(directory, "default");
        let mut restore = command(directory.join("etcdutl"), &["snapshot", "restore", "--name", "default"]);
        restore.arg(backup).arg("--data-dir").arg(&etcd.member.data).args(&etcd.arguments);
        succeeds(restore.args(["--initial-advertise-peer-urls", &etcd.member.peer_url()]));
        etcd.launch(arguments).await
    }

    async fn launch(mut self, arguments: &[&str]) -> Self {
        self.arguments.extend(arguments.iter().map(ToString::to_string));
        self.start_again().await;
        self
    }

    /// Starts a cluster of three members.
    pub async fn start_three(directory: &Path) -> [Self; 3] {
        let members = ["m0", "m1", "m2"].map(|name| Self::new(directory, name));
        let cluster = initial_cluster(members.iter().map(|etcd| &etcd.member));
        let cluster = [cluster.as_str()];
        let [a, b, c] = members.map(|etcd| etcd.launch(&cluster));
        tokio::join!(a, b, c).into()
    }

    /// Kills the process.
    pub fn kill(&mut self) {
        self.member.kill();
    }

    /// Starts the member with its arguments, and waits until it serves. An alarm does not hinder it.
    pub async fn start_again(&mut self) {
        // Not `spawn`, because etcd 3.4 cannot log to a file with its default logger.
        self.member.replace(self.member.command().args(&self.arguments));
        within(PATIENCE, "etcd is healthy", async || {
            self.member.process().assert_runs();
            let health = try_get(self.address, "/health").await.ok()?.body;
            (health.contains(r#""health":"true""#) || health.contains("ALARM")).then_some(())
        })
        .await;
    }
}
