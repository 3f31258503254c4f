//! The leader checks that the folder can be restored. The uploader decides what follows from the result.
//!
//! Each check lists the newest parts and four older ones, so with six hours of steady writes it finds a lost piece
//! within 90 s.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::pin::pin;

use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::leader::LeaderUploads;
use crate::backups::folder::names::{Part, PieceName};
use crate::backups::folder::notes::Branch;
use crate::backups::folder::uploader::Event;
use crate::backups::folder::{Catalog, History, Lineage, Verdict, audit};
use crate::backups::place::{PlaceError, ReadError};
use crate::limits;
use crate::mvcc::State;

/// Number of older parts that one such check lists again. They take turns, so that its cost is bounded.
const AUDIT_OLD_PARTS: usize = 4;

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
        let old = needed.iter().cycle().skip(self.turn % needed.len().max(1)).take(AUDIT_OLD_PARTS);
        let outdated: Vec<Part> = own.chain(old.copied()).chain(&self.open).copied().collect();
        self.turn = self.turn.wrapping_add(AUDIT_OLD_PARTS);
        listed.retain(|part, _| !outdated.contains(part));
        listed
    }
}

/// The uploads whose keys were checked.
#[derive(Default)]
struct KeyChecks {
    /// Each upload, with the reason if it cannot be decrypted.
    results: BTreeMap<String, Option<String>>,
    /// The keys for which they were checked.
    keys: Vec<String>,
}

impl LeaderUploads<'_> {
    /// Inspects the folder, until a new timeline must begin.
    pub(super) async fn inspect(&self, own: Branch) {
        let mut remembered = Remembered::default();
        let mut key_checks = KeyChecks::default();
        loop {
            while !self.is_settled() {
                // The uploads or the backup that it waits for have their own rows.
                self.duty.rests(limits::AUDIT_RETRY);
                self.tell(Event::InspectionPostponed).await;
                sleep(limits::UPLOAD_POLL * 10).await;
            }
            let began = Instant::now();
            let asked = self.ask_in_time(own, &mut remembered, &mut key_checks).await;
            let Some(verdict) = asked.map_err(|error| error.to_string()).transpose() else { return };
            self.tell(Event::Inspected { began, verdict, facts: self.facts() }).await;
            let next = self.uploader.lock().next_inspection();
            if next.lists_all {
                remembered = Remembered::default();
            }
            tokio::select! {
                biased;
                () = self.users_have_changed(), if next.watches_users => return,
                () = sleep_until(next.at) => {}
            }
        }
    }

    fn is_settled(&self) -> bool {
        let facts = self.facts();
        self.uploader.lock().is_settled(&facts)
    }

    /// Waits until the users are newer than the timeline says. Of two histories with the same keys, a restore takes the
    /// one with newer users, so a new timeline must tell.
    async fn users_have_changed(&self) {
        let users = || self.member.core.machine().with_state(State::users_version);
        while self.member.timeline().is_none_or(|timeline| timeline.users >= users()) {
            sleep(limits::PIECE_INTERVAL).await;
        }
    }

    async fn ask_in_time(
        &self,
        own: Branch,
        remembered: &mut Remembered,
        key_checks: &mut KeyChecks,
    ) -> Result<Option<Verdict>, PlaceError> {
        let mut answer = pin!(self.ask(own, remembered, key_checks));
        if let Ok(answer) = timeout(limits::AUDIT_INTERVAL, &mut answer).await {
            return answer;
        }
        self.tell(Event::InspectionOverdue).await;
        answer.await
    }

    /// Returns what a restore would do; `None` if a new timeline must begin first.
    async fn ask(
        &self,
        own: Branch,
        remembered: &mut Remembered,
        key_checks: &mut KeyChecks,
    ) -> Result<Option<Verdict>, PlaceError> {
        let member = self.member;
        let expected = self.uploader.lock().expected();
        let mut catalog =
            member.folder.catalog_with(remembered.take(expected.piece.map(|piece| piece.part))).await?;
        member.introduce(&mut catalog).await?;
        // A copy has continued this timeline. A new one tells the changes of this cluster from those of the copy.
        if own.timeline != 0 && catalog.is_continued(own) {
            return Ok(None);
        }
        let mut verdict = member.folder.decide(&mut catalog, |catalog| audit(catalog, own, expected)).await?;
        if let Verdict::Sound { revision, .. } = verdict {
            verdict = self
                .check_keys(own, revision, &mut catalog, key_checks)
                .await?
                .map_or(verdict, Verdict::Undecryptable);
        }
        remembered.open = Lineage::new(&catalog).open_parts();
        if let Verdict::Sound { backup, .. } = verdict {
            remembered.backup = backup;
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
        known: &mut KeyChecks,
    ) -> Result<Option<String>, PlaceError> {
        let (folder, encrypts) = (&self.member.folder, self.member.folder.place.is_encrypted());
        let uploads =
            |catalog: &Catalog| History::whole(&Lineage::new(catalog), own)?.one_upload_per_writer();
        let mut names = folder.decide(catalog, uploads).await?;
        if !encrypts {
            // A leader without keys continues no encrypted chain, so only the full backup can need one.
            names.truncate(1);
        }
        let (mut checked, mut renews) = (known.results.clone(), false);
        let keys = folder.places.key_names_in_file();
        let has_same_keys = known.keys == keys;
        checked.retain(|name, _| has_same_keys && names.contains(name));
        // Without new pieces, a backup replaces the old ones only after a write.
        let has_no_write = self.member.core.machine().figures().revision <= uploaded;
        let pieces_stay = has_no_write && !self.member.has_changes();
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
        // With new keys, this timeline is about to end. A backup before the next one would still need its pieces.
        if renews && !self.has_other_keys() {
            tracing::info!("the newest uploads have other keys than this member; making a full backup");
            self.member.progress.unbased.renew();
        }
        let failure = checked.values().flatten().next().cloned();
        *known = KeyChecks { results: checked, keys };
        Ok(failure)
    }
}
