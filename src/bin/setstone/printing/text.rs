//! Keys and values in arguments and output: as text, or as hexadecimal digits with `--hex`.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io;
use std::sync::{LazyLock, Mutex, PoisonError};

use bytes::Bytes;
use serde::ser::SerializeMap;
use serde_json::{Map, Value};
use setstone_env::text::Lines;

use crate::exit::Failure;
pub(crate) use setstone::internal::json::{is_printable_ascii, is_unprintable, write_json};

/// Format of keys and values in arguments and output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encoding {
    /// Text. In tables, bytes that are not printable are escaped as `\xNN`.
    #[default]
    Text,
    /// Hexadecimal digits.
    Hex,
}

impl Encoding {
    /// Returns the encoding for the flag `--hex`.
    pub fn from_flag(hex: bool) -> Self {
        if hex { Self::Hex } else { Self::Text }
    }

    /// Converts an argument to bytes.
    ///
    /// # Errors
    /// The encoding is [`Encoding::Hex`], and the argument does not consist of pairs of hexadecimal digits.
    pub fn decode(self, argument: &str) -> Result<Bytes, Failure> {
        match self {
            Self::Text => Ok(Bytes::copy_from_slice(argument.as_bytes())),
            Self::Hex => from_hex(argument).map(Bytes::from).ok_or_else(|| {
                Failure::usage(format!("{argument:?} must consist of pairs of hexadecimal digits"))
            }),
        }
    }

    /// Formats bytes for a cell of a table.
    pub fn show(self, bytes: &[u8]) -> String {
        match self {
            Self::Hex => to_hex(bytes),
            Self::Text => printable(bytes, false).into_owned(),
        }
    }

    /// Adds bytes to a JSON object: as text under `name`, or as digits under `name_hex` if they are not UTF-8
    /// or the encoding is [`Encoding::Hex`].
    pub fn put_json(self, object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
        let (name, text) = self.json_entry(name, bytes);
        object.insert(name.into_owned(), text.into());
    }

    /// Like [`Encoding::put_json`], for an object that is being written.
    pub(crate) fn write_json<M: SerializeMap>(
        self,
        object: &mut M,
        name: &str,
        bytes: &[u8],
    ) -> Result<(), M::Error> {
        let (name, text) = self.json_entry(name, bytes);
        object.serialize_entry(&name, &text)
    }

    fn json_entry<'a>(self, name: &'a str, bytes: &'a [u8]) -> (Cow<'a, str>, Cow<'a, str>) {
        match (self, std::str::from_utf8(bytes)) {
            (Self::Text, Ok(text)) => (name.into(), text.into()),
            _ => (format!("{name}_hex").into(), to_hex(bytes).into()),
        }
    }
}

/// Returns the name of a user or role for people. A name may contain escape sequences.
pub(crate) fn name(name: &str) -> String {
    printable(name.as_bytes(), false).into_owned()
}

/// Returns names for people, with `separator` between them.
pub(crate) fn joined_names(names: &[String], separator: &str) -> String {
    names.iter().map(|one| name(one)).collect::<Vec<_>>().join(separator)
}

/// Returns `bytes` as hexadecimal digits.
pub fn to_hex(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(bytes)
}

/// Parses pairs of hexadecimal digits.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    base16ct::mixed::decode_vec(text).ok()
}

/// Returns bytes for the output of a command: as they are, or without control characters if the output is a
/// terminal. Line breaks and tabs stay.
pub fn for_output(bytes: &[u8], is_terminal: bool) -> Cow<'_, [u8]> {
    if is_terminal { printable(bytes, true).into_owned().into_bytes().into() } else { bytes.into() }
}

/// Returns `bytes` as text, with escapes for characters that would control the terminal. Unless `keeps_lines` is
/// set, escapes also those that would break a table.
pub(super) fn printable(bytes: &[u8], keeps_lines: bool) -> Cow<'_, str> {
    if is_printable_ascii(bytes)
        && let Ok(text) = std::str::from_utf8(bytes)
    {
        return text.into();
    }
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\n' | '\t' if keeps_lines => text.push(c),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\t' => text.push_str("\\t"),
                c if c.is_ascii_control() => {
                    let _ = write!(text, "\\x{:02x}", c as u32);
                }
                c if is_unprintable(c) => text.extend(c.escape_default()),
                c => text.push(c),
            }
        }
        for byte in chunk.invalid() {
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text.into()
}

/// Reads a line of standard input with its line break; an empty text at the end. Fails if it has more than `limit` bytes.
pub(crate) fn read_line(limit: usize) -> io::Result<String> {
    /// The first line decides the encoding of the later ones.
    static LINES: LazyLock<Mutex<Lines>> = LazyLock::new(Mutex::default);
    let line = LINES.lock().unwrap_or_else(PoisonError::into_inner).read(&mut io::stdin().lock(), limit);
    line.map_err(|error| io::Error::new(error.kind(), format!("standard input: {error}")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn hex_there_and_back() {
        for bytes in [&b""[..], b"\x00", b"\xff\x00\x7f", b"abc"] {
            assert_eq!(from_hex(&to_hex(bytes)).unwrap(), bytes);
        }
        assert_eq!(from_hex("0AfF").unwrap(), b"\x0a\xff");
        for text in ["0", "0g", "é", "0x00", " 00"] {
            assert_eq!(from_hex(text), None, "{text}");
        }
    }

    #[test]
    fn tables_get_no_control_characters() {
        assert_eq!(Encoding::Text.show(b"a\nb\x1b[0m\xff\xc3\xa4"), "a\\nb\\x1b[0m\\xff\u{e4}");
        assert_eq!(name("a\u{202e}b\u{2066}\u{200d}"), "a\\u{202e}b\\u{2066}\u{200d}");
        assert_eq!(Encoding::Hex.show(b"a\xff"), "61ff");
    }

    #[test]
    fn a_terminal_gets_lines_but_no_control_characters() {
        let bytes = b"a\n\tb\x1b[0m\r\xff";
        assert_eq!(for_output(bytes, false), &bytes[..]);
        assert_eq!(for_output(bytes, true), &b"a\n\tb\\x1b[0m\\r\\xff"[..]);
    }

    #[test]
    fn json_keeps_every_byte() {
        let mut object = Map::new();
        Encoding::Text.put_json(&mut object, "key", b"a\n");
        Encoding::Text.put_json(&mut object, "value", b"\xff");
        Encoding::Hex.put_json(&mut object, "other", b"a");
        assert_eq!(Value::from(object).to_string(), r#"{"key":"a\n","other_hex":"61","value_hex":"ff"}"#);
    }
}
