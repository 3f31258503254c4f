//! A member, and the shell of its operator.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use harness::Process;
use harness::command::{run, said};
use harness::ports::free_address;
use harness::waiting::until;

pub const SERVE: &str = "setstone serve";

pub struct Member {
    /// Working directory of all commands.
    root: PathBuf,
    name: String,
    /// Variables of `setstone serve` alone.
    settings: BTreeMap<&'static str, String>,
    /// Variables of all commands.
    variables: BTreeMap<&'static str, String>,
    process: Option<Process>,
}

/// Returns the members of a cluster, which do not run yet.
pub fn cluster<const N: usize>(root: &Path) -> [Member; N] {
    let peers = [(); N].map(|()| free_address().to_string());
    std::array::from_fn(|ordinal| {
        // The name needs quotes in a shell.
        let (name, client, admin) = (format!("member {ordinal}"), free_address(), free_address());
        let settings = [
            ("SETSTONE_PEERS", peers.join(",")),
            ("SETSTONE_ORDINAL", ordinal.to_string()),
            ("SETSTONE_LISTEN_PEER", peers[ordinal].clone()),
            ("SETSTONE_LISTEN_CLIENT", client.to_string()),
            ("SETSTONE_LISTEN_ADMIN", admin.to_string()),
            ("SETSTONE_DATA_DIR", name.clone()),
        ];
        let variables = [
            ("SETSTONE_ENDPOINTS", client.to_string()),
            ("SETSTONE_ADMIN", admin.to_string()),
            ("SETSTONE_TIMEOUT", "30s".into()),
            ("DATA", name.clone()),
        ];
        Member {
            root: root.into(),
            name,
            settings: settings.into(),
            variables: variables.into(),
            process: None,
        }
    })
}

pub async fn start_all(members: &mut [Member], command: &str) {
    members.iter_mut().for_each(|member| member.spawn(command));
    for member in members {
        member.serves().await;
    }
}

impl Member {
    pub fn set(&mut self, name: &'static str, value: &str) {
        self.variables.insert(name, value.into());
    }

    /// Gives every later start automatic backups to `$BACKUPS`, but no seed.
    pub fn upload(&mut self) {
        let folder = self.root.join("backups");
        fs::create_dir_all(&folder).unwrap();
        self.set("BACKUPS", folder.to_str().unwrap());
        self.settings.insert("SETSTONE_BACKUP_TO", self.variables["BACKUPS"].clone());
        self.settings.insert("SETSTONE_BACKUP_CHANGES", "true".into());
    }

    pub fn peer(&self) -> &str {
        &self.settings["SETSTONE_LISTEN_PEER"]
    }

    /// Lets the member listen at another address than the one at which its peers call it. Returns that address.
    pub fn listen_elsewhere(&mut self) -> String {
        self.settings.insert("SETSTONE_LISTEN_PEER", free_address().to_string());
        self.peer().to_owned()
    }

    fn shell(&self, script: &str) -> Command {
        let programs = Path::new(env!("CARGO_BIN_EXE_setstone")).parent().unwrap();
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.env_clear().env("PATH", path).envs(&self.variables).current_dir(&self.root);
        shell.args(["-euc", script]);
        shell
    }

    /// Runs commands until one fails. Returns what they have printed.
    pub fn run(&self, script: &str) -> Result<String, String> {
        let output = run(&mut self.shell(script));
        let said = said(&output);
        if output.status.success() { Ok(said) } else { Err(said) }
    }

    #[track_caller]
    pub fn succeeds(&self, script: &str) -> String {
        match self.run(script) {
            Ok(said) => said,
            Err(said) => panic!("{script}\n{said}"),
        }
    }

    /// Repeats commands until they fail with this text.
    pub async fn fails_with(&self, script: &str, text: &str) -> String {
        until(text, async || self.run(script).err().filter(|said| said.contains(text))).await
    }

    pub fn spawn(&mut self, command: &str) {
        self.kill();
        self.process = Some(Process::start(self.shell(&format!("exec {command}")).envs(&self.settings)));
    }

    pub async fn start(&mut self, command: &str) {
        start_all(std::slice::from_mut(self), command).await;
    }

    /// Waits until the member is ready, in the process that was started.
    pub async fn serves(&mut self) {
        until("the member serves", async || {
            self.process.as_mut().unwrap().assert_runs();
            self.run("setstone status").ok()
        })
        .await;
    }

    pub fn log(&self) -> String {
        self.process.as_ref().map(Process::log).unwrap_or_default()
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Kills the member, and deletes its data.
    pub fn lose(&mut self) {
        self.kill();
        fs::remove_dir_all(self.root.join(&self.name)).unwrap();
    }

    pub fn values<const N: usize>(&self, keys: [&str; N]) -> [String; N] {
        keys.map(|key| self.succeeds(&format!("setstone get {key} --value-only")))
    }

    pub fn revision(&self) -> i64 {
        let said = self.succeeds("setstone get k --prefix --count-only --json");
        serde_json::from_str::<serde_json::Value>(&said).unwrap()["header"]["revision"].as_i64().unwrap()
    }

    /// Checks that a client that has seen this revision must read again.
    pub fn has_jumped_from(&self, before: i64) {
        let said = self.run(&format!("setstone get k --rev {}", before + 1)).unwrap_err();
        assert!(said.contains("compacted"), "{said}");
    }
}
