//! The error types, and the texts in them.
//!
//! `serve` chooses its exit code by the variant of `StartError`, never by its text. `Node` and `Builder` convert that
//! into the public `Error`.

pub use setstone_client::error::{Error, ErrorKind};
pub use setstone_client::internal::{Reason, shortened, urls_without_passwords, without_passwords};

/// Why a member cannot start, or must end. The variant decides the exit code; the text is only for people.
///
/// There is no `From` into [`Error`], so that `?` cannot lose the variant.
#[derive(Clone, Debug, PartialEq)]
pub enum StartError {
    /// A setting, or a file that it names, cannot be used. A restart does not help.
    Setting(String),
    /// Another process uses the data directory.
    Locked(String),
    /// The data directory cannot be created or written. A restart helps once its volume is mounted.
    Unwritable(String),
    /// The disk belongs to another member, is damaged or lost, or has an unknown format.
    Disk(String),
    /// Any other failure, such as a port in use.
    Other(Error),
}

impl StartError {
    /// Returns the error that the library reports to programs.
    pub fn into_public(self) -> Error {
        match self {
            Self::Setting(text) => Error::Start(text),
            Self::Locked(text) => Error::Locked(text),
            Self::Unwritable(text) | Self::Disk(text) => Error::Disk(text),
            Self::Other(error) => error,
        }
    }
}

impl From<Error> for StartError {
    fn from(error: Error) -> Self {
        match error {
            Error::Locked(text) => Self::Locked(text),
            Error::Disk(text) => Self::Disk(text),
            other => Self::Other(other),
        }
    }
}

impl std::fmt::Display for StartError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.clone().into_public().fmt(f)
    }
}
