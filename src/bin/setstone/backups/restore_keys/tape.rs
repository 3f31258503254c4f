//! A list of any length: its end is in memory, and the rest in a temporary file.

use std::io::{self, BufReader, Read};
use std::marker::PhantomData;
use std::ops::Range;
use std::rc::Rc;

use prost::Message;
use setstone_backups::place::Spool;
use setstone_env::files::File;

/// Size at which the records in memory go to the file, in bytes. A shorter list needs no temporary directory.
const MEMORY_BYTES: usize = 4 << 20;

/// Records, each after its length.
pub(super) struct Tape<T> {
    file: Option<Box<dyn File>>,
    /// Length of the file.
    written: u64,
    /// The bytes that follow those of the file.
    tail: Vec<u8>,
    records: PhantomData<T>,
}

impl<T: Message + Default> Tape<T> {
    pub(super) fn new() -> Self {
        Self { file: None, written: 0, tail: Vec::new(), records: PhantomData }
    }

    /// Returns the position after the last record.
    pub(super) fn end(&self) -> u64 {
        self.written + self.tail.len() as u64
    }

    pub(super) fn push(&mut self, record: &T) -> io::Result<()> {
        self.tail.extend((record.encoded_len() as u64).to_le_bytes());
        record.encode(&mut self.tail)?;
        if self.tail.len() >= MEMORY_BYTES {
            self.spill().map_err(|error| unusable(&error))?;
        }
        Ok(())
    }

    fn spill(&mut self) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(Spool::temporary().unnamed()?),
        };
        file.write_at(&self.tail, self.written)?;
        self.written += self.tail.len() as u64;
        self.tail.clear();
        Ok(())
    }

    /// Returns the records between two results of [`Tape::end`].
    pub(super) fn part(self: Rc<Self>, range: Range<u64>) -> Records<T> {
        let left = range.end - range.start;
        Records { input: BufReader::new(Cursor { tape: self, position: range.start }), left }
    }

    pub(super) fn records(self) -> Records<T> {
        let end = self.end();
        Rc::new(self).part(0..end)
    }
}

struct Cursor<T> {
    tape: Rc<Tape<T>>,
    position: u64,
}

impl<T> Read for Cursor<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let tape = &self.tape;
        let count = match &tape.file {
            Some(file) if self.position < tape.written => file.read_at(buffer, self.position)?,
            _ => tape.tail.get((self.position - tape.written) as usize..).unwrap_or_default().read(buffer)?,
        };
        self.position += count as u64;
        Ok(count)
    }
}

pub(super) struct Records<T> {
    input: BufReader<Cursor<T>>,
    /// Bytes of the unread records.
    left: u64,
}

impl<T: Message + Default> Records<T> {
    fn read(&mut self) -> io::Result<T> {
        let mut length = [0; 8];
        self.input.read_exact(&mut length)?;
        let mut record = vec![0; u64::from_le_bytes(length) as usize];
        self.input.read_exact(&mut record)?;
        self.left = self.left.saturating_sub((length.len() + record.len()) as u64);
        Ok(T::decode(bytes::Bytes::from(record))?)
    }
}

impl<T: Message + Default> Iterator for Records<T> {
    type Item = io::Result<T>;

    fn next(&mut self) -> Option<Self::Item> {
        (self.left > 0).then(|| self.read().map_err(|error| unusable(&error)))
    }
}

fn unusable(error: &io::Error) -> io::Error {
    let directory = Spool::temporary().directory;
    io::Error::other(format!(
        "cannot keep a temporary copy in {}: {error}; set TMPDIR to another directory",
        directory.display()
    ))
}
