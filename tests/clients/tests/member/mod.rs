//! The member under test: either its own process, or those of `SETSTONE_ENDPOINTS`.

use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use etcd_client::{Client, DeleteOptions};
use harness::Process;
use harness::command::command;
use tokio::sync::{Mutex, MutexGuard};

/// Time for a member to start.
const START: Duration = Duration::from_secs(60);
/// Tests with shared endpoints run one at a time, because one of them compacts revisions that others would
/// read.
static TURN: Mutex<()> = Mutex::const_new(());

/// A member for one test.
pub struct Member {
    endpoints: Vec<String>,
    /// Prefix of all keys of the test.
    prefix: String,
    /// Process of the member, killed at the end; `None` for shared endpoints.
    process: Option<Process>,
    _turn: Option<MutexGuard<'static, ()>>,
}

impl Member {
    /// Starts or connects to a member. `test` makes the keys unique.
    pub async fn start(test: &str) -> Self {
        let mut member = match std::env::var("SETSTONE_ENDPOINTS") {
            Ok(list) if !list.is_empty() => {
                let endpoints = list.split(',').map(str::to_owned).collect();
                let turn = Some(TURN.lock().await);
                Self { endpoints, prefix: String::new(), process: None, _turn: turn }
            }
            _ => Self::spawn(),
        };
        let run = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos();
        member.prefix = format!("clients/{test}/{run}/");
        member.wait().await;
        member
    }

    fn spawn() -> Self {
        let binary = std::env::var("SETSTONE_BIN")
            .expect("SETSTONE_BIN must name the binary, or SETSTONE_ENDPOINTS members that run");
        let address = harness::ports::free_address().to_string();
        let mut serve =
            command(binary, &["serve", "--memory", "--listen-client", &address, "--listen-admin", "none"]);
        serve.args(["--exit-with-stdin", "--log", "warn"]);
        let process = Process::start_with(&mut serve, |serve| serve.stdin(Stdio::piped()));
        Self { endpoints: vec![address], prefix: String::new(), process: Some(process), _turn: None }
    }

    /// Waits until the member accepts a write.
    async fn wait(&mut self) {
        let mut looks = harness::waiting::Looks::within(START);
        loop {
            self.process.iter_mut().for_each(Process::assert_runs);
            let probe = async {
                let mut client = Client::connect(&self.endpoints, None).await?;
                client.delete(self.prefix.as_str(), Some(DeleteOptions::new().with_prefix())).await
            };
            match tokio::time::timeout(Duration::from_secs(2), probe).await {
                Ok(Ok(_)) => return,
                failed => looks.next(format!("the member serves: {failed:?}")).await,
            }
        }
    }

    /// Returns a client of the member.
    pub async fn client(&self) -> Client {
        Client::connect(&self.endpoints, None).await.unwrap()
    }

    /// Returns a key that only this test uses.
    pub fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}
