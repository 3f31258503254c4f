//! A cluster of the last release on machines is upgraded as docs/upgrading.md says, and no call of etcd's client fails.

use std::net::SocketAddr;
use std::path::Path;

use harness::bystander::{self, Bystander};
use harness::command::command;
use harness::ports::free_addresses;
use harness::waiting::until;
use harness::{Member, Process, releases};

/// The disks and the ports of three machines.
struct Machines {
    root: tempfile::TempDir,
    peers: [SocketAddr; 3],
    clients: [SocketAddr; 3],
    admins: [SocketAddr; 3],
    has_users: bool,
}

fn list(addresses: &[SocketAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

impl Machines {
    fn spawn(&self, ordinal: usize, program: &Path, level_delay: &str) -> Member {
        let (client, admin, peers) = (self.clients[ordinal], self.admins[ordinal], list(&self.peers));
        let line = format!(
            "serve --ordinal {ordinal} --peers {peers} --data-dir {ordinal} --listen-client {client} \
             --listen-admin {admin} --level-delay {level_delay} --bcrypt-cost 4"
        );
        let mut serve = command(program, &line.split(' ').collect::<Vec<_>>());
        serve.current_dir(self.root.path());
        if self.has_users {
            // The step of the changelog. The release must ignore it.
            serve.args(["--root-password-file", "password"]).env("SETSTONE_PEER_NETWORK_PROTECTED", "true");
        }
        Member { process: Process::start(&mut serve), client, admin }
    }

    /// Replaces one member after the other.
    async fn roll(&self, members: &mut Vec<Member>, program: &Path, level_delay: &str) {
        for ordinal in 0..3 {
            assert_eq!(members.remove(ordinal).terminate().await, 0);
            members.insert(ordinal, self.spawn(ordinal, program, level_delay));
            members[ordinal].serves().await;
        }
    }
}

/// Returns the level of the cluster, and the highest one that the member reads.
fn levels(member: &Member) -> [u64; 2] {
    let status = member.http("/status").json();
    ["level", "newestLevel"].map(|field| status[field].as_u64().unwrap())
}

async fn upgrade_and_roll_back(has_users: bool) {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("password"), "secret").unwrap();
    let (old, new) = (releases::last().unpack(root.path()), Path::new(env!("CARGO_BIN_EXE_setstone")));
    let (peers, clients, admins) = (free_addresses(), free_addresses(), free_addresses());
    let machines = Machines { root, peers, clients, admins, has_users };
    let mut members: Vec<_> = (0..3).map(|ordinal| machines.spawn(ordinal, &old, "1h")).collect();
    for member in &mut members {
        member.serves().await;
    }
    let login: &[&str] = if has_users { &["-user", "root:secret"] } else { &[] };
    let mut client = Bystander::start(bystander::go(login).arg(format!("all={}", list(&clients)))).await;

    let [old_level, newest] =
        [releases::last().level, setstone_types::identity::Level::NEWEST.0].map(u64::from);
    for (what, program, reads) in [("the upgrade", new, newest), ("the rollback", &old, old_level)] {
        client.notices_nothing(what, async || machines.roll(&mut members, program, "1h").await).await;
        assert!(members.iter().all(|member| levels(member) == [old_level, reads]), "{what}");
    }
    let complete = async || {
        machines.roll(&mut members, new, "0s").await;
        until("the level", async || members.iter().all(|it| levels(it) == [newest; 2]).then_some(())).await;
    };
    client.notices_nothing("the upgrade with its level", complete).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow and weekly upgrade: needs releases, bystander"]
async fn no_call_fails_in_an_upgrade_or_its_rollback() {
    upgrade_and_roll_back(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow and weekly upgrade: needs releases, bystander"]
async fn no_call_of_a_user_fails_in_an_upgrade_or_its_rollback() {
    upgrade_and_roll_back(true).await;
}
