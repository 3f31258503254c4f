//! What stories rely on.

use std::time::Duration;

use futures::future::LocalBoxFuture;
use setstone_fakes::noise;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout};

use crate::client::Kv;
use crate::env::{Listener as _, Network as _};
use crate::stories::Cluster;
use crate::world::{
    MOMENT, PATIENCE, PEER_PORTS, World, advance, apply, assert_took, dice, parse_seeds, run_seed, story,
};

/// Returns the time of each write around the crash of a leader, and the bytes on a link by then.
fn course() -> LocalBoxFuture<'static, Vec<(Duration, usize)>> {
    Box::pin(async {
        let (begin, mut course) = (Instant::now(), Vec::new());
        let mut cluster = Cluster::start(3).await;
        let old = cluster.leader().await;
        let [one, other] = [1, 2].map(|next| (old + next) % 3);
        for number in 0..20 {
            if number == 10 {
                cluster.crash(old).await;
            }
            cluster.node(one).client().put("k", "v").await.unwrap();
            course.push((begin.elapsed(), cluster.link(one, other, PEER_PORTS[0], |link| link.answers.sent)));
        }
        cluster.shutdown().await;
        course
    })
}

#[test]
#[cfg(tokio_unstable)]
fn a_seed_repeats_its_story_and_another_seed_does_not() {
    let [first, other, again] = [1, 2, 1].map(|seed| run_seed(seed, course));
    assert_eq!(first, again);
    assert_ne!(first, other);
}

#[test]
#[should_panic(
    expected = "STORY_SEEDS=7 cargo test --lib -- --include-ignored stories::world::a_real_socket_fails"
)]
fn a_real_socket_fails_a_story_and_the_failure_names_the_seed() {
    run_seed(7, || Box::pin(async { drop(tokio::net::TcpListener::bind("127.0.0.1:0").await) }));
}

#[test]
fn seeds_that_would_run_nothing_are_refused() {
    assert_eq!(["7", "3..5"].map(parse_seeds), [Some(7..8), Some(3..5)]);
    assert_eq!(["", "5..5", "many"].map(parse_seeds), [None, None, None]);
}

#[apply(story!)]
async fn the_clocks_of_dependencies_show_virtual_time() {
    let (monotonic, wall) = (std::time::Instant::now(), std::time::SystemTime::now());
    advance(PATIENCE).await;
    assert_eq!((monotonic.elapsed(), wall.elapsed().unwrap()), (PATIENCE, PATIENCE));
}

#[apply(story!)]
async fn a_link_takes_its_time_and_a_partition_loses_nothing() {
    let (world, port, sent) = (World::new(2, &dice()), PEER_PORTS[0], noise(1, 500_000));
    let listener = world.hosts[1].listen(port).unwrap();
    let mut near = world.hosts[0].connect(world.hosts[1].address(port)).await.unwrap();
    let (mut far, _) = listener.accept().await.unwrap();
    world.link(0, 1, port, |link| link.requests.delay = Duration::from_millis(200));
    world.link(0, 1, port, |link| link.requests.bytes_per_second = Some(500_000));
    let (begin, mut received) = (Instant::now(), vec![0; sent.len()]);
    tokio::try_join!(near.write_all(&sent), far.read_exact(&mut received)).unwrap();
    assert_took(begin, Duration::from_millis(1_200)..=Duration::from_millis(1_200) + MOMENT);
    assert_eq!(sent, received);

    world.partition(1);
    near.write_u8(7).await.unwrap();
    timeout(PATIENCE, far.read_u8()).await.unwrap_err();
    world.rejoin(1);
    assert_eq!(far.read_u8().await.unwrap(), 7);
    world.isolate(1);
    assert_eq!(far.read_u8().await.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
}
