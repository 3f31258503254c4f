//! Output of commands: aligned tables for people, one JSON document for programs.
//!
//! In JSON, ids are hexadecimal strings, because most JSON parsers round 64-bit numbers.

use std::io::{self, IsTerminal as _, Write};

use comfy_table::{Cell, CellAlignment, ContentArrangement, Row, Table, presets};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};
use setstone::client::{Answer, Header};

use super::screen;
use super::text::Encoding;
use super::write_out::answers::Shown;
use super::write_out::document::Field;
use crate::Global;
use crate::exit::Failure;

/// Spaces between two columns: as a rule, and in a table that would otherwise be too wide.
pub(super) const GAP: u16 = 3;
pub(super) const NARROW_GAP: u16 = 2;
/// Maximum length of the answer to a question, in bytes: that of a line of a terminal.
pub(crate) const ANSWER_BYTES: usize = 4_096;

/// Says what is about to happen, and asks whether to continue. Only a clear yes counts.
pub(crate) fn confirm(warning: &str) -> io::Result<bool> {
    let mut err = io::stderr();
    write!(err, "{warning} Continue? [y/N] ")?;
    err.flush()?;
    let answer = super::text::read_line(ANSWER_BYTES)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

/// Creates a table without lines, in the style of `kubectl`. Cells are never truncated.
pub fn table(head: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(head);
    for column in table.column_iter_mut() {
        column.set_padding((0, GAP));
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

/// Prints a table with one line for each row, however wide, and without trailing spaces.
pub fn print_table(out: &mut dyn Write, table: &Table) -> io::Result<()> {
    for line in table.to_string().lines() {
        // Names of members and texts of events come from outside too.
        writeln!(out, "{}", Encoding::Text.show(line.trim_end().as_bytes()))?;
    }
    Ok(())
}

/// Prints a table that etcdctl has too. In etcdctl's place it has frames, which scripts count as lines and columns.
pub(crate) fn print_etcdctl_table(out: &mut dyn Write, global: &Global, table: &Table) -> io::Result<()> {
    if !global.etcdctl.is_etcdctl {
        return print_table(out, table);
    }
    let widths: Vec<usize> = table.column_max_content_widths().into_iter().map(usize::from).collect();
    let rules: Vec<_> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
    let line = |row: &Row, pad: fn(&str, usize) -> String| {
        let padded: Vec<_> = cells(row).iter().zip(&widths).map(|(cell, width)| pad(cell, *width)).collect();
        Encoding::Text.show(padded.join(" │ ").as_bytes())
    };
    let head = table.header().map(|head| line(head, |cell, width| format!("{cell:^width$}")));
    writeln!(out, "┌{}┐\n│ {} │\n├{}┤", rules.join("┬"), head.unwrap_or_default(), rules.join("┼"))?;
    for row in table.row_iter() {
        writeln!(out, "│ {} │", line(row, |cell, width| format!("{cell:>width$}")))?;
    }
    writeln!(out, "└{}┘", rules.join("┴"))
}

/// Returns the width of the terminal; `None` for a pipe or a file.
pub(crate) fn terminal_width() -> Option<usize> {
    // Unit tests print into buffers, whatever terminal runs them.
    (!cfg!(test) && io::stdout().is_terminal()).then(|| screen::size().1.into())
}

/// Returns the width for reports on members. It is limited without a terminal too, because people read them
/// through `kubectl exec`.
pub(crate) fn report_width() -> usize {
    terminal_width().unwrap_or(screen::COLUMNS.into())
}

/// Returns the width for lists of data. It is unlimited without a terminal, so that `grep` gets whole rows.
pub(crate) fn list_width() -> usize {
    terminal_width().unwrap_or(usize::MAX)
}

fn cells(row: &Row) -> Vec<String> {
    row.cell_iter().map(Cell::content).collect()
}

/// Returns the width of columns, each with a gap after it.
fn width_of(columns: &[u16], gap: u16) -> usize {
    columns.iter().map(|column| usize::from(*column) + usize::from(gap)).sum()
}

/// Prints a table about members. It fits a terminal. A pipe gets one narrow line for each row, as `grep` and `awk` need it.
pub(crate) fn print_report(out: &mut dyn Write, table: Table) -> io::Result<()> {
    match terminal_width() {
        Some(width) => print_fitted(out, table, width),
        None => print_with_gap(out, table, NARROW_GAP),
    }
}

fn print_with_gap(out: &mut dyn Write, mut table: Table, gap: u16) -> io::Result<()> {
    for column in table.column_iter_mut() {
        column.set_padding((0, gap));
    }
    print_table(out, &table)
}

/// Prints a table within `width` columns. If it is too wide, each row becomes a block with a line for each cell.
/// A cell that is too wide even then stays whole, so that it can be copied.
pub(crate) fn print_fitted(out: &mut dyn Write, table: Table, width: usize) -> io::Result<()> {
    let columns = table.column_max_content_widths();
    let fits = |gap: &u16| width_of(&columns, *gap).saturating_sub((*gap).into()) <= width;
    if let Some(gap) = [GAP, NARROW_GAP].into_iter().find(fits) {
        return print_with_gap(out, table, gap);
    }
    let head = table.header().map_or_default(cells);
    let indent = head.iter().map(String::len).max().unwrap_or(0) + usize::from(NARROW_GAP);
    for (place, row) in table.row_iter().enumerate() {
        if place > 0 {
            writeln!(out)?;
        }
        for (title, cell) in head.iter().zip(cells(row)) {
            if cell.is_empty() {
                writeln!(out, "{title}")?;
            } else {
                writeln!(out, "{title:<indent$}{cell}")?;
            }
        }
    }
    Ok(())
}

/// Prints a table whose last column has sentences, and wraps these to stay within `width` columns.
pub(crate) fn print_wrapped(out: &mut dyn Write, source: &Table, width: usize) -> io::Result<()> {
    let mut columns = source.column_max_content_widths();
    columns.pop();
    let room = width.saturating_sub(width_of(&columns, GAP));
    let head = source.header().map_or_default(cells);
    let mut wrapped = table(&head.iter().map(String::as_str).collect::<Vec<_>>());
    for mut row in source.row_iter().map(cells) {
        if let Some(text) = row.last_mut() {
            *text = wrap(text, room);
        }
        wrapped.add_row(row);
    }
    print_table(out, &wrapped)
}

/// Replaces spaces by line breaks, so that lines have at most `width` characters. A longer word stays whole.
pub(crate) fn wrap(text: &str, width: usize) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines.join("\n")
}

/// Prints a JSON document, followed by a newline.
pub fn print_json(out: &mut dyn Write, value: &Value) -> Result<(), Failure> {
    super::text::write_json(out, value)?;
    writeln!(out)?;
    Ok(())
}

/// Prints a JSON document with the header of the response, or a text, which is that of etcdctl.
pub(crate) fn print_answer<T>(
    out: &mut dyn Write,
    global: &Global,
    answer: &Answer<T>,
    document: Value,
    text: &str,
) -> Result<(), Failure> {
    print_answer_with(out, global, answer, document, text, Vec::new())
}

/// Like [`print_answer`], with fields for etcdctl's other formats.
pub(crate) fn print_answer_with<T>(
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

/// Like [`bytes`], for a size that cannot be negative.
pub(crate) fn size(size: u64) -> String {
    bytes(i64::try_from(size).unwrap_or(i64::MAX))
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn example(text: &str) -> Table {
        let mut table = table(&["ID", "TEXT"]);
        table.add_row(["1", text]).add_row(["2", "b"]);
        table
    }

    #[test]
    fn a_table_gets_narrower_and_then_becomes_blocks() {
        for (width, expected) in [
            (usize::MAX, "ID   TEXT\n1    abcdef\n2    b\n"),
            (11, "ID   TEXT\n1    abcdef\n2    b\n"),
            (10, "ID  TEXT\n1   abcdef\n2   b\n"),
            (9, "ID    1\nTEXT  abcdef\n\nID    2\nTEXT  b\n"),
        ] {
            let mut out = Vec::new();
            print_fitted(&mut out, example("abcdef"), width).unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), expected, "{width}");
        }
    }

    #[test]
    fn sentences_wrap_in_their_column_and_words_stay_whole() {
        for (width, expected) in [
            (usize::MAX, "ID   TEXT\n1    one two /a/long/path\n2    b\n"),
            (12, "ID   TEXT\n1    one two\n     /a/long/path\n2    b\n"),
            (11, "ID   TEXT\n1    one\n     two\n     /a/long/path\n2    b\n"),
        ] {
            let mut out = Vec::new();
            print_wrapped(&mut out, &example("one two /a/long/path"), width).unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), expected, "{width}");
        }
    }
}
