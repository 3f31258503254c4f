//! Starts the binary of a release, and records its log and results. This version applies nothing here.
//!
//! The recorder acts as a follower of that member. So it can forward every command, also those that only members issue,
//! and ask for the digest and a snapshot after each entry.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use harness::waiting::{soon, until};
use prost::Message as _;
use setstone_fakes::store::{Memory, Store};
use tonic::transport::Channel;

use super::recording::{After, Recorded, Recording, SmallState, essence};
use super::script::Script;
use crate::env::real_files::RealFiles;
use crate::identity::NodeId;
use crate::mvcc::State;
use crate::proto::digests::{RecentRequest, digests_client::DigestsClient};
use crate::proto::log;
use crate::proto::peer::{self, raft_client::RaftClient, reply::Outcome};
use crate::proto::repairs::{OfferStateRequest, repairs_client::RepairsClient};
use crate::raft::codec;
use crate::storage::{self, snapshot};

/// Number of starts of the member, and of batches after each.
const STARTS: usize = 3;
const BATCHES: usize = 900;

#[tokio::test]
#[ignore = "no test: `.ci/record-log` runs it"]
async fn record_the_log_of_a_release() {
    let [release, binary] = ["RELEASE", "RELEASE_BIN"].map(|name| std::env::var(name).expect(name));
    let (volume, address) = (tempfile::tempdir().unwrap(), harness::ports::free_address().to_string());
    // Each release gets other commands.
    let mut script = Script::new(setstone_types::crc::crc32c(release.as_bytes()).into());
    let mut results = Results::default();
    for _ in 0..STARTS {
        let (leader, applied) = Leader::start(&binary, volume.path(), &address).await;
        let (mut store, mut term) = results.observe(&leader, applied).await;
        for _ in 0..BATCHES {
            let replies = soon(leader.forward(script.next(&store, term))).await;
            let Some(index) = replies.iter().map(|(_, reply)| reply.applied_index).max() else { continue };
            results.replies.extend(replies);
            (store, term) = results.observe(&leader, index).await;
        }
        assert_eq!(leader.member.terminate().await, 0);
    }
    results.print_kinds();
    let recording = results.with_log(&volume.path().join("log"));
    println!("{} entries, {} with all results", recording.entries.len(), recording.complete_entries());
    recording.write(&release);
}

/// The released member.
struct Leader {
    member: harness::Member,
    snapshots: PathBuf,
    channel: Channel,
    envelope: Option<peer::Envelope>,
}

impl Leader {
    /// Returns the member when it serves, and the index that it has applied.
    async fn start(binary: &str, volume: &Path, address: &str) -> (Self, u64) {
        let mut serve = harness::command::command(binary, &["serve", "--ordinal=0", "--peers", address]);
        serve
            .args(["--unsafe-no-fsync", "--log=warn", "--log-entries-kept=1000000", "--data-dir"])
            .arg(volume);
        let mut member = harness::Member::spawn(&mut serve);
        let status = until("the member leads", async || {
            member.assert_runs();
            let status: serde_json::Value = serde_json::from_str(&member.http("/status").body).ok()?;
            let raft = &status["consensus"];
            (raft["leader"].is_string() && raft["appliedIndex"] == raft["lastIndex"]).then_some(status)
        })
        .await;
        let cluster_id = u64::from_str_radix(status["disk"]["cluster"].as_str().unwrap(), 16).unwrap();
        let [to, from] = [0, 1].map(|ordinal| NodeId::new(ordinal, 1).0);
        let envelope = Some(peer::Envelope { cluster_id, to, from, boot: 1, boot_random: 1 });
        let channel = Channel::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap();
        let applied = status["consensus"]["appliedIndex"].as_u64().unwrap();
        (Self { member, snapshots: volume.join("snapshots"), channel, envelope }, applied)
    }

    /// Proposes requests together. Returns those whose replies name an entry.
    async fn forward(&self, batch: Vec<Bytes>) -> Vec<(Bytes, peer::Reply)> {
        let numbered = |(number, request)| peer::ForwardedRequest { number, request, lease: None };
        let requests = (0..).zip(batch.clone()).map(numbered).collect();
        let message = stream::iter([peer::ForwardRequest { envelope: self.envelope, requests }]);
        let mut client = RaftClient::new(self.channel.clone());
        let (mut answers, mut replies) =
            (client.forward(message).await.unwrap().into_inner(), BTreeMap::new());
        while replies.len() < batch.len() {
            for one in answers.next().await.unwrap().unwrap().replies {
                let reply = one.reply.unwrap();
                assert!(!matches!(reply.outcome, Some(Outcome::NotProposed(_))), "{reply:?}");
                replies.insert(one.number, reply);
            }
        }
        batch.into_iter().zip(replies.into_values()).filter(|(_, reply)| reply.applied_index > 0).collect()
    }

    /// Returns a digest with its index, once the member has one at `at_least` or later.
    async fn digest(&self, at_least: u64) -> Option<(u64, Vec<u64>)> {
        let request = RecentRequest { envelope: self.envelope };
        let recent = soon(DigestsClient::new(self.channel.clone()).recent(request)).await.unwrap();
        recent.into_inner().digests.pop().filter(|at| at.index >= at_least).map(|at| (at.index, at.numbers))
    }

    /// Asks for a snapshot at `at_least` or later, and reads it once it is there. The member may replace it meanwhile.
    async fn snapshot(&self, at_least: u64) -> Option<(snapshot::SnapshotHeader, Memory)> {
        let newest = snapshot::list(&RealFiles, &self.snapshots).unwrap().into_iter().next();
        let Some(file) = newest.filter(|file| file.id.index >= at_least) else {
            let request = OfferStateRequest { envelope: self.envelope, at_least };
            // It answers with an error while it makes the snapshot.
            drop(soon(RepairsClient::new(self.channel.clone()).offer_state(request)).await);
            return None;
        };
        let mut reader = snapshot::SnapshotReader::open(&RealFiles, &file.path).ok()?;
        let items = std::iter::from_fn(|| reader.next_pair().transpose()).collect::<Result<_, _>>().ok()?;
        Some((reader.header().clone(), Memory(items)))
    }
}

/// What the member has told. The maps are by the index of the entry.
#[derive(Default)]
struct Results {
    replies: Vec<(Bytes, peer::Reply)>,
    digests: BTreeMap<u64, Vec<u64>>,
    snapshots: BTreeMap<u64, After>,
    small: SmallState,
}

impl Results {
    /// Notes the state after the entry `index` or a later one. Returns it with its term, for the choice of commands.
    async fn observe(&mut self, leader: &Leader, index: u64) -> (Store, u64) {
        self.digests.extend([until("a digest", async || leader.digest(index).await).await]);
        let (header, engine) = until("a snapshot", async || leader.snapshot(index).await).await;
        let before = std::mem::replace(&mut self.small, SmallState::of(engine.0.clone()));
        let after = After { revision: header.revision, changed: self.small.changes_since(&before) };
        self.snapshots.entry(header.last.index).or_insert(after);
        (Store { state: State::load(&engine).unwrap(), engine, ..Store::default() }, header.last.term)
    }

    /// Prints how often each kind of command had each outcome.
    fn print_kinds(&self) {
        let mut kinds: BTreeMap<String, BTreeMap<String, usize>> = BTreeMap::new();
        for (request, reply) in &self.replies {
            let command = format!("{:?}", codec::decode_request(request).unwrap().command);
            let kind = command.split(['(', ')', ' ']).take(2).collect::<Vec<_>>().join(" ");
            let outcome = match essence(reply.clone()).outcome.unwrap() {
                Outcome::Done(_) => "Done".into(),
                other => format!("{other:?}"),
            };
            *kinds.entry(kind).or_default().entry(outcome).or_default() += 1;
        }
        for (kind, outcomes) in kinds {
            println!("{kind}: {outcomes:?}");
        }
    }

    /// Joins the results with the entries in the stopped member's log.
    fn with_log(mut self, directory: &Path) -> Recording {
        let scan = storage::log::scan(&RealFiles, directory).unwrap();
        let last = *self.snapshots.keys().last().unwrap();
        let read = |index| {
            let entry = scan.read(&RealFiles, directory, index).unwrap().expect("the member has cut its log");
            let (digest, after) =
                (self.digests.remove(&index).unwrap_or_default(), self.snapshots.remove(&index));
            Recorded {
                term: entry.id.term,
                index,
                payload: entry.payload,
                replies: BTreeMap::new(),
                digest,
                after,
            }
        };
        let mut entries: Vec<Recorded> = (0..=last).map(read).collect();
        for (request, reply) in self.replies {
            let (entry, sent) =
                (&mut entries[reply.applied_index as usize], log::Request::decode(request).unwrap());
            let mut logged = (0..).zip(entry.requests());
            let found = logged.find(|(position, one)| *one == sent && !entry.replies.contains_key(position));
            entry.replies.insert(found.unwrap().0, essence(reply));
        }
        Recording { entries }
    }
}
