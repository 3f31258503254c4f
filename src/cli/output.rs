//! Output of commands: aligned tables for people, one JSON document for programs.
//!
//! In JSON, ids are hexadecimal strings, because most JSON parsers round 64-bit numbers.

use std::io::{self, Write};

use comfy_table::{CellAlignment, ContentArrangement, Table, presets};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Map, Value, json};

use super::Global;
use super::exit::Failure;
use super::text::Encoding;
use super::write_out::answers::Shown;
use super::write_out::document::Field;
use crate::client::{Answer, Header, KeyValue};

/// Creates a table without lines, in the style of `kubectl`. Cells are never truncated or wrapped, so that
/// programs can read them.
pub fn table(head: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(head);
    for column in table.column_iter_mut() {
        column.set_padding((0, 3));
    }
    table
}

/// Aligns the columns at these positions to the right.
pub fn right_align(table: &mut Table, columns: &[usize]) {
    for place in columns {
        if let Some(column) = table.column_mut(*place) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
}

/// Prints a table without trailing spaces.
pub fn print_table(out: &mut dyn Write, table: &Table) -> io::Result<()> {
    for line in table.to_string().lines() {
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}

/// Prints a JSON document, followed by a newline.
pub fn print_json(out: &mut dyn Write, value: &Value) -> Result<(), Failure> {
    super::text::write_json(out, value)?;
    writeln!(out)?;
    Ok(())
}

/// Prints a JSON document with the header of the response, or a text, which is that of etcdctl.
pub(super) fn print_answer<T>(
    out: &mut dyn Write,
    global: &Global,
    answer: &Answer<T>,
    document: Value,
    text: &str,
) -> Result<(), Failure> {
    print_answer_with(out, global, answer, document, text, Vec::new())
}

/// Like [`print_answer`], with fields for etcdctl's other formats.
pub(super) fn print_answer_with<T>(
    out: &mut dyn Write,
    global: &Global,
    answer: &Answer<T>,
    mut document: Value,
    text: &str,
    fields: Vec<Field>,
) -> Result<(), Failure> {
    if let Some(format) = global.etcdctl_format() {
        return Shown::new(&answer.header, text, fields).print(format, out);
    }
    if !global.json {
        // An empty list has no text.
        return if text.is_empty() { Ok(()) } else { Ok(writeln!(out, "{text}")?) };
    }
    if let Some(object) = document.as_object_mut() {
        object.insert("header".into(), header_json(&answer.header));
    }
    print_json(out, &document)
}

/// Returns the header of a response as JSON.
pub fn header_json(header: &Header) -> Value {
    json!({
        "cluster_id": id(header.cluster.0),
        "member_id": id(header.member.0),
        "revision": header.revision,
        "raft_term": header.term,
    })
}

/// Parses an id in the format of [`id`].
///
/// # Errors
/// The text is not a hexadecimal number of at most 64 bits.
pub fn parse_id(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16).map_err(|error| error.to_string())
}

/// Formats an id as etcd's tools do.
pub fn id(id: u64) -> String {
    format!("{id:x}")
}

/// Returns a table of key-value pairs.
pub fn pairs_table(kvs: &[KeyValue], encoding: Encoding, with_values: bool) -> Table {
    let mut table = table(if with_values {
        &["KEY", "VALUE", "VERSION", "CREATED", "MODIFIED", "LEASE"]
    } else {
        &["KEY", "VERSION", "CREATED", "MODIFIED", "LEASE"]
    });
    for kv in kvs {
        let mut row = vec![encoding.show(&kv.key)];
        if with_values {
            row.push(encoding.show(&kv.value));
        }
        row.extend([kv.version.to_string(), kv.create_revision.to_string(), kv.mod_revision.to_string()]);
        row.push(if kv.lease == 0 { "-".into() } else { id(kv.lease as u64) });
        table.add_row(row);
    }
    let first = if with_values { 2 } else { 1 };
    right_align(&mut table, &[first, first + 1, first + 2]);
    table
}

/// Returns a key-value pair as JSON, without the value unless `with_value` is set.
pub fn pair_json(kv: &KeyValue, encoding: Encoding, with_value: bool) -> Value {
    let mut object = Map::new();
    encoding.put_json(&mut object, "key", &kv.key);
    if with_value {
        encoding.put_json(&mut object, "value", &kv.value);
    }
    object.insert("version".into(), kv.version.into());
    object.insert("create_revision".into(), kv.create_revision.into());
    object.insert("mod_revision".into(), kv.mod_revision.into());
    object.insert("lease".into(), id(kv.lease as u64).into());
    Value::Object(object)
}

/// Formats a number with its noun: "1 key", "2 keys".
pub fn counted(count: i64, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}

/// Formats a number of bytes with a binary unit.
pub fn bytes(bytes: i64) -> String {
    let mut value = bytes as f64;
    for unit in ["B", "KiB", "MiB", "GiB"] {
        if value < 1024.0 {
            return if unit == "B" { format!("{bytes} B") } else { format!("{value:.1} {unit}") };
        }
        value /= 1024.0;
    }
    format!("{value:.1} TiB")
}

/// Returns the progress bar of a transfer of `bytes` bytes.
pub fn progress_bar(bytes: u64) -> ProgressBar {
    let bar = ProgressBar::new(bytes);
    if let Ok(style) = ProgressStyle::with_template("{wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}")
    {
        bar.set_style(style);
    }
    bar
}
