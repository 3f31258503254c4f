//! JSON that is safe for terminals, and one line for every reader.

use std::io;

use serde::Serialize;
use serde_json::Serializer;
use serde_json::ser::Formatter;

/// Writes a value as JSON without unprintable characters. `serde_json` escapes only those below the space.
pub fn write_json(out: &mut (impl io::Write + ?Sized), value: &impl Serialize) -> serde_json::Result<()> {
    value.serialize(&mut Serializer::with_formatter(out, Escaping))
}

/// Returns whether a character must not reach a terminal: it controls it, breaks or reorders a line, or is invisible.
/// Joiners pass, because scripts and emoji need them.
pub fn is_unprintable(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

/// Returns whether all bytes are letters, digits, signs or spaces. It is much quicker than a look at each character.
pub fn is_printable_ascii(bytes: &[u8]) -> bool {
    // Without an early end, the compiler checks many bytes at once.
    bytes.iter().fold(true, |all, byte| all & (b' '..=b'~').contains(byte))
}

struct Escaping;

impl Formatter for Escaping {
    fn write_string_fragment<W: io::Write + ?Sized>(
        &mut self,
        out: &mut W,
        mut text: &str,
    ) -> io::Result<()> {
        if is_printable_ascii(text.as_bytes()) {
            return out.write_all(text.as_bytes());
        }
        let is_escaped = |(_, c): &(usize, char)| is_unprintable(*c);
        while let Some((at, control)) = text.char_indices().find(is_escaped) {
            write!(out, "{}\\u{:04x}", &text[..at], u32::from(control))?;
            text = &text[at + control.len_utf8()..];
        }
        out.write_all(text.as_bytes())
    }
}
