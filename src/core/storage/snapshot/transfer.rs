//! The two forms in which a snapshot travels between members.

use super::paged::IncomingPages;
use super::{Incoming, Result, SnapshotFile, SnapshotHeader, Snapshots};

/// The form of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// One file with all pairs. Every version reads it.
    File,
    /// A linked snapshot as it is stored (`paged`), whose own file has this length in bytes.
    Pages(u64),
}

/// A transfer to this member.
pub(crate) enum Arrival {
    File(Incoming),
    Pages(Box<IncomingPages>),
}

impl Snapshots {
    /// Like [`Snapshots::receive`], for either form.
    pub(crate) fn receive_as(&self, form: Form, id: &str, length: u64) -> Result<Arrival> {
        Ok(match form {
            Form::File => Arrival::File(self.receive(id, length)?),
            Form::Pages(file) => {
                Arrival::Pages(Box::new(IncomingPages::begin(self.clone(), id, file, length)?))
            }
        })
    }
}

impl Arrival {
    /// See [`Incoming::offset`].
    pub(crate) fn offset(&self) -> u64 {
        match self {
            Self::File(file) => file.offset(),
            Self::Pages(pages) => pages.offset(),
        }
    }

    /// See [`Incoming::length`].
    pub(crate) fn length(&self) -> u64 {
        match self {
            Self::File(file) => file.length(),
            Self::Pages(pages) => pages.length(),
        }
    }

    /// See [`Incoming::write`].
    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        match self {
            Self::File(file) => file.write(offset, bytes),
            Self::Pages(pages) => pages.write(offset, bytes),
        }
    }

    /// See [`Incoming::finish_as`]. Pages always become a linked snapshot.
    pub(crate) fn finish(
        self,
        is_linked: bool,
        check: impl FnOnce(&SnapshotHeader) -> Result<()>,
    ) -> Result<(SnapshotFile, SnapshotHeader)> {
        match self {
            Self::File(file) => {
                file.finish_as(is_linked, check).map(|(file, verified)| (file, verified.header))
            }
            Self::Pages(pages) => pages.finish(check),
        }
    }
}
