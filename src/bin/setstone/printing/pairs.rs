//! Lists of pairs, as a table or as JSON. A list may be larger than the memory, so each pair is printed by itself.

use std::borrow::Cow;
use std::io::{self, Write};

use serde::ser::{Serialize, SerializeMap as _, Serializer};
use setstone::client::KeyValue;
use unicode_width::UnicodeWidthStr as _;

use super::output::{GAP, NARROW_GAP, id, list_width};
use super::text::{Encoding, printable};

/// Width of the widest cell that widens its column. A wider one moves the rest of its own row.
const ALIGNED_WIDTH: usize = 60;

const TITLES: [&str; 6] = ["KEY", "VALUE", "VERSION", "CREATED", "MODIFIED", "LEASE"];
const VALUE: usize = 1;
/// The columns that are aligned to the right.
const NUMBERS: std::ops::Range<usize> = 2..5;
const LAST: usize = TITLES.len() - 1;

type Row<'a> = [Cow<'a, str>; TITLES.len()];

/// A table whose first pairs decide its layout.
pub(crate) struct Table {
    encoding: Encoding,
    with_values: bool,
    /// Width of the output.
    room: usize,
    layout: Option<Layout>,
}

#[derive(Clone, Copy)]
enum Layout {
    /// A line for each pair: the widths of the columns, and the gap between them.
    Lines([usize; TITLES.len()], usize),
    /// A line for each cell, because the rows do not fit.
    Blocks,
}

fn width(cell: &str) -> usize {
    if cell.is_ascii() { cell.len() } else { cell.width() }
}

fn write_spaces(out: &mut dyn Write, count: usize) -> io::Result<()> {
    const SPACES: [u8; ALIGNED_WIDTH + GAP as usize] = [b' '; _];
    out.write_all(SPACES.get(..count).unwrap_or(&SPACES))
}

impl Table {
    pub(crate) fn new(encoding: Encoding, with_values: bool) -> Self {
        Self { encoding, with_values, room: list_width(), layout: None }
    }

    /// Prints further pairs. The titles precede the first one.
    pub(crate) fn print(&mut self, out: &mut dyn Write, kvs: &[KeyValue]) -> io::Result<()> {
        for kv in kvs {
            let is_first = self.layout.is_none();
            let layout = self.layout.unwrap_or_else(|| self.layout_for(kvs));
            self.layout = Some(layout);
            match layout {
                Layout::Lines(widths, gap) => {
                    if is_first {
                        self.print_line(out, &TITLES.map(Cow::from), widths, gap)?;
                    }
                    self.print_line(out, &self.row(kv), widths, gap)?;
                }
                Layout::Blocks => {
                    if !is_first {
                        writeln!(out)?;
                    }
                    self.print_block(out, &self.row(kv))?;
                }
            }
        }
        Ok(())
    }

    fn row<'a>(&self, kv: &'a KeyValue) -> Row<'a> {
        let cell = |bytes: &'a [u8]| match self.encoding {
            Encoding::Text => printable(bytes, false),
            Encoding::Hex => self.encoding.show(bytes).into(),
        };
        [
            cell(&kv.key),
            cell(if self.with_values { &kv.value } else { b"" }),
            kv.version.to_string().into(),
            kv.create_revision.to_string().into(),
            kv.mod_revision.to_string().into(),
            if kv.lease == 0 { "-".into() } else { id(kv.lease as u64).into() },
        ]
    }

    /// Returns the items of the columns that are shown, each with its position.
    fn shown<T>(&self, items: impl IntoIterator<Item = T>) -> impl Iterator<Item = (usize, T)> {
        items.into_iter().enumerate().filter(|(column, _)| self.with_values || *column != VALUE)
    }

    fn layout_for(&self, kvs: &[KeyValue]) -> Layout {
        let mut aligned = TITLES.map(str::len);
        let mut widest = aligned;
        for kv in kvs {
            for ((aligned, widest), cell) in aligned.iter_mut().zip(&mut widest).zip(self.row(kv)) {
                let width = width(&cell);
                *widest = width.max(*widest);
                if width <= ALIGNED_WIDTH {
                    *aligned = width.max(*aligned);
                }
            }
        }
        let fits =
            |gap: &usize| self.shown(widest).map(|(_, width)| width + gap).sum::<usize>() - gap <= self.room;
        let gap = [GAP, NARROW_GAP].map(usize::from).into_iter().find(fits);
        gap.map_or(Layout::Blocks, |gap| Layout::Lines(aligned, gap))
    }

    fn print_line(
        &self,
        out: &mut dyn Write,
        row: &Row<'_>,
        widths: [usize; TITLES.len()],
        gap: usize,
    ) -> io::Result<()> {
        for (column, (cell, aligned)) in self.shown(row.iter().zip(widths)) {
            let padding = aligned.saturating_sub(width(cell));
            let (before, after) = match column {
                LAST => (0, 0),
                _ if NUMBERS.contains(&column) => (padding, gap),
                _ => (0, padding + gap),
            };
            write_spaces(out, before)?;
            out.write_all(cell.as_bytes())?;
            write_spaces(out, after)?;
        }
        writeln!(out)
    }

    fn print_block(&self, out: &mut dyn Write, row: &Row<'_>) -> io::Result<()> {
        let indent = TITLES.map(str::len).into_iter().max().unwrap_or(0) + usize::from(NARROW_GAP);
        for (_, (title, cell)) in self.shown(TITLES.into_iter().zip(row)) {
            if cell.is_empty() {
                writeln!(out, "{title}")?;
            } else {
                writeln!(out, "{title:<indent$}{cell}")?;
            }
        }
        Ok(())
    }
}

/// Prints a table of pairs. Prints nothing if there are none.
pub(crate) fn print_pairs(
    out: &mut dyn Write,
    kvs: &[KeyValue],
    encoding: Encoding,
    with_values: bool,
) -> io::Result<()> {
    Table::new(encoding, with_values).print(out, kvs)
}

/// A pair as JSON. Its fields are in alphabetical order, as those of every other object.
pub(crate) struct PairJson<'a> {
    kv: &'a KeyValue,
    encoding: Encoding,
    with_value: bool,
}

/// Returns a pair as JSON, without the value unless `with_value` is set.
pub(crate) fn pair_json(kv: &KeyValue, encoding: Encoding, with_value: bool) -> PairJson<'_> {
    PairJson { kv, encoding, with_value }
}

impl Serialize for PairJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { kv, encoding, with_value } = *self;
        let mut object = serializer.serialize_map(None)?;
        object.serialize_entry("create_revision", &kv.create_revision)?;
        encoding.write_json(&mut object, "key", &kv.key)?;
        object.serialize_entry("lease", &format_args!("{:x}", kv.lease as u64))?;
        object.serialize_entry("mod_revision", &kv.mod_revision)?;
        if with_value {
            encoding.write_json(&mut object, "value", &kv.value)?;
        }
        object.serialize_entry("version", &kv.version)?;
        object.end()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn printed(room: usize, pages: &[&[(&str, &str)]]) -> String {
        let (mut table, mut out) = (Table { room, ..Table::new(Encoding::Text, true) }, Vec::new());
        let pair = |(key, value): &(&str, &str)| KeyValue {
            key: key.to_string().into(),
            value: value.to_string().into(),
            ..KeyValue::default()
        };
        for page in pages {
            table.print(&mut out, &page.iter().map(pair).collect::<Vec<_>>()).unwrap();
        }
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_long_cell_stays_whole_and_moves_only_its_own_row() {
        let long = "x".repeat(ALIGNED_WIDTH + 1);
        let text = printed(usize::MAX, &[&[], &[("a", "日本語"), ("b", &long)], &[("later", "1")]]);
        let expected = [
            "KEY   VALUE    VERSION   CREATED   MODIFIED   LEASE",
            "a     日本語         0         0          0   -",
            &format!("b     {long}         0         0          0   -"),
            "later   1              0         0          0   -",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn rows_that_do_not_fit_a_terminal_become_blocks() {
        assert!(printed(45, &[&[("a", "1")]]).starts_with("KEY  VALUE  VERSION"));
        let block =
            |key| format!("KEY       {key}\nVALUE\nVERSION   0\nCREATED   0\nMODIFIED  0\nLEASE     -\n");
        assert_eq!(printed(44, &[&[("a", "")], &[("b", "")]]), format!("{}\n{}", block("a"), block("b")));
    }
}
