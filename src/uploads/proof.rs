//! The row for the uploads of changes (docs/design/changes.md). It succeeds only with proof: the uploader's backlog is
//! short, or the folder has a part of the present leader. So it also shows a leader that has other settings.
//!
//! Followers that upload no changes skip that check, because they make the full backups themselves. If a
//! condition reports the failure already, the row only shows the error, so that one cause makes one problem.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::member::Uploading;
use crate::backups::folder::Catalog;
use crate::limits;
use crate::mvcc::conditions::Uploads;
use crate::supervisor::Duty;

/// Interval at which a member updates its row for the uploads of changes.
const UPLOAD_PROOF_INTERVAL: Duration = Duration::from_secs(2);
/// Interval at which a follower lists a folder again that lacks the uploads of its leader.
const UPLOAD_PROOF_RETRY: Duration = Duration::from_secs(5);
const NO_UPLOADS: &str = "the leader has uploaded no changes to this member's folder of backups; give all members \
                          the same --backup-to and --backup-changes";

impl Uploading {
    /// Keeps the row current, until consensus ends.
    pub(super) async fn prove_uploads(&self, duty: &Duty) {
        let (mut proven_term, mut last_lag, mut next_list) = (None, Duration::ZERO, Instant::now());
        duty.rests(UPLOAD_PROOF_INTERVAL);
        loop {
            sleep(UPLOAD_PROOF_INTERVAL).await;
            let Some(term) = self.led_term() else {
                duty.rests(UPLOAD_PROOF_INTERVAL);
                continue;
            };
            if self.mirror_failure(&[Uploads::Changes], duty, UPLOAD_PROOF_INTERVAL) {
                continue;
            }
            if self.uploads() {
                let lag = self.backlog_age();
                if lag < limits::PIECE_LATE && self.progress.unbased.get().is_none() {
                    duty.succeeded(UPLOAD_PROOF_INTERVAL);
                } else if lag < last_lag.max(limits::PIECE_LATE) {
                    // Unlike `progressed`, this also counts after the failures of an earlier leader.
                    duty.rests(UPLOAD_PROOF_INTERVAL);
                }
                last_lag = lag;
            } else if proven_term == Some(term) {
                // That leader reports its own failures.
                duty.rests(UPLOAD_PROOF_INTERVAL);
            } else if !self.core.is_leader() && Instant::now() >= next_list {
                next_list = Instant::now() + UPLOAD_PROOF_RETRY;
                match self.find_part_of(term).await {
                    Ok(()) => {
                        proven_term = Some(term);
                        duty.succeeded(UPLOAD_PROOF_INTERVAL);
                    }
                    Err(why) => duty.failed(&why),
                }
            }
        }
    }

    /// Returns the term of the leader; `None` if there is none, or if this member's state is too old to judge it.
    fn led_term(&self) -> Option<u64> {
        let (_, term) = self.core.leader_and_term();
        let is_current = self.core.machine().applied()?.leader_id.term == term;
        (is_current && self.peers.leader_is_alive() && !self.core.is_quarantined()).then_some(term)
    }

    /// Returns the age of the oldest change in the backlog.
    pub(super) fn backlog_age(&self) -> Duration {
        self.progress
            .backlog
            .lock()
            .age_after(i64::MIN, Instant::now())
            .map_or(Duration::ZERO, |(age, _)| age)
    }

    /// Looks for the uploads of the leader of `term`. Every leader begins a part, even in an idle cluster.
    async fn find_part_of(&self, term: u64) -> Result<(), String> {
        let first = self.timeline().filter(|timeline| timeline.term >= term).ok_or(NO_UPLOADS)?.id;
        let listing = self.folder.contents().await.map_err(|error| error.to_string())?;
        let (parts, cluster) = (Catalog::new(listing.files, &listing.folders).parts, self.branch().cluster);
        if parts.iter().any(|part| part.chain.cluster == cluster && part.term >= first) {
            Ok(())
        } else {
            Err(NO_UPLOADS.into())
        }
    }
}
