//! The error of the codecs.

use crate::identity::Level;

/// Why bytes of the log or of a message cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// They are not protobuf.
    #[error("not a valid message: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// A required field is missing, or a newer version has written another one in its place.
    #[error("{0} is missing, or was written by a newer version")]
    Missing(&'static str),
    /// A field has a number without a meaning.
    #[error("{what} has the unknown value {value}")]
    Unknown {
        /// The field.
        what: &'static str,
        /// Its value.
        value: u32,
    },
    /// A text is not UTF-8.
    #[error("{0} is not UTF-8")]
    Text(&'static str),
    /// Only a newer version can apply the request.
    #[error("it needs {needed}, and this version reads up to {}", Level::NEWEST)]
    Level {
        /// The level that the request needs.
        needed: Level,
    },
    /// The entries or the vote break the protocol, so no sound member has sent them.
    #[error("not a message of consensus: {0}")]
    Sequence(String),
    /// A voter is not among the members.
    #[error("invalid membership: {0}")]
    Membership(String),
}
