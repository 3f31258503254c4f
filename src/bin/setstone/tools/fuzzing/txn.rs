//! The target `txn`: the text of `setstone txn`, and the words of its lines.

use setstone_mvcc::command::{Compare, CompareResult, Operand};

use crate::data::txn_script::parse;
use crate::inputs::words::Dialect;

const DIALECTS: [Dialect; 2] = [Dialect::Setstone, Dialect::Etcdctl];

/// Reads the bytes as a transaction, in both dialects. An error must name a line of the text. An accepted text must give
/// the same transaction when it is written again with every word in quotes.
pub(super) fn script(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    for dialect in DIALECTS {
        let lines = text.lines().map(str::trim);
        let lines = lines.filter(|line| !line.starts_with('#'));
        let lines: Vec<_> = lines.map(|line| (line.is_empty(), requoted(line, dialect))).collect();
        let txn = match parse(&text, dialect) {
            Ok(txn) => txn,
            Err(error) => {
                assert!((1..=text.lines().count()).contains(&error.line), "{error}");
                continue;
            }
        };
        let operations = lines.into_iter().skip_while(|(is_blank, _)| !is_blank);
        let operations = operations.map(|(_, line)| line.unwrap_or_default());
        let again = txn.compares.iter().map(comparison).chain(operations).collect::<Vec<_>>().join("\n");
        assert_eq!(parse(&again, dialect), Ok(txn), "{dialect:?}: {again}");
    }
}

/// Returns a line with each word in quotes; `None` if it cannot be split. Every dialect must read the same words from it.
fn requoted(line: &str, dialect: Dialect) -> Option<String> {
    let words = dialect.split(line).ok()?;
    let again = words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ");
    for reader in DIALECTS {
        assert_eq!(reader.split(&again).as_ref(), Ok(&words), "{reader:?}: {again}");
    }
    Some(again)
}

fn quoted(word: &[u8]) -> String {
    // `escape_ascii` also writes `\'`, which no dialect has.
    let parts: Vec<_> =
        word.split(|byte| *byte == b'\'').map(|part| part.escape_ascii().to_string()).collect();
    format!("\"{}\"", parts.join("'"))
}

fn comparison(compare: &Compare) -> String {
    let (target, operand) = match &compare.operand {
        Operand::Version(number) => ("version", format!("\"{number}\"")),
        Operand::Create(number) => ("create", format!("\"{number}\"")),
        Operand::Mod(number) => ("mod", format!("\"{number}\"")),
        Operand::Value(value) => ("value", quoted(value)),
        Operand::Lease(id) => ("lease", format!("\"{id:x}\"")),
    };
    let sign = match compare.result {
        CompareResult::Equal => "=",
        CompareResult::NotEqual => "!=",
        CompareResult::Greater => ">",
        CompareResult::Less => "<",
    };
    format!("{target}({}) {sign} {operand}", quoted(&compare.key))
}
