//! `setstone txn`: runs a transaction, which compares keys and then runs one of two lists of operations.

use std::fmt::Display;
use std::io::{Read, Write};
use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};
use setstone::client::{Answer, Client};
use setstone_mvcc::command::{OperationResult, TxnResult};
use setstone_types::limits::REQUEST_BYTES_MAX;

use super::{del, get, txn_script};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output::{self, counted, header_json};
use crate::printing::pairs::{pair_json, print_pairs};
use crate::printing::text::Encoding;
use crate::printing::write_out::answers;

/// Run a transaction, written as for `etcdctl txn`
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
The transaction is text with three parts, separated by blank lines: the comparisons, the operations to
run if all comparisons are true, and the operations to run otherwise. A comparison tests the version,
create, mod, value or lease of a key with =, !=, < or >. Operations are get, put and del, with the
options of these commands.

A line that begins with # is a comment. Put it directly above or below another line: a paragraph of
comments alone could be an empty part, and is refused. For an empty part, write two blank lines.

Quotes work as in a shell, but a word that begins with { or [ keeps them, as JSON needs. Under the name
etcdctl, words are split as etcdctl splits them. Otherwise, the escapes in double quotes are
\\n, \\t, \\r, \\\\, \\\" and \\xNN.

Example:
  setstone txn <<'END'
  mod(\"color\") > \"0\"

  put color blue

  put color green
  get --prefix /services/
  END

Exits with 0 whichever list ran.")]
pub(crate) struct Arguments {
    /// File with the transaction (default: standard input)
    pub file: Option<PathBuf>,
    /// Print keys and values as hexadecimal digits
    #[arg(long)]
    pub hex: bool,
    /// Ask for the parts one after the other, as etcdctl does. A blank line ends a part
    #[arg(short, long, hide = true, conflicts_with = "file")]
    interactive: bool,
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let script = match &arguments.file {
        None if arguments.interactive => ask(out)?,
        None => read(&mut std::io::stdin().lock(), "standard input")?,
        Some(path) => {
            let fail = |error| Failure::usage(format!("{}: {error}", path.display()));
            read(&mut std::fs::File::open(path).map_err(fail)?, path.display())?
        }
    };
    let txn =
        txn_script::parse(&script, global.dialect()).map_err(|error| Failure::usage(error.to_string()))?;
    let answer = global.client()?.txn(txn).await?;
    if let Some(format) = global.etcdctl_format() {
        answers::txn(&answer.header, &answer.value, arguments.hex).print(format, out)?;
        return Ok(Exit::Ok);
    }
    print(&answer, Encoding::from_flag(arguments.hex), global.json, out)?;
    Ok(Exit::Ok)
}

/// Asks for the three parts of a transaction.
fn ask(out: &mut dyn Write) -> Result<String, Failure> {
    let mut script = String::new();
    for part in ["compares:", "success requests (get, put, del):", "failure requests (get, put, del):"] {
        writeln!(out, "{part}")?;
        out.flush()?;
        loop {
            let line = crate::printing::text::read_line(REQUEST_BYTES_MAX - script.len())?;
            script.push_str(&line);
            if line.trim().is_empty() {
                break;
            }
        }
    }
    Ok(script)
}

fn read(input: &mut dyn Read, name: impl Display) -> Result<String, Failure> {
    let mut script = Vec::new();
    input.take(REQUEST_BYTES_MAX as u64 + 1).read_to_end(&mut script)?;
    if script.len() > REQUEST_BYTES_MAX {
        return Err(Failure::usage(format!(
            "the transaction is too large; a request has at most {REQUEST_BYTES_MAX} bytes"
        )));
    }
    setstone_env::text::decode(&script).map_err(|error| Failure::usage(format!("{name}: {error}")))
}

pub(crate) fn print(
    answer: &Answer<TxnResult>,
    encoding: Encoding,
    as_json: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let result = &answer.value;
    if as_json {
        let mut document = txn_json(result, encoding);
        if let Some(object) = document.as_object_mut() {
            object.insert("header".into(), header_json(&answer.header));
        }
        return output::print_json(out, &document);
    }
    let ran = if result.succeeded { "the compares hold" } else { "a compare does not hold" };
    let operations = counted(i64::try_from(result.outcomes.len()).unwrap_or(i64::MAX), "operation");
    writeln!(out, "{ran}; {operations} ran, revision {}", answer.header.revision)?;
    print_outcomes(result, encoding, "", out)
}

fn print_outcomes(
    result: &TxnResult,
    encoding: Encoding,
    prefix: &str,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    for (index, outcome) in result.outcomes.iter().enumerate() {
        let number = format!("{prefix}{}", index + 1);
        match outcome {
            OperationResult::Range(range) => {
                writeln!(out, "{number}. get: {}", get::extent(range.kvs.len() as i64, range.count))?;
                let with_values = range.kvs.iter().any(|kv| !kv.value.is_empty());
                print_pairs(out, &range.kvs, encoding, with_values)?;
            }
            OperationResult::Put(previous) => {
                writeln!(out, "{number}. put: written")?;
                if let Some(kv) = previous {
                    print_pairs(out, std::slice::from_ref(kv), encoding, true)?;
                }
            }
            OperationResult::DeleteRange(deleted) => {
                writeln!(out, "{number}. del: {} deleted", counted(deleted.deleted, "key"))?;
                del::print_deleted(deleted, encoding, out)?;
            }
            OperationResult::Txn(inner) => {
                writeln!(out, "{number}. txn: {}", if inner.succeeded { "success" } else { "failure" })?;
                print_outcomes(inner, encoding, &format!("{number}."), out)?;
            }
        }
    }
    Ok(())
}

fn txn_json(result: &TxnResult, encoding: Encoding) -> Value {
    let responses: Vec<Value> = result
        .outcomes
        .iter()
        .map(|outcome| match outcome {
            OperationResult::Range(range) => json!({ "get": get::range_json(range, encoding, true) }),
            OperationResult::Put(None) => json!({ "put": {} }),
            OperationResult::Put(Some(kv)) => json!({ "put": { "prev_kv": pair_json(kv, encoding, true) } }),
            OperationResult::DeleteRange(deleted) => json!({ "del": del::deleted_json(deleted, encoding) }),
            OperationResult::Txn(inner) => json!({ "txn": txn_json(inner, encoding) }),
        })
        .collect();
    json!({ "succeeded": result.succeeded, "responses": responses })
}
