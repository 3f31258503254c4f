//! Tables of the judge. Member 0 is judged, among three voters.

use super::*;
use crate::dismissal::Link;

fn ids(ordinals: &[u16]) -> BTreeSet<NodeId> {
    ordinals.iter().map(|ordinal| NodeId::new(*ordinal, 1)).collect()
}

/// Returns the observations of a sound leader, changed by each of the `words`. Digits after a colon name members.
fn observed(words: &str) -> Observed {
    let mut member = Observed { leader: KnownLeader::WithQuorum, ..Observed::default() };
    let mut lead = LeaderState {
        voters: vec![ids(&[0, 1, 2])],
        eligible: ids(&[1, 2]),
        caught_up: ids(&[1, 2]),
        ..LeaderState::default()
    };
    for word in words.split_whitespace() {
        let (word, digits) = word.split_once(':').unwrap_or((word, ""));
        let named = ids(&digits.bytes().map(|digit| u16::from(digit - b'0')).collect::<Vec<_>>());
        let request = |cause| Some(StepDown { cause, to: (!named.is_empty()).then(|| named.clone()) });
        match word {
            "leaderless" => member.leader = KnownLeader::None,
            "no-quorum" => member.leader = KnownLeader::WithoutQuorum,
            "slow" | "hung" => {
                member.sick_disk = Some(SickDisk { text: word.into(), fails_calls: word == "hung" });
            }
            "tolerant" => member.serves_when_slow = true,
            "full" => member.waits_for_space = true,
            "differs" => member.quarantine = Some(word.into()),
            "cut-off" => member.partition = Some(Partition { link: Link::BrokenToLeader, is_settled: false }),
            "joint" => lead.voters.push(named),
            "eligible" => lead.eligible = named,
            "caught-up" => lead.caught_up = named,
            "complaining" => lead.complaining = named,
            "stalled" => lead.is_stalled = true,
            "short" => lead.shortage = Shortage { is_short: named.is_superset(&ids(&[0])), voters: named },
            "move" => lead.request = request(Cause::Membership),
            "damaged" => lead.request = request(Cause::DamagedState),
            "keys" => lead.request = request(Cause::MissingKey),
            _ => panic!("{word}"),
        }
    }
    Observed { leadership: Some(lead), ..member }
}

#[test]
fn readiness_serving_and_dismissal_are_judged_apart() {
    for (words, unready, not_serving, dismisses) in [
        ("", "", "", false),
        ("leaderless", "", "leader known", false),
        ("no-quorum", "", "leader_has_quorum", false),
        ("full", "volume_has_room", "volume_has_room", false),
        ("slow", "disk_sound", "disk_sound", true),
        ("slow tolerant", "", "", false),
        ("hung tolerant", "disk_sound", "disk_sound", true),
        ("differs", "store_agrees", "store_agrees", true),
        ("cut-off leaderless", "leader_linked", "leader known, leader_linked", true),
        ("short:0 stalled complaining:12", "", "", false),
    ] {
        let verdict = judge(&observed(words));
        let clauses = |reasons: &[Reason]| reasons.iter().map(|it| it.clause).collect::<Vec<_>>().join(", ");
        assert_eq!(
            [clauses(&verdict.unready), clauses(&verdict.not_serving)],
            [unready, not_serving],
            "{words}"
        );
        assert_eq!(verdict.dismisses != Faults::default(), dismisses, "{words}");
    }
}

fn assert_hand_overs(table: &[(&str, Option<Cause>, &[u16])]) {
    for (words, cause, to) in table {
        let expected = cause.map(|cause| HandOver { cause, to: ids(to) });
        assert_eq!(judge(&observed(words)).hands_over, expected, "{words}");
    }
}

#[test]
fn a_leader_hands_over_for_the_first_cause_that_has_a_successor() {
    assert_hand_overs(&[
        ("", None, &[]),
        ("slow tolerant", Some(Cause::SickDisk), &[1, 2]),
        ("differs eligible:2", Some(Cause::Quarantine), &[2]),
        ("differs eligible", None, &[]),
        ("hung caught-up", Some(Cause::SickDisk), &[1, 2]),
        ("complaining:1", None, &[]),
        ("complaining:12", Some(Cause::Unreachable), &[1, 2]),
        ("complaining:12 joint:013", None, &[]),
        ("stalled", Some(Cause::Stalled), &[1, 2]),
        ("damaged", Some(Cause::DamagedState), &[1, 2]),
        ("keys:2", Some(Cause::MissingKey), &[2]),
        ("move:1 hung stalled", Some(Cause::Membership), &[1]),
        ("move:3 hung stalled", Some(Cause::SickDisk), &[1, 2]),
        ("complaining:12 stalled short:0", Some(Cause::Unreachable), &[1, 2]),
    ]);
    assert_eq!(judge(&Observed { leadership: None, ..observed("hung differs") }).hands_over, None);
}

#[test]
fn a_leader_that_is_short_of_space_hands_over_only_to_a_voter_with_room() {
    assert_hand_overs(&[
        ("short:1", None, &[]),
        ("short:0", Some(Cause::ShortOfSpace), &[1, 2]),
        ("short:01", Some(Cause::ShortOfSpace), &[2]),
        ("short:012", None, &[]),
        ("short:01 caught-up:1", None, &[]),
        ("short:01 eligible:1", None, &[]),
    ]);
}

#[test]
fn a_voter_that_is_short_of_space_is_the_last_resort() {
    assert_hand_overs(&[
        ("hung short:1", Some(Cause::SickDisk), &[2]),
        ("hung short:1 caught-up:1", Some(Cause::SickDisk), &[1, 2]),
        ("stalled short:012", Some(Cause::Stalled), &[1, 2]),
        ("move:12 short:2", Some(Cause::Membership), &[1]),
        ("move:2 short:2", Some(Cause::Membership), &[2]),
        ("keys:12 short:2", Some(Cause::MissingKey), &[1]),
        // The two would pass the lead back and forth.
        ("keys:2 short:2", None, &[]),
    ]);
}

#[test]
fn each_cause_pauses_only_itself() {
    let after = |words: &str, tried: Cause, time: Duration| {
        let mut observed = observed(words);
        observed.leadership.as_mut().unwrap().attempts.insert(tried, time);
        judge(&observed).hands_over.map(|hand_over| hand_over.cause)
    };
    for (words, cause, seconds) in [
        ("hung", Cause::SickDisk, 3),
        ("differs", Cause::Quarantine, 3),
        ("keys:1", Cause::MissingKey, 5),
        ("complaining:12", Cause::Unreachable, 10),
        ("short:0", Cause::ShortOfSpace, 30),
        ("stalled", Cause::Stalled, 600),
    ] {
        let around = [seconds - 1, seconds].map(|seconds| after(words, cause, Duration::from_secs(seconds)));
        assert_eq!(around, [None, Some(cause)], "{words}");
    }
    assert_eq!(after("stalled short:0", Cause::Stalled, Duration::ZERO), Some(Cause::ShortOfSpace));
    assert_eq!(after("move:1", Cause::Membership, Duration::ZERO), Some(Cause::Membership));
}
