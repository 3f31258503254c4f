//! Tests of the invariants, with right histories and with a single mistake in each.

use setstone_env::observer::{EntryId, Seen};
use setstone_simulator::invariants::{Invariants, THERE_MILLIS, UNAWARE_MILLIS};
use setstone_types::identity::NodeId;

const A: u64 = 7;
const B: u64 = 1 << 48 | 7;

fn applied(node: u64, term: u64, index: u64, digest: u64) -> Seen {
    Seen::Applied { node, id: (term, index), digest }
}

fn leads(node: u64, term: u64, leader: u64, last: EntryId) -> Seen {
    Seen::Leads { node, term, leader, last }
}

fn seen(all: &[Seen]) -> Vec<String> {
    let mut invariants = Invariants::default();
    for seen in all {
        invariants.take(seen.clone());
    }
    invariants.wrong().to_vec()
}

#[test]
fn what_may_be_is_not_reported() {
    let vote = (2, B, false);
    let all = [
        leads(A, 1, A, (0, 0)),
        leads(B, 1, A, (0, 0)),
        Seen::Logged { node: A, id: (1, 5), digest: 50 },
        Seen::Logged { node: B, id: (1, 5), digest: 50 },
        Seen::Logged { node: B, id: (2, 5), digest: 51 },
        Seen::Durable { node: A, id: (1, 6) },
        Seen::Durable { node: B, id: (1, 6) },
        applied(A, 1, 5, 50),
        applied(A, 1, 6, 60),
        applied(B, 1, 6, 60),
        Seen::State { node: A, index: 6, digest: 1 },
        Seen::State { node: B, index: 6, digest: 1 },
        Seen::Voted { node: A, vote },
        // A follower may learn late of a leader. Only the leader itself must have every committed entry.
        leads(A, 2, B, (1, 2)),
        leads(B, 2, B, (1, 6)),
        Seen::Installed { node: B, id: (2, 9) },
        Seen::Cut { node: B, index: 9 },
        Seen::Durable { node: B, id: (2, 10) },
        applied(B, 2, 10, 100),
        Seen::Kept { node: A, index: 5 },
        Seen::Cut { node: A, index: 5 },
        Seen::Opened { node: A, vote, last: (1, 6) },
        Seen::Truncated { node: A, id: (1, 3), done: false },
        Seen::Durable { node: A, id: (1, 6) },
        Seen::Opened { node: A, vote: (2, B, true), last: (1, 3) },
        // The candidate follows another leader of its term, but loses power before it reports this.
        Seen::Voted { node: A, vote: (3, A, false) },
        Seen::Opened { node: A, vote: (3, B, true), last: (1, 3) },
    ];
    assert_eq!(seen(&all), Vec::<String>::new());
    let mut invariants = Invariants::default();
    invariants.take(Seen::Durable { node: A, id: (1, 5) });
    invariants.take(applied(A, 1, 5, 50));
    invariants.started(NodeId(A).ordinal());
    invariants.take(applied(A, 1, 5, 50));
    // The disk was replaced.
    invariants.take(Seen::Voted { node: A, vote });
    invariants.tamper(NodeId(A).ordinal());
    invariants.take(Seen::Opened { node: A, vote: (0, 0, false), last: (0, 0) });
    invariants.take(Seen::Lost { node: A });
    assert_eq!(invariants.wrong(), Vec::<String>::new());
}

#[test]
fn what_must_not_be_is_reported() {
    let before = [
        leads(A, 1, A, (0, 0)),
        Seen::Logged { node: A, id: (1, 5), digest: 50 },
        Seen::Durable { node: A, id: (1, 5) },
        Seen::Voted { node: A, vote: (1, A, true) },
        applied(A, 1, 5, 50),
        Seen::State { node: A, index: 5, digest: 1 },
    ];
    for (after, what) in [
        (leads(B, 1, B, (9, 9)), "two leaders"),
        (leads(B, 2, B, (1, 4)), "was committed"),
        (Seen::Logged { node: B, id: (1, 5), digest: 51 }, "log matching"),
        (applied(B, 1, 5, 51), "with digest"),
        (applied(B, 2, 5, 50), "with digest"),
        (applied(A, 1, 5, 50), "after entry 5"),
        (applied(A, 1, 7, 70), "after entry 5"),
        (Seen::State { node: B, index: 5, digest: 2 }, "not that of another"),
        (Seen::Opened { node: A, vote: (1, A, false), last: (1, 5) }, "forgotten a vote"),
        (Seen::Opened { node: A, vote: (1, B, true), last: (1, 5) }, "forgotten a vote"),
        (Seen::Opened { node: A, vote: (2, B, false), last: (1, 4) }, "forgotten entries"),
        (Seen::Lost { node: A }, "is lost"),
        (Seen::Cut { node: A, index: 4 }, "its snapshots on disk"),
        (applied(A, 1, 6, 60), "its own disk"),
        (applied(B, 1, 5, 50), "its own disk"),
    ] {
        let mut all = before.to_vec();
        assert_eq!(seen(&all), Vec::<String>::new());
        all.push(after);
        assert!(seen(&all).iter().any(|wrong| wrong.contains(what)), "{:?}", seen(&all));
    }
}

#[test]
fn most_of_those_who_are_to_vote_are_there() {
    let lets_vote = |voters: &[u64]| {
        let mut invariants = Invariants::default();
        invariants.runs(NodeId(A), 1_000);
        invariants.runs(NodeId(B), 5_000);
        invariants.runs(NodeId(B), 1_001 + THERE_MILLIS);
        invariants.take(Seen::Votes { node: B, voters: voters.to_vec() });
        invariants.wrong().first().cloned().unwrap_or_default()
    };
    assert_eq!(lets_vote(&[B]), "");
    let mut invariants = Invariants::default();
    invariants.runs(NodeId(B), 99_000);
    invariants.take(Seen::Opened { node: A, vote: (0, 0, false), last: (0, 0) });
    invariants.take(Seen::Votes { node: B, voters: vec![A] });
    assert_eq!(invariants.wrong(), Vec::<String>::new(), "it was just begun");
    assert!(lets_vote(&[A, B]).contains("only 1 of them are there"));
    assert!(lets_vote(&[A]).contains("only 0"));
}

#[test]
fn what_has_a_limit_keeps_it() {
    let holds = |held| seen(&[Seen::Holds { what: "stones", held, limit: 7 }]);
    assert_eq!(holds(7), Vec::<String>::new());
    assert_eq!(holds(8), ["LIMIT: 8 stones, and there may be 7"]);
}

#[test]
fn what_is_committed_is_on_a_majority_of_disks() {
    let with = |voters: u16, tampered: bool| {
        let mut invariants = Invariants::of(voters);
        if tampered {
            invariants.take(Seen::Voted { node: B, vote: (1, A, false) });
            invariants.tamper(NodeId(B).ordinal());
        }
        invariants.take(Seen::Durable { node: A, id: (1, 5) });
        invariants.take(applied(A, 1, 5, 50));
        invariants.wrong().to_vec()
    };
    assert_eq!(with(1, false), Vec::<String>::new());
    assert_eq!(with(3, true), Vec::<String>::new());
    assert!(with(3, false).first().unwrap().contains("only 1 disks of 3"));
}

#[test]
fn no_member_keeps_serving_without_a_quorum() {
    // Each probe is the time for which pod 0 has served, and the number of pods that run.
    let is_wrong = |mut invariants: Invariants, probes: &[(u64, u16)]| {
        for (served, running) in probes {
            invariants.probed(0, *served, &(0..*running).collect());
        }
        invariants.wrong().iter().any(|text| text.starts_with("QUORUM: "))
    };
    for (voters, minority) in [(3, 1), (5, 2)] {
        let (of, long) = (|| Invariants::of(voters), UNAWARE_MILLIS);
        assert!(is_wrong(of(), &[(long, minority), (0, minority), (1, minority)]));
        assert!(!is_wrong(of(), &[(long, minority), (0, minority)]));
        assert!(!is_wrong(of(), &[(long, minority), (2 * long, minority + 1), (long, minority)]));
        let mut replaced = of();
        replaced.tamper(voters - 1);
        assert!(!is_wrong(replaced, &[(2 * long, minority)]));
    }
}
