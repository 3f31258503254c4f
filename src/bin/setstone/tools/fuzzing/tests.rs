//! Replays the corpus of the fuzzers, and each input truncated or with a changed byte. None may panic.

#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use std::path::Path;

use super::targets;

/// Number of changed versions of each input.
const CHANGES: usize = 64;

#[test]
fn no_input_of_the_corpus_does_harm() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/corpus");
    for (name, target) in targets() {
        let mut inputs: Vec<_> =
            std::fs::read_dir(corpus.join(name)).unwrap().map(|entry| entry.unwrap().path()).collect();
        inputs.sort();
        assert!(!inputs.is_empty(), "{name} has no corpus");
        for path in inputs {
            println!("{}", path.display());
            let bytes = std::fs::read(&path).unwrap();
            target(&bytes);
            for change in 0..CHANGES.min(bytes.len()) {
                let at = change * bytes.len() / CHANGES.min(bytes.len());
                target(&bytes[..at]);
                let mut changed = bytes.clone();
                changed[at] ^= 1 << (change % 8);
                target(&changed);
            }
        }
    }
}
