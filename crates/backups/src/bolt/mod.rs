//! Reads and writes the database files of bbolt, in which etcd keeps its store.
//!
//! A file is a sequence of pages. Two meta pages name the root of a B+ tree of buckets, and each bucket is a
//! B+ tree of pairs. The reader trusts nothing: it returns an error for a file that no bbolt has written,
//! after it has read each page at most once for each bucket. The writer takes sorted pairs, and writes each
//! page once. Both hold one page for each level of a tree in memory.
//!
//! `format` defines the bytes; `reader` and `layout` use it, and `writer` puts a layout into a file.

mod format;
mod layout;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub use layout::{Layout, Outline, Pass};
pub use reader::{Cursor, Database};
pub(super) use writer::DatabaseFile;
pub use writer::Writer;

/// Number of bytes at the start of a file that [`is_database`] needs.
pub const RECOGNIZED_BYTES: usize = format::PAGE_HEADER + format::META;

/// Returns whether a file that begins with these bytes is a database. It may still be damaged.
pub fn is_database(start: &[u8]) -> bool {
    format::is_meta(start)
}
