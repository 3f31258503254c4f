//! Runs a blocking decoder on a download, in steps. No thread waits for the network, and the work ends when the caller
//! gives up.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;

use super::{Place, PlaceError, Places, Remedy};
use crate::limits;

/// Why the content of a file cannot be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// The file is encrypted, and its key is missing. That says nothing about its content.
    #[error(transparent)]
    NoKey(PlaceError),
    #[error(transparent)]
    Damaged(PlaceError),
    #[error(transparent)]
    Place(#[from] PlaceError),
}

impl ReadError {
    pub(super) fn damaged(place: &Place, why: impl std::fmt::Display) -> Self {
        Self::Damaged(place.error(Remedy::Change, format!("the backup is damaged: {why}")))
    }
}

impl From<ReadError> for PlaceError {
    fn from(error: ReadError) -> Self {
        let (ReadError::NoKey(error) | ReadError::Damaged(error) | ReadError::Place(error)) = error;
        error
    }
}

/// The bytes of a file, in order.
pub type Chunks = BoxStream<'static, Result<Bytes, ReadError>>;

/// Returns the first `count` bytes of `content`, or all if it has fewer, and the whole content.
pub(super) async fn peek(content: Chunks, count: usize) -> Result<(Vec<u8>, Chunks), ReadError> {
    let (mut rest, mut start, mut taken) = (content.fuse(), Vec::new(), Vec::new());
    while start.len() < count
        && let Some(bytes) = rest.try_next().await?
    {
        start.extend(bytes.iter().take(count - start.len()));
        taken.push(Ok(bytes));
    }
    Ok((start, stream::iter(taken).chain(rest).boxed()))
}

#[derive(Default)]
struct Waiting {
    chunks: VecDeque<Bytes>,
    bytes: usize,
    has_ended: bool,
}

/// The input of a decoder. Before each step, it has more than any sound file needs for that step.
#[derive(Clone, Default)]
pub(super) struct Input(Arc<Mutex<Waiting>>);

impl Input {
    /// Reads ahead for the next step.
    pub(super) async fn fill(&self, from: &mut Chunks) -> Result<(), ReadError> {
        while self.has_room() {
            let next = from.try_next().await?;
            let mut waiting = self.0.lock();
            waiting.has_ended = next.is_none();
            waiting.bytes += next.as_ref().map_or(0, Bytes::len);
            waiting.chunks.extend(next.filter(|bytes| !bytes.is_empty()));
        }
        Ok(())
    }

    fn has_room(&self) -> bool {
        let waiting = self.0.lock();
        !waiting.has_ended && waiting.bytes < limits::BACKUP_PACKED_STEP_BYTES
    }
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Waiting { chunks, bytes, has_ended } = &mut *self.0.lock();
        let Some(first) = chunks.front_mut() else {
            let why = || format!("{} bytes of it have almost no content", limits::BACKUP_PACKED_STEP_BYTES);
            return if *has_ended { Ok(0) } else { Err(io::Error::other(why())) };
        };
        let count = first.reader().read(buffer)?;
        *bytes -= count;
        chunks.pop_front_if(|first| first.is_empty());
        Ok(count)
    }
}

/// A decoder with its source.
pub(super) struct Decoding {
    pub(super) source: Chunks,
    pub(super) input: Input,
    /// Reads a clone of `input`.
    pub(super) decoder: Box<dyn Read + Send>,
    /// What an error of the decoder means.
    pub(super) failure: String,
}

impl Decoding {
    /// Returns the decoder's output.
    pub(super) fn run(self, places: &Places, place: &Place) -> Chunks {
        let (places, place) = (places.clone(), place.clone());
        let step = move |decoding: Option<Self>| {
            let (places, place) = (places.clone(), place.clone());
            async move {
                let Some(mut decoding) = decoding else { return Ok(None) };
                decoding.input.fill(&mut decoding.source).await?;
                let (read, decoding) =
                    places.blocking(&place, move || Ok((decoding.step(), decoding))).await?;
                let bytes =
                    read.map_err(|why| ReadError::damaged(&place, format!("{}: {why}", decoding.failure)))?;
                let rest = (bytes.len() == limits::BACKUP_UNPACKED_STEP_BYTES).then_some(decoding);
                Ok(Some((bytes, rest)))
            }
        };
        stream::try_unfold(Some(self), step).boxed()
    }

    /// Returns the next bytes. Only the last step is short. Blocks.
    fn step(&mut self) -> io::Result<Bytes> {
        let mut bytes = Vec::with_capacity(limits::BACKUP_UNPACKED_STEP_BYTES);
        self.decoder.by_ref().take(limits::BACKUP_UNPACKED_STEP_BYTES as u64).read_to_end(&mut bytes)?;
        Ok(bytes.into())
    }
}
