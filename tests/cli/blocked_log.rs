//! A member whose log is not read.

use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;

use harness::Process;
use harness::blocking::{block_on, until};
use harness::ports::free_addresses;

use super::{Member, setstone};

/// Starts a process whose outputs are full. Returns it with their reading end.
fn start_blocked(command: &mut Command) -> (Process, UnixStream) {
    let (mut writer, reader) = UnixStream::pair().unwrap();
    writer.set_nonblocking(true).unwrap();
    while writer.write(b"x").is_ok() {}
    writer.set_nonblocking(false).unwrap();
    let output = || OwnedFd::from(writer.try_clone().unwrap());
    (Process::start_with(command, |command| command.stdout(output()).stderr(output())), reader)
}

/// Starts such a member, and waits until it serves. `line` has the words CLIENT, PEER and ADMIN for its addresses.
fn serving(line: &str, directory: &tempfile::TempDir) -> (Member, UnixStream) {
    let [client, peer, admin] = free_addresses();
    let line = line.replace("CLIENT", &client.to_string()).replace("PEER", &peer.to_string());
    let line = line.replace("ADMIN", &admin.to_string());
    let (process, reader) = start_blocked(setstone(&[]).args(line.split(' ')).current_dir(directory));
    let mut member = harness::Member { process, client, admin };
    block_on(member.serves());
    (member.into(), reader)
}

const SERVE: &str = "serve --memory --listen-client CLIENT --listen-admin ADMIN";
const ETCD: &str = "etcd --log-outputs stdout --listen-client-urls http://CLIENT --advertise-client-urls http://CLIENT \
                    --listen-peer-urls http://PEER --initial-advertise-peer-urls http://PEER \
                    --initial-cluster default=http://PEER --listen-metrics-urls http://ADMIN";

#[test]
fn a_member_serves_and_stops() {
    for line in [SERVE, ETCD] {
        let directory = tempfile::tempdir().unwrap();
        let (member, _reader) = serving(line, &directory);
        member.must("put k v");
        member.stop();
    }
}

#[test]
fn lost_lines_are_counted() {
    let directory = tempfile::tempdir().unwrap();
    let (member, reader) = serving(SERVE, &directory);
    let lost = || member.process.metric("setstone_log_lines_lost_total");
    assert_eq!(lost(), 0.0);
    drop(reader);
    until("lines are lost", || (lost() > 0.0).then_some(()));
}

#[test]
fn a_failed_start_exits_with_its_code() {
    let line = "serve --memory --listen-client 127.0.0.1:0 --listen-admin none --root-password-file /nowhere";
    let (mut process, _reader) = start_blocked(setstone(&[]).args(line.split(' ')));
    assert_eq!(block_on(process.exit_code()), 10);
}
