//! Finds the keys and values in JSON text: objects that follow each other, or are in arrays.
//!
//! This file only finds the end of each object, and `serde_json` parses it. So one object is in memory at a time,
//! its size has a limit, and its line is known.

use std::io::{self, BufReader, Read};

use serde::Deserialize;
use setstone_env::text;

use crate::printing::text::from_hex;

const EXPECTED: &str = r#"expected an object such as {"key":"a","value":"b"}"#;

/// A key of the file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Pair {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    /// Line on which its object starts.
    pub line: u64,
}

/// Other tools write Base64 into `key` and `value`. Only their further fields tell it from text.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Object {
    key: Option<String>,
    key_hex: Option<String>,
    value: Option<String>,
    value_hex: Option<String>,
}

/// Position relative to an array.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Outside,
    AfterBracket,
    AfterObject,
    AfterComma,
}

pub(super) struct Parser<R> {
    text: text::Reader<BufReader<R>>,
    /// Unread characters of the current part of the text.
    unread: std::vec::IntoIter<char>,
    /// Maximum size of an object, in bytes.
    limit: usize,
    position: Position,
    line: u64,
    objects: u64,
}

impl<R: Read> Parser<R> {
    pub(super) fn new(input: R, limit: usize) -> Self {
        let text = text::Reader::new(BufReader::new(input));
        Self { text, unread: Vec::new().into_iter(), limit, position: Position::Outside, line: 1, objects: 0 }
    }

    /// Returns the next key; `None` at the end of the text. An error names its line.
    pub(super) fn next_pair(&mut self) -> io::Result<Option<Pair>> {
        if !self.find_object().map_err(|reason| io::Error::other(format!("line {}: {reason}", self.line)))? {
            return Ok(None);
        }
        self.objects += 1;
        let line = self.line;
        self.read_object().and_then(|object| parse(&object, line)).map(Some).map_err(|reason| {
            // A whole array may be on one line.
            let object =
                if self.objects > line { format!(", object {}", self.objects) } else { String::new() };
            io::Error::other(format!("line {line}{object}: {reason}"))
        })
    }

    fn character(&mut self) -> Result<Option<char>, String> {
        loop {
            if let Some(character) = self.unread.next() {
                self.line += u64::from(character == '\n');
                return Ok(Some(character));
            }
            let Some(part) = self.text.next() else { return Ok(None) };
            self.unread = part.map_err(|error| error.to_string())?.chars().collect::<Vec<_>>().into_iter();
        }
    }

    /// Reads through the opening brace of the next object. Returns whether there is one.
    fn find_object(&mut self) -> Result<bool, String> {
        use Position::{AfterBracket, AfterComma, AfterObject, Outside};
        loop {
            self.position = match (self.character()?, self.position) {
                (None, Outside) => return Ok(false),
                (None, _) => return Err("the file ends within an array".into()),
                // Files that were joined have a byte order mark each.
                (Some(' ' | '\t' | '\r' | '\n'), same) | (Some(text::MARK), same @ Outside) => same,
                (Some('['), Outside) => AfterBracket,
                (Some(','), AfterObject) => AfterComma,
                (Some(']'), AfterBracket | AfterObject) => Outside,
                (Some('{'), Outside) => return Ok(true),
                (Some('{'), AfterBracket | AfterComma) => {
                    self.position = AfterObject;
                    return Ok(true);
                }
                (_, AfterObject) => return Err("expected a comma or the end of the array".into()),
                _ => return Err(EXPECTED.into()),
            };
        }
    }

    /// Returns the object whose brace was just read. It stops early at nesting and at a line break in a string,
    /// which no valid object has.
    fn read_object(&mut self) -> Result<String, String> {
        let (mut object, mut in_string, mut is_escaped) = (String::from("{"), false, false);
        while object.len() < self.limit {
            let character = self.character()?.ok_or("the file ends within an object")?;
            object.push(character);
            match (character, in_string) {
                _ if is_escaped => is_escaped = false,
                ('\\', true) => is_escaped = true,
                ('"', _) => in_string = !in_string,
                ('}' | '{' | '[', false) | ('\n', true) => return Ok(object),
                _ => {}
            }
        }
        Err(format!("the object has more than the limit of {} bytes", self.limit))
    }
}

fn parse(text: &str, line: u64) -> Result<Pair, String> {
    let object: Object = serde_json::from_str(text).map_err(|error| explain(&error))?;
    let key = field("key", object.key, object.key_hex)?;
    if key.is_empty() {
        return Err("the key is empty".into());
    }
    Ok(Pair { key, value: field("value", object.value, object.value_hex)?, line })
}

fn field(name: &str, text: Option<String>, hex: Option<String>) -> Result<Vec<u8>, String> {
    match (text, hex) {
        (Some(text), None) => Ok(text.into_bytes()),
        (None, Some(hex)) => {
            from_hex(&hex).ok_or_else(|| format!("`{name}_hex` must consist of pairs of hexadecimal digits"))
        }
        (None, None) => Err(format!("the object has no `{name}` or `{name}_hex`")),
        (Some(_), Some(_)) => Err(format!("the object has both `{name}` and `{name}_hex`; remove one")),
    }
}

/// Returns the reason for a refused object, with the cure if it comes from a known command.
fn explain(error: &serde_json::Error) -> String {
    let text = error.to_string();
    // That position counts from the start of the object.
    let reason = text.rsplit_once(" at line ").map_or(text.as_str(), |(reason, _)| reason);
    match reason.strip_prefix("unknown field `").and_then(|rest| rest.split('`').next()) {
        Some("incomplete") => "the export that wrote this has failed; export the keys again".into(),
        Some("header" | "kvs" | "count" | "more" | "create_revision" | "mod_revision") => {
            "this is the output of `get --json`, or of `etcdctl get -w json`, which has Base64; \
             use `setstone export PREFIX`, which also works on etcd, or convert the file as docs/export.md shows"
                .into()
        }
        Some(_) => format!("{reason}; if another tool wrote the file, decode its Base64 before you remove the field"),
        None => reason.into(),
    }
}
