//! Splits a line of `txn` or `watch --interactive` into words. Pure.

use std::str::Chars;

use setstone_types::limits::SCRIPT_WORDS;

/// The rules for quotes. In both, double quotes allow escapes, and single quotes do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// As in a shell, but a word that begins with `{` or `[` keeps its quotes and backslashes.
    Setstone,
    /// A quote counts only at the start of a word, and its partner ends the word. The escapes are those of Go.
    Etcdctl,
}

/// A word, and the text after it.
type Word<'a> = Result<(Vec<u8>, &'a str), String>;

impl Dialect {
    /// Returns the words of a line.
    pub(crate) fn split(self, text: &str) -> Result<Vec<Vec<u8>>, String> {
        match self {
            Self::Setstone => split(text, str::trim_start, |rest| {
                if rest.starts_with(['{', '[']) { json_word(rest) } else { self.shell_word(rest) }
            }),
            Self::Etcdctl => split(text, skip_to_etcdctl_word, |rest| {
                if rest.starts_with(QUOTES) {
                    return self.part(rest);
                }
                let (word, after) =
                    rest.split_at(rest.find(|c: char| c.is_ascii_whitespace()).unwrap_or(rest.len()));
                Ok((word.into(), after))
            }),
        }
    }

    /// Returns the words that a line has if all quotes count as in a shell.
    pub(crate) fn split_as_shell(self, text: &str) -> Result<Vec<Vec<u8>>, String> {
        split(text, str::trim_start, |rest| self.shell_word(rest))
    }

    /// Reads the key or the operand of a comparison.
    pub(crate) fn quoted(self, text: &str) -> Word<'_> {
        match text.strip_prefix('`').and_then(|inside| inside.split_once('`')) {
            Some((raw, rest)) if self == Self::Etcdctl => Ok((raw.into(), rest)),
            _ if text.starts_with('"') => self.part(text),
            _ => Err(format!("expected a double quote before {text:?}")),
        }
    }

    fn shell_word(self, mut rest: &str) -> Word<'_> {
        let mut word = Vec::new();
        while rest.starts_with(|c: char| !c.is_whitespace()) {
            let (part, after) = self.part(rest)?;
            word.extend(part);
            rest = after;
        }
        Ok((word, rest))
    }

    /// Reads the first part of a word, without its quotes and escapes.
    fn part(self, text: &str) -> Word<'_> {
        let (part, rest) = raw_part(text)?;
        let Some(inside) = part.strip_prefix('"').and_then(|part| part.strip_suffix('"')) else {
            return Ok((part.trim_matches('\'').into(), rest));
        };
        let (mut bytes, mut chars) = (Vec::new(), inside.chars());
        while let Some(c) = chars.next() {
            match c {
                '\\' => bytes.extend(self.escape(&mut chars)?),
                c => bytes.extend(c.encode_utf8(&mut [0; 4]).bytes()),
            }
        }
        Ok((bytes, rest))
    }

    /// Reads what follows a backslash.
    fn escape(self, rest: &mut Chars<'_>) -> Result<Vec<u8>, String> {
        let letter = rest.next().unwrap_or('\\');
        let mut number = |digits, radix, first| {
            (0..digits).try_fold(first, |sum: u32, _| Some(sum * radix + rest.next()?.to_digit(radix)?))
        };
        let byte = match (letter, self) {
            ('n', _) => b'\n',
            ('t', _) => b'\t',
            ('r', _) => b'\r',
            ('\\' | '"', _) => letter as u8,
            ('x', _) => number(2, 16, 0).ok_or("\\x needs two hexadecimal digits")? as u8,
            ('a', Self::Etcdctl) => 0x07,
            ('b', Self::Etcdctl) => 0x08,
            ('v', Self::Etcdctl) => 0x0b,
            ('f', Self::Etcdctl) => 0x0c,
            ('0'..='3', Self::Etcdctl) => number(2, 8, u32::from(letter) - u32::from('0'))
                .ok_or("an octal escape needs three digits")? as u8,
            ('u' | 'U', Self::Etcdctl) => {
                let digits = if letter == 'u' { 4 } else { 8 };
                let found =
                    number(digits, 16, 0).and_then(char::from_u32).map(|c| c.to_string().into_bytes());
                return found.ok_or_else(|| {
                    format!("\\{letter} needs the {digits} hexadecimal digits of a character")
                });
            }
            _ => return Err(format!("\\{letter} is not an escape; use \\\\ for a backslash")),
        };
        Ok(vec![byte])
    }
}

const QUOTES: [char; 2] = ['"', '\''];

/// Converts words to the arguments of a command.
pub(crate) fn as_text(words: &[Vec<u8>]) -> Result<Vec<String>, String> {
    let texts: Result<_, _> = words.iter().cloned().map(String::from_utf8).collect();
    texts.map_err(|_| "a word is not UTF-8; use --hex for bytes".into())
}

fn split<'a>(
    text: &'a str,
    skip: fn(&str) -> &str,
    next: impl Fn(&'a str) -> Word<'a>,
) -> Result<Vec<Vec<u8>>, String> {
    let (mut words, mut rest) = (Vec::new(), skip(text));
    while !rest.is_empty() {
        if words.len() == SCRIPT_WORDS {
            return Err(format!("the line has more than {SCRIPT_WORDS} words; put a value in quotes"));
        }
        let (word, after) = next(rest)?;
        words.push(word);
        rest = skip(after);
    }
    Ok(words)
}

/// Splits off the first part of a word as it is written: a text with its quotes, or all up to a quote or a space.
fn raw_part(text: &str) -> Result<(&str, &str), String> {
    let length = if let Some(inside) = text.strip_prefix('"') {
        let mut is_escaped = false;
        let end = inside.bytes().position(|byte| {
            let closes = byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            closes
        });
        end.ok_or("a double quote is not closed")? + 2
    } else if let Some(inside) = text.strip_prefix('\'') {
        inside.find('\'').ok_or("a single quote is not closed")? + 2
    } else {
        text.find(|c: char| c.is_whitespace() || QUOTES.contains(&c)).unwrap_or(text.len())
    };
    Ok(text.split_at(length))
}

/// Reads a word as it is written. It ends where a shell would end it.
fn json_word(text: &str) -> Word<'_> {
    let mut rest = text;
    while rest.starts_with(|c: char| !c.is_whitespace()) {
        rest = raw_part(rest)?.1;
    }
    Ok((text.split_at(text.len() - rest.len()).0.into(), rest))
}

/// Skips spaces, and quotes without a partner.
fn skip_to_etcdctl_word(mut rest: &str) -> &str {
    loop {
        rest = rest.trim_ascii_start();
        match rest.strip_prefix(QUOTES) {
            Some(after) if raw_part(rest).is_err() => rest = after,
            _ => return rest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_dialect_has_its_rules_for_quotes() {
        for (line, ours, as_etcdctl) in [
            (r#"{"a":"\u00fc\""}"#, r#"{"a":"\u00fc\""}"#, r#"{"a":"\u00fc\""}"#),
            (r#"["a b",'c'] d"#, r#"["a b",'c']|d"#, r#"["a|b",'c']|d"#),
            (r#"a="b" c{"d"}"#, "a=b|c{d}", r#"a="b"|c{"d"}"#),
            (r#""a"'b'c """#, "abc|", "a|b|c|"),
            (r#""\x41\t\\" '\n'"#, "A\t\\|\\n", "A\t\\|\\n"),
            (r#""\u00fc\U0001F600\101\a\b\f\v""#, "refused", "ü😀A\x07\x08\x0c\x0b"),
            ("it's \"a b", "refused", "it's|a|b"),
            ("a\u{a0}b\x0bc\td", "a|b|c|d", "a\u{a0}b\x0bc|d"),
            (r#""\ud800""#, "refused", "refused"),
            (r#""\400""#, "refused", "refused"),
            (r#""\x4""#, "refused", "refused"),
        ] {
            let split = |dialect: Dialect| {
                dialect
                    .split(line)
                    .and_then(|words| as_text(&words))
                    .map_or("refused".into(), |words| words.join("|"))
            };
            assert_eq!([split(Dialect::Setstone), split(Dialect::Etcdctl)], [ours, as_etcdctl], "{line}");
        }
    }
}
