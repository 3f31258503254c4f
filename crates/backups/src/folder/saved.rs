//! A saved state on this machine: a file, or a full backup with the changes after it.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use super::notes::SavedRole;
use super::replay::{Later, read_exactly};
use crate::identity::ClusterId;
use crate::limits;
use crate::migrations;
use crate::place::{Fetched, Spool};
use crate::proto::content::{Head, Item};
use crate::sha256::Sha256;
use crate::{BackupError, Content, Format, Survey, etcd};

/// Where an automatic backup comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The cluster that is replaced by one which takes this state.
    pub cluster: ClusterId,
    /// Time of the last upload that the state holds.
    pub millis: u64,
    /// Highest revision in the folder. Clients may have seen it.
    pub highest: i64,
    pub role: SavedRole,
}

/// A state that can be read as often as needed.
#[derive(Clone, Debug)]
pub struct Saved {
    pub(super) file: Fetched,
    /// Whether the digest of the file was verified. That takes longer than a pass over its content.
    pub(super) is_verified: Arc<AtomicBool>,
    /// Result of [`migrations::last_gap`], which reads the whole file.
    pub(super) last_gap: Arc<OnceLock<i64>>,
    pub(super) later: Option<Later>,
    /// `None` unless members made the backup.
    pub origin: Option<Origin>,
    /// What the user should know about the choice.
    pub warnings: Vec<String>,
}

impl Saved {
    pub fn of_file(file: Fetched) -> Self {
        Self {
            file,
            is_verified: Arc::default(),
            last_gap: Arc::default(),
            later: None,
            origin: None,
            warnings: Vec::new(),
        }
    }

    /// Returns the name of the full backup, for messages.
    pub fn path(&self) -> &Path {
        self.file.path()
    }

    /// Returns the file, if it has the whole state.
    pub fn file(&self) -> Option<&Fetched> {
        self.later.is_none().then_some(&self.file)
    }

    /// Returns the cluster that is replaced by one which takes this state; `None` if the file names none. Blocks.
    pub fn cluster(&self) -> Result<Option<ClusterId>, BackupError> {
        let cluster = match self.origin {
            Some(origin) => origin.cluster,
            None if crate::recognize(&self.file, self.path())? == Format::Etcd => {
                ClusterId(etcd::cluster(&self.file, self.path())?)
            }
            None => return Ok(None),
        };
        Ok((cluster.0 != 0).then_some(cluster))
    }

    /// Returns [`Saved::exact`] for a store that goes on following another one. Its users count as outdated. Blocks.
    pub fn for_following(&self) -> Result<Box<dyn Content>, BackupError> {
        let content = self.exact()?;
        Ok(Box::new(Headed(Head { auth_revision: 0, ..*content.head() }, content)))
    }

    /// Returns a job that verifies the digest of the file and blocks, and this state without that verification. Nothing
    /// that is read from it may be used before the job has succeeded.
    pub fn split_verification(&self) -> (impl FnOnce() -> Result<(), BackupError> + use<>, Self) {
        let file = self.file.clone();
        let verify = move || match crate::recognize(&file, file.path())? {
            Format::Etcd => etcd::verify(&file, file.path()),
            // Its reader always does.
            Format::Snapshot => Ok(()),
        };
        (verify, Self { is_verified: Arc::new(AtomicBool::new(true)), ..self.clone() })
    }

    /// Returns the content as it was saved. Blocks.
    pub fn open(&self) -> Result<Box<dyn Content>, BackupError> {
        let is_verified = self.is_verified.load(Ordering::Relaxed);
        let backup = if is_verified && crate::recognize(&self.file, self.path())? == Format::Etcd {
            Box::new(etcd::Reader::reopen(&self.file, self.path())?)
        } else {
            crate::open(&self.file, self.path())?
        };
        self.is_verified.store(true, Ordering::Relaxed);
        match &self.later {
            Some(later) => later.after(backup),
            None => Ok(backup),
        }
    }

    /// Verifies everything, and returns a content with the existing keys only. Blocks.
    pub fn existing(&self) -> Result<(Survey, Box<dyn Content>), BackupError> {
        existing(|| self.open())
    }

    /// Like [`Saved::existing`], for a restore that rewrites the keys above every revision in the folder.
    pub fn for_rewrite(&self) -> Result<(Survey, Box<dyn Content>), BackupError> {
        let (survey, content) = self.existing()?;
        let revision = survey.head.revision.max(self.origin.map_or(0, |origin| origin.highest));
        let head = Head { revision, ..survey.head };
        Ok((survey, Box::new(Headed(head, content))))
    }

    /// Returns a content whose keys keep their revisions. Blocks.
    ///
    /// With changes it is compacted at its revision, because their history could exceed any quota. A file alone is
    /// compacted up to its last gap.
    pub fn exact(&self) -> Result<Box<dyn Content>, BackupError> {
        if self.later.is_none() {
            let content = self.open()?;
            let compacted = content.head().compacted.max(self.last_gap()?);
            return Ok(Box::new(Headed(Head { compacted, ..*content.head() }, content)));
        }
        let (Survey { head, .. }, content) = self.existing()?;
        Ok(Box::new(Headed(Head { compacted: head.revision, ..head }, content)))
    }

    fn last_gap(&self) -> Result<i64, BackupError> {
        if let Some(gap) = self.last_gap.get() {
            return Ok(*gap);
        }
        let gap = match crate::recognize(&self.file, self.path())? {
            Format::Etcd => migrations::last_gap(&self.file, self.path())?,
            // The only version that saved this format skipped no revisions, so a gap in it is damage.
            Format::Snapshot => 0,
        };
        Ok(*self.last_gap.get_or_init(|| gap))
    }

    /// Returns [`Saved::exact`] as a file in `spool`, in the form that `etcdctl snapshot save` gives. Blocks.
    pub fn export(&self, spool: &Spool) -> Result<(Head, Fetched), BackupError> {
        let mut content = self.exact()?;
        let (head, file) = (*content.head(), spool.unnamed()?);
        let cluster = self.origin.map_or(0, |origin| origin.cluster.0);
        // etcd 3.4 takes its revision from the last change, or from a compaction that has finished.
        let physically_compacted = if self.later.is_some() { head.compacted } else { 0 };
        let origin = etcd::Origin { cluster, physically_compacted, ..etcd::Origin::default() };
        let mut writer = etcd::Writer::new(file, &head, origin)?;
        while let Some(item) = content.next()? {
            writer.add(item)?;
        }
        let (file, length) = writer.finish()?;
        let mut digest = Sha256::new();
        for offset in (0..length).step_by(limits::BACKUP_WRITE_BYTES) {
            let count = (length - offset).min(limits::BACKUP_WRITE_BYTES as u64);
            digest.update(read_exactly(&*file, offset, count as usize)?);
        }
        file.write_at(&digest.finalize(), length)?;
        Ok((head, self.file.with_content(file)))
    }
}

/// Reads a content once to verify it, and opens it again for its existing keys. Blocks.
pub fn existing(
    open: impl Fn() -> Result<Box<dyn Content>, BackupError>,
) -> Result<(Survey, Box<dyn Content>), BackupError> {
    let survey = crate::survey(&mut *open()?)?;
    Ok((survey.clone(), Box::new(survey.select(open()?))))
}

/// A content with another head.
#[derive(Debug)]
struct Headed(Head, Box<dyn Content>);

impl Content for Headed {
    fn head(&self) -> &Head {
        &self.0
    }

    fn next(&mut self) -> Result<Option<Item>, BackupError> {
        self.1.next()
    }
}
