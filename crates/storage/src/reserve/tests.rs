#![allow(clippy::unwrap_used)]

use setstone_fakes::simulated_files::SimulatedFiles;

use super::*;

const MIB: u64 = 1 << 20;

/// Returns a whole reserve of `size` bytes on a volume that is full beside it.
fn on_full_volume(size: u64) -> (SimulatedFiles, Reserve) {
    let files = SimulatedFiles::new(1);
    let reserve = Reserve::new(Arc::new(files.clone()), Path::new("/"));
    reserve.enable();
    reserve.resize(size, 0).unwrap();
    files.set_free(0);
    (files, reserve)
}

fn write(files: &dyn Files, name: &str, bytes: u64) -> io::Result<()> {
    files.open(Path::new(name), Open::Create)?.write_at(&vec![1; bytes as usize], 0)
}

/// Starts a write that finds no space, and returns when it waits.
fn start_waiting_write(reserve: &Reserve) -> std::thread::JoinHandle<io::Result<()>> {
    let files = reserve.waiting_files();
    let writer = std::thread::spawn(move || write(&*files, "/large", 2 * MIB));
    while reserve.waited().is_none() {
        assert!(!writer.is_finished());
        std::thread::yield_now();
    }
    writer
}

#[test]
fn a_write_takes_what_it_lacks_and_the_reserve_takes_it_back() {
    let (files, reserve) = on_full_volume(MIB);
    write(&*reserve.files(), "/one", 100_000).unwrap();
    assert_eq!((reserve.length(), reserve.is_drawn()), (MIB - 100_000, true));
    reserve.resize(MIB, 0).unwrap();
    assert!(reserve.is_drawn());
    files.remove_file(Path::new("/one")).unwrap();
    reserve.resize(MIB, 0).unwrap();
    assert_eq!((reserve.length(), reserve.is_drawn(), reserve.space().unwrap().free), (MIB, false, MIB));
    assert!(is_full(&write(&*reserve.files(), "/two", 2 * MIB).unwrap_err()));
}

#[test]
fn the_reserve_takes_back_blocks_that_only_root_may_use() {
    let (files, reserve) = on_full_volume(MIB);
    files.reserve_for_root(10 * MIB);
    write(&*reserve.files(), "/one", 100_000).unwrap();
    write(&*reserve.files(), "/two", 300_000).unwrap();
    files.remove_file(Path::new("/one")).unwrap();
    reserve.resize(MIB, 0).unwrap();
    assert_eq!(reserve.length(), MIB - 300_000);
    files.remove_file(Path::new("/two")).unwrap();
    reserve.resize(MIB, 0).unwrap();
    assert_eq!((reserve.length(), reserve.is_drawn()), (MIB, false));
}

#[test]
fn a_write_waits_until_space_returns_or_the_member_stops() {
    let (files, reserve) = on_full_volume(MIB);
    let writer = start_waiting_write(&reserve);
    files.set_free(2 * MIB);
    writer.join().unwrap().unwrap();
    assert_eq!(reserve.waited(), None);

    let (_, reserve) = on_full_volume(MIB);
    let writer = start_waiting_write(&reserve);
    reserve.end_waits();
    assert!(is_full(&writer.join().unwrap().unwrap_err()));
}

#[test]
fn a_failed_sync_is_not_repeated() {
    let (files, reserve) = on_full_volume(MIB);
    let file = reserve.waiting_files().open(Path::new("/file"), Open::Create).unwrap();
    files.fail_sync_after(0);
    assert!(file.sync_data().is_err());
}

#[test]
fn a_writer_that_cannot_repeat_finds_its_room_free() {
    let (files, reserve) = on_full_volume(MIB);
    let job = || {
        reserve.resize(MIB, 0).unwrap();
        write(&files, "/sled", 300_000)
    };
    reserve.with_room(300_000, job).unwrap().unwrap();
    assert_eq!(files.list(Path::new("/")).unwrap(), [RESERVE_FILE, "sled"]);
}

#[test]
fn no_other_write_takes_the_room_of_a_writer_that_cannot_repeat() {
    let (files, reserve) = on_full_volume(MIB);
    let (log, (written, is_written)) = (reserve.files(), std::sync::mpsc::channel());
    let job = || {
        let other = std::thread::spawn(move || written.send(write(&*log, "/log", 300_000)));
        // The result never comes in time, however fast the machine is.
        assert!(is_written.recv_timeout(Duration::from_millis(100)).is_err());
        write(&files, "/sled", 300_000).unwrap();
        other
    };
    reserve.with_room(300_000, job).unwrap().join().unwrap().unwrap();
    is_written.recv().unwrap().unwrap();
}

#[test]
fn a_new_reserve_and_a_copy_leave_the_last_free_space() {
    let (files, reserve) = on_full_volume(0);
    files.set_free(limits::SPARE_BYTES + MIB);
    reserve.resize(5 * MIB, 0).unwrap();
    assert_eq!((reserve.length(), reserve.is_drawn()), (MIB, false));
    assert!(is_full(&check_spare_room(&files, Path::new("/"), 1).unwrap_err()));
}

#[test]
fn the_next_process_uses_the_file_and_removes_it_if_the_setting_is_off() {
    let (files, _) = on_full_volume(MIB);
    let reserve = Reserve::new(Arc::new(files.clone()), Path::new("/"));
    reserve.resume().unwrap();
    write(&*reserve.files(), "/one", 100_000).unwrap();
    reserve.resize(MIB, 0).unwrap();
    assert_eq!((files.list(Path::new("/")).unwrap(), reserve.is_drawn()), (vec!["one".to_owned()], false));
}

#[test]
fn a_file_that_was_copied_as_a_hole_is_allocated_again() {
    let files = SimulatedFiles::new(1);
    files.open(&Path::new("/").join(RESERVE_FILE), Open::Create).unwrap().set_length(MIB).unwrap();
    let reserve = Reserve::new(Arc::new(files.clone()), Path::new("/"));
    reserve.resume().unwrap();
    reserve.enable();
    reserve.resize(MIB, 0).unwrap();
    files.set_free(0);
    write(&*reserve.files(), "/one", 100_000).unwrap();
}

#[test]
fn a_snapshot_of_a_peer_may_use_the_reserve_beyond_the_kept_part() {
    let (files, reserve) = on_full_volume(100 * MIB);
    files.set_free(limits::SPARE_BYTES + MIB);
    for (kept, most) in [(40 * MIB, 93 * MIB), (0, 101 * MIB), (u64::MAX, MIB)] {
        reserve.resize(100 * MIB, kept).unwrap();
        reserve.check_loan(most).unwrap();
        assert!(is_full(&reserve.check_loan(most + 1).unwrap_err()));
    }
}
