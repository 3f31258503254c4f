//! The log of a release with its results: one protobuf message, compressed with zstd. Fields may only be added.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use prost::Message;

use crate::proto::{log, peer};

/// The folder that has a folder for each release.
const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/releases");
const FILE: &str = "log.zst";

#[derive(Message)]
pub(super) struct Recording {
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<Recorded>,
}

/// A log entry, and what the recorder saw of its result. It misses the state if the next entry follows at once.
#[derive(Message)]
pub(super) struct Recorded {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// The bytes in the release's log.
    #[prost(bytes = "bytes", tag = "3")]
    pub payload: Bytes,
    /// The [`essence`] of the replies, by the position of the request. The member's own requests have none.
    #[prost(btree_map = "uint32, message", tag = "4")]
    pub replies: BTreeMap<u32, peer::Reply>,
    /// The numbers of the logical digest, or none.
    #[prost(uint64, repeated, tag = "5")]
    pub digest: Vec<u64>,
    #[prost(message, optional, tag = "6")]
    pub after: Option<After>,
}

/// Facts from the release's snapshot at an entry. The digest does not cover the revision, alarms, roles and the like.
#[derive(Message)]
pub(super) struct After {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The changes of the small state since the previous snapshot.
    #[prost(message, repeated, tag = "2")]
    pub changed: Vec<Item>,
}

#[derive(Message, PartialEq)]
pub(super) struct Item {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    /// `None` if the item was removed.
    #[prost(bytes = "bytes", optional, tag = "2")]
    value: Option<Bytes>,
}

impl Recording {
    pub fn read(release: &str) -> Self {
        let path = Path::new(RELEASES).join(release).join(FILE);
        let file = std::fs::read(&path)
            .unwrap_or_else(|error| panic!("{}: {error}; run `.ci/record-log {release}`", path.display()));
        let recording = Self::decode(Bytes::from(zstd::decode_all(&file[..]).unwrap())).unwrap();
        assert!(recording.complete_entries() >= 1_000, "the log of {release} has too few results");
        recording
    }

    pub fn write(&self, release: &str) {
        let folder = Path::new(RELEASES).join(release);
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join(FILE), zstd::encode_all(&self.encode_to_vec()[..], 19).unwrap()).unwrap();
    }

    /// Returns the number of entries that have all kinds of results.
    pub fn complete_entries(&self) -> usize {
        let observed = self.entries.iter().filter(|entry| entry.after.is_some() && !entry.digest.is_empty());
        observed.filter(|entry| !entry.replies.is_empty()).count()
    }
}

impl Recorded {
    pub fn requests(&self) -> Vec<log::Request> {
        match log::Payload::decode(self.payload.clone()).unwrap().payload {
            Some(log::payload::Payload::Batch(batch)) => batch.requests,
            _ => Vec::new(),
        }
    }
}

/// Returns the revision and the outcome of a reply, without texts for people.
pub(super) fn essence(peer::Reply { revision, mut outcome, .. }: peer::Reply) -> peer::Reply {
    if let Some(peer::reply::Outcome::OverLimit(text) | peer::reply::Outcome::Invalid(text)) = &mut outcome {
        text.clear();
    }
    peer::Reply { revision, outcome, ..peer::Reply::default() }
}

/// The stored items beside the history (`mvcc::records::layout`), except two in which members may differ: the progress of
/// compaction, and the auth revision, which an open restore sets only at its end. The digest has the present one.
#[derive(Default)]
pub(super) struct SmallState(BTreeMap<Bytes, Bytes>);

impl SmallState {
    pub fn of(items: impl IntoIterator<Item = (Bytes, Bytes)>) -> Self {
        let counts = |key: &[u8]| {
            let in_area = if key[0] == b't' { &key[9..] } else { key };
            in_area[0] == b's' && in_area != b"sp" && in_area != b"st"
        };
        Self(items.into_iter().filter(|(key, _)| counts(key)).collect())
    }

    pub fn changes_since(&self, before: &Self) -> Vec<Item> {
        let written = self.0.iter().filter(|(key, value)| before.0.get(*key) != Some(value));
        let removed = before.0.iter().filter(|(key, _)| !self.0.contains_key(*key));
        written
            .chain(removed)
            .map(|(key, _)| Item { key: key.clone(), value: self.0.get(key).cloned() })
            .collect()
    }
}
