//! Exit codes, which are part of the interface, and the failures that lead to them.

use std::fmt;
use std::io;
use std::path::Path;
use std::process::ExitCode;

use setstone::Error;
use setstone_backups::BackupError;

/// Exit codes. Scripts and probes rely on them, so the meaning of a code never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// Success.
    Ok = 0,
    /// The command failed, and changed nothing.
    Failed = 1,
    /// The arguments are invalid.
    Usage = 2,
    /// `get` found no key.
    NotFound = 3,
    /// A write was sent, but no response came. It may or may not have happened.
    OutcomeUnknown = 4,
    /// `--dry-run --check` found a difference.
    Differs = 5,
    /// `serve`: the configuration is invalid.
    Config = 10,
    /// `serve`, `check`: another process uses the data directory.
    Locked = 11,
    /// `serve`, `check`: the disk belongs to another cluster or pod, is damaged, or has an unknown format.
    /// `snapshot status`: the file is damaged.
    Disk = 12,
}

/// Table of the exit codes for `--help`.
pub const HELP: &str = "\
Exit codes:
  0   success
  1   failure; nothing was changed, unless the message says what was
  2   invalid arguments
  3   get: no such key
  4   a write was sent, but no response came; it may or may not have happened
  5   --dry-run --check: the store differs from the source
  10  serve: invalid configuration, or a file that it names cannot be used
  11  serve, check: another process uses the data directory
  12  serve, check, snapshot: data of another cluster or pod, damaged data, or an unknown format";

impl Exit {
    /// Returns the code for a backup that cannot be read.
    pub(super) fn of_backup(error: &BackupError) -> Self {
        if matches!(error, BackupError::Io(_)) { Self::Failed } else { Self::Disk }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// Failure of a command.
#[derive(Debug)]
pub struct Failure {
    /// Exit code.
    pub exit: Exit,
    /// Message for standard error. Nothing is printed if it is empty.
    pub text: String,
}

impl Failure {
    /// Creates a failure from an exit code and a message. A message that quotes much of an input is shortened.
    pub fn new(exit: Exit, text: impl Into<String>) -> Self {
        Self { exit, text: setstone::internal::error::shortened(&text.into()) }
    }

    /// Creates a failure for arguments that are invalid in a way that the parser cannot detect.
    pub fn usage(text: impl Into<String>) -> Self {
        Self::new(Exit::Usage, text)
    }

    /// Creates the failure of work on a data directory.
    pub(super) fn of_directory(error: Error) -> Self {
        match error {
            Error::Locked(text) => Self::new(Exit::Locked, text),
            Error::Disk(text) => Self::new(Exit::Disk, text),
            Error::Storage(text) => Self::new(Exit::Failed, text),
            error => error.into(),
        }
    }

    /// Creates the failure of a backup that cannot be read.
    pub(super) fn backup(path: &Path, error: &BackupError) -> Self {
        Self::new(Exit::of_backup(error), format!("{}: {error}", path.display()))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let exit = match &error {
            _ if error.is_outcome_unknown() => Exit::OutcomeUnknown,
            Error::Invalid(_) => Exit::Usage,
            _ => Exit::Failed,
        };
        Self::new(exit, super::advice::explain(&error))
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        // The reader of the output has closed the pipe, as `head` does. That is no error.
        let text = if error.kind() == io::ErrorKind::BrokenPipe { String::new() } else { error.to_string() };
        Self::new(Exit::Failed, text)
    }
}

impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Self {
        if error.is_io() { io::Error::from(error).into() } else { Self::new(Exit::Failed, error.to_string()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_names_every_code() {
        for exit in [
            Exit::Ok,
            Exit::Failed,
            Exit::Usage,
            Exit::NotFound,
            Exit::OutcomeUnknown,
            Exit::Differs,
            Exit::Config,
            Exit::Locked,
            Exit::Disk,
        ] {
            let code = format!("  {:<4}", exit as u8);
            assert_eq!(HELP.lines().filter(|line| line.starts_with(&code)).count(), 1, "{exit:?}");
        }
    }

    #[test]
    fn an_unanswered_write_has_a_code_of_its_own() {
        assert_eq!(Failure::from(Error::OutcomeUnknown("x".into())).exit, Exit::OutcomeUnknown);
        assert_eq!(Failure::from(Error::NoLeader).exit, Exit::Failed);
        let remote = |outcome_unknown| Error::Remote { code: 14, text: "x".into(), outcome_unknown };
        assert_eq!(Failure::from(remote(true)).exit, Exit::OutcomeUnknown);
        assert_eq!(Failure::from(remote(false)).exit, Exit::Failed);
    }

    #[test]
    fn a_reader_that_left_is_not_complained_about() {
        assert_eq!(Failure::from(io::Error::from(io::ErrorKind::BrokenPipe)).text, "");
    }
}
