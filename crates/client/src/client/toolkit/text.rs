//! Bytes as text.

use bytes::Bytes;

use crate::client::KeyValue;
use crate::error::Error;

/// Bytes as text: the value of a pair, a key, or a value that a transaction has read.
pub trait Text {
    /// Returns the text.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the bytes are not UTF-8.
    fn text(&self) -> Result<&str, Error>;
}

impl Text for KeyValue {
    fn text(&self) -> Result<&str, Error> {
        std::str::from_utf8(&self.value).map_err(|error| {
            Error::Invalid(format!("the key \"{}\" does not hold text: {error}", self.key.escape_ascii()))
        })
    }
}

impl Text for Bytes {
    fn text(&self) -> Result<&str, Error> {
        std::str::from_utf8(self).map_err(|error| Error::Invalid(format!("the bytes are not text: {error}")))
    }
}
