//! Reads text as UTF-8, also if it was saved as UTF-16, as shells on Windows do.

use std::io::{self, BufRead, BufReader, Read};

/// The bytes of a text.
pub(super) type Text<'a> = Box<dyn Iterator<Item = io::Result<u8>> + 'a>;

/// Returns JSON text in UTF-8. Its first character, a byte order mark or ASCII, shows the encoding.
pub(super) fn utf8<'a>(mut input: impl Read + 'a) -> io::Result<Text<'a>> {
    let mut start = Vec::new();
    input.by_ref().take(2).read_to_end(&mut start)?;
    let mut input = BufReader::new(io::Cursor::new(start.clone()).chain(input));
    let unit: fn([u8; 2]) -> u16 = match start.as_slice() {
        [0xff, 0xfe] | [_, 0] => u16::from_le_bytes,
        [0xfe, 0xff] | [0, _] => u16::from_be_bytes,
        _ => return Ok(Box::new(input.bytes())),
    };
    let (mut encoded, mut unread) = ([0; 4], 0..0_usize);
    Ok(Box::new(std::iter::from_fn(move || {
        if unread.is_empty() {
            match character(&mut input, unit).transpose()? {
                Ok(next) => unread = 0..next.encode_utf8(&mut encoded).len(),
                Err(error) => return Some(Err(error)),
            }
        }
        encoded.get(unread.next()?).copied().map(Ok)
    })))
}

/// Reads one character of UTF-16; `None` at the end of the input.
fn character(input: &mut impl BufRead, unit: fn([u8; 2]) -> u16) -> io::Result<Option<char>> {
    if input.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let units = std::iter::from_fn(|| {
        let mut bytes = [0; 2];
        input.read_exact(&mut bytes).ok().map(|()| unit(bytes))
    });
    let decoded = char::decode_utf16(units).next().and_then(Result::ok);
    decoded.map(Some).ok_or_else(|| io::Error::other("the text is not valid UTF-16"))
}
