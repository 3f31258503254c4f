//! The engine of a simulation, in which sled cannot run. It keeps a map in memory and appends each batch to a
//! file that is never synced. After a crash it therefore holds any part of its earlier content, after a clean
//! close all of it.
//!
//! Like sled, it detects changed bytes by a checksum. A file that ends early yields an earlier state.

use std::io;
use std::ops::{Bound, ControlFlow};
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use parking_lot::Mutex;
use setstone_env::Files;
use setstone_env::files::{File, Open};
use setstone_storage::engine::state::EngineKind;
use setstone_storage::engine::{Batch, Engine, EngineError, MemoryEngine, Result};
use setstone_types::crc;

/// Name of the file.
pub const NAME: &str = "journal";
/// Size of the header of each batch in bytes: its length and its checksum.
const HEADER: usize = 8;

/// Opens this engine in the place of sled.
pub fn open(files: &dyn Files, directory: &Path) -> Result<Arc<dyn Engine>> {
    Ok(Arc::new(JournalEngine::open(files, directory)?))
}

/// Returns the state engine that has this one in the place of sled.
pub const fn engine(cache_bytes: u64) -> EngineKind {
    EngineKind::Custom { cache_bytes, open_small: open }
}

/// The engine. See the module.
#[derive(Debug)]
pub struct JournalEngine {
    map: MemoryEngine,
    /// The file and its length; `None` once the engine is closed.
    file: Mutex<Option<(Box<dyn File>, u64)>>,
}

impl JournalEngine {
    /// Opens the file in `directory`, or creates it.
    pub fn open(files: &dyn Files, directory: &Path) -> Result<Self> {
        let path = directory.join(NAME);
        let file = match files.open(&path, Open::Write) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => files.open(&path, Open::Create)?,
            opened => opened?,
        };
        let mut bytes = vec![0; file.length()? as usize];
        file.read_at(&mut bytes, 0)?;
        let map = MemoryEngine::new();
        let mut position = 0;
        while let Some(body) = next_batch(&bytes, position)? {
            position += HEADER + body.len();
            map.commit(decode(Bytes::copy_from_slice(body))?)?;
        }
        file.set_length(position as u64)?;
        Ok(Self { map, file: Mutex::new(Some((file, position as u64))) })
    }
}

fn damaged() -> EngineError {
    EngineError::Damaged("a batch in the journal has a wrong checksum or length".into())
}

/// Returns the batch at a position; `None` at the end.
fn next_batch(bytes: &[u8], position: usize) -> Result<Option<&[u8]>> {
    let rest = bytes.get(position..).unwrap_or_default();
    let Some((mut header, rest)) = rest.split_at_checked(HEADER) else { return Ok(None) };
    let (length, crc) = (header.get_u32_le() as usize, header.get_u32_le());
    let Some(body) = rest.get(..length) else { return Ok(None) };
    if length == 0 || crc::crc32c(body) != crc {
        return Err(damaged());
    }
    Ok(Some(body))
}

fn encode(batch: &Batch) -> Vec<u8> {
    let mut body = Vec::new();
    let mut push = |bytes: &[u8]| {
        body.put_u32_le(bytes.len() as u32);
        body.put_slice(bytes);
    };
    push(&(batch.puts.len() as u32).to_le_bytes());
    for (key, value) in &batch.puts {
        push(key);
        push(value);
    }
    for key in &batch.deletes {
        push(key);
    }
    let mut framed = Vec::with_capacity(HEADER + body.len());
    framed.put_u32_le(body.len() as u32);
    framed.put_u32_le(crc::crc32c(&body));
    framed.put_slice(&body);
    framed
}

fn decode(mut body: Bytes) -> Result<Batch> {
    let mut next = || {
        let length = body.try_get_u32_le().map_err(|_| damaged())? as usize;
        if length > body.len() { Err(damaged()) } else { Ok((body.split_to(length), body.is_empty())) }
    };
    let (mut count, mut at_end) = next()?;
    let puts = count.try_get_u32_le().map_err(|_| damaged())?;
    let mut batch = Batch::default();
    for _ in 0..puts {
        let (key, _) = next()?;
        let (value, end) = next()?;
        batch.puts.push((key, value));
        at_end = end;
    }
    while !at_end {
        let (key, end) = next()?;
        batch.deletes.push(key);
        at_end = end;
    }
    Ok(batch)
}

impl Engine for JournalEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.map.get(key)
    }

    fn floor(&self, end: Bound<&[u8]>) -> Result<Option<(Bytes, Bytes)>> {
        self.map.floor(end)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        self.map.scan(from, to, visit)
    }

    fn commit(&self, batch: Batch) -> Result<()> {
        let framed = encode(&batch);
        let mut guard = self.file.lock();
        let (file, end) = guard.as_mut().ok_or(EngineError::Closed)?;
        file.write_at(&framed, *end)?;
        *end += framed.len() as u64;
        self.map.commit(batch)
    }

    fn flush(&self) -> Result<()> {
        self.map.flush()
    }

    fn size_on_disk(&self) -> Result<u64> {
        self.file.lock().as_ref().map(|(_, end)| *end).ok_or(EngineError::Closed)
    }

    fn close(&self) -> Result<()> {
        self.file.lock().take();
        self.map.close()
    }
}
