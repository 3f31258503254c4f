//! Hashes of the history, by which stores are compared. Each covers everything that the store remembers at a
//! revision: all changes above the compacted revision, and what compaction leaves below it. It depends only
//! on revision, compacted revision and content, not on how entries are grouped into records or on the
//! progress of physical compaction. Hashes are comparable only if their compacted revisions are equal.

use crate::key_index::sums::{self, EtcdSum, KvHash};
use crate::limits::Threshold;
use crate::records::history::History;
use crate::records::record::Stored;
use crate::records::record_reader;
use crate::refusal::Refusal;
use crate::{Revision, State};

/// Number of records that [`State::hash`] reads at a time.
const STEP: usize = 256;

/// What a hash is computed from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashForm {
    /// The records as etcd stores them. The hash is that of `HashKV` of an etcd with the same content.
    Etcd,
    /// The fields of the changes. Members compare their stores by this form, because 0.7.0 knows no
    /// other.
    Members,
}

/// A hash in progress.
#[derive(Clone, Copy, Debug)]
pub struct HashPlan {
    sum: Sum,
    compacted: i64,
    through: i64,
    cursor: Revision,
    /// Number of records that the next step fetches first.
    batch: usize,
}

#[derive(Clone, Copy, Debug)]
enum Sum {
    Etcd(EtcdSum),
    Members(u32),
    /// A hash that physical compaction has computed.
    Known(u32),
}

impl HashPlan {
    /// Returns the hash. It is complete once [`State::hash_step`] has returned `true`.
    pub fn finish(self) -> KvHash {
        let hash = match self.sum {
            Sum::Etcd(sum) => sum.finish(),
            Sum::Members(hash) | Sum::Known(hash) => hash,
        };
        KvHash { hash, compact_revision: self.compacted, hash_revision: self.through }
    }
}

impl State {
    /// Returns etcd's hash at `revision`; 0 or less for the newest. This reads the whole history at once. Use
    /// [`State::plan_hash`] for a large store.
    pub fn hash(&self, history: &dyn History, revision: i64) -> Result<KvHash, Refusal> {
        let mut plan = self.plan_hash(revision, HashForm::Etcd)?;
        while !self.hash_step(history, &mut plan, STEP)? {}
        Ok(plan.finish())
    }

    /// Starts a hash at `revision`; 0 or less for the newest.
    ///
    /// As in etcd, the hash of a compacted revision is the one from before the compaction, as long as it is
    /// among the last `COMPACTION_HASHES` and the process was not restarted.
    pub fn plan_hash(&self, revision: i64, form: HashForm) -> Result<HashPlan, Refusal> {
        let known = self.compaction_hashes.at(revision);
        if let (Some(known), HashForm::Etcd) = (known, form) {
            let KvHash { hash, compact_revision: compacted, hash_revision: through } = known;
            return Ok(HashPlan {
                sum: Sum::Known(hash),
                compacted,
                through,
                cursor: Revision::default(),
                batch: 1,
            });
        }
        let through = match revision {
            asked if asked > self.revision => return Err(Refusal::FutureRevision),
            ..=0 => self.revision,
            asked => asked,
        };
        if through < self.compacted {
            return Err(Refusal::Compacted);
        }
        let sum = match form {
            HashForm::Etcd => Sum::Etcd(EtcdSum::new(self.compacted, through)),
            HashForm::Members => Sum::Members(0),
        };
        Ok(HashPlan { sum, compacted: self.compacted, through, cursor: Revision::default(), batch: 1 })
    }

    /// Reads up to `records` more records, and stops after the one that fills [`Threshold::StepBytes`]. Returns `true`
    /// once the hash is complete. Writes may continue between two steps.
    ///
    /// # Errors
    /// [`Refusal::Compacted`] if the store was compacted since the plan was made. The caller starts again
    /// with a new plan.
    pub fn hash_step(
        &self,
        history: &dyn History,
        plan: &mut HashPlan,
        records: usize,
    ) -> Result<bool, Refusal> {
        if matches!(plan.sum, Sum::Known(_)) {
            return Ok(true);
        }
        if self.compacted != plan.compacted {
            return Err(Refusal::Compacted);
        }
        let history = self.area.of(history);
        let (most, mut hashed, mut bytes) = (records.max(1), 0, 0);
        while hashed < most {
            // The batches grow, and a step begins with as many records as the last one took. So few are fetched in vain.
            let batch = if hashed == 0 { plan.batch } else { hashed }.min(most - hashed);
            let found = record_reader::next_records(&history, plan.cursor, plan.through, batch)?;
            for (base, value) in &found {
                for stored in record_reader::stored_entries(&history, *base, value)? {
                    bytes += stored.entry.key.len() + stored.value_length();
                    self.add_to_hash(plan, &stored);
                }
                hashed += 1;
                (plan.cursor, plan.batch) = (record_reader::after(*base), hashed);
                if Threshold::StepBytes.is_reached_by(bytes) {
                    return Ok(false);
                }
            }
            if found.len() < batch {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn add_to_hash(&self, plan: &mut HashPlan, stored: &Stored) {
        let entry = &stored.entry;
        match &mut plan.sum {
            Sum::Etcd(sum) => sum.add(&self.index, stored),
            Sum::Members(hash)
                if entry.revision.main <= plan.through
                    && self.index.is_kept(entry.revision, &entry.key, self.compacted) =>
            {
                *hash = sums::add_fields(*hash, stored);
            }
            Sum::Members(_) | Sum::Known(_) => {}
        }
    }
}
