//! When a disk may continue alone, and the advice before that.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::identity::{Member, Membership};
use crate::membership::values::answers::{Answer, Asked, ConsensusView, Described};
use crate::membership::values::disk::{Held, Vote};

const X: ClusterId = ClusterId(7);

fn id(ordinal: u16) -> NodeId {
    NodeId::new(ordinal, 1)
}

fn voters() -> Membership {
    Membership { configs: vec![vec![id(0), id(1), id(2)]], members: Vec::new() }
}

fn member(ordinal: u16, last: u64) -> Disk {
    Disk {
        what: What::Member,
        ordinal,
        cluster: X,
        node_id: id(ordinal),
        held: Held { vote: Vote { term: 3, node: 1 }, last: LogId { term: 3, index: last } },
        membership: voters(),
        ..Disk::default()
    }
}

fn lost(disk: Disk) -> Disk {
    Disk { what: What::Lost { reason: "rolled back".into() }, ..disk }
}

/// The answers of the pods with these ordinals; `None` for a silent one.
fn answers<const N: usize>(of: [(u16, Option<Disk>); N]) -> Answers {
    let mut answers = Answers::default();
    for (ordinal, disk) in of {
        let answer = disk.map_or(Answer::Silent, |disk| {
            Answer::Described(Box::new(Described { disk, ..Described::default() }))
        });
        let asked = Asked { ordinal, answer, ..Asked::default() };
        answers.pods.insert(format!("s-{ordinal}.s.default.svc"), asked);
    }
    answers
}

fn recovery() -> Recovery {
    Recovery { cluster: X, node: id(0), ..Recovery::default() }
}

fn facts() -> Facts {
    Facts { ordinal: 0, name: "s-0.s.default.svc".into(), expected: 3, ..Facts::default() }
}

/// Returns the advice of a pod.
fn advice(disk: &Disk, answers: &Answers, facts: &Facts) -> Option<String> {
    super::advice(disk, answers, facts, &Site::Pod)
}

#[test]
fn a_longer_log_counts_also_if_its_disk_has_left_the_membership_or_not_reached_it_yet() {
    let without_it = Membership { configs: vec![vec![id(0), id(2)]], members: Vec::new() };
    let removed = Disk { membership: without_it, ..member(1, 99) };
    let catching_up = Disk { node_id: NodeId::new(1, 40), ..member(1, 99) };
    for longer in [removed, catching_up] {
        let beside = |disk: &Disk| answers([(disk.ordinal, Some(disk.clone())), (2, Some(Disk::blank(2)))]);
        let refusal = may_recover(&recovery(), &member(0, 10), &beside(&longer)).unwrap_err();
        assert_eq!(refusal, "s-1.s.default.svc holds more than this disk: recover there");
        let there = Recovery { node: longer.node_id, ..recovery() };
        assert_eq!(may_recover(&there, &longer, &beside(&member(0, 10))), Ok(()));
    }
}

#[test]
fn a_survivor_goes_on_when_all_others_are_known_to_be_gone() {
    let blank = || Some(Disk::blank(1));
    let all_gone = answers([(1, blank()), (2, blank())]);
    assert_eq!(may_recover(&recovery(), &member(0, 10), &all_gone), Ok(()));
    assert_eq!(may_recover(&recovery(), &lost(member(0, 10)), &all_gone), Ok(()));
    let older = answers([(1, Some(lost(member(1, 10)))), (2, Some(lost(member(2, 9))))]);
    assert_eq!(may_recover(&recovery(), &lost(member(0, 10)), &older), Ok(()));
    let replaced = Disk { node_id: NodeId::new(1, 40), ..member(1, 10) };
    assert_eq!(
        may_recover(&recovery(), &member(0, 10), &answers([(1, Some(replaced)), (2, blank())])),
        Ok(())
    );
}

#[test]
fn silence_is_no_evidence() {
    let silent = answers([(1, Some(Disk::blank(1))), (2, None)]);
    let refused = may_recover(&recovery(), &member(0, 10), &silent).unwrap_err();
    assert_eq!(refused, "s-2 does not answer, and the request does not name it as gone");
    let told = Recovery { gone: ["s-2".to_owned()].into(), ..recovery() };
    assert_eq!(may_recover(&told, &member(0, 10), &silent), Ok(()));
    let everyone = Recovery { everyone: true, ..recovery() };
    let early = may_recover(&everyone, &member(0, 10), &silent).unwrap_err();
    assert!(early.starts_with("s-2 does not answer"), "it was not given the time to: {early}");
    let mut asked = silent.clone();
    asked.pods.values_mut().for_each(|asked| asked.asked_for = limits::RESUME_PATIENCE);
    assert_eq!(may_recover(&everyone, &member(0, 10), &asked), Ok(()));
    // A pod that answers is not gone, whatever the request says.
    let there = answers([(1, Some(Disk::blank(1))), (2, Some(member(2, 5)))]);
    let refused = may_recover(&told, &member(0, 10), &there).unwrap_err();
    assert!(refused.contains("a majority of the disks is there"), "{refused}");
    let unasked = may_recover(&recovery(), &member(0, 10), &Answers::default()).unwrap_err();
    assert_eq!(unasked, "ordinal 1 does not answer, and the request does not name it as gone");
}

#[test]
fn only_the_newest_of_a_cluster_without_a_leader_and_a_majority_goes_on() {
    let blank = || Some(Disk::blank(1));
    let refused = |asked: &Recovery, disk: &Disk, answers: &Answers| {
        may_recover(asked, disk, answers).expect_err("it must not go on")
    };
    let newer = answers([(1, Some(lost(member(1, 11)))), (2, blank())]);
    let said = refused(&recovery(), &member(0, 10), &newer);
    assert!(said.starts_with("s-1.s.default.svc holds more"), "{said}");
    let mut led = answers([(1, Some(member(1, 10))), (2, blank())]);
    for asked in led.pods.values_mut() {
        if let Answer::Described(described) = &mut asked.answer {
            described.consensus = Some(ConsensusView { leader: Some(id(1)), ..ConsensusView::default() });
        }
    }
    assert!(refused(&recovery(), &member(0, 10), &led).contains("knows a leader"));
    let next = Disk { cluster: ClusterId(8), supersedes: vec![X], ..member(1, 5) };
    let replaced = answers([(1, Some(next)), (2, blank())]);
    assert!(refused(&recovery(), &member(0, 10), &replaced).contains("which this one did not replace"));
    let gone = answers([(1, blank()), (2, blank())]);
    for other in [Recovery { cluster: ClusterId(8), ..recovery() }, Recovery { node: id(1), ..recovery() }] {
        assert!(refused(&other, &member(0, 10), &gone).starts_with("it is for"), "{other:?}");
    }
    let prepared = Disk { what: What::Prepared, ..member(0, 0) };
    assert_eq!(refused(&recovery(), &prepared, &gone), "the disk is prepared");
}

#[test]
fn a_disk_that_cannot_read_its_log_is_not_taken_for_an_empty_one() {
    let unreadable = |ordinal| Disk {
        held: Held::default(),
        membership: Membership::default(),
        ..lost(member(ordinal, 0))
    };
    let others = answers([(1, Some(unreadable(1))), (2, Some(Disk::blank(1)))]);
    let refused = may_recover(&recovery(), &member(0, 10), &others).unwrap_err();
    assert!(refused.starts_with("s-1.s.default.svc cannot read its log and may hold more"), "{refused}");
    let told = Recovery { gone: ["s-1".to_owned()].into(), ..recovery() };
    assert_eq!(may_recover(&told, &member(0, 10), &others), Ok(()));
    let refused = may_recover(&told, &unreadable(0), &others).unwrap_err();
    assert!(refused.starts_with("the log of this disk cannot be read"), "{refused}");

    // The survivor and the pod of that disk give the same advice.
    let said = advice(&member(0, 10), &others, &facts()).unwrap();
    assert!(said.contains("1#1 cannot read its log and may hold newer data"), "{said}");
    assert!(said.contains("kubectl exec s-0 --") && said.contains(" --gone s-1 --yes`"), "{said}");
    let second = Facts { ordinal: 1, name: "s-1.s.default.svc".into(), ..facts() };
    let others = answers([(0, Some(member(0, 10))), (2, Some(Disk::blank(1)))]);
    assert_eq!(advice(&unreadable(1), &others, &second), Some(said));
}

#[test]
fn volumes_at_the_wrong_pods_are_to_be_given_back() {
    // A pod does not open the disk of another one.
    let unopened = |ordinal| {
        Some(Disk { held: Held::default(), membership: Membership::default(), ..lost(member(ordinal, 0)) })
    };
    let foreign = unopened(2).map(|disk| Disk { cluster: ClusterId(X.0 + 1), ..disk });
    for (first, second, step) in [
        (unopened(2), unopened(1), Some("swap the volumes of s-1 and s-2 back")),
        (unopened(2), Some(Disk::blank(1)), Some("give the volume of s-1 back to s-2")),
        (unopened(2), None, Some("give the volume of s-1 back to ordinal 2")),
        (unopened(2), Some(member(2, 10)), None),
        (unopened(7), None, None),
        (foreign, None, None),
        (unopened(1), unopened(2), None),
    ] {
        let said = misplaced(&member(0, 10), &answers([(1, first), (2, second)]), &facts());
        assert_eq!(said.as_deref().and_then(|said| said.split(". ").next()), step);
    }
}

#[test]
fn a_lost_disk_that_holds_more_is_preferred() {
    let newer = Disk { membership: Membership::default(), ..lost(member(1, 11)) };
    let others = answers([(1, Some(newer)), (2, Some(Disk::blank(1)))]);
    assert!(advice(&member(0, 10), &others, &facts()).unwrap().contains("kubectl exec s-1 --"));
    may_recover(&recovery(), &member(0, 10), &others).unwrap_err();
}

#[test]
fn lost_disks_are_compared_although_none_names_a_membership() {
    let lost = |ordinal, last| Disk { membership: Membership::default(), ..lost(member(ordinal, last)) };
    let with =
        |second| may_recover(&recovery(), &lost(0, 10), &answers([(1, second), (2, Some(Disk::blank(1)))]));
    assert_eq!(with(Some(lost(1, 10))), Ok(()));
    assert!(with(Some(lost(1, 11))).unwrap_err().contains("holds more"));
    assert!(with(None).unwrap_err().contains("s-1 does not answer"));
}

#[test]
fn everyone_names_the_newest_survivor_and_the_command() {
    let blank = || Some(Disk::blank(1));
    let command = format!("`kubectl exec s-1 -- setstone recover --cluster {X} --yes`");
    let expected = |said: Option<String>| {
        let said = said.expect("a majority is gone");
        assert!(said.contains(&command) && said.contains("entry 12 of term 3"), "{said}");
    };
    // Three of five are gone. Both survivors name the newer one, and so does a pod with a new disk.
    let five = Membership { configs: vec![(0..5).map(id).collect()], members: Vec::new() };
    let of_five = |ordinal, last| Disk { membership: five.clone(), ..member(ordinal, last) };
    let others = [(2, blank()), (3, blank()), (4, blank())];
    let [two, three, four] = others.clone();
    expected(advice(&of_five(0, 10), &answers([(1, Some(of_five(1, 12))), two, three, four]), &facts()));
    let [_, three, four] = others;
    let (zero, one) = ((0, Some(of_five(0, 10))), (1, Some(of_five(1, 12))));
    let third = Facts { ordinal: 2, name: "s-2.s.default.svc".into(), ..facts() };
    expected(advice(&Disk::blank(3), &answers([zero, one, three, four]), &third));
    // The only survivor names itself.
    let own = advice(&member(0, 12), &answers([(1, blank()), (2, blank())]), &facts()).unwrap();
    assert!(own.contains("kubectl exec s-0 --"), "{own}");
}

#[test]
fn those_who_are_silent_for_long_are_named() {
    let mut silent = answers([(1, Some(Disk::blank(1))), (2, None)]);
    assert_eq!(advice(&member(0, 12), &silent, &facts()), None, "it may be on its way");
    silent.pods.values_mut().for_each(|asked| asked.asked_for = limits::LEADERLESS_PATIENCE);
    let said = advice(&member(0, 12), &silent, &facts()).unwrap();
    assert!(
        said.contains("1#1 has lost its disk, 2#1 does not answer") && said.contains(" --gone s-2 --yes`"),
        "{said}"
    );
}

/// The answers of two members with these names, which have long been silent.
fn silent(names: [&str; 2]) -> Answers {
    let asked = |ordinal| Asked { ordinal, answer: Answer::Silent, asked_for: limits::LEADERLESS_PATIENCE };
    let pods = (1..).zip(names).map(|(ordinal, name)| (name.to_owned(), asked(ordinal))).collect();
    Answers { pods, ..Answers::default() }
}

/// Outside a `StatefulSet`, members may have addresses that begin alike.
#[test]
fn a_member_that_is_gone_stands_for_no_other() {
    let may = |names, gone: &[&str]| {
        let asked = Recovery { gone: gone.iter().map(|name| (*name).to_owned()).collect(), ..recovery() };
        may_recover(&asked, &member(0, 10), &silent(names)).is_ok()
    };
    for (names, label) in [(["10.0.0.7:2380", "10.0.0.8:2380"], "10"), (["db.one:2380", "db.two:2380"], "db")]
    {
        assert!(may(names, &names) && !may(names, &names[..1]) && !may(names, &[label]), "{names:?}");
    }
    assert!(may(["b.example:2380", "c.example:2380"], &["b", "c"]), "as d0b9095 advises");
}

#[test]
fn outside_kubernetes_the_survivor_prints_a_whole_command_and_the_others_send_there() {
    let site = Site::Machine(Some("/var/lib/it's mine".into()));
    let own = Facts { name: "a.example:2380".into(), ..facts() };
    let said = super::advice(&member(0, 10), &silent(["b.example:2380", "[::1]:2380"]), &own, &site).unwrap();
    let flags = r"--gone b.example:2380 --gone '[::1]:2380' --yes --data-dir '/var/lib/it'\''s mine'";
    let (before, _) = said.split_once(&format!("`setstone recover --cluster {X} {flags}`")).expect(&said);
    assert!(before.contains("bring the missing members back") && before.contains("can lose"), "{said}");
    let others = answers([(1, Some(member(1, 10))), (2, Some(Disk::blank(1)))]);
    let said = super::advice(&Disk::blank(1), &others, &own, &site).unwrap();
    assert!(said.contains("`setstone status` on its machine") && !said.contains("--yes"), "{said}");
}

#[test]
fn a_recovered_disk_waits_only_for_the_members_that_were_not_declared_gone() {
    let node_id = NodeId::new(0, 11);
    let membership = Membership { configs: vec![vec![node_id]], members: Vec::new() };
    let recovered = Disk { cluster: ClusterId(8), supersedes: vec![X], node_id, membership, ..member(0, 12) };
    let awaited = |cluster, answers: &Answers| {
        let asked = Recovery { cluster, gone: ["b:1".to_owned()].into(), ..recovery() };
        super::super::resume::silent_peers(&recovered, answers, &Facts { recovery: Some(asked), ..facts() })
    };
    let mut answers = silent(["b:1", "c:1"]);
    assert_eq!(awaited(X, &answers), [2].into());
    assert_eq!(awaited(ClusterId(8), &answers), [1, 2].into(), "this request was not carried out");
    answers.pods.values_mut().for_each(|asked| asked.asked_for = std::time::Duration::ZERO);
    assert_eq!(awaited(X, &answers), [1, 2].into(), "it may be there after all");
}

#[test]
fn every_name_of_a_member_declares_it_gone_before_and_after_the_recovery() {
    let named = |ordinal| Member {
        node_id: id(ordinal),
        name: format!("pod-{ordinal}"),
        peer_address: format!("host{ordinal}:2380"),
        ..Member::default()
    };
    let mut disk = member(0, 10);
    disk.membership.members = (0..3).map(named).collect();
    let node_id = NodeId::new(0, 11);
    let membership = Membership { configs: vec![vec![node_id]], members: Vec::new() };
    let recovered = Disk { cluster: ClusterId(8), supersedes: vec![X], node_id, membership, ..member(0, 12) };
    let answers = silent(["host1:2380", "host2:2380"]);
    for name in ["pod-1", "1#1", &format!("{:x}", id(1).0), "host1:2380", "http://host1:2380", "host1"] {
        let asked = Recovery { gone: [name.to_owned()].into(), ..recovery() };
        let refused = may_recover(&asked, &disk, &answers).unwrap_err();
        assert!(refused.starts_with("host2:2380 does not answer"), "{name}: {refused}");
        let facts = Facts { recovery: Some(asked), ..facts() };
        assert_eq!(super::super::resume::silent_peers(&recovered, &answers, &facts), [2].into(), "{name}");
    }
}

#[test]
fn nothing_is_said_while_a_majority_may_be_there() {
    let blank = || Some(Disk::blank(1));
    let none = |disk: &Disk, answers: &Answers| assert_eq!(advice(disk, answers, &facts()), None);
    none(&member(0, 10), &answers([(1, None), (2, blank())]));
    none(&member(0, 10), &answers([(1, Some(member(1, 9))), (2, blank())]));
    none(&Disk::blank(1), &answers([(1, blank()), (2, blank())]));
    none(&Disk::blank(1), &answers([(1, Some(member(1, 9))), (2, None)]));
    // Pods of another first bootstrap, which may still succeed.
    let prepared = Disk { what: What::Prepared, cluster: ClusterId(8), ..member(1, 0) };
    none(&member(0, 10), &answers([(1, Some(prepared)), (2, blank())]));
    // Disks of two clusters: the advice cannot know which one is meant.
    let other = Disk { cluster: ClusterId(8), ..member(1, 9) };
    none(&member(0, 10), &answers([(1, Some(other)), (2, blank())]));
}

/// The survivor may have lost its vote to the spare without learning of it.
#[test]
fn a_spare_counts_like_a_voter() {
    let mut survivor = member(0, 10);
    survivor.membership.members.push(Member { node_id: id(3), ..Member::default() });
    let beside = |spare| answers([(1, Some(Disk::blank(1))), (2, Some(Disk::blank(2))), (3, spare)]);
    let newer = Disk { membership: survivor.membership.clone(), ..member(3, 11) };
    assert!(may_recover(&recovery(), &survivor, &beside(Some(newer))).unwrap_err().contains("holds more"));
    let mut silent = beside(None);
    assert!(may_recover(&recovery(), &survivor, &silent).unwrap_err().starts_with("s-3 does not answer"));
    let named = Recovery { gone: ["s-3".to_owned()].into(), ..recovery() };
    assert_eq!(may_recover(&named, &survivor, &silent), Ok(()));
    silent.pods.values_mut().for_each(|asked| asked.asked_for = limits::LEADERLESS_PATIENCE);
    survivor.membership.members.push(Member { node_id: NodeId::new(3, 40), ..Member::default() });
    let advice = advice(&survivor, &silent, &facts()).unwrap();
    assert!(advice.contains(&format!("--cluster {X} --gone s-3 --yes")), "{advice}");
}

#[test]
fn survivors_with_equal_logs_name_the_same_one() {
    let five = Membership { configs: vec![(0..5).map(id).collect()], members: Vec::new() };
    let disk = |ordinal, last| Disk { membership: five.clone(), ..member(ordinal, last) };
    let said = |own: &Disk, other: &Disk| {
        let blank = |ordinal| (ordinal, Some(Disk::blank(1)));
        let others = answers([(other.ordinal, Some(other.clone())), blank(2), blank(3), blank(4)]);
        let name = format!("s-{}.s.default.svc", own.ordinal);
        advice(own, &others, &Facts { ordinal: own.ordinal, name, ..facts() }).unwrap()
    };
    for (first, second, named) in [
        (disk(0, 10), disk(1, 10), "s-0"),
        (disk(0, 10), disk(1, 11), "s-1"),
        (lost(disk(0, 10)), disk(1, 10), "s-1"),
    ] {
        for said in [said(&first, &second), said(&second, &first)] {
            assert!(said.contains(&format!("kubectl exec {named} --")), "{said}");
        }
    }
}
