//! Decodes the texts that people write, in files or on standard input: settings, passwords, backup keys, transactions and imports.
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
    decoding: Decoding,
}

impl<R: BufRead> Reader<R> {
    pub fn new(input: R) -> Self {
        Self { input, decoding: Decoding::default() }
    }
}

impl<R: BufRead> Iterator for Reader<R> {
    type Item = io::Result<String>;

    fn next(&mut self) -> Option<Self::Item> {
        self.decoding.next(&mut self.input, |bytes| bytes)
    }
}

/// Reads a text line by line. It takes no byte beyond a line from the input, so other data may follow.
#[derive(Default)]
pub struct Lines(Decoding);

impl Lines {
    /// Returns the next line with its line break; an empty text at the end of the input. Fails if it has more than `limit`
    /// bytes, so that no part of a line counts as a whole one.
    pub fn read(&mut self, input: &mut dyn BufRead, limit: usize) -> io::Result<String> {
        let mut line = String::new();
        while !line.ends_with('\n') {
            let Some(part) = self.0.next(input, up_to_line_break) else {
                // A terminal has more input after its end.
                *self = Self::default();
                break;
            };
            line.push_str(&part?);
            if line.len() > limit {
                let text = format!("the line has more than the limit of {limit} bytes");
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
        }
        Ok(line.trim_start_matches(MARK).to_owned())
    }
}

/// Returns the bytes up to the first one with which a line break ends in some encoding.
fn up_to_line_break(bytes: &[u8]) -> &[u8] {
    let bytes = bytes.get(..PART_BYTES).unwrap_or(bytes);
    bytes.split_inclusive(|byte| matches!(byte, b'\n' | 0)).next().unwrap_or_default()
}

/// What is known of a text between two of its parts.
struct Decoding {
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

impl Default for Decoding {
    fn default() -> Self {
        Self { decoder: UTF_8.new_decoder(), length: 0, state: State::Reading }
    }
}

impl Decoding {
    /// Returns the next part. `choose` returns those of the buffered bytes that it may consume.
    fn next(&mut self, input: &mut dyn BufRead, choose: fn(&[u8]) -> &[u8]) -> Option<io::Result<String>> {
        let part = match self.state {
            State::Reading => self.read_part(input, choose),
            State::Malformed if self.decoder.encoding() == UTF_8 => Err(invalid("the text is not UTF-8")),
            State::Malformed => Err(invalid("the text is not valid UTF-16")),
            State::Ended => return None,
        };
        if part.is_err() {
            self.state = State::Ended;
        }
        Some(part)
    }

    fn read_part(&mut self, input: &mut dyn BufRead, choose: fn(&[u8]) -> &[u8]) -> io::Result<String> {
        let bytes = match input.fill_buf() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(String::new()),
            read => choose(read?),
        };
        let is_last = bytes.is_empty();
        let mut part = String::with_capacity(PART_BYTES);
        let (result, used) = self.decoder.decode_to_string_without_replacement(bytes, &mut part, is_last);
        input.consume(used);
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

    #[test]
    fn lines_are_read_in_every_encoding_and_leave_what_follows() {
        // The units of `Ċ` and `ਅ` have the byte of a line break.
        for file in encodings(&format!("päss Ċਅ\r\n\n{MARK}joined\n")) {
            for capacity in [1, 100] {
                let all = [&file[..], b"\xff\0rest"].concat();
                let (mut lines, mut input) = (Lines::default(), BufReader::with_capacity(capacity, &all[..]));
                let read = [(); 3].map(|()| lines.read(&mut input, 20).unwrap());
                assert_eq!(read, ["päss Ċਅ\r\n", "\n", "joined\n"]);
                let mut rest = Vec::new();
                input.read_to_end(&mut rest).unwrap();
                assert_eq!(rest, b"\xff\0rest");
            }
        }
    }

    #[test]
    fn a_line_is_whole_or_an_error() {
        let read = |mut input: &[u8]| Lines::default().read(&mut input, 4).ok();
        assert_eq!([&b""[..], b"last", b"abc\n"].map(read), ["", "last", "abc\n"].map(|it| Some(it.into())));
        assert_eq!([&b"long\n"[..], b"a\xe4\n", b"a\xc3", b"a\0\n\0"].map(read), [None, None, None, None]);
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
