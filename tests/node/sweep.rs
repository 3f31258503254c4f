//! Every kind of damage to every file of a data directory. A member of three then serves again by itself. The only member
//! has the same content, or refuses with a reason. No member ever serves other content.
//!
//! `SWEEP_SEED` chooses other trials and places. The ignored tests try every file, in a larger store.

use std::path::{Path, PathBuf};
use std::process::Command;

use harness::files::{edit, files_below};
use harness::waiting::until;
use setstone::client::{Client, Compact, KeyValue, Kv};
use setstone_types::hash::mix;

use crate::members::{flip, with_short_logs};
use crate::support::cluster::Members;

/// More pages than a frame of the tree has.
const PAGES: usize = 4_300;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Harm {
    Flip,
    Truncate,
    ZeroBlock,
    Delete,
    Older,
}

const HARMS: [Harm; 5] = [Harm::Flip, Harm::Truncate, Harm::ZeroBlock, Harm::Delete, Harm::Older];

struct Dice(u64);

impl Dice {
    fn new() -> Self {
        Self(std::env::var("SWEEP_SEED").map_or(1, |seed| seed.parse().unwrap()) << 32)
    }

    fn below(&mut self, end: usize) -> usize {
        self.0 += 1;
        (mix(self.0) % end.max(1) as u64) as usize
    }
}

/// Replaces `to` with a copy of a directory. Files with several names stay one file.
fn copy(from: &Path, to: &Path) {
    let _ = std::fs::remove_dir_all(to);
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

fn names(root: &Path) -> Vec<PathBuf> {
    files_below(root).iter().map(|path| path.strip_prefix(root).unwrap().to_owned()).collect()
}

/// Returns the name without its numbers, which is the same for all versions of a file.
fn kind_of(name: &Path) -> String {
    let words = name.to_str().unwrap().split(['/', '-', '.']);
    words.filter(|word| u64::from_str_radix(word, 16).is_err() || *word == "db").collect::<Vec<_>>().join(" ")
}

/// Harms the file `name` below `root`. `older` is an earlier copy of the directory. Returns what was done.
fn harm(root: &Path, older: &Path, name: &Path, harm: Harm, dice: &mut Dice) -> String {
    let path = root.join(name);
    // A log segment ends in unused zeros.
    let used = std::fs::read(&path).unwrap().iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let at = dice.below(used);
    match harm {
        Harm::Flip => flip(&path, at as u64),
        Harm::Truncate => edit(&path, |bytes| bytes.truncate(at)),
        Harm::ZeroBlock => {
            edit(&path, |bytes| bytes.iter_mut().skip(at & !4_095).take(4_096).for_each(|byte| *byte = 0))
        }
        Harm::Delete => std::fs::remove_file(&path).unwrap(),
        Harm::Older => {
            let versions = names(older).into_iter().filter(|other| kind_of(other) == kind_of(name));
            let version = versions.max_by_key(|other| other == name);
            let old = version.map(|version| std::fs::read(older.join(version)).unwrap());
            edit(&path, |bytes| *bytes = old.unwrap_or_default());
        }
    }
    format!("{harm:?} of {} at {at}", name.display())
}

/// Gives the store a history: overwritten, deleted and compacted keys, compressed values, and a lease.
async fn live(members: &Members, at: usize, round: usize) {
    let store = members[at].store();
    members[at].fill("k", 100, 2_000 + round).await;
    members[at].fill_with("pod", 100, &harness::prose(round as u64, 12_000 + round % 2 * 20_000)).await;
    let lease = until("a lease", async || store.grant(0, 1_000_000).await.ok()).await.value.id;
    until("a write", async || store.put_with_lease(format!("leased{round}"), "v", lease).await.ok()).await;
    until("a deletion", async || Kv::delete(&store, format!("k{:06}", 100 + round)).await.ok()).await;
}

/// Starts a harmed member as a kubelet would, until it serves or says why it does not. Returns its keys, or the reason.
async fn outcome(members: &mut Members, at: usize) -> Result<Vec<KeyValue>, String> {
    let is_alone = members.len() == 1;
    for _ in 0..4 {
        members[at].try_start().await.map_err(|error| error.to_string())?;
        let look = async || {
            let report = members[at].node().health();
            let status = report.status["start"].to_string();
            match members[at].failure() {
                Some(_) => Some(None),
                None if is_alone && status.contains("the disk is lost") => Some(Some(Err(status))),
                None if report.serving => {
                    members[at].store().get_prefix("").await.ok().map(|keys| Some(Ok(keys)))
                }
                None => None,
            }
        };
        if let Some(outcome) = until("an outcome", look).await {
            return outcome;
        }
        members[at].stop().await;
    }
    panic!("the member ends again and again");
}

/// Sweeps the directory of the only member: `trials` for each kind of file, or all with `None`.
async fn sweep_alone(small_keys: usize, trials: Option<usize>) {
    let mut members = with_short_logs(1).started().await;
    let (root, mut dice) = (members[0].volume.root.clone(), Dice::new());
    let [older, stopped, killed] = ["older", "stopped", "killed"].map(|name| members.root.path().join(name));
    members[0].fill("k", PAGES, 2_200).await;
    members[0].fill("s", small_keys, 20).await;
    members[0].snapshot().await;
    members.stop_all().await;
    copy(&root, &older);
    members = members.started().await;
    live(&members, 0, 0).await;
    let revision = Kv::put(&members[0].store(), "x", "1").await.unwrap();
    members[0].store().compact(Compact { revision, physical: true }).await.unwrap();
    members[0].snapshot().await;
    live(&members, 0, 1).await;
    members.stop_all().await;
    // A start writes the whole tree, and no change follows it.
    members = members.started().await;
    let content = members[0].content().await;
    copy(&root, &killed);
    members.stop_all().await;
    copy(&root, &stopped);

    let mut all = Vec::new();
    for pristine in [&stopped, &killed] {
        all.extend(
            names(pristine).into_iter().flat_map(|name| HARMS.map(|how| (pristine, name.clone(), how))),
        );
    }
    // A log that has lost its end is a log that was never longer.
    all.retain(|(_, name, how)| !name.starts_with("log") || *how == Harm::Flip);
    all.sort_by_cached_key(|(_, name, _)| (kind_of(name), dice.below(1 << 30)));
    for kind in all.chunk_by(|one, other| kind_of(&one.1) == kind_of(&other.1)) {
        for (pristine, name, how) in kind.iter().take(trials.unwrap_or(usize::MAX)) {
            copy(pristine, &root);
            let done = harm(&root, &older, name, *how, &mut dice);
            println!("{done}");
            let is_cache =
                name.starts_with("state") && name.extension().is_none_or(|ending| ending != "pages");
            match outcome(&mut members, 0).await {
                Ok(found) => assert!(found == content, "{done}: {} of {} keys", found.len(), content.len()),
                Err(reason) => {
                    println!("    {reason}");
                    assert!(
                        !is_cache && reason.contains(root.to_str().unwrap()) || reason.contains("identity"),
                        "{done}"
                    );
                }
            }
            members.stop_all().await;
        }
    }
}

/// Harms the files of one of three members that `chooses`, one after the other. The member always heals.
async fn sweep_one_of_three(pages: usize, rounds: usize, chooses: fn(&Path) -> bool) {
    let mut members = with_short_logs(3).started().await;
    let (root, older, mut dice) =
        (members[2].volume.root.clone(), members.root.path().join("older"), Dice::new());
    members[0].fill("k", pages, 2_200).await;
    for (round, how) in HARMS.into_iter().cycle().take(rounds * HARMS.len()).enumerate() {
        members[2].stop().await;
        copy(&root, &older);
        members[2].start().await;
        live(&members, 0, round).await;
        let content = members[2].content().await;
        members[2].stop().await;
        let mut files = names(&root);
        files.retain(|name| chooses(name));
        let kind = kind_of(&files[dice.below(files.len())]);
        let name = files.iter().rfind(|name| kind_of(name) == kind).unwrap();
        let done = harm(&root, &older, name, how, &mut dice);
        println!("{done}");
        assert!(outcome(&mut members, 2).await.unwrap() == content, "{done}");
    }
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn some_files_of_the_only_member() {
    sweep_alone(0, Some(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_of_one_of_three_members() {
    sweep_one_of_three(600, 1, |name| name.starts_with("log")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_identity_of_one_of_three_members() {
    sweep_one_of_three(10, 1, |name| name == Path::new("identity")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly damage"]
async fn every_file_of_the_only_member() {
    // With so many changes, a stop writes a copy of the key index.
    sweep_alone(100_000, None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly damage"]
async fn every_kind_of_file_of_one_of_three_members() {
    sweep_one_of_three(PAGES, 12, |_| true).await;
}
