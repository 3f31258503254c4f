//! Commands that run to their end, and checks of their output.

use std::ffi::OsStr;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use crate::{Signal, signal_to};

/// Deadline of a command. The slowest ones check the stores of all releases.
const LONGEST: Duration = Duration::from_mins(10);

/// Returns a command without the variables that Setstone, etcd and etcdctl read as settings.
pub fn command(program: impl AsRef<OsStr>, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments);
    without_variables(&mut command, &["SETSTONE_", "ETCD"]);
    command
}

/// Keeps a command from inheriting the variables with these prefixes.
pub fn without_variables(command: &mut Command, prefixes: &[&str]) {
    for (name, _) in std::env::vars_os() {
        if prefixes.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
}

/// Returns a command of the program that `variable` names, or else of `name` on the `PATH`.
pub fn tool(variable: &str, name: &str, arguments: &[&str]) -> Command {
    command(std::env::var_os(variable).unwrap_or_else(|| name.into()), arguments)
}

/// Returns the directory of etcd's programs.
pub fn etcd_directory() -> PathBuf {
    let directory = std::env::var_os("ETCD_BIN").filter(|text| !text.is_empty());
    directory.expect("ETCD_BIN must name the directory that tests/tools/etcd/build prints").into()
}

/// Runs a command without input.
#[track_caller]
pub fn run(command: &mut Command) -> Output {
    finish(command.stdin(Stdio::null()), Vec::new())
}

/// Runs a command with this standard input.
#[track_caller]
pub fn run_with_input(command: &mut Command, input: impl AsRef<[u8]>) -> Output {
    finish(command.stdin(Stdio::piped()), input.as_ref().to_vec())
}

/// Runs a command without blocking the runtime, on which its server may run.
pub async fn run_async(command: Command) -> Output {
    let mut command = tokio::process::Command::from(command);
    let ended = tokio::time::timeout(LONGEST, command.stdin(Stdio::null()).kill_on_drop(true).output()).await;
    ended.expect("the command does not end").unwrap_or_else(|error| panic!("{command:?}: {error}"))
}

#[track_caller]
fn finish(command: &mut Command, input: Vec<u8>) -> Output {
    let mut child = crate::process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
    if let Some(mut pipe) = child.stdin.take() {
        // The command may end before it has read all.
        std::thread::spawn(move || pipe.write_all(&input));
    }
    let (id, (sender, ended)) = (child.id(), std::sync::mpsc::channel());
    std::thread::spawn(move || sender.send(child.wait_with_output()));
    let Ok(output) = ended.recv_timeout(LONGEST) else {
        signal_to(id, Signal::KILL);
        panic!("{command:?} does not end");
    };
    output.unwrap()
}

/// Runs a command that must succeed. Returns its standard output.
#[track_caller]
pub fn succeeds(command: &mut Command) -> String {
    let output = run(command);
    assert!(output.status.success(), "{command:?}: {}: {}", output.status, said(&output));
    stdout(&output).to_owned()
}

/// Returns the exit code. Panics if a signal ended the command.
#[track_caller]
pub fn code(output: &Output) -> i32 {
    output.status.code().unwrap()
}

/// Returns the standard output, which must be text.
pub fn stdout(output: &Output) -> &str {
    std::str::from_utf8(&output.stdout).unwrap()
}

/// Returns the standard error, which must be text.
pub fn stderr(output: &Output) -> &str {
    std::str::from_utf8(&output.stderr).unwrap()
}

/// Returns the standard output, followed by the standard error.
pub fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Returns the JSON that a successful command has printed.
#[track_caller]
pub fn json(output: &Output) -> serde_json::Value {
    assert_eq!(code(output), 0, "{}", said(output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Checks the exit code, and that the standard error contains a text.
#[track_caller]
pub fn assert_fails(output: &Output, exit: i32, text: &str) {
    assert!(code(output) == exit && stderr(output).contains(text), "not {exit} and {text:?}: {output:?}");
}
