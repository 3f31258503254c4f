//! Parser for the text of a transaction, in the format of `etcdctl txn`. Pure.
//!
//! The text has three parts, separated by blank lines: comparisons, operations if all of them are true, and
//! operations otherwise.
//!
//! ```text
//! mod("color") > "0"
//! value("owner") = "me"
//!
//! put color "dark blue"
//! get --prefix /services/
//!
//! del color
//! ```
//!
//! Operations take the options of the commands `get`, `put` and `del`. Errors name the line.

use bytes::Bytes;
use clap::{Command, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use setstone_mvcc::command::{Compare, CompareResult, Operand, Txn, TxnOp};
use setstone_types::limits::TXN_OPERATIONS_MAX;

use super::{del, get, put};
use crate::inputs::keys::Keys;
use crate::inputs::words::{self, Dialect};
use crate::printing::text::{Encoding, to_hex};

/// Error in the text of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct ScriptError {
    /// Line number, counted from 1.
    pub line: usize,
    /// Description of the error.
    pub reason: String,
}

#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
struct Line {
    #[command(subcommand)]
    operation: Operation,
}

#[derive(Debug, Subcommand)]
enum Operation {
    Get(get::Arguments),
    Put(put::Arguments),
    Del(del::Arguments),
}

/// Parses a transaction. Lines that start with `#` are comments. Missing parts are empty.
///
/// # Errors
/// A line is invalid, its part is ambiguous, a part is too long for any member, or there is a fourth part.
pub(crate) fn parse(script: &str, dialect: Dialect) -> Result<Txn, ScriptError> {
    // A parsed line takes far more time and memory than its text, so the layout is checked first.
    for_each_line(script, |_, _| Ok(()))?;
    let mut txn = Txn::default();
    let mut parser = Line::command();
    for_each_line(script, |part, text| {
        match part {
            Part::Comparisons => txn.compares.push(compare(text, dialect)?),
            Part::Success => txn.success.push(operation(text, dialect, &mut parser)?),
            Part::Failure => txn.failure.push(operation(text, dialect, &mut parser)?),
        }
        Ok(())
    })?;
    Ok(txn)
}

#[derive(Clone, Copy, Debug)]
enum Part {
    Comparisons,
    Success,
    Failure,
}

const PARTS: [Part; 3] = [Part::Comparisons, Part::Success, Part::Failure];

/// Calls `visit` with each comparison and operation, and its part.
fn for_each_line(
    script: &str,
    mut visit: impl FnMut(Part, &str) -> Result<(), String>,
) -> Result<(), ScriptError> {
    let mut paragraph = 0;
    // Of this paragraph: its number of comparisons or operations, and the line of its first comment.
    let mut length = 0;
    let mut comment = None;
    // The last paragraph that had only comments, and its line.
    let mut only_comments = None;
    for (line, text) in (1..).zip(script.lines().map(str::trim)) {
        let fail = |reason: String| ScriptError { line, reason };
        if text.starts_with('#') {
            if text.contains('\r') {
                return Err(fail(
                    "a carriage return hides text in this comment; end lines with a line feed".into(),
                ));
            }
            comment = comment.or(Some(line));
            continue;
        }
        if text.is_empty() {
            if let (Some(line), 0) = (comment.take(), length) {
                only_comments = Some((paragraph, line));
            }
            paragraph += 1;
            length = 0;
            continue;
        }
        match only_comments {
            // An operation is no comparison, so comments before the first one can only stand for the comparisons.
            Some((0, _)) if paragraph == 1 && !is_like_comparison(text) => only_comments = None,
            Some((_, line)) => return Err(ScriptError { line, reason: AMBIGUOUS_COMMENT.into() }),
            None => {}
        }
        let part = PARTS.get(paragraph).ok_or_else(|| fail(FOURTH_PART.into()))?;
        length += 1;
        if length > TXN_OPERATIONS_MAX {
            return Err(fail(format!(
                "a part has more than {TXN_OPERATIONS_MAX} lines, which no member accepts; split the transaction"
            )));
        }
        visit(*part, text).map_err(fail)?;
    }
    Ok(())
}

const AMBIGUOUS_COMMENT: &str = "a comment that is a paragraph of its own may or may not stand for an empty part; \
    remove the blank line after it, or for an empty part remove the comment";
const FOURTH_PART: &str =
    "unexpected text after the third part; a transaction has three parts, separated by blank lines";

/// Returns whether a line begins with a word and a parenthesis, which no operation does.
fn is_like_comparison(text: &str) -> bool {
    text.trim_start_matches(char::is_alphabetic).starts_with('(')
}

/// Parses a comparison: `target("key") op "operand"`, where `op` is `=`, `!=`, `<` or `>`.
fn compare(text: &str, dialect: Dialect) -> Result<Compare, String> {
    const SHAPE: &str = "not a comparison; use the form mod(\"key\") > \"0\"";
    let (target, rest) = text.split_once('(').ok_or(SHAPE)?;
    let (key, rest) = dialect.quoted(rest.trim_start())?;
    let rest = rest.trim_start().strip_prefix(')').ok_or(SHAPE)?.trim_start();
    let (result, rest) = [
        ("!=", CompareResult::NotEqual),
        ("=", CompareResult::Equal),
        (">", CompareResult::Greater),
        ("<", CompareResult::Less),
    ]
    .into_iter()
    .find_map(|(sign, result)| rest.strip_prefix(sign).map(|rest| (result, rest)))
    .ok_or_else(|| format!("expected =, !=, < or > before {rest:?}"))?;
    let (operand, rest) = dialect.quoted(rest.trim_start())?;
    if !rest.trim().is_empty() {
        return Err(format!("unexpected {:?} after the comparison", rest.trim()));
    }
    if key.is_empty() {
        return Err("the key is empty".into());
    }
    let number = || {
        std::str::from_utf8(&operand)
            .ok()
            .and_then(|text| text.parse().ok())
            .ok_or_else(|| format!("{:?} is not a number", Encoding::Text.show(&operand)))
    };
    let operand = match target.trim() {
        "ver" | "version" => Operand::Version(number()?),
        "c" | "create" => Operand::Create(number()?),
        "m" | "mod" => Operand::Mod(number()?),
        "val" | "value" => Operand::Value(operand.clone().into()),
        "lease" => Operand::Lease(super::lease::parse(&Encoding::Text.show(&operand))?),
        other => {
            return Err(format!("{other:?} cannot be compared; use version, create, mod, value or lease"));
        }
    };
    Ok(Compare { key: key.into(), range_end: Bytes::new(), result, operand })
}

impl Operation {
    fn parse(words: &[Vec<u8>], dialect: Dialect, parser: &mut Command) -> Result<Self, String> {
        let mut parse = |words: Vec<String>| {
            let matches = parser.try_get_matches_from_mut(words);
            let line = matches.and_then(|mut matches| Line::from_arg_matches_mut(&mut matches));
            line.map(|line| line.operation).map_err(|error| first_line(&error))
        };
        match words::as_text(words) {
            // The arguments of commands are text, so each byte passes the parser as one character.
            Err(_) if dialect == Dialect::Etcdctl => {
                let widened = words.iter().map(|word| word.iter().copied().map(char::from).collect());
                parse(widened.collect()).map(Self::in_hex)
            }
            words => parse(words?),
        }
    }

    /// Converts keys and values in which each character stands for a byte to the form of `--hex`.
    fn in_hex(mut self) -> Self {
        let (hex, first, second) = match &mut self {
            Self::Get(get::Arguments { hex, keys, .. }) | Self::Del(del::Arguments { hex, keys, .. }) => {
                (hex, &mut keys.key, &mut keys.range_end)
            }
            Self::Put(put::Arguments { hex, key, value, .. }) => (hex, key, value),
        };
        if !std::mem::replace(hex, true) {
            for word in std::iter::once(first).chain(second) {
                *word = to_hex(&word.chars().map(|c| c as u8).collect::<Vec<_>>());
            }
        }
        self
    }
}

/// Returns whether a line selects a range that a shell would read otherwise. For etcdctl,
/// `/a/"b c"` is the range from `/a/"b` to `c"`.
fn is_ambiguous_range(keys: &Keys, words: &[Vec<u8>], text: &str, dialect: Dialect) -> bool {
    let in_shell = dialect.split_as_shell(text);
    if keys.prefix {
        // A quote that stays in a prefix selects only keys that have it.
        in_shell.map_or(!keys.key.contains(['"', '\'']), |other| other.len() != words.len())
    } else {
        !keys.is_single() && in_shell.as_deref() != Ok(words)
    }
}

/// Parses an operation. The lines share `parser`, which takes longer to build than to use.
fn operation(text: &str, dialect: Dialect, parser: &mut Command) -> Result<TxnOp, String> {
    let words = dialect.split(text)?;
    let explain = |reason: String| {
        if dialect.split_as_shell(text).is_ok_and(|other| other.len() != words.len()) {
            return format!("{reason}; put each word in quotes as a whole");
        }
        reason
    };
    let op = match Operation::parse(&words, dialect, parser).map_err(explain)? {
        Operation::Del(arguments) if is_ambiguous_range(&arguments.keys, &words, text, dialect) => {
            return Err("this would delete an ambiguous range; put each key in quotes as a whole".into());
        }
        Operation::Get(get::Arguments { at: Some(_), .. }) => {
            return Err("a transaction cannot read at a time; use --rev".into());
        }
        Operation::Get(arguments) => arguments.request().map(TxnOp::Range),
        Operation::Put(put::Arguments { ttl: Some(_), .. }) => {
            return Err(
                "a transaction cannot grant a lease; run `setstone lease grant`, and use --lease".into()
            );
        }
        Operation::Put(arguments) => {
            arguments.literal_value().and_then(|value| arguments.request(value)).map(TxnOp::Put)
        }
        Operation::Del(arguments) => arguments.request(dialect).map(TxnOp::DeleteRange),
    };
    op.map_err(|failure| failure.text)
}

/// Returns the message of a clap error in one line, without the usage.
pub(super) fn first_line(error: &clap::Error) -> String {
    let text = error.to_string();
    let first: Vec<_> = text.lines().map(str::trim).take_while(|line| !line.is_empty()).collect();
    let line = first.join(" ");
    line.strip_prefix("error: ").unwrap_or(&line).to_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::indexing_slicing)]
    use setstone_mvcc::command::{DeleteRange, Put, Range};

    use super::*;

    fn parse(script: &str) -> Result<Txn, ScriptError> {
        super::parse(script, Dialect::Setstone)
    }

    fn operation(text: &str, dialect: Dialect) -> Result<TxnOp, String> {
        super::operation(text, dialect, &mut Line::command())
    }

    #[test]
    fn a_comment_never_decides_the_part_of_a_line() {
        // `C` is a comparison, `O` an operation, `#` a comment and `_` a blank line.
        for (layout, expected) in [
            ("C_#_O", Err(3)),
            ("C_##_O", Err(3)),
            ("#C_#_#O", Err(4)),
            ("C_O_#_O", Err(5)),
            ("_#_O", Err(2)),
            ("#_#_O", Err(3)),
            ("#__O", Err(1)),
            ("#_C_O", Err(1)),
            ("#C#_#O#_#OO#", Ok([1, 1, 2])),
            ("#_O_O", Ok([0, 1, 1])),
            ("C__O", Ok([1, 0, 1])),
            ("C__#O", Ok([1, 0, 1])),
            ("C_O_#_#_", Ok([1, 1, 0])),
        ] {
            let line = |kind| match kind {
                'C' => "mod(\"a\") > \"0\"\n",
                'O' => "put a (b)\n",
                '#' => "  # text\n",
                _ => " \r\n",
            };
            let script: String = layout.chars().map(line).collect();
            let expected = expected.map_err(|line| ScriptError { line, reason: AMBIGUOUS_COMMENT.into() });
            for dialect in [Dialect::Setstone, Dialect::Etcdctl] {
                let txn = super::parse(&script, dialect);
                let lengths = txn.map(|txn| [txn.compares.len(), txn.success.len(), txn.failure.len()]);
                assert_eq!(lengths, expected, "{layout}");
            }
        }
    }

    #[test]
    #[ignore = "slow"]
    fn a_part_that_no_member_accepts_is_refused_before_any_line_is_parsed() {
        for blank_lines in 0..3 {
            let script = "\n".repeat(blank_lines) + &"?\n".repeat(TXN_OPERATIONS_MAX + 1);
            let error = parse(&script).unwrap_err();
            assert_eq!(error.line, blank_lines + TXN_OPERATIONS_MAX + 1, "{error}");
        }
        assert_eq!(parse(&"?\n".repeat(TXN_OPERATIONS_MAX)).unwrap_err().line, 1);
    }

    #[test]
    fn two_keys_need_range_except_for_etcdctl() {
        assert!(operation("del a c", Dialect::Setstone).unwrap_err().contains("add --range"));
        assert_eq!(
            operation("del a c", Dialect::Etcdctl).unwrap(),
            operation("del --range a c", Dialect::Setstone).unwrap()
        );
    }

    #[test]
    fn the_example_of_etcdctl() {
        let script = "mod(\"key1\") > \"0\"\n\nput key1 \"overwrote-key1\"\n\nput key1 \"created-key1\"\nput key2 'some extra key'\n";
        let txn = parse(script).unwrap();
        assert_eq!(
            txn.compares,
            [Compare {
                key: "key1".into(),
                range_end: Bytes::new(),
                result: CompareResult::Greater,
                operand: Operand::Mod(0),
            }]
        );
        let put = |key: &'static str, value: &'static str| {
            TxnOp::Put(Put { key: key.into(), value: value.into(), ..Put::default() })
        };
        assert_eq!(txn.success, [put("key1", "overwrote-key1")]);
        assert_eq!(txn.failure, [put("key1", "created-key1"), put("key2", "some extra key")]);
    }

    #[test]
    fn every_target_and_sign() {
        let script = "ver(\"a\")=\"1\"\nversion(\"a\") != \"1\"\nc( \"a\" ) < \"-1\"\ncreate(\"a\") > \"1\"\nm(\"a\") = \"1\"\nval(\"a\") = \"\"\nvalue(\"a\\x00\") = \"b \\\"c\\\"\\n\"\nlease(\"a\") = \"ff\"\n";
        let txn = parse(script).unwrap();
        let operands: Vec<_> = txn.compares.iter().map(|compare| compare.operand.clone()).collect();
        assert_eq!(
            operands,
            [
                Operand::Version(1),
                Operand::Version(1),
                Operand::Create(-1),
                Operand::Create(1),
                Operand::Mod(1),
                Operand::Value(Bytes::new()),
                Operand::Value("b \"c\"\n".into()),
                Operand::Lease(255),
            ]
        );
        assert_eq!(txn.compares[6].key, "a\0");
        assert_eq!(txn.compares[1].result, CompareResult::NotEqual);
    }

    #[test]
    fn operations_take_the_options_of_the_commands() {
        let txn = parse("\nget --prefix a --limit 3\ndel a c --range --prev-kv\nput --hex 00 ff\nput a -\n")
            .unwrap();
        assert_eq!(
            txn.success,
            [
                TxnOp::Range(Range { key: "a".into(), range_end: "b".into(), limit: 3, ..Range::default() }),
                TxnOp::DeleteRange(DeleteRange { key: "a".into(), range_end: "c".into(), prev_kv: true }),
                TxnOp::Put(Put { key: "\0".into(), value: Bytes::from_static(b"\xff"), ..Put::default() }),
                TxnOp::Put(Put { key: "a".into(), value: "-".into(), ..Put::default() }),
            ]
        );
        assert!(txn.failure.is_empty());
    }

    #[test]
    fn an_empty_script_is_an_empty_transaction() {
        assert_eq!(parse("").unwrap(), Txn::default());
        assert_eq!(parse("\r\n").unwrap(), Txn::default());
        assert_eq!(parse("# nothing\n\n\n\n").unwrap(), Txn::default());
    }

    #[test]
    fn errors_name_the_line_and_what_is_wrong() {
        for (script, expected) in [
            ("mod(\"a\") > \"x\"", "line 1: \"x\" is not a number"),
            ("mod(a) > \"1\"", "line 1: expected a double quote before \"a) > \\\"1\\\"\""),
            (
                "size(\"a\") > \"1\"",
                "line 1: \"size\" cannot be compared; use version, create, mod, value or lease",
            ),
            ("mod(\"a\") ~ \"1\"", "line 1: expected =, !=, < or > before \"~ \\\"1\\\"\""),
            ("mod(\"a\") > \"1\" x", "line 1: unexpected \"x\" after the comparison"),
            ("mod(\"\") > \"1\"", "line 1: the key is empty"),
            ("mod(\"a", "line 1: a double quote is not closed"),
            ("\nput a 'b", "line 2: a single quote is not closed"),
            ("\nput a \"\\q\"", "line 2: \\q is not an escape; use \\\\ for a backslash"),
            ("\nput a \"\\xff\"", "line 2: a word is not UTF-8; use --hex for bytes"),
            ("\nmove a b", "line 2: unrecognized subcommand 'move'"),
            (
                "# text\r\rput a b\r",
                "line 1: a carriage return hides text in this comment; end lines with a line feed",
            ),
            ("\nput a", "line 2: the value is missing"),
            ("\nget ''", "line 2: the key is empty; an empty key needs --prefix or --from-key"),
            (
                "\n\n\nput a b",
                "line 4: unexpected text after the third part; a transaction has three parts, separated by blank lines",
            ),
        ] {
            assert_eq!(parse(script).unwrap_err().to_string(), expected, "{script:?}");
        }
    }

    #[test]
    fn only_the_member_limits_the_operations() {
        let txn =
            parse(&["mod(\"a\") > \"1\"\n", "get a\n", "get b\n"].map(|line| line.repeat(129)).join("\n"))
                .unwrap();
        assert_eq!([txn.compares.len(), txn.success.len(), txn.failure.len()], [129; 3]);
    }

    #[test]
    fn quotes_never_widen_a_deletion() {
        let deleted = |line, dialect| match operation(line, dialect) {
            Ok(TxnOp::DeleteRange(DeleteRange { key, range_end, .. })) => {
                String::from_utf8([&key, &b".."[..], &range_end].concat()).unwrap()
            }
            Err(reason) if reason.contains("ambiguous") || reason.contains("not closed") => "refused".into(),
            other => panic!("{line}: {other:?}"),
        };
        for (line, ours, as_etcdctl) in [
            (r#"del /a/"b c""#, "/a/b c..", "refused"),
            ("del /a/'b c'", "/a/b c..", "refused"),
            (r#"del "/a/"b"#, "/a/b..", "refused"),
            (r#"del "a"--prefix"#, "a--prefix..", "refused"),
            (r#"del {"a":"b c"}"#, r#"{"a":"b c"}.."#, "refused"),
            (r#"del --range /a/"m" /a/n"#, "/a/m../a/n", "refused"),
            (r#"del ["m"] --from-key"#, "refused", "refused"),
            (r#"del "a b"#, "refused", "refused"),
            (r#"del """ --prefix"#, "refused", "refused"),
            (r#"del "/a/"" --prefix"#, "refused", "refused"),
            (r#"del --range "a b" 'c"d'"#, "a b..c\"d", "a b..c\"d"),
            (r#"del --prefix ["a"]"#, r#"["a"]..["a"^"#, r#"["a"]..["a"^"#),
        ] {
            assert_eq!(
                [deleted(line, Dialect::Setstone), deleted(line, Dialect::Etcdctl)],
                [ours, as_etcdctl],
                "{line}"
            );
        }
    }

    #[test]
    fn the_escapes_of_etcdctl_make_any_bytes() {
        for (line, same) in [
            (r#"put ü "\xff""#, "put --hex c3bc ff"),
            (r#"del --prefix "a\377""#, "del --range --hex 61ff 62"),
            (r#"get a "\xff""#, "get --hex 61 ff"),
        ] {
            assert_eq!(
                operation(line, Dialect::Etcdctl).unwrap(),
                operation(same, Dialect::Setstone).unwrap()
            );
        }
    }

    proptest::proptest! {
        #[test]
        fn no_text_panics(text in "\\PC{0,80}") {
            let _ = parse(&text);
            let _ = parse(&format!("\n{text}"));
            let _ = operation(&text, Dialect::Etcdctl);
        }

        #[test]
        fn any_words_come_back_from_quotes(parts in proptest::collection::vec("[^']{0,8}", 0..5)) {
            let line: Vec<String> = parts.iter().map(|part| format!("'{part}'")).collect();
            for dialect in [Dialect::Setstone, Dialect::Etcdctl] {
                let words = dialect.split(&line.join(" ")).unwrap();
                proptest::prop_assert_eq!(&words::as_text(&words).unwrap(), &parts);
            }
        }
    }
}
