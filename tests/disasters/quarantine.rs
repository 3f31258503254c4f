//! A member whose store differs, because the network has altered an entry on its way.

use std::sync::atomic::{AtomicBool, Ordering};

use harness::waiting::until;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::aftermath::lose_all;
use super::blocks;
use super::member::{Member, SERVE, cluster, start_all};

const SENT: &str = "sent-by-the-client";
const ALTERED: &str = "changed-on-the-way";
static IS_LINK_FAULTY: AtomicBool = AtomicBool::new(true);

/// Passes a connection on to `target`, and alters one value in what it sends.
async fn alter(mut from: TcpStream, target: String) -> std::io::Result<()> {
    let mut to = TcpStream::connect(target).await?;
    let ((mut questions, mut back), (mut answers, mut onward)) = (from.split(), to.split());
    let forth = async {
        let mut buffer = vec![0; 1 << 16];
        while let length @ 1.. = questions.read(&mut buffer).await? {
            let found = buffer[..length].windows(SENT.len()).position(|part| part == SENT.as_bytes());
            if let Some(at) = found.filter(|_| IS_LINK_FAULTY.load(Ordering::Relaxed)) {
                buffer[at..at + SENT.len()].copy_from_slice(ALTERED.as_bytes());
            }
            onward.write_all(&buffer[..length]).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = forth => ended,
        ended = tokio::io::copy(&mut answers, &mut back) => ended.map(drop),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_majority_serves_until_the_member_that_differs_is_replaced() {
    let root = tempfile::tempdir().unwrap();
    let [look, save, replace] = blocks("A member that differs");
    let mut members = cluster::<3>(root.path());
    let link = TcpListener::bind(members[2].peer()).await.unwrap();
    let (target, mut tasks) = (members[2].listen_elsewhere(), JoinSet::new());
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            connections.spawn(alter(link.accept().await.unwrap().0, target.clone()));
        }
    });
    members.iter_mut().for_each(Member::upload);
    start_all(&mut members, SERVE).await;
    let [sound, _, odd] = &mut members;
    // As a leader it would pass the altered value on to all.
    odd.kill();
    until("a write", async || sound.run(&format!("setstone put k {SENT}")).ok()).await;
    odd.spawn(SERVE);

    let has_both = |said: &String| {
        said.contains("CORRUPT") && said.contains("setstone-2 differs from that of the majority")
    };
    until("the alarm and its event", async || sound.run(&look).ok().filter(has_both)).await;
    odd.fails_with("setstone status", "store_agrees").await;
    assert!(odd.run("setstone get k --consistency s --timeout 1s").is_err());
    assert!(odd.log().contains("it serves no client and sends no snapshot"));
    assert!(sound.succeeds("setstone status").contains("serves no clients until it is replaced"));
    sound.succeeds("setstone put later 1");
    assert_eq!(sound.values(["k", "later"]), [SENT, "1"]);

    odd.kill();
    IS_LINK_FAULTY.store(false, Ordering::Relaxed);
    odd.succeeds(&save);
    odd.succeeds(&replace);
    odd.start(SERVE).await;
    assert_eq!(odd.values(["k", "later"]), [SENT, "1"]);
    until("the end of the alarm", async || {
        sound.run("setstone alarm list").ok().filter(|said| !said.contains("CORRUPT"))
    })
    .await;
    assert_eq!(sound.values(["k"]), [SENT]);
    lose_all(&mut members, SERVE).await;
}
