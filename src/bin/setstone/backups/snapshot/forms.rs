//! Which uploads of a folder are plain, and which are encrypted.

use std::cell::Cell;
use std::collections::BTreeMap;

use futures::StreamExt as _;
use setstone_backups::folder::names::PieceName;
use setstone_backups::folder::{Catalog, Folder};
use setstone_backups::place::{PlaceError, Remedy};
use setstone_types::limits;

/// How an upload is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Form {
    Plain,
    Encrypted,
    /// Its first bytes could not be read, or are missing.
    Unknown,
}

impl Form {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Encrypted => "encrypted",
            Self::Unknown => "unknown",
        }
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
}

impl Forms {
    /// Reads the first bytes of those uploads. The catalog must have the pieces of all parts.
    pub(super) async fn read(folder: &Folder, catalog: &Catalog) -> Self {
        let files = catalog.files.iter().map(|file| file.name.clone());
        let pieces = catalog.listed.values().filter_map(|pieces| Some(pieces.first()?.to_string()));
        // A folder has thousands of parts, and each request to a store that is away waits for its timeout.
        let is_away = &Cell::new(false);
        let mut reads = futures::stream::iter(files.chain(pieces).take_while(|_| !is_away.get()))
            .map(|name| async move { (folder.is_encrypted(&name).await, name) })
            .buffer_unordered(limits::FOLDER_REQUESTS);
        let mut forms = Self::default();
        while let Some((read, name)) = reads.next().await {
            match read {
                Ok(None) => {}
                Ok(Some(is_encrypted)) => {
                    forms.by_name.insert(name, if is_encrypted { Form::Encrypted } else { Form::Plain });
                }
                Err(error) => {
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
