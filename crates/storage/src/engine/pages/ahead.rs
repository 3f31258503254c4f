//! Reads ahead where pages are read in the order in which they lie in a file, such as by a scan or a long list. Many
//! pages then cost one read.

use std::ops::Range;

use bytes::Bytes;
use parking_lot::Mutex;

use super::files::PageAddress;
use super::tree::Used;
use crate::engine::Result;

/// Number of readers that are followed at a time. One that appears takes the place of the one that has not read for the
/// longest time.
const READERS: usize = 16;
/// Largest gap, in bytes, between two pages that are read in order.
const GAP: u64 = 8 << 10;
/// Bytes that are read at once: at first, and at most.
const AT_ONCE: (usize, usize) = (16 << 10, 64 << 10);

/// The readers, the last one first.
#[derive(Debug, Default)]
pub(super) struct Ahead(Mutex<[Reader; READERS]>);

/// A reader, and what was read for it.
#[derive(Debug, Default)]
struct Reader {
    file: u32,
    /// End of its last page.
    end: u64,
    /// Position of `bytes` in the file.
    start: u64,
    bytes: Bytes,
}

/// How a page is read.
enum Next {
    /// It is here.
    Here(Bytes),
    /// With as many bytes from its position on.
    Ahead(usize),
    Alone,
}

impl Reader {
    /// Returns where in `bytes` the frame at `place` is, if it was read.
    fn find(&self, place: PageAddress) -> Option<Range<usize>> {
        let from = usize::try_from(place.offset.checked_sub(self.start)?).ok()?;
        let frame = from..from + place.frame() as usize;
        (self.file == place.file && frame.end <= self.bytes.len()).then_some(frame)
    }

    fn continues_at(&self, place: PageAddress) -> bool {
        self.file == place.file && (self.end..=self.end + GAP).contains(&place.offset)
    }
}

impl Ahead {
    /// Returns the frame at `place`, if its reader reads in order. The frame keeps its neighbours in memory.
    pub(super) fn frame(&self, used: &Used, place: PageAddress) -> Result<Option<Bytes>> {
        let length = match self.next(place) {
            Next::Here(frame) => return Ok(Some(frame)),
            Next::Ahead(length) => length,
            Next::Alone => return Ok(None),
        };
        // What is behind the end may be half written.
        let written = used.total.saturating_sub(place.offset);
        let mut bytes = vec![0; length.min(written as usize)];
        let read = used.file.read_at(&mut bytes, place.offset)?;
        bytes.truncate(read);
        let end = place.offset + place.frame();
        let reader = Reader { file: place.file, end, start: place.offset, bytes: bytes.into() };
        let frame = reader.find(place).map(|frame| reader.bytes.slice(frame));
        let mut readers = self.0.lock();
        if let Some(known) = readers.iter_mut().find(|known| (known.file, known.end) == (place.file, end)) {
            *known = reader;
        }
        Ok(frame)
    }

    /// Returns a copy of the frame at `place`, if it was read ahead and is still here. Never waits.
    pub(super) fn copy_of(&self, place: PageAddress) -> Option<Bytes> {
        let readers = self.0.try_lock()?;
        readers.iter().find_map(|reader| reader.bytes.get(reader.find(place)?)).map(Bytes::copy_from_slice)
    }

    /// Notes that the page at `place` is read, and decides how.
    fn next(&self, place: PageAddress) -> Next {
        let mut readers = self.0.lock();
        let known =
            readers.iter().position(|reader| reader.find(place).is_some() || reader.continues_at(place));
        if let Some(upto) = readers.get_mut(..=known.unwrap_or(READERS - 1)) {
            upto.rotate_right(1);
        }
        let [reader, ..] = &mut *readers;
        if known.is_none() {
            *reader = Reader { file: place.file, ..Reader::default() };
        }
        reader.end = place.offset + place.frame();
        if let Some(frame) = reader.find(place) {
            return Next::Here(reader.bytes.slice(frame));
        }
        let (least, most) = AT_ONCE;
        let length = (2 * reader.bytes.len()).clamp(least, most);
        // A large page costs one read either way.
        if known.is_none() || place.frame() > length as u64 / 2 { Next::Alone } else { Next::Ahead(length) }
    }

    /// Forgets everything.
    pub(super) fn clear(&self) {
        *self.0.lock() = Default::default();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::indexing_slicing)]

    use std::path::Path;

    use setstone_fakes::simulated_files::SimulatedFiles;

    use super::*;
    use crate::engine::pages::files::{Appender, content};
    use crate::env::Files;

    /// Returns a file with pages, and where they are.
    fn pages(length: usize) -> (Used, Vec<PageAddress>) {
        let files = SimulatedFiles::new(1);
        files.create_dir_all(Path::new("/")).unwrap();
        let mut appender = Appender::create(&files, Path::new("/"), 1).unwrap();
        let places = (0..100).map(|page| appender.append(&vec![page; length]).unwrap()).collect();
        appender.write().unwrap();
        (Used { file: appender.file, total: appender.end, live: appender.end }, places)
    }

    #[test]
    fn pages_in_order_cost_few_reads() {
        let (mut used, places) = pages(1_000);
        used.total = places[12].offset;
        let ahead = Ahead::default();
        let read = |page: usize| {
            let frame = ahead.frame(&used, places[page]).unwrap();
            frame.map(|frame| content(frame).unwrap())
        };
        assert_eq!(read(0), None, "the first page says nothing about the order");
        // Others read elsewhere meanwhile.
        assert_eq!((read(50), read(99)), (None, None));
        assert_eq!(read(1).unwrap(), vec![1; 1_000]);
        used.file.set_length(0).unwrap();
        for page in 2..12 {
            assert_eq!(read(page).unwrap(), vec![page as u8; 1_000], "from memory");
        }
        assert_eq!(read(12), None, "it was not written yet when the others were read");
        ahead.clear();
        assert_eq!(read(3), None);
    }

    #[test]
    fn large_pages_and_pages_out_of_order_are_read_alone() {
        let (used, places) = pages(1_000);
        let ahead = Ahead::default();
        for page in [0, 20, 40, 60, 59, 80, 10] {
            assert_eq!(ahead.frame(&used, places[page]).unwrap(), None, "{page}");
        }
        let (used, places) = pages(9_000);
        for place in places {
            assert_eq!(ahead.frame(&used, place).unwrap(), None);
        }
    }
}
