//! Unix sockets for clients and between members.

use harness::files::entries;
use harness::{Cluster, Signal};
use setstone::client::{Kv, Options, Remote};

use super::{Member, prepared_cluster, until};

/// Returns two members that have no port.
fn without_ports() -> Cluster {
    let mut members = prepared_cluster(&["a", "b"]);
    members.iter_mut().for_each(|member| member.scheme = "unix");
    members
}

fn sockets(members: &Cluster) -> usize {
    entries(members.root()).iter().filter(|path| path.to_string_lossy().contains(".sock")).count()
}

fn client(member: &Member) -> Remote {
    Remote::new(&member.client_url(), &Options::default()).unwrap()
}

#[tokio::test]
async fn members_and_clients_need_no_ports() {
    let mut members = without_ports();
    members.spawn_stopped("new");
    until("the members serve", async || client(&members[0]).put("k", "first").await.ok()).await;
    assert_eq!(client(&members[1]).get("k").await.unwrap().unwrap().value, "first");
    assert_eq!(sockets(&members), 4);

    // The killed processes leave their sockets behind.
    members.iter_mut().for_each(Member::kill);
    assert_eq!(sockets(&members), 4);
    members.spawn_stopped("new");
    let pair = until("they serve again", async || client(&members[1]).get("k").await.ok()).await;
    assert_eq!(pair.unwrap().value, "first");

    members.iter_mut().for_each(|member| member.process().signal(Signal::TERM));
    until("the sockets are gone", async || (sockets(&members) == 0).then_some(())).await;
}

#[test]
fn a_file_that_is_no_socket_stays() {
    let members = without_ports();
    let url = members[0].client_url();
    let file = url.strip_prefix("unix://").unwrap();
    std::fs::write(file, "precious").unwrap();
    let ended = members[0].command().arg(members.initial()).output().unwrap();
    assert!(!ended.status.success());
    let said = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(said.contains("there is a file that is no socket"), "{said}");
    assert_eq!(std::fs::read(file).unwrap(), b"precious");
}
