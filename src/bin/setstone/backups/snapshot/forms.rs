//! Which uploads of a folder are plain, which are encrypted, and which of those the given keys open.

use std::cell::Cell;
use std::collections::BTreeMap;

use futures::StreamExt as _;
use setstone_backups::folder::names::PieceName;
use setstone_backups::folder::{Catalog, Folder};
use setstone_backups::place::{PlaceError, ReadError, Remedy};
use setstone_types::limits;

/// How an upload is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Form {
    Plain,
    /// No key file was given.
    Encrypted,
    /// It is encrypted, and one of the given keys opens its header.
    Opened,
    /// It is encrypted, and none does.
    Locked,
    /// Its first bytes could not be read, or are missing or damaged.
    Unknown,
}

impl Form {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Encrypted | Self::Opened | Self::Locked => "encrypted",
            Self::Unknown => "unknown",
        }
    }

    /// Returns the text for a table.
    pub(super) fn label(self) -> &'static str {
        if self == Self::Locked { "locked" } else { self.name() }
    }

    /// Returns whether the upload can be opened; `None` if that was not found out.
    pub(super) fn opens(self) -> Option<bool> {
        match self {
            Self::Plain | Self::Opened => Some(true),
            Self::Locked => Some(false),
            Self::Encrypted | Self::Unknown => None,
        }
    }

    /// Reads the start of an upload. Fails if the folder does not send it, or if the given keys do not open it.
    async fn read(folder: &Folder, name: &str) -> Result<Self, ReadError> {
        Ok(match folder.is_encrypted(name).await? {
            None => Self::Unknown,
            Some(false) => Self::Plain,
            Some(true) if folder.places.key_names().is_none() => Self::Encrypted,
            // One key suffices.
            Some(true) => folder.has_all_keys(name, false).await.map(|_| Self::Opened)?,
        })
    }
}

/// The changes in one part.
#[derive(Clone, Copy, Debug)]
pub(super) struct Changes {
    pub(super) first: PieceName,
    pub(super) last: PieceName,
    pub(super) form: Form,
}

/// The forms of a folder's files, and of one piece of each part. One process writes a part, so its pieces have one form.
#[derive(Debug, Default)]
pub(super) struct Forms {
    by_name: BTreeMap<String, Form>,
    /// Why some are unknown.
    pub(super) error: Option<PlaceError>,
    /// Why the first locked upload cannot be opened.
    pub(super) refusal: Option<PlaceError>,
}

impl Forms {
    /// Reads the first bytes of those uploads. The catalog must have the pieces of all parts.
    pub(super) async fn read(folder: &Folder, catalog: &Catalog) -> Self {
        let files = catalog.files.iter().map(|file| file.name.clone());
        let pieces = catalog.listed.values().filter_map(|pieces| Some(pieces.first()?.to_string()));
        // A folder has thousands of parts, and each request to a store that is away waits for its timeout.
        let is_away = &Cell::new(false);
        let mut reads = futures::stream::iter(files.chain(pieces).take_while(|_| !is_away.get()))
            .map(|name| async move { (Form::read(folder, &name).await, name) })
            .buffer_unordered(limits::FOLDER_REQUESTS);
        let mut forms = Self::default();
        while let Some((read, name)) = reads.next().await {
            match read {
                Ok(form) => {
                    forms.by_name.insert(name, form);
                }
                Err(ReadError::Damaged(error)) => {
                    forms.error.get_or_insert(error);
                }
                Err(ReadError::NoKey(error)) => {
                    forms.by_name.insert(name, Form::Locked);
                    forms.refusal.get_or_insert(error);
                }
                Err(ReadError::Place(error)) => {
                    is_away.set(is_away.get() || error.remedy == Remedy::Wait);
                    forms.error.get_or_insert(error);
                }
            }
        }
        forms
    }

    pub(super) fn of(&self, name: &str) -> Form {
        self.by_name.get(name).copied().unwrap_or(Form::Unknown)
    }

    /// Returns the parts that have pieces, oldest first.
    pub(super) fn changes(&self, catalog: &Catalog) -> Vec<Changes> {
        let of_part = |pieces: &Vec<PieceName>| {
            let (first, last) = (*pieces.first()?, *pieces.last()?);
            Some(Changes { first, last, form: self.of(&first.to_string()) })
        };
        let mut all: Vec<Changes> = catalog.listed.values().filter_map(of_part).collect();
        all.sort_by_key(|changes| changes.first.millis);
        all
    }
}
