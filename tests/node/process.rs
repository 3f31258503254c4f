//! `setstone serve` as a separate process.

use std::path::Path;

use harness::Member;
use harness::command::command;

use crate::support::SETSTONE;

/// Starts a member without waiting. `under` is a program, with its arguments, that runs it in another environment.
pub fn spawn(under: &[String], directory: &Path, more: &[&str]) -> Member {
    let words = [under, &[SETSTONE.to_owned()]].concat();
    let mut serve = command(&words[0], &[]);
    let mut member =
        Member::spawn(serve.args(&words[1..]).args(["serve", "--data-dir"]).arg(directory).args(more));
    member.patience = std::time::Duration::from_secs(30);
    member
}

/// Starts a member, and waits until it serves.
pub async fn start(directory: &Path, more: &[&str]) -> Member {
    start_under(&[], directory, more).await
}

/// Like [`start`], under another program.
pub async fn start_under(under: &[String], directory: &Path, more: &[&str]) -> Member {
    let mut member = spawn(under, directory, more);
    member.serves().await;
    member
}

/// Starts members that find each other by a fixed list, and waits until they serve.
pub async fn start_cluster<const COUNT: usize>(root: &Path, more: &[&str]) -> Vec<Member> {
    let peers = harness::ports::free_addresses::<COUNT>().map(|address| address.to_string()).join(",");
    let spawn = |ordinal: String| {
        spawn(&[], &root.join(&ordinal), &[&["--peers", &peers, "--ordinal", &ordinal], more].concat())
    };
    let mut members: Vec<_> = (0..COUNT).map(|ordinal| spawn(ordinal.to_string())).collect();
    for member in &mut members {
        member.serves().await;
    }
    members
}

/// Runs a member that must end by itself. Returns its exit code and its log.
pub async fn refused(directory: &Path, more: &[&str]) -> (i32, String) {
    refused_under(&[], directory, more).await
}

/// Like [`refused`], under another program.
pub async fn refused_under(under: &[String], directory: &Path, more: &[&str]) -> (i32, String) {
    let mut member = spawn(under, directory, more);
    (member.exit_code().await, member.log())
}
