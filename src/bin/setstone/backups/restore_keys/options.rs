//! What the caller asks for, and the rules for its arguments. Pure.

use bytes::Bytes;
use clap::Args;

use crate::exit::Failure;
use crate::printing::text::Encoding;

// Not a doc comment, because clap would use it as the description of the command that contains these arguments.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Flags {
    /// Also give existing keys the value in the source, and detach them from their leases
    #[arg(long)]
    pub overwrite: bool,
    /// Also delete the keys with the target's prefix that the source lacks
    #[arg(long)]
    pub prune: bool,
    /// Only say what would change
    #[arg(long)]
    pub dry_run: bool,
    /// With --dry-run: exit with 5 if a key is missing or differs, or if --prune would delete one
    #[arg(long, requires = "dry_run")]
    pub check: bool,
    /// Overwrite and delete without a question
    #[arg(long)]
    pub yes: bool,
}

/// The options of the command.
#[derive(Clone, Debug)]
pub(crate) struct KeyOptions {
    /// Prefix of the keys in the store. An empty one selects all keys.
    pub prefix: Bytes,
    pub flags: Flags,
}

impl KeyOptions {
    /// Fails if `--prune` could reach the keys of a neighbour, as `/pay` does those of `/payroll/`.
    pub(crate) fn new(prefix: Bytes, flags: Flags) -> Result<Self, Failure> {
        if flags.prune && !prefix.ends_with(b"/") {
            let prefix = Encoding::Text.show(&prefix);
            return Err(Failure::usage(format!(
                "--prune needs a prefix that ends with /, and not \"{prefix}\""
            )));
        }
        Ok(Self { prefix, flags })
    }

    /// Fails if `--prune` has a source that may end early without an error.
    pub(crate) fn refuse_pruning_by_pipe(&self) -> Result<(), Failure> {
        if self.flags.prune {
            return Err(Failure::usage(
                "--prune cannot read standard input or a pipe, which may end early; save the source in a file",
            ));
        }
        Ok(())
    }
}

/// Fails if keys would lose or gain a slash when `to` replaces `from`.
pub(crate) fn check_slashes(from: &[u8], to: &[u8]) -> Result<(), Failure> {
    if from.is_empty() || to.is_empty() || from.ends_with(b"/") == to.ends_with(b"/") {
        return Ok(());
    }
    let [from, to] = [from, to].map(|prefix| Encoding::Text.show(prefix));
    Err(Failure::usage(format!(
        "only one of \"{from}\" and \"{to}\" ends with /; end both with it, or neither"
    )))
}

/// Where the keys come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A backup or the history, at this revision.
    Revision(i64),
    /// Another prefix, at this revision.
    Prefix(i64),
    /// An export.
    File,
    Directory,
}

impl Origin {
    /// Returns the source, as words for a sentence.
    pub(super) fn name(self) -> String {
        match self {
            Self::Revision(revision) => format!("revision {revision}"),
            Self::Prefix(revision) => format!("the source at revision {revision}"),
            Self::File => "the file".into(),
            Self::Directory => "the directory".into(),
        }
    }
}
