//! Sorts the keys of a source in a fixed amount of memory: it writes sorted runs to a tape, and merges them.

use std::io;
use std::ops::Range;
use std::rc::Rc;

use super::plan::Saved;
use super::tape::Tape;

/// Size of the keys that are sorted in memory, in bytes.
const RUN_BYTES: usize = 16 << 20;
/// Maximum number of runs in one merge, which holds a key of each in memory.
const MERGED_RUNS: usize = 32;

/// Takes keys in any order.
pub(crate) struct Sorter {
    run: Vec<Saved>,
    run_bytes: usize,
    max_run_bytes: usize,
    tape: Tape<Saved>,
    runs: Vec<Range<u64>>,
}

impl Sorter {
    pub(crate) fn new() -> Self {
        Self { run: Vec::new(), run_bytes: 0, max_run_bytes: RUN_BYTES, tape: Tape::new(), runs: Vec::new() }
    }

    pub(crate) fn push(&mut self, saved: Saved) -> io::Result<()> {
        self.run_bytes += size_of::<Saved>() + saved.key.len() + saved.value.len();
        self.run.push(saved);
        if self.run_bytes >= self.max_run_bytes { self.end_run() } else { Ok(()) }
    }

    fn end_run(&mut self) -> io::Result<()> {
        self.run.sort_by(|one, other| one.key.cmp(&other.key));
        self.run_bytes = 0;
        self.runs.push(append(&mut self.tape, self.run.drain(..).map(Ok))?);
        Ok(())
    }

    pub(crate) fn finish(mut self) -> io::Result<Sorted> {
        self.end_run()?;
        let mut sorted = Sorted { tape: Rc::new(self.tape), runs: self.runs };
        while sorted.runs.len() > MERGED_RUNS {
            let mut tape = Tape::new();
            let merged = sorted.runs.chunks(MERGED_RUNS).map(|runs| append(&mut tape, sorted.merge(runs)));
            let runs = merged.collect::<io::Result<_>>()?;
            sorted = Sorted { tape: Rc::new(tape), runs };
        }
        Ok(sorted)
    }
}

/// Writes a run, and returns its place.
fn append(tape: &mut Tape<Saved>, run: impl Iterator<Item = io::Result<Saved>>) -> io::Result<Range<u64>> {
    let start = tape.end();
    for saved in run {
        tape.push(&saved?)?;
    }
    Ok(start..tape.end())
}

/// The keys of a source.
pub(crate) struct Sorted {
    tape: Rc<Tape<Saved>>,
    runs: Vec<Range<u64>>,
}

impl Sorted {
    /// Returns the keys in ascending order. Equal ones keep the order in which they came.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = io::Result<Saved>> + use<> {
        self.merge(&self.runs)
    }

    fn merge(&self, runs: &[Range<u64>]) -> impl Iterator<Item = io::Result<Saved>> + use<> {
        let mut runs: Vec<_> =
            runs.iter().map(|run| self.tape.clone().part(run.clone()).peekable()).collect();
        std::iter::from_fn(move || {
            let heads = runs.iter_mut().enumerate().filter_map(|(place, run)| Some((place, run.peek()?)));
            // An error comes before every key.
            let (least, _) = heads.min_by_key(|(_, head)| head.as_ref().ok().map(|saved| &saved.key))?;
            runs.get_mut(least)?.next()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_sorted_and_equal_ones_keep_their_order_in_any_number_of_runs() {
        // One run; several; three merges in a row; and a tape that goes to its file.
        for (count, value_bytes, max_run_bytes) in
            [(0, 0, 1), (50, 1, RUN_BYTES), (50, 1, 1_000), (1_100, 1, 1), (40, 300_000, 1 << 20)]
        {
            let pair = |line: u64| Saved {
                line,
                ..Saved::new(&(line * 7 % 23).to_be_bytes(), &vec![line as u8; value_bytes], -1)
            };
            let mut expected: Vec<_> = (0..count).map(pair).collect();
            let mut sorter = Sorter { max_run_bytes, ..Sorter::new() };
            for saved in &expected {
                sorter.push(saved.clone()).unwrap();
            }
            let sorted = sorter.finish().unwrap();
            expected.sort_by_key(|saved| (saved.key.clone(), saved.line));
            assert!(sorted.runs.len() <= MERGED_RUNS);
            assert!(sorted.pairs().map(Result::unwrap).eq(expected), "{count} keys");
        }
    }
}
