//! Gives generated transactions to the real etcdctl and to `setstone etcdctl`, and compares what they store.

use std::path::Path;

use harness::Dice;
use harness::command::{etcd_directory, run_with_input, stderr};
use setstone::Config;
use setstone::client::Kv as _;

use crate::support::started;

const PLAIN: &[&str] = &["a", "7", "ü", "{", "}", "[", ":", ",", "#", "$", "\u{a0}x", "\x0bx"];
const ESCAPES: &[&str] = &[
    r"\a",
    r"\b",
    r"\f",
    r"\n",
    r"\r",
    r"\t",
    r"\v",
    r"\\",
    r"\x41",
    r"\xff",
    r"\101",
    r"\377",
    r"\u00fc",
    r"\U0001F600",
    "\\\"",
];
const WRONG: &[&str] = &["\\", r"\'", r"\/", r"\x4", r"\x+4", r"\18", r"\400", r"\ud800", r"\U00110000"];
const SPACES: &[&str] = &[" ", "\t", "\x0c", "\r"];
const QUOTES: &[&str] = &["\"", "'"];

fn text(dice: &mut Dice, kinds: &[&[&str]]) -> String {
    (0..dice.below(6))
        .map(|_| {
            let kind = dice.one_of(kinds);
            dice.one_of(kind)
        })
        .collect()
}

/// Returns one valid word that begins with `start`, and what separates it from the next.
fn word(dice: &mut Dice, start: &str) -> String {
    let gap = text(dice, &[SPACES]);
    match dice.below(3) {
        0 => format!("\"{start}{}\"{gap}", text(dice, &[PLAIN, ESCAPES, SPACES, &["'"]])),
        1 => format!("'{start}{}'{gap}", text(dice, &[PLAIN, ESCAPES, SPACES, &["\""]])),
        _ => format!("{start}{}{} {gap}", dice.one_of(PLAIN), text(dice, &[PLAIN, ESCAPES, WRONG, QUOTES])),
    }
}

/// Returns the comparisons and the operations of a transaction.
fn script(dice: &mut Dice, round: usize) -> (String, String) {
    match round % 8 {
        0 => {
            let put = |key| format!("put {}{}\n", word(dice, &format!("{key}/")), word(dice, ""));
            (String::new(), (0..100).map(put).collect())
        }
        1 => {
            let quote = dice.one_of(&['"', '`']);
            let compare = |value| format!("value({quote}k{quote}) = {quote}{value}{quote}\n");
            (compare(dice.one_of(&["ü", r"\u00fc", r"\303\xbc"])), "put holds yes\n".into())
        }
        _ => {
            let [open, close] = [(); 2].map(|()| dice.one_of(&["\"", "\"", "'", ""]));
            let value = text(dice, &[PLAIN, PLAIN, ESCAPES, WRONG, SPACES, QUOTES]);
            (String::new(), format!("put k {open}v{value}{close}\n"))
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn command_lines_of_generated_transactions_store_the_same_bytes() {
    let node = started(Config::in_memory("differential")).await;
    let (store, address) = (node.client(), node.addresses().client);
    let run = async |program: &Path, first: &[&str], script: &str| {
        store.delete_prefix("").await.unwrap();
        store.put("k", "ü").await.unwrap();
        run_with_input(super::command(program, first, address).arg("txn"), script)
    };
    let (mut dice, etcdctl, mut outcomes) = (Dice(1), etcd_directory().join("etcdctl"), [0; 3]);
    for round in 0..96 {
        let (compares, operations) = script(&mut dice, round);
        let script = format!("{compares}\n{operations}get '' --prefix\n\n\n");
        let ours = run(&super::ours(), &["etcdctl"], &script).await;
        if stderr(&ours).contains("unexpected argument") {
            // etcdctl's `put` drops further words, and ours refuses them. Its `del` shows that it sees them too.
            let theirs = run(&etcdctl, &[], &script.replacen("put", "del", 1)).await;
            assert!(
                round % 8 > 1 && stderr(&theirs).contains("needs one argument"),
                "{script:?}: {theirs:?}"
            );
            outcomes[2] += 1;
            continue;
        }
        let theirs = run(&etcdctl, &[], &script).await;
        let [found, expected] =
            [&ours, &theirs].map(|done| (done.status.success(), done.stdout.escape_ascii().to_string()));
        assert_eq!(found, expected, "{script:?}: {}", stderr(&ours));
        assert!(found.0 || round % 8 > 1, "{script:?}: {}", stderr(&ours));
        outcomes[usize::from(found.0)] += 1;
    }
    assert!(!outcomes.contains(&0), "refused, stored, with further words: {outcomes:?}");
    node.shutdown().await;
}
