//! Commands that run until they are interrupted, while their cluster is down for longer than their timeout.

use harness::Process;
use harness::command::assert_fails;

use super::*;

const RETRYING: &str = "retrying until the cluster answers";

fn begin(member: &Member, line: &str) -> Process {
    Process::start(&mut member.ctl(&format!("--command-timeout=5s {line}")))
}

async fn prints(process: &mut Process, text: &str) {
    process.until(text, |process| process.stdout().contains(text)).await;
}

#[tokio::test]
async fn only_locks_and_leadership_end_in_an_outage() {
    let root = tempfile::tempdir().unwrap();
    let mut member = alone(root.path(), "m").await;
    member.must("put e/1 before");
    member.must("lease grant 15 --id 7");
    let mut keeper = begin(&member, "lease keep-alive 7");
    let mut readers = ["watch e/1 --rev 1", "elect -l e"].map(|line| begin(&member, line));
    let mut holders = ["lock --ttl 8 l", "elect --ttl 8 other v"].map(|line| begin(&member, line));
    for process in readers.iter_mut().chain(&mut holders).chain([&mut keeper]) {
        prints(process, "\n").await;
    }
    member.kill();
    assert_fails(&run(&mut member.ctl("lease keep-alive 7 --command-timeout=1s")), 1, "setstone:");
    keeper.says(RETRYING).await;
    for holder in &mut holders {
        assert_eq!(holder.exit_code().await, 1);
    }
    let renewals = |keeper: &Process| keeper.stdout().matches("keepalived").count();
    let before = renewals(&keeper);
    member.start(&[]).await;
    keeper.until("a renewal", |keeper| renewals(keeper) > before).await;
    member.must("put e/1 after");
    for reader in &mut readers {
        prints(reader, "after").await;
        assert_eq!(reader.stdout().matches("before").count(), 1);
    }
    member.must("lease revoke 7");
    assert_eq!(keeper.exit_code().await, 1);
    assert!(keeper.stdout().ends_with("expired or revoked.\n"));
}

#[tokio::test]
async fn a_mirror_waits_for_both_clusters_unless_one_never_answered() {
    let root = tempfile::tempdir().unwrap();
    let (mut source, mut copy) = tokio::join!(alone(root.path(), "a"), alone(root.path(), "b"));
    let arrives = async |copy: &Member, key| until(key, async || copy.get(key, false).await.ok()?).await;
    source.must("put first v");
    let line = format!("make-mirror {}", copy.client);
    let mut mirror = begin(&source, &line);
    arrives(&copy, "first").await;
    copy.terminate().await;
    source.must("put second v");
    assert_eq!(begin(&source, &line).exit_code().await, 1);
    mirror.says(RETRYING).await;
    source.kill();
    copy.start(&[]).await;
    arrives(&copy, "second").await;
    source.start(&[]).await;
    source.must("put third v");
    arrives(&copy, "third").await;
}

#[tokio::test]
async fn a_mirror_continues_its_first_copy_after_an_outage_of_the_source() {
    let root = tempfile::tempdir().unwrap();
    let (mut source, copy) = tokio::join!(alone(root.path(), "a"), alone(root.path(), "b"));
    // More than the buffers of a connection hold.
    for number in 0..48 {
        source.put(&format!("k{number:02}"), &"v".repeat(1 << 20)).await.unwrap();
    }
    let has = async |key| copy.get(key, false).await.is_ok_and(|value| value.is_some());
    let mirror = begin(&source, &format!("make-mirror {}", copy.client));
    until("the copy begins", async || has("k00").await.then_some(())).await;
    source.kill();
    until("the copy stops", async || (mirror.log().contains(RETRYING) || has("k47").await).then_some(()))
        .await;
    source.start(&[]).await;
    until("the copy ends", async || has("k47").await.then_some(())).await;
    assert_eq!(copy.must("get k --prefix --count-only"), "48\n");
}
