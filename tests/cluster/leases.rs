//! Leases while pods are killed, and the output of the stock etcdctl.

use std::time::Duration;

use harness::command::{command, run, succeeds};
use harness::waiting::{DEADLINE, LOOK};
use setstone::client::Put;
use setstone::client::{Client, Consistency};
use tokio::time::Instant;

use super::world::{World, range};

fn leased(key: &str, lease: i64) -> Put {
    Put { key: key.to_owned().into(), value: "v".into(), lease, ..Put::default() }
}

async fn is_there(client: &impl Client, key: &str) -> bool {
    client.get(range(key.as_bytes(), None), Consistency::Linearizable).await.unwrap().value.count > 0
}

/// After the leader is killed, all leases live for their full time again, including those that were about to
/// expire. They expire soon afterwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_takes_no_lease_along() {
    const TTL: Duration = Duration::from_secs(3);
    let world = World::start(&[]).await;
    for round in 0..3 {
        let (kept, left) = (format!("kept/{round}"), format!("left/{round}"));
        let (leader, asked) = (world.leader().await, Instant::now());
        let lease = world.remote.grant(0, 3).await.unwrap().value.id;
        let abandoned = world.remote.grant(0, 3).await.unwrap().value.id;
        world.remote.put(leased(&kept, lease)).await.unwrap();
        world.remote.put(leased(&left, abandoned)).await.unwrap();
        // Let most of the time to live pass, to show that the next leader restarts it. The pods are processes on the real
        // clock, so only a sleep ages the leases. It counts from before the grants, so slow commits do not shorten the rest.
        tokio::time::sleep_until(asked + TTL - Duration::from_millis(700)).await;
        // The next leader must honour this keep-alive.
        let renewed = Instant::now();
        assert_eq!(world.remote.keep_alive(lease).await.unwrap().value, 3);
        let killed = Instant::now();
        world.playground.kill(leader).await.unwrap();
        let others = world.without(leader);
        let (mut kept_until, mut left_until) = (None, None);
        while kept_until.is_none() || left_until.is_none() {
            for (key, until) in [(&kept, &mut kept_until), (&left, &mut left_until)] {
                if until.is_none() && !is_there(&others, key).await {
                    *until = Some(Instant::now());
                }
            }
            assert!(killed.elapsed() < DEADLINE, "leases are still there");
            // Clients are not notified when a key is gone, so look again after a pause.
            tokio::time::sleep(LOOK).await;
        }
        let (kept_for, left_for) = (kept_until.unwrap() - renewed, left_until.unwrap() - killed);
        println!("leader killed: a renewed lease lived {kept_for:?}, another {left_for:?} from then on");
        assert!(kept_for >= TTL - LOOK, "{kept_for:?}: a promise was broken");
        assert!(left_for >= TTL - LOOK, "{left_for:?}: not begun anew");
        assert!(kept_for < TTL * 4 && left_for < TTL * 4, "{kept_for:?}, {left_for:?}: very late");
        world.ready().await;
    }
    world.stop().await;
}

/// Compares the output of etcd's own tool, in any version.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcdctl"]
async fn etcdctl_is_at_home() {
    run(&mut command("etcdctl", &["version"]));
    let world = World::start(&[]).await;
    let endpoints = world.playground.endpoints().pods.join(",");
    let etcdctl = |arguments: &str| {
        let mut etcdctl = command("etcdctl", &["--endpoints", &endpoints]);
        succeeds(etcdctl.env("ETCDCTL_API", "3").args(arguments.split(' '))).trim_end().to_owned()
    };
    let granted = etcdctl("lease grant 60");
    let id = granted.split(' ').nth(1).unwrap().to_owned();
    assert_eq!(granted, format!("lease {id} granted with TTL(60s)"));
    assert_eq!(etcdctl(&format!("put --lease={id} color blue")), "OK");
    let life = etcdctl(&format!("lease timetolive {id} --keys"));
    assert!(life.starts_with(&format!("lease {id} granted with TTL(60s), remaining(")), "{life}");
    assert!(life.ends_with("attached keys([color])"), "{life}");
    assert_eq!(
        etcdctl(&format!("lease keep-alive {id} --once")),
        format!("lease {id} keepalived with TTL(60)")
    );
    assert_eq!(etcdctl("lease list"), format!("found 1 leases\n{id}"));
    assert_eq!(etcdctl(&format!("lease revoke {id}")), format!("lease {id} revoked"));
    assert_eq!(etcdctl("get color"), "");
    assert_eq!(etcdctl(&format!("lease timetolive {id}")), format!("lease {id} already expired"));
    world.stop().await;
}
