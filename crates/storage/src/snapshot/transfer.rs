//! The two forms in which a snapshot travels between members.

use super::paged::IncomingPages;
use super::{Incoming, Result, SnapshotFile, SnapshotHeader, Snapshots};

/// The form of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// One file with all pairs, from a volume without hard links.
    File,
    /// A linked snapshot as it is stored (`paged`), whose own file has this length in bytes.
    Pages(u64),
}

/// A transfer to this member.
pub enum Arrival {
    File(Incoming),
    Pages(Box<IncomingPages>),
}

impl Snapshots {
    /// Like [`Snapshots::receive`], for either form.
    pub fn receive_as(&self, form: Form, id: &str, length: u64) -> Result<Arrival> {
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
    pub fn offset(&self) -> u64 {
        match self {
            Self::File(file) => file.offset(),
            Self::Pages(pages) => pages.offset(),
        }
    }

    /// See [`Incoming::length`].
    pub fn length(&self) -> u64 {
        match self {
            Self::File(file) => file.length(),
            Self::Pages(pages) => pages.length(),
        }
    }

    /// See [`Incoming::write`]. Removes the transfer, and fails, if little space is left.
    pub fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        let snapshots = match self {
            Self::File(file) => &file.snapshots,
            Self::Pages(pages) => &pages.snapshots,
        };
        snapshots
            .check_room_to_receive(bytes.len() as u64)
            .or_else(|full| snapshots.forget_incoming().and(Err(full)))?;
        match self {
            Self::File(file) => file.write(offset, bytes),
            Self::Pages(pages) => pages.write(offset, bytes),
        }
    }

    /// See [`Incoming::finish_as`]. Pages always become a linked snapshot.
    pub fn finish(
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
