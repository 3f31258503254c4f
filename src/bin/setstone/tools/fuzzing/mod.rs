//! The fuzzers: the targets of the library, and those for the texts that commands read.
//!
//! `.ci/fuzz` builds this program with libFuzzer's `main` in the place of its own. It then runs the target that
//! `FUZZ_TARGET` names.

mod import;
#[cfg(test)]
mod tests;
mod txn;

use setstone::internal::fuzzing::{TARGETS, Target};

fn targets() -> impl Iterator<Item = Target> {
    let own: [Target; 2] = [("import", import::file), ("txn", txn::script)];
    TARGETS.iter().copied().chain(own)
}

#[cfg(all(fuzzing, feature = "fuzzer"))]
static TARGET: std::sync::LazyLock<fn(&[u8])> = std::sync::LazyLock::new(|| {
    let wanted = std::env::var("FUZZ_TARGET").unwrap_or_default();
    let Some((_, target)) = targets().find(|(name, _)| *name == wanted) else {
        panic!("there is no target {wanted:?}; set FUZZ_TARGET to the name of a folder in tests/fuzz/corpus")
    };
    target
});

#[cfg(all(fuzzing, feature = "fuzzer"))]
libfuzzer_sys::fuzz_target!(init: std::sync::LazyLock::force(&TARGET), |bytes: &[u8]| TARGET(bytes));
