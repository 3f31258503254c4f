//! The last write: torn by a power failure, or damaged after it was acknowledged.

use super::*;
use crate::env::files::Open;

const SECTOR: usize = format::SECTOR as usize;

/// A log of one segment, and the position of its last write.
struct Written {
    bytes: Vec<u8>,
    last_write: Range<usize>,
}

fn path() -> PathBuf {
    directory().join("0000000000000001.log")
}

/// Writes one entry, and then entries with these payloads in one write.
fn written(payloads: &[Vec<u8>]) -> Written {
    let world = World::new(5);
    let options = Options { segment_bytes: 8 << 10, ..SMALL };
    Log::create(&world.env, &directory(), options).unwrap();
    let (log, _) = Log::open(&world.env, &directory(), options).unwrap();
    log.append(vec![entry(1, 0, 100)], ignore());
    world.tasks.run();
    let entries =
        (1..).zip(payloads).map(|(index, bytes)| Entry { id: id(1, index), payload: bytes.clone().into() });
    log.append(entries.collect(), ignore());
    world.tasks.run();
    let segment = scan(&world.files, &directory()).unwrap().segments.remove(0);
    let (bytes, _) = scan::read_file(&world.files, &path()).unwrap();
    Written { bytes, last_write: segment.last_write as usize..segment.used as usize }
}

/// Returns the index of the last entry in a log with this segment.
fn last_index(bytes: &[u8]) -> Result<u64, OpenError> {
    let world = World::new(1);
    world.files.create_dir_all(&directory()).unwrap();
    world.files.open(&path(), Open::Create).unwrap().write_at(bytes, 0).unwrap();
    Ok(scan(&world.files, &directory())?.state.last.unwrap().index)
}

/// Payloads of one write: small ones, a header across two sectors, and values with sectors of zeros.
fn shapes() -> Vec<Vec<Vec<u8>>> {
    let text = |length| vec![b'.'; length];
    let sparse = [text(30), vec![0; 1100], text(30), vec![0; 600], text(3)].concat();
    vec![
        vec![text(1)],
        vec![text(456), text(5), text(700)],
        vec![text(464), text(600)],
        vec![sparse, text(9)],
        vec![vec![0; 1500]],
        vec![vec![0; 500], vec![0; 700]],
    ]
}

#[test]
#[ignore = "slow"]
fn no_flipped_bit_in_the_last_write_loses_it_silently() {
    for payloads in shapes() {
        let Written { mut bytes, last_write } = written(&payloads);
        let records: usize = payloads.iter().map(|payload| format::entry_record_bytes(payload.len())).sum();
        bytes.truncate(last_write.end + 2 * SECTOR);
        for at in last_write.start..last_write.end + 64 {
            // Every bit of the first header and of the free space after the write, and one of each other byte.
            let is_close = at < last_write.start + 24 || at >= last_write.end;
            for bit in (0..8).filter(|bit| is_close || *bit == at % 8) {
                bytes[at] ^= 1 << bit;
                match last_index(&bytes) {
                    Err(OpenError::Damaged(_)) if at < last_write.start + records => {}
                    Ok(last) if at >= last_write.start + records => assert_eq!(last, payloads.len() as u64),
                    other => panic!("bit {bit} at {at} of {last_write:?}: {other:?}"),
                }
                bytes[at] ^= 1 << bit;
            }
        }
    }
}

#[test]
fn a_sector_of_other_bytes_in_the_last_write_is_damage() {
    let Written { bytes, last_write } = written(&[vec![b'.'; 900], vec![b'.'; 900]]);
    for start in last_write.step_by(SECTOR) {
        let mut bytes = bytes.clone();
        bytes[start..start + SECTOR].fill(0xa5);
        assert!(matches!(last_index(&bytes), Err(OpenError::Damaged(_))), "{start}");
    }
}

#[test]
fn any_set_of_unwritten_sectors_is_a_torn_write() {
    for payloads in shapes() {
        let Written { bytes, last_write } = written(&payloads);
        let starts: Vec<usize> = last_write.step_by(SECTOR).collect();
        for unwritten in 0..1_u32 << starts.len() {
            let mut torn = bytes.clone();
            for (_, start) in starts.iter().enumerate().filter(|(number, _)| unwritten >> number & 1 == 1) {
                torn[*start..start + SECTOR].fill(0);
            }
            let expected = if torn == bytes { payloads.len() as u64 } else { 0 };
            assert_eq!(last_index(&torn).unwrap(), expected, "sectors {unwritten:b}");
        }
    }
}

#[test]
fn a_file_that_ends_in_the_last_write_is_a_torn_write() {
    for payloads in shapes() {
        let Written { bytes, last_write } = written(&payloads);
        for length in last_write.step_by(3) {
            let last = last_index(&bytes[..length]).unwrap();
            assert!(last == 0 || last == payloads.len() as u64, "{length}");
        }
    }
}

#[test]
fn an_unwritten_sector_that_shows_an_older_write_is_a_torn_write() {
    let Written { bytes, last_write } = written(&[vec![b'.'; 900], vec![b'.'; 900]]);
    for start in last_write.step_by(SECTOR) {
        let mut bytes = bytes.clone();
        bytes.copy_within(SECTOR..2 * SECTOR, start);
        assert_eq!(last_index(&bytes).unwrap(), 0, "{start}");
    }
}

/// The zeros that cut a torn write do not reach the disk, and the next write to that place is torn too. Sectors of the
/// two must not add up to a record that lacks nothing.
#[test]
fn a_torn_write_whose_cut_failed_does_not_damage_the_next_one() {
    for seed in 0..200 {
        let world = World::new(seed);
        let tear = |log: &Log, byte: u8, seed: u64| {
            let index = log.last().map_or(0, |last| last.index + 1);
            log.append(vec![Entry { id: id(1, index), payload: vec![byte; 900].into() }], ignore());
            world.files.stop_after(1);
            world.tasks.run();
            world.tasks.abandon();
            world.files.crash(Crash::Seeded(seed));
        };
        tear(&created(&world).0, b'a', seed);
        world.files.fail_sync_after(0);
        Log::open(&world.env, &directory(), SMALL).unwrap_err();
        tear(&reopened(&world).unwrap().0, b'b', seed + 1000);
        Log::open(&world.env, &directory(), SMALL).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

#[test]
fn a_newest_segment_without_a_header_is_damage_if_anything_was_written_to_it() {
    let world = World::new(2);
    let (log, _) = created(&world);
    for index in 0..2 {
        log.append(vec![entry(1, index, 3000)], ignore());
        world.tasks.run();
    }
    let newest = scan(&world.files, &directory()).unwrap().segments.pop().unwrap();
    assert_eq!(newest.sequence, 2);
    world.files.open(&newest.path, Open::Write).unwrap().write_at(&[0; 2 * SECTOR], 0).unwrap();
    assert!(matches!(reopened(&world), Err(OpenError::Damaged(damage)) if damage.file == newest.path));
}

#[test]
fn a_scan_changes_nothing_on_a_read_only_volume() {
    let world = World::new(2);
    created(&world).0.append(vec![entry(1, 0, 3000)], ignore());
    world.tasks.run();
    world.files.set_read_only(true);
    assert_eq!(Log::inspect(&world.env, &directory()).unwrap().last, Some(id(1, 0)));
}

#[test]
fn a_segment_is_read_whole_wherever_its_zeros_are() {
    const CHUNK: usize = 256 << 10;
    for (length, last) in [(0, None), (9, None), (CHUNK, Some(CHUNK - 1)), (3 * CHUNK + 5, Some(2 * CHUNK))] {
        let (world, mut bytes) = (World::new(1), vec![0; length]);
        if let Some(last) = last {
            (bytes[0], bytes[last]) = (1, 2);
        }
        world.files.create_dir_all(&directory()).unwrap();
        world.files.open(&path(), Open::Create).unwrap().write_at(&bytes, 0).unwrap();
        let used = last.map_or(0, |last| last as u64 + 1);
        assert!(scan::read_file(&world.files, &path()).unwrap() == (bytes, used), "{length}");
    }
}
