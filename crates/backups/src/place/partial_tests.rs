use std::time::{Duration, SystemTime};

use setstone_fakes::simulated_files::SimulatedFiles;

use super::*;
use crate::identity::ClusterId;
use crate::limits;
use crate::place::Remedy;
use crate::place::local::Output;
use crate::place::tests::{OnDisk, content, save};

fn automatic(cluster: u64, member: u16, seconds: u64) -> String {
    Name { cluster: ClusterId(cluster), seconds, revision: 1, member }.to_string()
}

/// Makes a file look as if its last change was long ago.
fn age(disk: &OnDisk, name: &str) {
    let then = SystemTime::now() - BACKUP_PART_IDLE - Duration::from_mins(1);
    std::fs::File::open(disk.path(name)).unwrap().set_modified(then).unwrap();
}

#[tokio::test]
async fn the_next_backup_removes_what_killed_writers_have_left_and_nothing_else() {
    let part = |cluster, member| format!("{}.part", automatic(cluster, member, 5));
    let (old, young, goes, stays) = (true, false, true, false);
    let files = [
        (part(1, 0), young, goes),
        (part(1, 1), old, goes),
        (part(2, 1), old, goes),
        // They may be written on machines whose locks are not seen here.
        (part(1, 2), young, stays),
        (part(2, 0), young, stays),
        (automatic(1, 0, 4), old, stays),
        ("monday.db.part".into(), old, goes),
        ("monday.db.setstone-lock.part".into(), old, goes),
        ("sunday.db.setstone-lock.part".into(), old, goes),
        ("slow.db.part".into(), young, stays),
        ("slow.db.setstone-lock.part".into(), old, stays),
        ("piece.setstone-0123456789abcdef.part".into(), old, goes),
        ("piece.setstone-fedcba9876543210.part".into(), young, stays),
        ("film.mp4.part".into(), old, stays),
        ("my.setstone-notes.part".into(), old, stays),
    ];
    let disk = OnDisk::new();
    for (name, is_old, _) in &files {
        disk.write(name, b"x");
        if *is_old {
            age(&disk, name);
        }
    }
    let new = automatic(1, 0, 9);
    save(&disk.places, &disk.place(&new), b"new").await.unwrap();
    let mut kept: Vec<String> =
        files.into_iter().filter(|file| !file.2).map(|file| file.0).chain([new]).collect();
    kept.sort();
    assert_eq!(disk.names(), kept);
}

#[tokio::test]
async fn a_file_that_is_being_written_stays_however_old_it_is() {
    let disk = OnDisk::new();
    let name = automatic(1, 0, 5);
    let mut stalled = disk.places.create(&disk.place(&name), 0).await.unwrap();
    stalled.write(b"first").await.unwrap();
    for file in disk.names() {
        age(&disk, &file);
    }
    save(&disk.places, &disk.place(&automatic(1, 0, 9)), b"next").await.unwrap();
    let refusal = save(&disk.places, &disk.place(&name), b"second").await.unwrap_err();
    assert_eq!(
        (refusal.remedy, refusal.reason.as_str()),
        (Remedy::Wait, "another process is writing this file")
    );
    stalled.finish().await.unwrap();
    assert_eq!(content(&disk.places, &disk.place(&name)).await.unwrap(), b"first");
    assert_eq!(disk.names(), [name, automatic(1, 0, 9)]);
}

#[tokio::test]
async fn a_backup_replaces_the_leftover_of_its_name_at_once() {
    let disk = OnDisk::new();
    disk.write("a.db.part", b"a longer content");
    disk.write("a.db.setstone-lock.part", b"");
    save(&disk.places, &disk.place("a.db"), b"new").await.unwrap();
    assert_eq!(content(&disk.places, &disk.place("a.db")).await.unwrap(), b"new");
    assert_eq!(disk.names(), ["a.db"]);
}

#[test]
fn the_name_of_a_small_file_is_recognized() {
    assert_eq!(leftover(unique(Path::new("piece")).to_str().unwrap()), Some(Leftover::Small));
}

#[test]
fn few_bytes_of_a_backup_wait_for_the_disk() {
    let disk = SimulatedFiles::new(1);
    let mut output = Output::create(&(Arc::new(disk.clone()) as _), Path::new("/backup")).unwrap();
    for _ in 0..10 {
        output.write(&vec![7; limits::BACKUP_WRITE_BYTES]).unwrap();
        assert!(disk.unsynced_bytes() < limits::SNAPSHOT_SYNC_BYTES);
    }
}
