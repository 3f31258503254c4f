//! Random lives of a folder: leaders, copies, heirs, outages, lost objects, retention and wrong clocks.
//! Each leader follows the decisions of an `Uploader`. `FOLDER_SEEDS=0..100000` runs more of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::Instant;

use super::super::backlog::{Backlog, Observation};
use super::super::choice::Choice;
use super::super::notes::{Branch, Label, Note};
use super::super::retention::{Retention, old_backups, old_notes, old_parts};
use super::super::uploader::{Action, BatchStep, Event, Facts, FoundChain, UploadedPiece, Uploader};
use super::super::{Calendar, History, Tip, Verdict, audit};
use super::*;
use crate::mvcc::conditions::Uploads;
use crate::mvcc::timeline::Timeline;
use crate::proto::changes::Moment;

const START: u64 = 1_769_839_200_000;
const JUMP: i64 = limits::RECOVERY_REVISIONS as i64;

/// A state of the keys. Each write makes a new one.
type Keys = usize;

/// A running cluster, or a copy of one.
struct Site {
    cluster: ClusterId,
    history: BTreeMap<i64, Keys>,
    compacted: i64,
    timeline: Option<Timeline>,
    /// The cluster that it has started from, and its first revision.
    parent: Option<(ClusterId, i64)>,
    ahead: i64,
    backlog: Backlog,
    has_begun: bool,
    tip: Option<Tip>,
    uploader: Uploader,
    /// The time of the uploader, which passes only between its inspections.
    now: Instant,
}

impl Site {
    fn new(cluster: ClusterId, history: BTreeMap<i64, Keys>, timeline: Option<Timeline>) -> Self {
        let now = Instant::now();
        Self {
            cluster,
            history,
            compacted: 0,
            timeline,
            parent: None,
            ahead: 0,
            backlog: Backlog::default(),
            has_begun: false,
            tip: None,
            uploader: Uploader::new(String::new(), true, now),
            now,
        }
    }

    fn tell(&mut self, event: Event) -> Vec<Action> {
        self.uploader.next(event, self.now)
    }

    fn head(&self) -> (i64, Keys) {
        self.history.last_key_value().map(|(revision, keys)| (*revision, *keys)).unwrap()
    }

    fn branch(&self) -> Branch {
        Branch { cluster: self.cluster, timeline: self.timeline.map_or(0, |timeline| timeline.id) }
    }
}

/// The objects in the folder.
#[derive(Default)]
struct Bucket {
    backups: BTreeMap<Name, Keys>,
    /// The keys at each revision of a piece, and before it.
    pieces: BTreeMap<PieceName, (Vec<Keys>, Vec<Moment>)>,
    notes: BTreeSet<String>,
    descents: Vec<Descent>,
}

impl Bucket {
    fn catalog(&self) -> Catalog {
        let mut parts: Vec<Part> = self.pieces.keys().map(|piece| piece.part).collect();
        parts.dedup();
        let (backups, descents) = (self.backups.keys().copied().collect(), self.descents.clone());
        let mut catalog = Catalog { backups, descents, parts, ..Catalog::default() };
        self.notes.iter().for_each(|name| catalog.add(Note::parse(name.split_once('/').unwrap().1).unwrap()));
        catalog.listed = catalog.ends().map(|part| (part, self.list(part))).collect();
        catalog
    }

    fn list(&self, part: Part) -> Vec<PieceName> {
        let first = PieceName { part, number: 0, millis: 0, from: 0, to: 0 };
        self.pieces.range(first..).map(|(piece, _)| *piece).take_while(|piece| piece.part == part).collect()
    }

    fn decide<T>(&self, decision: impl Fn(&Catalog) -> Result<T, Undecided>) -> Result<T, String> {
        decide(&mut self.catalog(), |part| self.list(part), decision)
    }

    /// Returns the keys that a restore gives, and their revision.
    fn restore(&self, at: Option<At>, now: u64) -> Result<(Keys, Choice), String> {
        let mut choice =
            self.decide(|catalog| choose(&Lineage::new(catalog), Wanted { at, only: None }, now))?;
        if let Some((next, At::Time(millis))) = choice.next.zip(at)
            && let Some(moment) = self.pieces[&next].1.iter().rfind(|moment| moment.millis <= millis)
        {
            choice.path.pieces.push(next);
            choice.revision = moment.revision;
        }
        let (mut keys, mut revision) = (self.backups[&choice.path.backup], choice.path.backup.revision);
        for piece in &choice.path.pieces {
            let at = |revision: i64| self.pieces[piece].0[(revision - piece.from) as usize];
            assert_eq!(at(revision), keys, "{piece} continues another history");
            revision = piece.to.min(choice.revision);
            keys = at(revision);
        }
        assert_eq!(revision, choice.revision);
        Ok((keys, choice))
    }
}

struct World {
    random: StdRng,
    began: Instant,
    /// Milliseconds since the start.
    passed: u64,
    bucket: Bucket,
    is_down: bool,
    /// Whether every second backup is a long-term one. No life is long enough for a calendar.
    has_long_term: bool,
    sites: Vec<Site>,
    /// For each state of the keys, the one before it.
    before: Vec<Option<Keys>>,
    /// The times on a leader's clock at which it had these keys.
    seen: BTreeMap<Keys, Vec<(u64, u64)>>,
    /// What the run has done, for the message of a failure.
    story: Vec<String>,
}

impl World {
    fn clock(&self, site: &Site) -> u64 {
        (START + self.passed).saturating_add_signed(site.ahead)
    }

    fn observed(&self, site: &Site) -> Observation {
        let at = self.began + Duration::from_millis(self.passed);
        Observation { at, millis: self.clock(site), content: 0, follows: 0, revision: site.head().0 }
    }

    fn descends(&self, keys: Keys, from: Keys) -> bool {
        std::iter::successors(Some(keys), |keys| self.before[*keys]).any(|keys| keys == from)
    }

    /// Runs a step of a site.
    fn with(&mut self, index: usize, step: impl FnOnce(&mut Self, &mut Site)) {
        let mut site = self.sites.remove(index);
        step(self, &mut site);
        self.sites.insert(index, site);
    }

    /// Lets seconds pass, in which one site may write.
    fn pass(&mut self, seconds: u64, writer: Option<usize>) {
        for _ in 0..seconds {
            self.passed += 1_000;
            for index in 0..self.sites.len() {
                self.with(index, |world, site| {
                    for _ in 0..if writer == Some(index) && site.has_begun {
                        world.random.random_range(1..4)
                    } else {
                        0
                    } {
                        let (revision, keys) = site.head();
                        site.history.insert(revision + 1, world.before.len());
                        let clock = world.clock(site);
                        world.seen.insert(world.before.len(), vec![(clock, clock)]);
                        world.before.push(Some(keys));
                    }
                    site.backlog.add(world.observed(site), Rest::default());
                    let clock = world.clock(site);
                    world.seen.entry(site.head().1).or_default().push((clock, clock));
                    world.work(site);
                });
            }
        }
    }

    fn work(&mut self, site: &mut Site) {
        if self.is_down {
            return;
        }
        if !site.has_begun {
            self.take_over(site);
        }
        while site.tip.is_none() || site.backlog.batch().is_some() {
            if !self.upload(site) {
                self.begin_chain(site);
            }
        }
    }

    fn begin_chain(&mut self, site: &mut Site) {
        let (before, observed) = (site.tip.map(|tip| tip.chain), self.observed(site));
        site.backlog.clear();
        site.backlog.add(observed, Rest::default());
        site.tip = Some(Tip::first(site.cluster, &observed, before, site.branch().timeline));
        site.tell(Event::ChainBegan(observed.revision));
        self.upload(site);
        self.back_up(site);
    }

    fn introduce(&mut self, site: &Site) {
        let catalog = self.bucket.catalog();
        if let Some((parent, start)) = site
            .parent
            .filter(|(parent, _)| catalog.knows(*parent) && !catalog.descends(site.cluster, *parent))
        {
            let notes = Lineage::new(&catalog).inheritance(site.cluster, start, parent);
            self.bucket.notes.extend(notes.iter().map(Note::to_string));
            self.bucket.descents.push(Descent { cluster: site.cluster, millis: self.clock(site), parent });
        }
        self.bucket.notes.extend(site.timeline.map(|timeline| Note::Timeline(timeline).to_string()));
    }

    fn take_over(&mut self, site: &mut Site) {
        self.introduce(site);
        let (parent, revision) = (site.branch(), site.head().0);
        let last = self
            .bucket
            .decide(|catalog| Ok(History::new(&Lineage::new(catalog), parent.at(revision))?.last_piece()))
            .unwrap();
        // As in `find_chain` of the driver, the mark of the last piece reveals that it is of another history.
        let is_foreign = |last: &PieceName| {
            last.to > site.compacted && self.bucket.pieces[last].0.last() != site.history.get(&last.to)
        };
        let tip = |last| Tip::after(last, &Piece::default(), 0);
        let found = match &last {
            Some(last) if is_foreign(last) => FoundChain::Forked(tip(last)),
            Some(last) => FoundChain::Open(tip(last)),
            None => FoundChain::None,
        };
        let timeline = found.next_timeline(parent, revision, self.random.random());
        // The log ends the parent at the revision at which it applies the timeline.
        site.timeline = Some(Timeline { fork: timeline.fork.min(revision), ..timeline });
        site.has_begun = true;
        site.tip = None;
        site.uploader = Uploader::new(String::new(), true, site.now);
        site.tell(Event::TookOver);
        self.introduce(site);
        if let FoundChain::Open(mut tip) = found {
            tip.term = timeline.id;
            site.tip = Some(tip);
            site.tell(Event::ChainResumed(tip.revision));
            let observed = self.observed(site);
            site.backlog.resume(tip.revision, Duration::ZERO, observed.at);
            site.backlog
                .add(observed, Rest { is_whole: true, users: Some(Users::default()), ..Rest::default() });
        }
    }

    /// Uploads a batch, in pieces of a few revisions. Returns false if a new chain must begin.
    fn upload(&mut self, site: &mut Site) -> bool {
        let Some((tip, batch)) = site.tip.as_mut().zip(site.backlog.batch()) else { return false };
        match BatchStep::of(tip, &batch) {
            BatchStep::Upload if tip.revision >= site.compacted => {}
            BatchStep::Upload | BatchStep::EndChain => return false,
            BatchStep::Forget => {
                site.backlog.forget(&batch);
                return true;
            }
        }
        let mut pieces = Vec::from_iter(tip.open(&batch));
        loop {
            let to = batch.observed.revision.min(tip.revision + self.random.random_range(1..40));
            pieces.push(tip.advance(&batch, to, None));
            if to == batch.observed.revision {
                break;
            }
        }
        for (name, fields) in pieces {
            let keys = site.history.range(name.from..=name.to).map(|(_, keys)| *keys).collect();
            self.bucket.pieces.insert(name, (keys, fields.moments));
            site.tell(Event::PieceUploaded(UploadedPiece { name, took: Duration::ZERO, bytes: 1 }));
        }
        site.backlog.forget(&batch);
        true
    }

    fn back_up(&mut self, site: &Site) -> Name {
        let (revision, keys) = site.head();
        let name = Name {
            cluster: site.cluster,
            seconds: self.clock(site).div_ceil(1_000),
            revision,
            member: self.random.random(),
        };
        let label = Label { timeline: site.branch().timeline, index: self.passed, follows: 0 };
        self.bucket.notes.insert(Note::Label(name, label).to_string());
        self.bucket.backups.insert(name, keys);
        name
    }

    fn verdict(&self, site: &Site) -> Verdict {
        self.bucket.decide(|catalog| audit(catalog, site.branch(), site.uploader.expected())).unwrap()
    }

    fn inspect(&mut self, site: &mut Site) {
        self.introduce(site);
        site.has_begun &= !self.bucket.catalog().is_continued(site.branch());
        self.work(site);
        let facts = Facts { leads: true, ..Facts::default() };
        let deadline = site.now + limits::MEND_PAUSE_MAX + 4 * limits::AUDIT_INTERVAL;
        let mut has_mended = false;
        let verdict = loop {
            assert!(site.uploader.is_settled(&facts) && site.now < deadline, "the folder is never mended");
            site.now = site.now.max(site.uploader.next_inspection().at);
            let verdict = self.verdict(site);
            let actions =
                site.tell(Event::Inspected { began: site.now, verdict: Ok(verdict.clone()), facts });
            if actions.contains(&Action::EndChain) {
                assert!(!std::mem::replace(&mut has_mended, true), "a new backup mends nothing: {verdict:?}");
                self.begin_chain(site);
            } else if !actions.is_empty() && !matches!(verdict, Verdict::NoBackup | Verdict::Broken(_)) {
                break verdict;
            }
        };
        let reports_success = site.tell(Event::CheckRestore) == [Action::ReportSuccess(Uploads::Restore)];
        assert_eq!(reports_success, matches!(verdict, Verdict::Sound { .. }), "{verdict:?}");
    }

    fn remove_old(&mut self, site: &Site) {
        let (made, own) = (self.back_up(site), site.branch());
        let (count, every) = (self.random.random_range(1..3), Duration::from_secs(10));
        let retention = Retention { count, age: None, every, calendar: Calendar::default() };
        let Some(old) = self.bucket.decide(|catalog| old_backups(catalog, own, &made, retention)).unwrap()
        else {
            return;
        };
        let (long_term, expired): (Vec<Name>, Vec<Name>) =
            old.expired.into_iter().partition(|name| self.has_long_term && name.member % 2 == 0);
        let mut removed: Vec<Keys> =
            expired.iter().map(|name| self.bucket.backups.remove(name).unwrap()).collect();
        let notes = self.bucket.decide(|catalog| old_notes(catalog, own)).unwrap();
        let before = self.reads_of_backups(&long_term);
        for part in self.bucket.decide(|catalog| old_parts(catalog, own, &long_term)).unwrap() {
            removed.extend(
                self.bucket
                    .list(part)
                    .iter()
                    .filter_map(|piece| self.bucket.pieces.remove(piece).unwrap().0.pop()),
            );
        }
        assert_eq!(self.reads_of_backups(&long_term), before, "a restore needs a part that was removed");
        assert!(notes.iter().all(|note| self.bucket.notes.remove(&note.to_string())));
        assert!(
            removed.iter().all(|keys| self.descends(site.head().1, *keys)),
            "another history was removed"
        );
        assert!(matches!(self.verdict(site), Verdict::Sound { .. }), "retention has removed too much");
    }

    /// Returns the uploads that a restore reads for the newest state, and at each backup that keeps its changes.
    fn reads_of_backups(&self, long_term: &[Name]) -> Vec<Option<(Name, Vec<PieceName>)>> {
        let recent = self.bucket.backups.keys().filter(|name| !long_term.contains(name));
        let revisions = recent.map(|name| Some(At::Revision(name.revision)));
        let read = |at| {
            let (_, choice) = self.bucket.restore(at, START + self.passed).ok()?;
            Some((choice.path.backup, choice.path.needed().to_vec()))
        };
        revisions.chain([None]).map(read).collect()
    }

    fn set_clock(&mut self, site: &mut Site) {
        let before = self.clock(site);
        site.ahead =
            [0, 0, 0, 900, -900, 20_000, -20_000, 7_200_000, -7_200_000][self.random.random_range(0..9)];
        self.record_jump(site, before);
    }

    /// Records that a site has kept its keys while its clock went from `before` to its present time.
    fn record_jump(&mut self, site: &Site, before: u64) {
        let after = self.clock(site);
        self.seen.entry(site.head().1).or_default().push((before, after.max(before)));
    }

    fn lose_object(&mut self) {
        let bucket = &mut self.bucket;
        let (piece, backup) = (
            self.random.random_range(0..=bucket.pieces.len()),
            self.random.random_range(0..=3 * bucket.backups.len()),
        );
        match (bucket.backups.keys().nth(backup).copied(), bucket.pieces.keys().nth(piece).copied()) {
            (Some(backup), _) => drop(bucket.backups.remove(&backup)),
            (None, Some(piece)) => drop(bucket.pieces.remove(&piece)),
            // Without its notes, an heir knows only roughly where it has left a parent that still runs.
            (None, None) if self.sites.iter().all(|site| site.cluster == self.sites[0].cluster) => {
                *bucket = Bucket::default();
            }
            (None, None) => {}
        }
    }

    fn found_heir(&mut self) {
        let Ok((keys, choice)) = self.bucket.restore(None, START + self.passed) else { return };
        let revision = self.bucket.catalog().highest(None) + JUMP;
        let heir = Site::new(ClusterId(self.random.random()), [(revision, keys)].into(), None);
        self.sites.push(Site { parent: Some((choice.tip.branch.cluster, revision)), ..heir });
        self.with(self.sites.len() - 1, Self::work);
    }

    fn act(&mut self, has_forks: bool) {
        let (index, action) =
            (self.random.random_range(0..self.sites.len()), self.random.random_range(0..100));
        let (seconds, is_up) = (self.random.random_range(1..12), !self.is_down);
        self.story.push(format!(
            "{} s: action {action} of {index}/{}",
            self.passed / 1_000,
            self.sites.len()
        ));
        match action {
            0..28 => self.pass(seconds, Some(index)),
            28..42 => self.pass(3 * seconds, None),
            42 if seconds < 3 => self.pass(1_000 + 100 * seconds, Some(index)),
            43..52 => self.with(index, |world, site| {
                // The new leader was a follower, or its process is new.
                if seconds % 2 == 0 {
                    site.backlog = Backlog::default();
                }
                if seconds < 4 {
                    world.set_clock(site);
                }
                site.has_begun = false;
                world.work(site);
            }),
            52..55 => self.with(index, Self::set_clock),
            55..62 => self.is_down = is_up && seconds > 3,
            62..65 => self.sites[index].compacted = self.sites[index].head().0,
            65..69 => self.lose_object(),
            69..77 if is_up && self.sites[index].has_begun => self.with(index, |world, site| {
                world.inspect(site);
                world.remove_old(site);
            }),
            77..86 if is_up => self.with(index, Self::inspect),
            86..90 if has_forks => {
                let Site { cluster, history, timeline, parent, .. } = &self.sites[index];
                let copy = Site { parent: *parent, ..Site::new(*cluster, history.clone(), *timeline) };
                // The copy has a correct clock. To the folder, it is a new leader whose clock may differ.
                self.record_jump(&copy, self.clock(&self.sites[index]));
                self.sites.push(copy);
            }
            90..93 if is_up && has_forks => self.found_heir(),
            93..96 if is_up => {
                let lost = std::mem::take(&mut self.sites);
                self.found_heir();
                if self.sites.is_empty() {
                    self.sites = lost;
                }
            }
            96.. if self.sites.len() > 1 => drop(self.sites.remove(index)),
            _ => {}
        }
    }

    /// Checks the newest state, and returns it.
    fn check_newest(&self) -> Option<Keys> {
        let newest = self.bucket.restore(None, START + self.passed).map(|(keys, _)| keys);
        for site in self.sites.iter().filter(|site| site.has_begun && site.backlog.batch().is_none()) {
            if matches!(self.verdict(site), Verdict::Sound { .. }) {
                assert_eq!(newest, Ok(site.head().1), "the lag is 0");
            }
        }
        let newest = newest.ok()?;
        let last_pieces = self.bucket.catalog().listed.into_values().filter_map(|mut pieces| pieces.pop());
        for keys in last_pieces
            .filter_map(|piece| self.bucket.pieces[&piece].0.last())
            .chain(self.bucket.backups.values())
        {
            assert!(self.descends(newest, *keys), "the restore passes over uploaded writes");
        }
        Some(newest)
    }

    /// Checks some times and revisions. Returns how many of them were restored.
    fn check_moments(&mut self, newest: Option<Keys>) -> usize {
        let (now, mut restored) = (START + self.passed, 0);
        let (listed, _) = self.bucket.decide(|catalog| reachable(catalog, now)).unwrap();
        let listed: Vec<_> = listed.into_iter().filter(|reach| reach.branch.is_none()).collect();
        let edges =
            listed.iter().filter_map(|reach| reach.millis).flat_map(|(from, to)| [from, to, to + 5_001]);
        let times: Vec<u64> =
            (0..4).map(|_| self.random.random_range(START..now + 9_000)).chain(edges).collect();
        for millis in times {
            let within = |more| {
                listed
                    .iter()
                    .filter_map(|reach| reach.millis)
                    .any(|(from, to)| (from..=to + more).contains(&millis))
            };
            let Ok((keys, choice)) = self.bucket.restore(Some(At::Time(millis)), now) else {
                assert!(!within(0), "{millis} is listed, and refused: {listed:?}");
                continue;
            };
            assert!(within(5_000) || choice.path.pieces.is_empty(), "{millis} is not listed: {listed:?}");
            let is_near = |(from, to): &(u64, u64)| (from - 5_000..=to + 5_000).contains(&millis);
            assert!(
                self.seen[&keys].iter().any(is_near),
                "{millis}: {choice:?} was the state at {:?}",
                self.seen[&keys]
            );
            assert!(newest.is_none_or(|newest| self.descends(newest, keys)));
            restored += 1;
        }
        for (from, to) in listed.iter().map(|reach| reach.revisions) {
            let revision = self.random.random_range(from..=to);
            let (keys, choice) = self.bucket.restore(Some(At::Revision(revision)), now).unwrap();
            assert!(choice.revision == revision && newest.is_none_or(|newest| self.descends(newest, keys)));
        }
        restored
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}\n{:#?}", self.story.join("\n"), self.bucket.notes);
            self.bucket.backups.keys().for_each(|name| eprintln!("{name}"));
            self.bucket
                .catalog()
                .listed
                .values()
                .filter_map(|pieces| pieces.last())
                .for_each(|last| eprintln!("{last}"));
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_restore_equals_the_model_or_refuses() {
    let seeds = std::env::var("FOLDER_SEEDS").unwrap_or("0..120".into());
    let (first, end) = seeds
        .split_once("..")
        .map(|(first, end)| (first.parse().unwrap(), end.parse::<u64>().unwrap()))
        .unwrap();
    check_seeds(first..end);
}

#[test]
fn the_restores_of_a_few_seeds_equal_the_model() {
    // In the last one, a copy finds the chain of another copy, after the folder has lost the notes of both.
    check_seeds((0..16).chain([3855]));
}

fn check_seeds(seeds: impl Iterator<Item = u64>) {
    let (mut checks, mut newest_states, mut moments) = (0, 0, 0);
    for seed in seeds {
        let mut world = World {
            random: StdRng::seed_from_u64(seed),
            began: Instant::now(),
            passed: 0,
            bucket: Bucket::default(),
            is_down: false,
            has_long_term: seed % 3 == 1,
            sites: vec![Site::new(A, [(1, 0)].into(), None)],
            before: vec![None],
            seen: BTreeMap::new(),
            story: vec![format!("seed {seed}")],
        };
        for _ in 0..40 {
            world.pass(1, None);
            world.act(seed % 2 == 1);
            world.pass(1, None);
            let newest = world.check_newest();
            moments += world.check_moments(newest);
            (checks, newest_states) = (checks + 1, newest_states + usize::from(newest.is_some()));
        }
    }
    println!("{checks} checks: {newest_states} newest states and {moments} times were restored");
    assert!(newest_states > checks / 2 && moments > 2 * checks, "refusing everything is no solution");
}
