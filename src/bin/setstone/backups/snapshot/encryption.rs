//! Whether a command writes its backup encrypted or as plain text.

use clap::Args;
use setstone_backups::place::Place;

use crate::exit::Failure;

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct FormOption {
    /// Compress the backup, and encrypt it to the keys in the key file. An age+ place implies this
    #[arg(long)]
    encrypt: bool,
    /// Write plain text although a key file is set
    #[arg(long, conflicts_with = "encrypt")]
    pub(super) plain: bool,
}

impl FormOption {
    /// Returns whether the flags or the place ask for encryption; `None` if they leave it open.
    pub(super) fn chosen(self, place: &Place) -> Result<Option<bool>, Failure> {
        match (self.plain, self.encrypt || place.is_encrypted()) {
            (true, true) => Err(Failure::usage(format!("--plain contradicts age+ in {place}; remove one"))),
            (true, false) => Ok(Some(false)),
            (false, true) => Ok(Some(true)),
            (false, false) => Ok(None),
        }
    }

    /// Returns whether an export is encrypted. It has no default with a key: etcd reads only a plain file, and a plain
    /// file shows every value.
    pub(super) fn for_export(self, place: &Place, has_key: bool) -> Result<bool, Failure> {
        self.chosen(place)?.or((!has_key).then_some(false)).ok_or_else(|| {
            Failure::usage(
                "a key file is set, so choose the form of the export: --encrypt, or --plain for a file that etcd reads",
            )
        })
    }
}
