//! Members that are not the one cluster that their operator means.

use std::net::SocketAddr;

use harness::cluster::{spawn_peer, start_peers};
use harness::ports::free_addresses;
use setstone::client::{Kv, Options, Remote};

use super::*;

fn serve_below(folder: &Path, ordinal: usize) -> Command {
    serve(&["--data-dir", folder.join(ordinal.to_string()).to_str().unwrap()])
}

/// Starts the first `COUNT` of these peers, with their data below `folder`.
pub fn start_cluster<const COUNT: usize>(folder: &Path, peers: &[SocketAddr]) -> [Member; COUNT] {
    block_on(start_peers::<COUNT>(peers, |ordinal| serve_below(folder, ordinal))).map(Member::from)
}

#[test]
fn a_pod_without_its_name_founds_no_cluster_but_keeps_one_that_it_has() {
    let folder = tempfile::tempdir().unwrap();
    let alone = ["--data-dir", folder.path().to_str().unwrap()];
    let of_three = [&alone[..], &["--expected", "3"]].concat();
    let mut refused = Member::from(harness::Member::spawn(&mut serve(&of_three)));
    assert_eq!(refused.ended().code(), Some(10));
    assert!(refused.process.log().contains("SETSTONE_POD_NAME is not set"));
    assert!(!folder.path().join("identity").exists());

    let founded = Member::start(&alone);
    founded.must("put color blue");
    founded.stop();
    let kept = Member::start(&of_three);
    assert_eq!(kept.must("get color --value-only"), "blue");
    assert!(
        kept.stop()
            .lines()
            .any(|line| line.contains("WARN") && line.contains("SETSTONE_POD_NAME is not set"))
    );
}

#[test]
fn endpoints_of_different_clusters_are_reported() {
    let [one, other] = [(); 2].map(|()| Member::start(&["--memory"]));
    for (command, exit) in [
        (&["status"][..], 1),
        (&["status", "--json"], 1),
        (&["endpoint", "health"], 0),
        (&["endpoint", "status"], 0),
    ] {
        let ask = |second: &Member| {
            output(&[command, &["--endpoints", &format!("{},{}", one.endpoint, second.endpoint)]].concat())
        };
        let (split, same) = (ask(&other), ask(&one));
        assert_eq!(code(&split), exit, "{command:?}");
        let said = stderr(&split);
        assert!(said.contains("different clusters") && said.contains(&other.endpoint), "{command:?}: {said}");
        assert_eq!((code(&same), stderr(&same)), (0, ""), "{command:?}");
    }
}

#[test]
fn commands_and_the_client_warn_about_endpoints_of_different_clusters() {
    const WARNING: &str = "belong to different clusters";
    let [one, other] = [(); 2].map(|()| Member::start(&["--memory", "--bcrypt-cost=4"]));
    let with = |second: &str| format!("{},{second}", one.endpoint);
    let log = tempfile::NamedTempFile::new().unwrap();
    block_on(async {
        let _logs = tracing::subscriber::set_default(
            tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish(),
        );
        for second in [&one, &other] {
            let client = Remote::new(&with(&second.endpoint), &Options::default()).unwrap();
            for _ in 0..6 {
                client.get("key").await.unwrap();
            }
        }
    });
    assert_eq!(std::fs::read_to_string(&log).unwrap().matches(WARNING).count(), 1);

    for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
        one.must(line);
        other.must(line);
    }
    let put = |second: &str| {
        let done = output(&["put", "key", "value", "--user", "root:pw", "--endpoints", &with(second)]);
        assert_eq!(code(&done), 0, "{done:?}");
        stderr(&done).to_owned()
    };
    assert_eq!([put(&one.endpoint), put(&free_address())], ["", ""]);
    // A short command does not wait for a slow answer.
    until("a warning", || put(&other.endpoint).contains(WARNING).then_some(()));
}

#[test]
fn a_copy_at_other_addresses_stays_away_from_the_original() {
    let folder = tempfile::tempdir().unwrap();
    drop(start_cluster::<3>(folder.path(), &free_addresses::<3>()));

    let new = free_addresses::<3>();
    let mut refused = Member::from(spawn_peer(&mut serve_below(folder.path(), 0), 0, &new[..2]));
    assert_eq!(refused.ended().code(), Some(10));
    assert!(refused.process.log().contains("--peers lacks ordinal 2"));

    let copy = start_cluster::<2>(folder.path(), &new);
    until_printed(&copy[1].endpoint, || copy[0].run(&["members", "--json"]));
    let health = copy[0].run(&["endpoint", "health", "--cluster"]);
    assert_eq!(stdout(&health).matches("is healthy").count(), 2, "{health:?}");
    assert!(stderr(&health).contains("setstone-2 is left out"), "{health:?}");
}
