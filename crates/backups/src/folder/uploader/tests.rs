use super::*;
use crate::folder::Verdict;
use crate::folder::names::{Chain, Part, PieceName};
use crate::identity::ClusterId;
use crate::mvcc::conditions::Uploads;

const SECOND: Duration = Duration::from_secs(1);
const SOUND: Verdict = Verdict::Sound { revision: 7, backup: 1, has_twin: false };

/// An uploader, and the time.
struct Leader {
    uploader: Uploader,
    now: Instant,
    facts: Facts,
}

impl Leader {
    fn new(has_changes: bool) -> Self {
        let now = Instant::now();
        let facts = Facts { leads: true, ..Facts::default() };
        Self { uploader: Uploader::new("s3://b".into(), has_changes, now), now, facts }
    }

    fn with_chain() -> Self {
        let mut leader = Self::new(true);
        leader.tell(Event::TookOver);
        leader.begin_chain();
        leader
    }

    fn tell(&mut self, event: Event) -> Vec<Action> {
        self.uploader.next(event, self.now)
    }

    fn begin_chain(&mut self) {
        let chain = Chain { cluster: ClusterId(1), millis: 0, revision: 1 };
        let part = Part { chain, term: 1, number: 0, revision: 1 };
        let name = PieceName { part, number: 0, millis: 0, from: 1, to: 7 };
        self.tell(Event::ChainBegan(1));
        self.tell(Event::PieceUploaded(UploadedPiece { name, took: SECOND, bytes: 100 }));
    }

    /// Runs the next inspection at its time.
    fn inspect(&mut self, verdict: Result<Verdict, String>) -> Vec<Action> {
        self.now = self.now.max(self.uploader.next_inspection().at);
        self.tell(Event::Inspected { began: self.now, verdict, facts: self.facts })
    }

    /// Returns what both checks report: the kind, and whether it fails.
    fn check(&mut self) -> Vec<(Uploads, bool)> {
        let mut actions = self.tell(Event::CheckChanges(self.facts));
        actions.extend(self.tell(Event::CheckRestore));
        let report = |action| match action {
            Action::ReportFailure { uploads, .. } => Some((uploads, true)),
            Action::ReportSuccess(uploads) => Some((uploads, false)),
            _ => None,
        };
        actions.into_iter().filter_map(report).collect()
    }
}

#[test]
fn one_bad_inspection_only_causes_another() {
    for verdict in [Ok(Verdict::NoBackup), Ok(Verdict::Foreign("a copy".into())), Err("denied".into())] {
        let mut leader = Leader::with_chain();
        leader.inspect(Ok(SOUND));
        assert_eq!(leader.inspect(verdict.clone()), []);
        let next = leader.uploader.next_inspection();
        assert!(next.lists_all && next.at == leader.now && leader.uploader.restore_works());
        leader.inspect(verdict);
        assert!(!leader.uploader.restore_works());
    }
}

#[test]
fn a_folder_that_loses_every_backup_gets_them_ever_more_seldom() {
    let mut leader = Leader::with_chain();
    let began = leader.now;
    let mut mends = Vec::new();
    while leader.now - began < 5 * limits::MEND_PAUSE_MAX {
        if leader.inspect(Ok(Verdict::NoBackup)).contains(&Action::EndChain) {
            assert!(leader.uploader.must_end_chain() && !leader.uploader.is_settled(&leader.facts));
            mends.push(leader.now);
            leader.begin_chain();
        }
    }
    assert_eq!(mends[0], began);
    assert!(mends.len() > 10);
    for (number, pair) in mends.windows(2).enumerate() {
        let least = (limits::AUDIT_INTERVAL * (1 << number)).min(limits::MEND_PAUSE_MAX);
        assert!((least..least + limits::AUDIT_INTERVAL).contains(&(pair[1] - pair[0])), "mend {number}");
    }
}

#[test]
fn without_changes_the_first_backup_has_time_and_a_later_loss_is_a_failure() {
    let mut leader = Leader::new(false);
    let began = leader.now;
    while !leader.inspect(Ok(Verdict::NoBackup)).contains(&Action::RequestBackup) {}
    assert!(leader.now - began >= limits::AUDIT_INTERVAL);
    assert_eq!(leader.check(), [(Uploads::Changes, false)], "nothing is lost yet");
    leader.inspect(Ok(SOUND));
    leader.inspect(Ok(Verdict::NoBackup));
    leader.inspect(Ok(Verdict::NoBackup));
    assert_eq!(leader.check(), [(Uploads::Changes, false), (Uploads::Restore, true)]);
}

#[test]
fn a_refused_piece_is_given_up_only_after_refusals_without_a_break() {
    let attempt = |leader: &mut Leader, is_refused: bool| {
        if is_refused {
            leader.tell(Event::LastPieceRefused);
        }
        let retries = leader.uploader.retries_refused_piece();
        leader.tell(Event::StepEnded(Err("denied".into())));
        leader.now += limits::PIECE_REFUSED / 2;
        retries
    };
    let mut leader = Leader::new(true);
    let retries = [true, true, false, true, true, true].map(|is_refused| attempt(&mut leader, is_refused));
    assert_eq!(retries, [true, true, false, true, true, false]);
}

#[test]
fn an_outage_of_the_folder_is_one_failure_and_one_warning() {
    let mut leader = Leader::with_chain();
    leader.inspect(Ok(SOUND));
    leader.tell(Event::StepEnded(Err("denied".into())));
    assert_eq!(leader.check(), [(Uploads::Changes, false), (Uploads::Restore, false)], "no change waits");
    leader.tell(Event::InspectionOverdue);
    leader.facts.backlog_age = limits::PIECE_LATE;
    let warning = Action::Warn(Warning::ChangesStuck { after: Some(7), reason: "denied".into() });
    assert!(leader.tell(Event::CheckChanges(leader.facts)).contains(&warning));
    leader.now += 2 * limits::FOLDER_UNREADABLE;
    assert!(!leader.tell(Event::CheckChanges(leader.facts)).contains(&warning));
    assert_eq!(leader.check(), [(Uploads::Changes, true)]);
}

#[test]
fn the_lag_is_never_short_while_a_restore_is_not_known_to_work() {
    let mut leader = Leader::with_chain();
    leader.now += limits::PIECE_LATE;
    assert_eq!(leader.uploader.lag(&leader.facts, leader.now), limits::PIECE_LATE);
    leader.inspect(Ok(SOUND));
    assert_eq!(leader.uploader.lag(&leader.facts, leader.now), Duration::ZERO);
    for _ in 0..2 {
        leader.inspect(Ok(Verdict::Foreign("a copy".into())));
    }
    assert_eq!(leader.uploader.lag(&leader.facts, leader.now + SECOND), limits::PIECE_LATE + SECOND);
}

#[test]
fn a_large_piece_on_a_slow_link_is_not_taken_for_a_lost_one() {
    let usual =
        |millis, last_bytes, bytes| usual_time(Duration::from_millis(millis), last_bytes, bytes).as_millis();
    assert_eq!(usual(30, 200, 400), 30, "small pieces take a round trip");
    assert_eq!(usual(30, 200, 8 << 20), 64_000, "the speed is not known");
    assert_eq!(usual(100, 1 << 20, 2 << 20), 200);
    assert_eq!(usual(4_000, 200, 100), 4_000, "every request is slow");
}
