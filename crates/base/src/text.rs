//! Decodes the text files that people write: settings, passwords, backup keys, transactions and imports.
//!
//! A text is UTF-8, or UTF-16 if it starts with a byte order mark. No byte is replaced or skipped, and no encoding is
//! guessed. PEM files and values are bytes, and do not pass through here.

use std::io::{self, BufRead};

use encoding_rs::{Decoder, DecoderResult, UTF_8};

/// The byte order mark. Decoding removes it from the start of a text. Files that were joined also have it further on.
pub const MARK: char = '\u{feff}';

/// Maximum size of a part, in bytes. It is that of the standard library's read buffers.
const PART_BYTES: usize = 8 << 10;

/// Reads a text in parts, so that it need not fit into memory. A part may be empty. An error follows the valid text
/// before it, and is the last item.
pub struct Reader<R> {
    input: R,
    decoder: Decoder,
    /// Bytes of text so far.
    length: usize,
    state: State,
}

enum State {
    Reading,
    Malformed,
    Ended,
}

impl<R: BufRead> Reader<R> {
    pub fn new(input: R) -> Self {
        Self { input, decoder: UTF_8.new_decoder(), length: 0, state: State::Reading }
    }

    fn read_part(&mut self) -> io::Result<String> {
        let bytes = match self.input.fill_buf() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(String::new()),
            read => read?,
        };
        let is_last = bytes.is_empty();
        let mut part = String::with_capacity(PART_BYTES);
        let (result, used) = self.decoder.decode_to_string_without_replacement(bytes, &mut part, is_last);
        self.input.consume(used);
        self.state = match result {
            DecoderResult::Malformed(..) => State::Malformed,
            DecoderResult::InputEmpty if is_last => State::Ended,
            DecoderResult::InputEmpty | DecoderResult::OutputFull => State::Reading,
        };
        if self.length == 0 {
            // The decoder removes one mark. An editor that took it for text has written a second.
            part = part.trim_start_matches(MARK).to_owned();
        }
        // ASCII in UTF-16 is also valid UTF-8, with a zero beside each character.
        if part.bytes().take(2_usize.saturating_sub(self.length)).any(|byte| byte == 0) {
            return Err(invalid(
                "the text starts with a zero byte, as UTF-16 without a byte order mark does",
            ));
        }
        self.length = self.length.saturating_add(part.len());
        Ok(part)
    }
}

impl<R: BufRead> Iterator for Reader<R> {
    type Item = io::Result<String>;

    fn next(&mut self) -> Option<Self::Item> {
        let part = match self.state {
            State::Reading => self.read_part(),
            State::Malformed if self.decoder.encoding() == UTF_8 => Err(invalid("the text is not UTF-8")),
            State::Malformed => Err(invalid("the text is not valid UTF-16")),
            State::Ended => return None,
        };
        if part.is_err() {
            self.state = State::Ended;
        }
        Some(part)
    }
}

fn invalid(cause: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{cause}; save the file as UTF-8"))
}

/// Decodes a whole text. An error names the line and the cause, and quotes nothing; the caller adds the file's name.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let mut text = String::new();
    for part in Reader::new(bytes) {
        let in_line = |error| {
            let line = text.split('\n').count();
            io::Error::new(io::ErrorKind::InvalidData, format!("line {line}: {error}"))
        };
        let part = part.map_err(in_line)?;
        text.push_str(&part);
    }
    Ok(text)
}

/// Returns the password in the text of a file. Line ends after it do not count; spaces do.
pub fn password(text: &str) -> &str {
    text.trim_end_matches(['\r', '\n'])
}

#[cfg(test)]
mod tests {
    use std::io::{BufReader, Read as _};

    use proptest::prelude::*;

    use super::*;

    /// Returns a text in UTF-16 of both byte orders. It adds no mark.
    fn utf16(text: &str) -> [Vec<u8>; 2] {
        [u16::to_le_bytes, u16::to_be_bytes].map(|unit| text.encode_utf16().flat_map(unit).collect())
    }

    /// Returns a text in every form that the reader accepts.
    fn encodings(text: &str) -> [Vec<u8>; 4] {
        let marked = format!("{MARK}{text}");
        let [little, big] = utf16(&marked);
        [text.into(), marked.into(), little, big]
    }

    fn in_portions(bytes: &[u8], size: usize) -> Result<String, String> {
        let text: io::Result<_> = Reader::new(BufReader::with_capacity(size, bytes)).collect();
        text.map_err(|error| error.to_string())
    }

    #[test]
    fn every_encoding_gives_the_same_text_in_portions_of_any_size() {
        let long = "ä😀€a".repeat(PART_BYTES);
        for text in ["", "a", " a \r\n", "ä😀\0\u{feff}\n\u{feff}\u{fffd}", &long] {
            for bytes in [encodings(text), encodings(&format!("{MARK}{text}"))].concat() {
                assert_eq!(decode(&bytes).unwrap(), text);
                for size in [1, 2, 3, 5, 4099] {
                    assert_eq!(in_portions(&bytes, size).unwrap(), text);
                }
            }
        }
    }

    #[test]
    fn bad_bytes_are_refused_with_their_line_and_cause() {
        let [little, big] = utf16("a = 1\n");
        let unmarked = "line 1: the text starts with a zero byte, as UTF-16 without a byte order mark does";
        for (bytes, cause) in [
            (&b"a\n# f\xfcr\nb\n"[..], "line 2: the text is not UTF-8"),
            (b"\xef\xbb\xbfa\n\n\xc3", "line 3: the text is not UTF-8"),
            (b"\xef\xbb", "line 1: the text is not UTF-8"),
            (b"\xff", "line 1: the text is not UTF-8"),
            (b"\xff\xfe\n\0\0\xd8a\0", "line 2: the text is not valid UTF-16"),
            (b"\xfe\xff\0a\0", "line 1: the text is not valid UTF-16"),
            (&little, unmarked),
            (&big, unmarked),
            // UTF-32.
            (b"\xff\xfe\0\0a\0\0\0", unmarked),
        ] {
            let error = decode(bytes).unwrap_err().to_string();
            assert_eq!(error, format!("{cause}; save the file as UTF-8"));
            assert!(error.ends_with(&in_portions(bytes, 1).unwrap_err()), "{error}");
            assert_eq!(Reader::new(bytes).skip_while(Result::is_ok).take(2).count(), 1, "{error}");
        }
    }

    #[test]
    fn an_endless_text_is_read_in_parts() {
        for start in [&b""[..], b"\xff\xfe"] {
            let reader = Reader::new(BufReader::new(start.chain(io::repeat(b'a'))));
            let lengths: Vec<_> = reader.take(9).map(|part| part.unwrap().len()).collect();
            assert!(lengths.iter().all(|length| *length <= PART_BYTES), "{lengths:?}");
            assert!(lengths.iter().sum::<usize>() > 2 * PART_BYTES, "{lengths:?}");
        }
    }

    proptest! {
        /// Clusters have hashes of the passwords that this rule gave, so the rule cannot change.
        #[test]
        fn a_password_is_its_utf_8_without_leading_marks_and_final_line_ends(
            pieces in prop::collection::vec(
                prop::sample::select(
                    ["\u{feff}", "\r", "\n", " ", "\t", "pw", "pw\0", "ä", "\u{a0}"]
                        .map(str::as_bytes)
                        .into_iter()
                        .chain([&b"\xe4"[..], b"\xef\xbb", b"\xed\xa0\x80"])
                        .collect::<Vec<_>>(),
                ),
                0..6,
            ),
        ) {
            let file = pieces.concat();
            let expected = str::from_utf8(&file).ok();
            let expected = expected.map(|text| text.trim_start_matches(MARK).trim_end_matches(['\r', '\n']));
            let text = decode(&file).ok();
            prop_assert_eq!(text.as_deref().map(password), expected);
        }
    }
}
