//! The leader asks the code that restores what it would give, and mends what a full backup can mend.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::pin::pin;

use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::tenure::{Restore, Tenure};
use crate::backups::folder::names::{Chain, Part, PieceName};
use crate::backups::folder::notes::Branch;
use crate::backups::folder::{Catalog, History, Lineage, Verdict, audit};
use crate::backups::place::{PlaceError, ReadError};
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::conditions::Uploads;

/// The lists of parts that the next inspection takes as they are.
#[derive(Default)]
struct Remembered {
    listed: BTreeMap<Part, Vec<PieceName>>,
    /// The last part of each history.
    open: Vec<Part>,
    /// Revision of the backup that a restore reads. The parts after it take turns.
    backup: i64,
    /// Position of the part that is listed again next.
    turn: usize,
}

impl Remembered {
    /// Returns the lists, without those that may have grown and those whose turn it is.
    fn take(&mut self, growing: Option<Part>) -> BTreeMap<Part, Vec<PieceName>> {
        let mut listed = std::mem::take(&mut self.listed);
        let is_own =
            |part: &&Part| growing.is_some_and(|own| (own.chain, own.term) == (part.chain, part.term));
        let own = listed.keys().rev().filter(is_own).take(1);
        let is_needed = |pieces: &[PieceName]| pieces.last().is_none_or(|last| last.to >= self.backup);
        let needed: Vec<&Part> =
            listed.iter().filter(|(_, pieces)| is_needed(pieces)).map(|(part, _)| part).collect();
        let old = needed.iter().cycle().skip(self.turn % needed.len().max(1)).take(limits::AUDIT_OLD_PARTS);
        let outdated: Vec<Part> = own.chain(old.copied()).chain(&self.open).copied().collect();
        self.turn = self.turn.wrapping_add(limits::AUDIT_OLD_PARTS);
        listed.retain(|part, _| !outdated.contains(part));
        listed
    }
}

impl Tenure<'_> {
    /// Inspects the folder, until a new timeline must begin.
    pub(super) async fn inspect(&self, own: Branch) {
        let (mut remembered, mut doubts) = (Remembered::default(), 0);
        let (mut next_mend, mut pause) = (Instant::now(), limits::AUDIT_INTERVAL);
        loop {
            while !self.is_settled() {
                // The uploads or the backup that it waits for have their own rows.
                self.duty.rests(limits::AUDIT_RETRY);
                self.standing.lock().unreadable = None;
                sleep(limits::UPLOAD_POLL * 10).await;
            }
            let mut next = Instant::now() + limits::AUDIT_INTERVAL;
            let Some(verdict) = self.ask_in_time(own, &mut remembered).await.transpose() else { return };
            if verdict.is_ok() {
                self.standing.lock().unreadable = None;
            }
            doubts = if matches!(verdict, Ok(Verdict::Sound { .. })) { 0 } else { doubts + 1 };
            let has_twin = matches!(verdict, Ok(Verdict::Sound { has_twin: true, .. } | Verdict::Foreign(_)));
            let is_first_backup_due =
                !self.member.world.keeping.changes && self.began.elapsed() < limits::AUDIT_INTERVAL;
            match verdict {
                Ok(Verdict::Sound { .. }) => {
                    (self.standing.lock().restore, pause) = (Restore::Works, limits::AUDIT_INTERVAL);
                    self.duty.succeeded(limits::AUDIT_INTERVAL);
                }
                // Uploads and removals go on during a list, and one request may fail.
                _ if doubts == 1 || !self.is_settled() => {
                    (remembered, next) = (Remembered::default(), Instant::now());
                }
                Ok(Verdict::NoBackup | Verdict::Broken(_)) if is_first_backup_due => {
                    next = Instant::now() + limits::AUDIT_RETRY;
                }
                Ok(lack @ (Verdict::NoBackup | Verdict::Broken(_))) => {
                    self.note_lack(lack).await;
                    if Instant::now() >= next_mend {
                        (next_mend, pause) =
                            (Instant::now() + pause, (2 * pause).min(limits::MEND_PAUSE_MAX));
                        self.mend(own);
                        (next, doubts) = (Instant::now() + limits::AUDIT_RETRY, 0);
                    }
                }
                Ok(Verdict::Foreign(why) | Verdict::Undecryptable(why)) => self.note_unusable(why),
                Err(error) => {
                    self.note_unreadable(error.to_string());
                    next = Instant::now() + limits::AUDIT_RETRY;
                }
            }
            tokio::select! {
                biased;
                () = self.users_have_changed(), if has_twin => return,
                () = sleep_until(next) => {}
            }
        }
    }

    /// Notes that the folder lacks uploads. A first backup that takes long is no loss, and ends its report itself.
    async fn note_lack(&self, verdict: Verdict) {
        let (place, had_uploads) = (&self.member.folder.place, self.standing.lock().expected.revision > 0);
        if let Verdict::Broken(why) = verdict {
            self.note_unusable(format!("{place}: {why}"));
        } else if had_uploads {
            self.note_unusable(format!("{place}: it has no full backup of this cluster"));
        } else if self.member.failure(Uploads::Backups).is_none() {
            let why = format!("{place}: the first full backup is not complete yet");
            self.member.report(Uploads::Backups, Some(&why)).await;
        }
    }

    /// Waits until the users are newer than the timeline says. Of two histories with the same keys, a restore takes the
    /// one with newer users, so a new timeline must tell.
    async fn users_have_changed(&self) {
        let users = || self.member.core.machine().with_state(State::users_version);
        while self.member.timeline().is_none_or(|timeline| timeline.users >= users()) {
            sleep(limits::PIECE_INTERVAL).await;
        }
    }

    /// Returns whether a restore should work: this member leads, and its chain has a first piece and a backup.
    fn is_settled(&self) -> bool {
        let standing = self.standing.lock();
        let has_chain =
            !self.member.world.keeping.changes || standing.expected.piece.is_some() && !standing.must_mend;
        has_chain && self.member.progress.unbased.get().is_none() && self.member.leads(self.term)
    }

    fn mend(&self, own: Branch) {
        if self.member.world.keeping.changes {
            self.standing.lock().must_mend = true;
            self.member.progress.looked.notify_one();
        } else {
            let revision = self.member.core.machine().figures().revision;
            self.member
                .progress
                .unbased
                .set(Chain { cluster: own.cluster, millis: 0, revision }, Instant::now());
        }
    }

    async fn ask_in_time(
        &self,
        own: Branch,
        remembered: &mut Remembered,
    ) -> Result<Option<Verdict>, PlaceError> {
        let mut answer = pin!(self.ask(own, remembered));
        if let Ok(answer) = timeout(limits::AUDIT_INTERVAL, &mut answer).await {
            return answer;
        }
        self.note_unreadable(format!("{} does not answer", self.member.folder.place));
        answer.await
    }

    /// Returns what a restore would do; `None` if a new timeline must begin first.
    async fn ask(&self, own: Branch, remembered: &mut Remembered) -> Result<Option<Verdict>, PlaceError> {
        let (member, expected) = (self.member, self.standing.lock().expected);
        let mut catalog =
            member.folder.catalog_with(remembered.take(expected.piece.map(|piece| piece.part))).await?;
        member.introduce(&mut catalog).await?;
        // A copy has continued this timeline. A new one tells the changes of this cluster from those of the copy.
        if own.timeline != 0 && catalog.is_continued(own) {
            return Ok(None);
        }
        let mut verdict = member.folder.decide(&mut catalog, |catalog| audit(catalog, own, expected)).await?;
        if let Verdict::Sound { revision, .. } = verdict {
            verdict =
                self.check_keys(own, revision, &mut catalog).await?.map_or(verdict, Verdict::Undecryptable);
        }
        remembered.open = Lineage::new(&catalog).open_parts();
        if let Verdict::Sound { revision, backup, .. } = verdict {
            remembered.backup = backup;
            if !member.world.keeping.changes {
                self.standing.lock().expected.revision = revision;
            }
            let ends: Vec<Part> = catalog.ends().collect();
            catalog.listed.retain(|part, pieces| {
                ends.binary_search(part).is_ok() || pieces.last().is_some_and(|last| last.to >= backup)
            });
        }
        remembered.listed = catalog.listed;
        Ok(Some(verdict))
    }

    /// Asks for a full backup unless each key that this member uses, and still has in its file, alone restores the newest
    /// state, which has the revision `uploaded`. Returns why all its keys together do not.
    async fn check_keys(
        &self,
        own: Branch,
        uploaded: i64,
        catalog: &mut Catalog,
    ) -> Result<Option<String>, PlaceError> {
        let (folder, encrypts) = (&self.member.folder, self.member.folder.place.is_encrypted());
        let uploads =
            |catalog: &Catalog| History::whole(&Lineage::new(catalog), own)?.one_upload_per_writer();
        let mut names = folder.decide(catalog, uploads).await?;
        if !encrypts {
            // A leader without keys continues no encrypted chain, so only the full backup can need one.
            names.truncate(1);
        }
        let (mut checked, mut renews) = (self.standing.lock().key_checks.clone(), false);
        let keys = folder.places.key_names_in_file();
        let has_same_keys = self.standing.lock().checked_keys == keys;
        checked.retain(|name, _| has_same_keys && names.contains(name));
        // Without new pieces, a backup replaces the old ones only after a write.
        let has_no_write = self.member.core.machine().figures().revision <= uploaded;
        let pieces_stay = has_no_write && !self.member.world.keeping.changes;
        for (number, name) in names.into_iter().enumerate() {
            let Entry::Vacant(entry) = checked.entry(name) else { continue };
            let outlasts_backup = number > 0 && pieces_stay;
            let has_all = match folder.has_all_keys(entry.key(), outlasts_backup).await {
                Err(ReadError::Place(error)) if encrypts => return Err(error),
                // The writer of a plain backup reports if it cannot be read. The next inspection asks again.
                Err(ReadError::Place(_)) => continue,
                read => read.map_err(|error| error.to_string()),
            };
            renews |= has_all != Ok(encrypts);
            entry.insert(has_all.err());
        }
        // With new keys, this tenure is about to end. A backup before the next one would still need its pieces.
        if renews && !self.has_other_keys() {
            tracing::info!("the newest uploads have other keys than this member; making a full backup");
            self.member.progress.unbased.renew();
        }
        let failure = checked.values().flatten().next().cloned();
        let mut standing = self.standing.lock();
        (standing.key_checks, standing.checked_keys) = (checked, keys);
        Ok(failure)
    }
}
