//! The error type, and the texts in it.

pub use setstone_client::error::{Error, ErrorKind};
pub(crate) use setstone_client::internal::{urls_without_passwords, without_passwords};

/// Returns a message without its middle if it is too long. Its start names the source, and its end the reason.
pub(crate) fn shortened(message: &str) -> String {
    const HALF: usize = crate::core::limits::QUOTING_ERROR_BYTES / 2;
    if message.len() <= 2 * HALF {
        return message.to_owned();
    }
    // First, because a part of a URL is not recognized as one.
    let message = without_passwords(message);
    let (start, rest) = message.split_at(message.floor_char_boundary(HALF));
    let (_, end) = rest.split_at(rest.ceil_char_boundary(rest.len().saturating_sub(HALF)));
    format!("{start} […] {end}")
}
