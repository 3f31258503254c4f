use std::time::Duration;

use super::*;

const MIB: u64 = 1 << 20;
/// The floor is 100.
const SETTINGS: Settings = Settings { margin: 80, segment: 10 };
const LONG: Duration = limits::DISK_LOOK_INTERVAL;

/// Returns a store of 700 bytes, which needs 800 free ones.
fn usage(free: u64) -> Usage {
    Usage { space: Space { free, ..Space::UNKNOWN }, store: 700, links: true, ..Usage::default() }
}

/// Returns the last plan for measurements that are `pause` apart.
fn after(measurements: &[Usage], pause: Duration) -> Plan {
    let mut now = Instant::now();
    measurements.iter().fold(Plan::initial(0), |before, usage| {
        now += pause;
        plan(SETTINGS, usage, &before, now)
    })
}

fn lasting(usage: Usage) -> Plan {
    after(&[usage; 3], LONG)
}

#[test]
fn the_floor_fits_the_volume() {
    let floor = |margin, total| Settings { margin, segment: 16 * MIB }.floor(total);
    assert_eq!(floor(64 * MIB, 1 << 40), 96 * MIB);
    assert_eq!(floor(64 * MIB, 256 * MIB), 64 * MIB, "an eighth of a small one");
}

#[test]
fn a_shortage_names_what_is_lacking() {
    let inodes = |free, free_inodes| Usage { space: Space { free, free_inodes, total: 1 << 40 }, ..usage(0) };
    for (usage, shortage) in [
        (usage(800), None),
        (usage(799), Some(Shortage::Bytes)),
        (Usage { copying: 600, ..usage(200) }, None),
        (Usage { copying: 600, ..usage(199) }, Some(Shortage::Bytes)),
        (Usage { reclaimable: 5_000, ..usage(100) }, None),
        (Usage { reclaimable: 5_000, ..usage(99) }, Some(Shortage::Bytes)),
        (Usage { is_drawn: true, ..usage(5_000) }, Some(Shortage::Bytes)),
        (Usage { has_refused_snapshot: true, ..usage(5_000) }, Some(Shortage::Snapshot)),
        (inodes(5_000, DISK_INODES), None),
        (inodes(5_000, DISK_INODES - 1), Some(Shortage::Inodes)),
        // A file that cannot be created draws the reserve.
        (Usage { is_drawn: true, ..inodes(5_000, 0) }, Some(Shortage::Inodes)),
        // XFS makes its inodes of free blocks.
        (inodes(0, 0), Some(Shortage::Bytes)),
    ] {
        assert_eq!(lasting(usage).shortage, shortage, "{usage:?}");
    }
}

#[test]
fn a_shortage_ends_only_with_an_eighth_more() {
    assert!(after(&[usage(0), usage(899)], LONG).shortage.is_some());
    assert!(after(&[usage(0), usage(900)], LONG).shortage.is_none());
}

#[test]
fn writes_wait_while_the_room_for_a_copy_is_in_doubt() {
    let lacking = Usage { proposed: 500, ..usage(799) };
    let in_doubt = after(&[usage(1_000), lacking, lacking], limits::DISK_SHORT_PATIENCE / 2);
    assert_eq!((in_doubt.shortage, in_doubt.write_limit, in_doubt.step), (None, 100, None));
    let sure = after(&[usage(1_000), lacking, lacking], limits::DISK_SHORT_PATIENCE);
    assert_eq!((sure.shortage, sure.write_limit), (Some(Shortage::Bytes), u64::MAX));
    assert!(after(&[usage(99)], LONG).shortage.is_some(), "the floor is never in doubt");
}

#[test]
fn an_unknown_or_unwatched_volume_refuses_nothing() {
    let unknown = after(&[usage(0), Usage { space: Space::UNKNOWN, ..usage(0) }], LONG);
    let empty = Usage { space: Space::default(), ..usage(0) };
    let unwatched = plan(Settings { margin: 0, ..SETTINGS }, &empty, &Plan::initial(0), Instant::now());
    for plan in [unknown, unwatched] {
        assert_eq!((plan.shortage, plan.watched, plan.step), (None, None, None));
        assert!(plan.write_limit > 1 << 60 && plan.restorable > 1 << 60 && plan.takes_piece(MIB, MIB));
    }
}

#[test]
fn the_steps_get_firmer_with_the_need() {
    let gentle = Step { least_gain: 20, most_held: u64::MAX, ..Step::default() };
    let firm = Step { least_gain: 0, most_held: 10, removes_index_copy: true, moves_pages: true };
    let with_log = |free| Usage { reclaimable: 300, ..usage(free) };
    for (usage, step) in [
        (with_log(1_100), None),
        (with_log(1_099), Some(gentle)),
        (Usage { keeps_log_for_peer: true, ..with_log(800) }, None),
        (Usage { keeps_log_for_peer: true, ..with_log(799) }, Some(Step { most_held: 10, ..gentle })),
        (usage(799), Some(firm)),
        (Usage { restore_waits: true, ..usage(5_000) }, Some(firm)),
        (Usage { is_held: true, ..usage(799) }, Some(Step { moves_pages: false, ..firm })),
        (
            Usage { is_compacting: true, ..usage(799) },
            Some(Step { least_gain: 20, moves_pages: false, ..firm }),
        ),
        (Usage { is_drawn: true, ..usage(5_000) }, Some(Step { most_held: 1, ..firm })),
    ] {
        assert_eq!(lasting(usage).step, step, "{usage:?}");
    }
}

#[test]
fn a_restore_yields_to_writes() {
    let restoring = |free| Usage { has_other_content: true, ..usage(free) };
    assert_eq!(lasting(Usage { reclaimable: 100, ..usage(1_000) }).restorable, 500);
    assert_eq!(lasting(usage(799)).restorable, 0);
    assert_eq!((lasting(restoring(800)).exhausted, lasting(restoring(799)).exhausted), (0, 3));
    assert!(lasting(restoring(50)).shortage.is_none() && lasting(restoring(49)).shortage.is_some());
    let afterwards = |pause| after(&[restoring(50), usage(50)], pause).shortage;
    assert!(afterwards(LONG).is_none() && afterwards(limits::RESTORE_RECLAIM_PATIENCE).is_some());
}

#[test]
fn a_piece_needs_the_space_of_the_segment_that_it_begins() {
    let takes = |free, bytes| lasting(Usage { newest_segment: 6, ..usage(free) }).takes_piece(bytes, 0);
    assert!(takes(800, 4) && !takes(809, 5) && takes(810, 5));
}

#[test]
fn a_snapshot_of_a_peer_leaves_a_round_but_no_more_than_the_floor() {
    let kept = |file| lasting(Usage { cost: RoundCost { file, ..RoundCost::default() }, ..usage(800) });
    assert_eq!([kept(30).kept_from_snapshot, kept(600).kept_from_snapshot], [40, 100]);
}

#[test]
fn the_reserve_follows_the_store_and_leaves_room_for_a_copy() {
    // All in MiB: the largest file, the lists, the store, the volume, its free space, the size so far.
    for (sizes, expected) in [
        ([0, 0, 0, 8_000, 8_000, 0], 36),
        ([32, 48, 2_000, 8_000, 5_000, 36], 116),
        ([32, 48, 2_000, 8_000, 10, 36], 116),
        ([0, 0, 0, 64, 48, 0], 16),
        ([2_000, 48, 2_000, 8_000, 5_000, 36], 2_084),
        ([2_000, 48, 2_000, 4_200, 2_100, 36], 148),
        ([2_000, 48, 2_000, 8_000, 2_084, 2_084], 2_084),
        ([32, 48, 2_000, 8_000, 2_084, 2_084], 116),
    ] {
        let [file, lists, store, total, free, present] = sizes.map(|mib| mib * MIB);
        let cost = RoundCost { file, lists, ..RoundCost::default() };
        let usage = Usage { cost, store, space: Space { total, free, ..Space::UNKNOWN }, ..Usage::default() };
        assert_eq!(reserve_size(&usage, 16 * MIB, present), expected * MIB);
    }
}

#[test]
fn the_reserve_covers_the_engines_buffer_whatever_the_size_of_a_segment() {
    let buffer = 2 * limits::ENGINE_WRITE_BYTES as u64;
    for store in [buffer / 16, buffer, 100 * buffer] {
        let plan = lasting(Usage { store, ..usage(1 << 40) });
        assert!(plan.reserve > plan.round + store.min(buffer), "{plan:?}");
    }
}

#[test]
fn writes_stop_only_if_a_voter_is_short_and_the_answering_rest_is_no_majority() {
    let ids = |digits: &str| digits.bytes().map(|digit| NodeId(digit.into())).collect::<BTreeSet<_>>();
    // The sets of voters, the short members, the silent ones.
    for (voters, short, silent, stops) in [
        ("1", "1", "", true),
        ("12", "2", "", true),
        ("123", "3", "", false),
        ("123", "23", "", true),
        ("123", "3", "2", true),
        ("123", "3", "3", false),
        ("123", "", "23", false),
        ("123", "45", "23", false),
        ("12345", "45", "", false),
        ("12345", "5", "4", false),
        ("12345", "45", "3", true),
        ("123 345", "15", "", false),
        ("123 345", "12", "", true),
        ("123 345", "5", "4", true),
    ] {
        let sets: Vec<_> = voters.split(' ').map(ids).collect();
        let answers = |id| !ids(silent).contains(&id);
        assert_eq!(stops_writes(&sets, &ids(short), answers), stops, "{voters}, {short}, {silent}");
    }
}
