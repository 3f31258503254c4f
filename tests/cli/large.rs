//! Memory and time of backups, restores and first starts with a large store. Ignored by default, because it takes
//! minutes: `cargo test --test cli large -- --ignored --nocapture`. `LARGE_MIB` and `LARGE_VALUE_BYTES` change the
//! store, and `SETSTONE_BIN` names an optimized binary.

use bytes::Bytes;
use harness::usage::peak;
use setstone_backups::etcd::{Origin, Writer};
use setstone_env::real_files::RealFiles;
use setstone_env::{Files as _, files::Open};
use setstone_proto::content::item::Item as Kind;
use setstone_proto::content::{Change, Head, Item};
use sha2::{Digest as _, Sha256};

use super::*;

/// Memory that an operation may take beyond that of a member that only serves the store.
const ALLOWED: u64 = 64 << 20;

/// Deadline for one step on a busy machine.
const LONGEST: Duration = Duration::from_mins(20);

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// Writes a backup with `count` keys.
fn write(path: &Path, count: u64, value_bytes: u64) {
    let head = Head { revision: count as i64 + 1, auth_revision: 1, ..Head::default() };
    let mut writer =
        Writer::new(RealFiles.open(path, Open::Create).unwrap(), &head, Origin::default()).unwrap();
    let mut state = 1_u64;
    for number in 0..count {
        let mut value = Vec::with_capacity(value_bytes as usize + 8);
        while (value.len() as u64) < value_bytes {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            value.extend_from_slice(&state.to_le_bytes());
        }
        let revision = number as i64 + 2;
        let key = format!("/registry/pods/namespace-{:03}/pod-{number:08}", number % 500).into();
        let value = Bytes::from(value);
        let change =
            Change { revision, create_revision: revision, version: 1, key, value, ..Change::default() };
        writer.add(Item::from(Kind::Change(change))).unwrap();
    }
    writer.finish().unwrap();
    let mut file = std::fs::OpenOptions::new().read(true).append(true).open(path).unwrap();
    let (mut digest, mut piece) = (Sha256::new(), vec![0; 1 << 20]);
    loop {
        let read = file.read(&mut piece).unwrap();
        if read == 0 {
            break;
        }
        digest.update(&piece[..read]);
    }
    file.write_all(&digest.finalize()).unwrap();
}

/// Sets the peak of a process to what it uses now.
fn forget_peak(pid: u32) {
    std::fs::write(format!("/proc/{pid}/clear_refs"), "5").unwrap();
}

/// Runs a command. Returns its own peak and the time that it took.
fn measured(member: &Member, arguments: &[&str]) -> (u64, Duration) {
    let begin = Instant::now();
    let mut process = Process::start(setstone(arguments).args(["--endpoints", &member.endpoint]));
    let mut highest = 0;
    let status = retry(LONGEST, || {
        highest = peak(process.id()).unwrap_or(0).max(highest);
        process.status().ok_or("the command ends")
    });
    assert!(status.success());
    (highest, begin.elapsed())
}

/// Writes as fast as possible, and waits until the folder has it all. Returns the member's peak, and the time.
fn peak_of_writes(member: &Member, folder: Option<&str>) -> (u64, Duration) {
    let begin = Instant::now();
    measured(member, &["bench", "put", "--clients", "32", "--value-size", "4096", "--duration", "5s"]);
    let written = member.run(&["put", "last", "write"]);
    let uploaded = format!("\"to_revision\":{}", stdout(&written).split_whitespace().last().unwrap());
    while folder
        .is_some_and(|folder| !stdout(&output(&["snapshot", "list", folder, "--json"])).contains(&uploaded))
    {
        assert!(begin.elapsed() < LONGEST);
        // Only a listing shows an upload. The pause keeps the listings from slowing the member down.
        std::thread::sleep(Duration::from_millis(200));
    }
    (peak(member.process.id()).unwrap(), begin.elapsed())
}

#[test]
#[ignore = "weekly large"]
fn a_large_store_takes_no_more_memory_than_a_small_one() {
    let (mib, value_bytes) = (setting("LARGE_MIB", 1_024), setting("LARGE_VALUE_BYTES", 16 << 10));
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str| directory.path().join(name).display().to_string();
    let (seed, saved, data) = (file("seed.db"), file("saved.db"), file("data"));
    let (keys, encrypted) = (encryption::key_file(file("keys")), file("saved.age"));
    write(Path::new(&seed), (mib << 20) / value_bytes, value_bytes);
    let start = |more: &[&str]| {
        let begin = Instant::now();
        let common = ["--data-dir", &data, "--level-delay", "0s", "--quota-backend-bytes", "8GiB"];
        let mut member = harness::Member::spawn(serve(&common).args(more));
        member.patience = LONGEST;
        block_on(member.serves());
        (Member::from(member), begin.elapsed())
    };
    let mut rows = Vec::new();
    let (member, took) = start(&["--seed", &seed, "--seed-revision", "keep"]);
    rows.push(("start from the backup: member", peak(member.process.id()).unwrap(), took));
    member.stop();
    let (member, took) = start(&[]);
    let pid = member.process.id();
    let normal = peak(pid).unwrap();
    rows.push(("restart with the store: member", normal, took));
    for (what, arguments) in [
        ("save", &["snapshot", "save", &saved][..]),
        ("restore", &["snapshot", "restore", &saved, "--yes"]),
        ("save encrypted", &["snapshot", "save", &encrypted, "--backup-key-file", &keys]),
        ("restore encrypted", &["snapshot", "restore", &encrypted, "--yes", "--backup-key-file", &keys]),
    ] {
        forget_peak(pid);
        let (command, took) = measured(&member, arguments);
        rows.push((what, peak(pid).unwrap(), took));
        rows.push(("  its command", command, took));
    }
    drop(member);
    let (plain, _) = peak_of_writes(&start(&[]).0, None);
    let with_keys = format!("age+file://{}", file("encrypted"));
    for (folder, to) in [
        (file("plain"), &[&*file("plain")][..]),
        (file("encrypted"), &[&with_keys, "--backup-key-file", &keys]),
    ] {
        std::fs::create_dir(&folder).unwrap();
        let (member, _) = start(&[&["--backup-changes", "--backup-to"], to].concat());
        let (uploading, took) = peak_of_writes(&member, Some(&folder));
        println!(
            "writes: {} MiB at most; with uploads to {folder}: {} MiB, {took:.1?}",
            plain >> 20,
            uploading >> 20
        );
        assert!(uploading <= plain + ALLOWED, "uploads take {uploading} bytes, and writes alone {plain}");
    }
    std::fs::remove_dir_all(&data).unwrap();
    let (member, took) = start(&["--seed", &encrypted, "--seed-key-file", &keys]);
    rows.push(("start from the encrypted one", peak(member.process.id()).unwrap(), took));
    println!("{mib} MiB in values of {value_bytes} bytes:");
    for (what, peak, took) in &rows {
        println!("{what:>32}: {:>5} MiB at most, {:.1} s", peak >> 20, took.as_secs_f64());
    }
    for (what, peak, _) in rows {
        assert!(peak <= normal + ALLOWED, "{what} takes {peak} bytes, and serving the store {normal}");
    }
}
