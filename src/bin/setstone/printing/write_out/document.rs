//! Documents that etcdctl prints with `-w json` and `-w fields`.
//!
//! Both formats show the same values under different names. In JSON, etcdctl omits most fields that are zero.

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::ser::SerializeSeq as _;
use serde::{Serialize, Serializer};
use setstone::client::KeyValue;

use crate::exit::Failure;

/// One value, with its names in both formats. An empty name omits the value from that format.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    json: &'static str,
    line: &'static str,
    value: Value,
    /// Whether JSON contains the field even if it is zero.
    is_kept: bool,
}

/// A value of a document.
#[derive(Clone, Debug)]
pub(crate) enum Value {
    Number(i64),
    /// Id of a cluster or a member.
    Id(u64),
    /// Id of a lease.
    Lease(i64),
    Flag(bool),
    /// Text that is quoted in both formats.
    Text(String),
    /// Text that is quoted only in JSON.
    Word(String),
    Bytes(Bytes),
    List(Vec<Value>),
    /// A list of pairs, and the function that converts each when it is printed.
    Pairs(Vec<KeyValue>, fn(&KeyValue) -> Value),
    Object(Vec<Field>),
    /// Empty line between the items of a list. JSON has none.
    Gap,
    Null,
}

/// Creates a field.
pub(crate) fn field(json: &'static str, line: &'static str, value: Value) -> Field {
    Field { json, line, value, is_kept: false }
}

/// Creates a field that JSON contains even if it is zero.
pub(crate) fn kept(json: &'static str, line: &'static str, value: Value) -> Field {
    Field { json, line, value, is_kept: true }
}

/// Creates the empty line after an item of a list.
pub(crate) fn gap() -> Field {
    field("", "", Value::Gap)
}

impl Value {
    fn is_zero(&self) -> bool {
        match self {
            Self::Number(number) | Self::Lease(number) => *number == 0,
            Self::Id(id) => *id == 0,
            Self::Flag(flag) => !flag,
            Self::Text(text) | Self::Word(text) => text.is_empty(),
            Self::Bytes(bytes) => bytes.is_empty(),
            Self::List(items) => items.is_empty(),
            Self::Pairs(kvs, _) => kvs.is_empty(),
            Self::Object(_) => false,
            Self::Gap | Self::Null => true,
        }
    }

    /// Prints the value as one line of JSON. With `hex`, ids are texts of hexadecimal digits.
    pub(super) fn print_json(&self, hex: bool, out: &mut dyn Write) -> Result<(), Failure> {
        crate::printing::text::write_json(out, &Json { value: self, hex })?;
        Ok(writeln!(out)?)
    }

    /// Prints a line for each named value. With `hex`, ids are hexadecimal.
    pub(super) fn print_lines(&self, hex: bool, out: &mut dyn Write) -> io::Result<()> {
        self.print_named("", hex, out)
    }

    fn print_named(&self, name: &str, hex: bool, out: &mut dyn Write) -> io::Result<()> {
        match self {
            Self::Object(fields) => {
                return fields.iter().try_for_each(|field| field.value.print_named(field.line, hex, out));
            }
            Self::List(items) => return items.iter().try_for_each(|item| item.print_named(name, hex, out)),
            Self::Pairs(kvs, pair) => {
                return kvs.iter().try_for_each(|kv| pair(kv).print_named(name, hex, out));
            }
            Self::Gap => return writeln!(out),
            _ if name.is_empty() => return Ok(()),
            _ => write!(out, "\"{name}\" : ")?,
        }
        match self {
            Self::Id(id) if hex => writeln!(out, "{id:x}"),
            Self::Lease(id) if hex => writeln!(out, "{id:016x}"),
            Self::Number(number) | Self::Lease(number) => writeln!(out, "{number}"),
            Self::Id(id) => writeln!(out, "{id}"),
            Self::Flag(flag) => writeln!(out, "{flag}"),
            Self::Word(text) => writeln!(out, "{text}"),
            Self::Text(text) => writeln!(out, "{}", quoted(text.as_bytes())),
            Self::Bytes(bytes) => writeln!(out, "{}", quoted(bytes)),
            Self::List(_) | Self::Pairs(..) | Self::Object(_) | Self::Gap | Self::Null => writeln!(out),
        }
    }
}

struct Json<'a> {
    value: &'a Value,
    hex: bool,
}

impl Serialize for Json<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { value, hex } = *self;
        match value {
            Value::Number(number) | Value::Lease(number) => serializer.serialize_i64(*number),
            Value::Id(id) if hex => serializer.serialize_str(&format!("{id:x}")),
            Value::Id(id) => serializer.serialize_u64(*id),
            Value::Flag(flag) => serializer.serialize_bool(*flag),
            Value::Text(text) | Value::Word(text) => serializer.serialize_str(text),
            Value::Bytes(bytes) => serializer.serialize_str(&STANDARD.encode(bytes)),
            Value::List(items) => serializer.collect_seq(items.iter().map(|value| Json { value, hex })),
            Value::Pairs(kvs, pair) => {
                let mut list = serializer.serialize_seq(Some(kvs.len()))?;
                kvs.iter().try_for_each(|kv| list.serialize_element(&Json { value: &pair(kv), hex }))?;
                list.end()
            }
            Value::Object(fields) => {
                let shown =
                    |field: &&Field| !field.json.is_empty() && (field.is_kept || !field.value.is_zero());
                let pairs = fields.iter().filter(shown);
                serializer.collect_map(pairs.map(|field| (field.json, Json { value: &field.value, hex })))
            }
            Value::Gap | Value::Null => serializer.serialize_unit(),
        }
    }
}

/// Returns an escape with the hexadecimal digits of a number.
fn escape(start: &str, digits: usize, number: u32) -> String {
    format!("{start}{number:0digits$x}")
}

/// Returns text in double quotes, with Go's escapes.
fn quoted(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() + bytes.len() / 2 + 2);
    text.push('"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' | '\\' => text.extend(['\\', c]),
                ' '..='~' => text.push(c),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\t' => text.push_str("\\t"),
                '\u{7}' => text.push_str("\\a"),
                '\u{8}' => text.push_str("\\b"),
                '\u{b}' => text.push_str("\\v"),
                '\u{c}' => text.push_str("\\f"),
                c if c.is_ascii_control() => text.push_str(&escape("\\x", 2, c as u32)),
                c if crate::printing::text::is_unprintable(c) => {
                    text.push_str(&escape("\\u", 4, c as u32));
                }
                c => text.push(c),
            }
        }
        for byte in chunk.invalid() {
            text.push_str(&escape("\\x", 2, u32::from(*byte)));
        }
    }
    text.push('"');
    text
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn shown(value: &Value, hex: bool) -> (String, String) {
        let (mut json, mut lines) = (Vec::new(), Vec::new());
        value.print_json(hex, &mut json).unwrap();
        value.print_lines(hex, &mut lines).unwrap();
        (String::from_utf8(json).unwrap(), String::from_utf8(lines).unwrap())
    }

    #[test]
    fn both_formats_name_the_same_values() {
        let member = Value::Object(vec![
            field("ID", "ID", Value::Id(255)),
            field("urls", "URL", Value::List(vec![Value::Text("a".into()), Value::Text("b".into())])),
            field("isLearner", "IsLearner", Value::Flag(false)),
            kept("key", "", Value::Bytes(Bytes::new())),
            gap(),
        ]);
        let document = Value::Object(vec![field("members", "", Value::List(vec![member]))]);
        let (json, lines) = shown(&document, false);
        assert_eq!(json, "{\"members\":[{\"ID\":255,\"urls\":[\"a\",\"b\"],\"key\":\"\"}]}\n");
        assert_eq!(lines, "\"ID\" : 255\n\"URL\" : \"a\"\n\"URL\" : \"b\"\n\"IsLearner\" : false\n\n");
        let (json, lines) = shown(&document, true);
        assert!(json.contains("\"ID\":\"ff\"") && lines.starts_with("\"ID\" : ff\n"), "{json}{lines}");
    }

    #[test]
    fn text_is_quoted_as_in_go() {
        assert_eq!(quoted(b"a\"b\\\n\x00\x07\xff'\xc3\xa4"), "\"a\\\"b\\\\\\n\\x00\\a\\xff'\u{e4}\"");
    }
}
