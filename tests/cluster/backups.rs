//! Restores under load, and first starts from a backup, while members and clients are killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use harness::command::succeeds;
use harness::waiting::{DEADLINE, until};
use harness::{Process, Signal, signal_to};
use setstone::Error;
use setstone::client::{Answer, Client, Connection, Consistency, Watch, Watched, prefix_end};
use setstone::client::{Put, Range};
use setstone_proto::content::item::Item as Kind;
use setstone_proto::content::{Change, Head, Item};
use setstone_types::identity::{Level, Ordinal};
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinHandle};
use tokio_stream::wrappers::ReceiverStream;

use super::upgrade::at_level;
use super::world::{World, range, status_of};
use crate::support::setstone;

/// Number of keys in each restored content: six pieces.
const KEYS: usize = 3_000;
const BYTES: usize = 1 << 10;

/// What one read shows: the number of keys, and the value of the first.
type Content = (i64, Vec<u8>);

/// Returns a value that does not compress, and that begins with the letter of its content.
fn value_of(letter: u8) -> Vec<u8> {
    [vec![letter], harness::noise(BYTES - 1)].concat()
}

fn content(letter: u8) -> Content {
    (KEYS as i64, value_of(letter))
}

/// The keys of a content, some at a time.
fn items(letter: u8) -> Vec<Vec<Item>> {
    let item = |number: usize| {
        let revision = number as i64 + 2;
        let (key, value) = (format!("k/{number:04}").into(), value_of(letter).into());
        let change =
            Change { revision, create_revision: revision, version: 1, key, value, ..Change::default() };
        Item::from(Kind::Change(change))
    };
    let all: Vec<Item> = (0..KEYS).map(item).collect();
    all.chunks(100).map(<[Item]>::to_vec).collect()
}

/// A restore that gets its items from the test.
struct Restoring {
    items: mpsc::Sender<Result<Vec<Item>, Error>>,
    left: Vec<Vec<Item>>,
    ended: JoinHandle<Result<Answer<()>, Error>>,
}

impl Restoring {
    /// Sends half of the content to a member.
    async fn half(to: &Connection, letter: u8) -> Self {
        let (items_to, received) = mpsc::channel(1);
        let head = Head { revision: KEYS as i64 + 1, auth_revision: 1, bytes: 4 << 20, ..Head::default() };
        let to = to.clone();
        let ended = tokio::spawn(async move { to.restore(head, None, ReceiverStream::new(received)).await });
        let mut left = items(letter);
        for portion in left.drain(..KEYS / 200) {
            items_to.send(Ok(portion)).await.unwrap();
        }
        Self { items: items_to, left, ended }
    }

    /// Sends the rest. Returns the result.
    async fn finish(self) -> Result<Answer<()>, Error> {
        for portion in self.left {
            // The member may have answered already.
            if self.items.send(Ok(portion)).await.is_err() {
                break;
            }
        }
        drop(self.items);
        tokio::time::timeout(DEADLINE, self.ended).await.expect("the restore does not end").unwrap()
    }
}

/// Clients that read and write until they are stopped.
struct Load {
    is_over: Arc<AtomicBool>,
    readers: Vec<JoinHandle<Vec<(i64, Content)>>>,
    watcher: JoinHandle<Watched>,
}

impl Load {
    async fn start(world: &World) -> Self {
        let is_over = Arc::new(AtomicBool::new(false));
        let mut readers = Vec::new();
        for reader in 0..3 {
            let (remote, is_over) = (world.remote.clone(), is_over.clone());
            readers.push(tokio::spawn(async move {
                let (mut seen, mut number) = (Vec::new(), 0);
                while !is_over.load(Ordering::Relaxed) {
                    number += 1;
                    let key = format!("w/{reader}/{number}").into();
                    // It may fail while a member is away.
                    let _ = remote.put(Put { key, value: "v".into(), ..Put::default() }).await;
                    let range = Range {
                        key: "k/".into(),
                        range_end: prefix_end(b"k/"),
                        limit: 1,
                        ..Range::default()
                    };
                    if let Ok(answer) = remote.get(range, Consistency::Linearizable).await {
                        let first = answer.value.kvs.first().map(|kv| kv.value.to_vec());
                        let content = (answer.value.count, first.unwrap_or_default());
                        seen.push((answer.header.revision, content));
                    }
                }
                seen
            }));
        }
        // Without a revision, a member that lags would report earlier writes.
        let read = async || world.remote.get(range(b"k/", None), Consistency::Linearizable).await.ok();
        let start_revision = until("a read succeeds", read).await.header.revision + 1;
        let watch =
            Watch { key: "k/".into(), range_end: prefix_end(b"k/"), start_revision, ..Watch::default() };
        let mut watch = world.remote.watch(watch);
        assert!(matches!(watch.next().await, Some(Ok(Watched::Began(_)))));
        let watcher = tokio::spawn(async move {
            loop {
                // A watch that was resumed may report its progress.
                match watch.next().await.unwrap().unwrap() {
                    Watched::Progress(_) => {}
                    item => return item,
                }
            }
        });
        Self { is_over, readers, watcher }
    }

    /// Checks that every reader saw only these contents, each until the next, and that no revision went back.
    async fn saw(self, contents: &[Content]) {
        self.is_over.store(true, Ordering::Relaxed);
        for reader in self.readers {
            let seen = reader.await.unwrap();
            assert!(seen.is_sorted_by_key(|(revision, _)| *revision), "a revision went back");
            let mut found: Vec<Content> = seen.into_iter().map(|(_, content)| content).collect();
            found.dedup();
            let short = |content: &Content| (content.0, content.1.first().copied(), content.1.len());
            let is_part = contents.windows(found.len()).any(|part| part == found);
            assert!(is_part, "{:?}", found.iter().map(short).collect::<Vec<_>>());
        }
        if contents.len() > 1 {
            let told = tokio::time::timeout(DEADLINE, self.watcher).await.expect("the watcher hears nothing");
            assert!(matches!(told, Ok(Watched::Compacted(at)) if at > 1_000_000_000), "{told:?}");
        } else {
            self.watcher.abort();
            let told = self.watcher.await;
            assert!(
                told.as_ref().is_err_and(JoinError::is_cancelled),
                "nothing changed, and a watcher got {told:?}"
            );
        }
    }
}

pub async fn kill(world: &World, ordinal: Ordinal) {
    let pid = world.pod(ordinal).pid.unwrap();
    signal_to(pid, Signal::KILL);
    until("the process is replaced", async || world.pod(ordinal).pid.filter(|new| *new != pid)).await;
}

async fn begin() -> (World, Content) {
    let world = World::start(&["--level-delay", "0s"]).await;
    for key in ["k/0", "k/1"] {
        let put = Put { key: key.into(), value: "old".into(), ..Put::default() };
        until("a write succeeds", async || world.remote.put(put.clone()).await.ok()).await;
    }
    at_level(&world, Level::NEWEST, Level::NEWEST).await;
    (world, (2, b"old".to_vec()))
}

/// A follower takes the backup, and the leader is killed. Then the leader takes one, and a follower is killed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_outlives_the_leader_and_a_follower() {
    let (world, mut before) = begin().await;
    for (letter, kills_leader) in [(b'a', true), (b'b', false)] {
        let leader = world.leader().await;
        let other = (leader + 1) % 3;
        let (taker, killed) = if kills_leader { (other, leader) } else { (leader, other) };
        let load = Load::start(&world).await;
        let restoring = Restoring::half(world.member(taker), letter).await;
        kill(&world, killed).await;
        let restored = restoring.finish().await.unwrap();
        assert!(restored.header.revision > 1_000_000_000);
        world.ready().await;
        load.saw(&[before, content(letter)]).await;
        before = content(letter);
        let (pairs, _) = world.agreed().await;
        assert_eq!(pairs.iter().filter(|pair| pair.key.starts_with(b"k/")).count(), KEYS);
    }
    world.stop().await;
}

/// The member that takes the backup is killed, and then a client. Both times nothing changes, and the next
/// restore does not wait for the one that is still open.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_that_loses_its_member_or_its_client_changes_nothing() {
    let (world, before) = begin().await;
    let load = Load::start(&world).await;
    let taker = world.leader().await;
    let restoring = Restoring::half(world.member(taker), b'a').await;
    kill(&world, taker).await;
    let broken = restoring.finish().await.unwrap_err();
    assert!(!broken.is_outcome_unknown(), "{broken}");
    world.ready().await;

    let file = world.file("backup.db");
    let pods = world.playground.endpoints().pods;
    let file = file.to_str().unwrap();
    // Large enough that much is left to send when the client stops.
    for number in 0..40 {
        let put = Put {
            key: format!("large/{number}").into(),
            value: harness::noise(1 << 20).into(),
            ..Put::default()
        };
        until("a write succeeds", async || world.remote.put(put.clone()).await.ok()).await;
    }
    succeeds(&mut setstone(&["--endpoints", &pods[0], "snapshot", "save", file]));
    let count = |text: &str| (0..3).map(|pod| world.log_of(pod).matches(text).count()).sum::<usize>();
    let begun = count("restoring a backup");
    let client = Process::start(&mut setstone(&[
        "--endpoints",
        &pods.join(","),
        "snapshot",
        "restore",
        "--yes",
        file,
    ]));
    until("the restore begins", async || (count("restoring a backup") > begun).then_some(())).await;
    drop(client);
    load.saw(std::slice::from_ref(&before)).await;

    let load = Load::start(&world).await;
    let taker = (world.leader().await + 1) % 3;
    Restoring::half(world.member(taker), b'b').await.finish().await.unwrap();
    load.saw(&[before, content(b'b')]).await;
    world.agreed().await;
    world.stop().await;
}

/// The founder is killed again and again while it starts the cluster from a backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_is_killed_while_it_starts_from_a_backup() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup.db").display().to_string();
    {
        let (source, _) = begin().await;
        Restoring::half(source.member(source.leader().await), b's').await.finish().await.unwrap();
        let pods = source.playground.endpoints().pods;
        succeeds(&mut setstone(&["--endpoints", &pods[0], "snapshot", "save", &file]));
        source.stop().await;
    }
    let world = World::begin(&["--seed", &file], |_| {}).await;
    for said in ["is being fetched", "is being started from", "is being started from"] {
        until(said, async || {
            let status = status_of(&world, 0).await.unwrap_or_default();
            let (is_founded, status) = (status.serving, serde_json::to_string(&status).unwrap());
            (is_founded || status.contains(said)).then_some(())
        })
        .await;
        kill(&world, 0).await;
    }
    world.ready().await;
    let (pairs, _) = world.agreed().await;
    let found = pairs.iter().filter(|pair| pair.key.starts_with(b"k/") && pair.value == value_of(b's'));
    assert_eq!(found.count(), KEYS);
    tokio::time::timeout(Duration::from_secs(60), world.stop()).await.unwrap();
}
