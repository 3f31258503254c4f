//! Holds the checked keys in a temporary file. A pipe can be read only once, and a file may change after its check.

use std::io;

use setstone_backups::place::Spool;
use setstone_env::files::File;
use setstone_storage::sha256::Sha256;

use super::parser::Pair;
use crate::printing::text::Encoding;

/// Maximum number of keys in one import. The search for repeated keys needs 24 bytes for each, so 1.2 GB at most.
const MAX_KEYS: usize = 50_000_000;

/// Distinct keys in the order of the input. A record has the line, two lengths, the key and the value.
pub(crate) struct Staged {
    file: Box<dyn File>,
    length: u64,
}

impl Staged {
    /// Stores all pairs. Fails if one is an error, or repeats a key.
    pub(super) fn new(pairs: impl Iterator<Item = io::Result<Pair>>) -> io::Result<Self> {
        let mut staged =
            Self { file: Spool::temporary().unnamed().map_err(|error| unusable(&error))?, length: 0 };
        // With digests, the memory does not depend on the length of the keys.
        let mut digests = Vec::new();
        for pair in pairs {
            let pair = pair?;
            if digests.len() == MAX_KEYS {
                return Err(io::Error::other(format!("it has more than {MAX_KEYS} keys; split it")));
            }
            let digest = Sha256::digest(&pair.key).first_chunk::<16>().copied().unwrap_or_default();
            digests.push((digest, staged.length));
            staged.append(&pair)?;
        }
        digests.sort_unstable();
        let repeats = digests.iter().zip(digests.iter().skip(1)).filter(|(one, next)| one.0 == next.0);
        let Some((mut second, mut first)) = repeats.map(|(one, next)| (next.1, one.1)).min() else {
            return Ok(staged);
        };
        let (first, second) = (staged.read(&mut first)?, staged.read(&mut second)?);
        let key = Encoding::Text.show(&first.key);
        Err(io::Error::other(format!(
            "line {}: the key \"{key}\" is already on line {}",
            second.line, first.line
        )))
    }

    pub(crate) fn pairs(self) -> impl Iterator<Item = io::Result<Pair>> {
        let mut offset = 0;
        std::iter::from_fn(move || (offset < self.length).then(|| self.read(&mut offset)))
    }

    fn append(&mut self, pair: &Pair) -> io::Result<()> {
        let head = [pair.line, pair.key.len() as u64, pair.value.len() as u64].map(u64::to_le_bytes);
        let record = [head.as_flattened(), &pair.key, &pair.value].concat();
        self.file.write_at(&record, self.length).map_err(|error| unusable(&error))?;
        self.length += record.len() as u64;
        Ok(())
    }

    /// Reads the record at `offset`, and advances the offset to the next one.
    fn read(&self, offset: &mut u64) -> io::Result<Pair> {
        let mut fill = |buffer: &mut [u8]| {
            let read = self.file.read_at(buffer, *offset).map_err(|error| unusable(&error))?;
            *offset += read as u64;
            if read == buffer.len() { Ok(()) } else { Err(unusable(&io::ErrorKind::UnexpectedEof.into())) }
        };
        let mut head = [[0; 8]; 3];
        fill(head.as_flattened_mut())?;
        let [line, key, value] = head.map(u64::from_le_bytes);
        let mut pair = Pair { key: vec![0; key as usize], value: vec![0; value as usize], line };
        fill(&mut pair.key)?;
        fill(&mut pair.value)?;
        Ok(pair)
    }
}

fn unusable(error: &io::Error) -> io::Error {
    let directory = Spool::temporary().directory;
    io::Error::other(format!(
        "cannot keep a temporary copy in {}: {error}; set TMPDIR to another directory",
        directory.display()
    ))
}
