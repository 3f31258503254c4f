//! Transfers of pages as they are stored.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::ops::ControlFlow;

use setstone_fakes::simulated_files::{Crash, SimulatedFiles};

use super::super::linked::tests::{engine, open, read};
use super::super::{Arrival, Form};
use super::*;
use crate::LogId;
use crate::engine::{Batch, Engine as _};
use crate::env::Files as _;
use crate::identity::ClusterId;

fn disk(seed: u64) -> SimulatedFiles {
    let files = SimulatedFiles::new(seed);
    files.create_dir_all(Path::new("/data")).unwrap();
    files.sync_dir(Path::new("/")).unwrap();
    files
}

/// A snapshot on the sender's disk.
struct Sender {
    snapshots: Snapshots,
    file: SnapshotFile,
    form: Form,
    bytes: Vec<u8>,
}

impl Sender {
    /// Makes a snapshot of some small pages, and `more` large ones.
    fn new(more: u32) -> Self {
        let files = disk(1);
        let (snapshots, engine) = (open(&files), engine(&files));
        let puts =
            (0..more).map(|number| (format!("i9{number:04}").into(), vec![number as u8; 8_000].into()));
        engine.commit(Batch { puts: puts.collect(), deletes: Vec::new() }).unwrap();
        let last = LogId { term: 1, index: 9 };
        let header = SnapshotHeader {
            cluster: ClusterId(7),
            last,
            revision: 5,
            membership: Bytes::new(),
            membership_id: None,
        };
        let (mut writer, directory) = snapshots.write_linked(&header).unwrap();
        let mut note =
            |first: &[u8], place: &[u8]| writer.pair(first, place).map(ControlFlow::Continue).unwrap();
        assert!(engine.share(&[("h".into(), "j".into())], &directory, &mut note).unwrap());
        writer.pair(b"s1", b"small").unwrap();
        let file = writer.finish().unwrap().0;
        let form = snapshots.send(&file).unwrap().form();
        let mut sender = Self { snapshots, file, form, bytes: Vec::new() };
        sender.bytes = sender.rest(0);
        sender
    }

    fn rest(&self, offset: u64) -> Vec<u8> {
        let mut outgoing = self.snapshots.send(&self.file).unwrap();
        while outgoing.skip_towards(offset).unwrap() {}
        assert_eq!(outgoing.offset(), offset);
        let chunks: Vec<_> =
            std::iter::from_fn(|| Some(outgoing.read(10_000).unwrap()).filter(|bytes| !bytes.is_empty()))
                .collect();
        assert_eq!(outgoing.offset(), outgoing.length());
        chunks.concat()
    }

    fn begin(&self, to: &Snapshots) -> Result<Arrival> {
        to.receive_as(self.form, "id", self.bytes.len() as u64)
    }

    /// Sends what the receiver lacks of `bytes`, and finishes the transfer.
    fn send(&self, bytes: &[u8], to: &Snapshots) -> Result<SnapshotFile> {
        let mut arrival = self.begin(to)?;
        for chunk in bytes[arrival.offset() as usize..].chunks(100_000) {
            arrival.write(arrival.offset(), chunk)?;
        }
        Ok(arrival.finish(true, |_| Ok(()))?.0)
    }

    fn check(&self, to: &Snapshots, received: &SnapshotFile) {
        assert_eq!(read(to, received).unwrap(), read(&self.snapshots, &self.file).unwrap());
    }
}

fn incoming(files: &SimulatedFiles) -> Vec<String> {
    files.list(Path::new("/data/incoming")).unwrap()
}

#[test]
fn the_receiver_needs_room_for_one_copy_and_keeps_it_through_a_power_failure() {
    let (sender, files) = (Sender::new(300), disk(2));
    let (to, free) = (open(&files), files.space(Path::new("/")).unwrap().free);
    let received = sender.send(&sender.bytes, &to).unwrap();
    assert!(free - files.space(Path::new("/")).unwrap().free < sender.bytes.len() as u64 * 21 / 20);
    assert!(files.list(&received.path).unwrap().len() > 3, "the pages are in several files");
    assert_eq!(incoming(&files), [""; 0]);
    files.crash(Crash::LoseAll);
    sender.check(&open(&files), &received);
}

#[test]
fn a_transfer_resumes_at_the_last_whole_page() {
    let sender = Sender::new(300);
    for stop in (0..sender.bytes.len()).step_by(299_993).chain([5_000, 40_000, sender.bytes.len()]) {
        let files = disk(2);
        sender.begin(&open(&files)).unwrap().write(0, &sender.bytes[..stop]).unwrap();
        files.kill();
        let to = open(&files);
        let offset = sender.begin(&to).unwrap().offset() as usize;
        assert!(offset <= stop && stop - offset < 20_000, "{offset} after {stop}");
        for offset in [offset, stop] {
            assert!(sender.rest(offset as u64) == sender.bytes[offset..]);
        }
        sender.check(&to, &sender.send(&sender.bytes, &to).unwrap());
    }
}

#[test]
fn a_power_failure_at_any_moment_leaves_a_whole_snapshot_or_a_transfer_that_ends_well() {
    let sender = Sender::new(150);
    for operations in 0.. {
        let files = disk(operations);
        let to = open(&files);
        files.stop_after(operations);
        let sent = sender.send(&sender.bytes, &to);
        files.crash(Crash::Seeded(operations));
        let to = open(&files);
        let named = to.newest().unwrap();
        assert!(sent.is_err() || named.is_some());
        let again = sender.send(&sender.bytes, &to).unwrap();
        named.iter().chain([&again]).for_each(|file| sender.check(&to, file));
        if sent.is_ok() {
            return assert!(operations > 20);
        }
    }
}

#[test]
fn a_changed_byte_is_refused_as_damage_and_leaves_nothing() {
    let sender = Sender::new(0);
    for at in (0..sender.bytes.len()).step_by(4_999).chain([20, 1_500, sender.bytes.len() - 1]) {
        let (files, mut bytes) = (disk(2), sender.bytes.clone());
        bytes[at] ^= 1;
        let to = open(&files);
        assert!(matches!(sender.send(&bytes, &to), Err(SnapshotError::Damaged(_))), "byte {at}");
        assert_eq!((to.list().unwrap(), incoming(&files)), (Vec::new(), Vec::new()));
    }
}

#[test]
fn a_wrong_length_is_refused() {
    let mut sender = Sender::new(0);
    let whole = sender.bytes.clone();
    for bytes in [whole[..whole.len() - 1].to_vec(), [&whole[..], &[0]].concat(), whole[..100].to_vec()] {
        sender.bytes = bytes;
        let sent = sender.send(&sender.bytes, &open(&disk(2)));
        assert!(matches!(sent, Err(SnapshotError::Damaged(_))), "{sent:?}");
    }
}

/// Refuses every content, and says how many pairs it has seen.
struct Counting(usize);

impl ContentCheck for Counting {
    fn read(&mut self, _: &Bytes, _: &Bytes) {
        self.0 += 1;
    }

    fn finish(self: Box<Self>) -> std::result::Result<(), String> {
        Err(format!("{} pairs", self.0))
    }
}

#[test]
fn the_check_of_the_content_sees_each_pair_once_also_after_an_interruption() {
    let (sender, files) = (Sender::new(0), disk(2));
    let to = open(&files).with_content_check(|| Box::new(Counting(0)));
    sender.begin(&to).unwrap().write(0, &sender.bytes[..100_000]).unwrap();
    let refused = sender.send(&sender.bytes, &to).unwrap_err().to_string();
    assert!(refused.contains("301 pairs"), "{refused}");
    assert_eq!((to.list().unwrap(), incoming(&files)), (Vec::new(), Vec::new()));
}

#[test]
fn another_transfer_removes_the_pages_of_the_one_before() {
    let (sender, files) = (Sender::new(0), disk(2));
    let to = open(&files);
    sender.begin(&to).unwrap().write(0, &sender.bytes[..100_000]).unwrap();
    assert!(to.copies_in_progress() > 90_000);
    to.receive("another", 10).unwrap();
    assert_eq!(incoming(&files).len(), 1);
}

#[test]
#[ignore = "slow"]
fn few_received_bytes_wait_for_the_disk() {
    /// Room for the list of pages, which arrives first in a file of its own.
    const LIST_BYTES: usize = 256 << 10;
    // A file of pages is synced at its end anyway. It has an eighth of the bytes, which must exceed the limit.
    let (sender, files) = (Sender::new(6_000), disk(2));
    let mut arrival = sender.begin(&open(&files)).unwrap();
    for chunk in sender.bytes.chunks(100_000) {
        arrival.write(arrival.offset(), chunk).unwrap();
        assert!(files.unsynced_bytes() <= crate::limits::SNAPSHOT_SYNC_BYTES + LIST_BYTES);
    }
}

#[test]
fn pages_that_could_not_be_synced_are_sent_again() {
    let sender = Sender::new(300);
    for syncs in 0.. {
        let files = disk(syncs);
        let to = open(&files);
        files.fail_sync_after(syncs);
        if sender.send(&sender.bytes, &to).is_ok() {
            return assert!(syncs > 5);
        }
        let received = sender.send(&sender.bytes, &to).unwrap();
        files.crash(Crash::LoseAll);
        sender.check(&open(&files), &received);
    }
}
