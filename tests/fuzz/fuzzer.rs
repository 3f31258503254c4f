//! Runs libFuzzer on the target that `FUZZ_TARGET` names. `src/lab/fuzzing` has the targets.
#![cfg_attr(feature = "libfuzzer", no_main)]
// The macro of libFuzzer can write an input to a file.
#![allow(clippy::disallowed_methods)]

use std::sync::LazyLock;

static TARGET: LazyLock<fn(&[u8])> = LazyLock::new(|| {
    let wanted = std::env::var("FUZZ_TARGET").unwrap_or_default();
    let Some((_, target)) = setstone::internal::fuzz_targets().find(|(name, _)| *name == wanted) else {
        panic!("there is no target {wanted:?}; set FUZZ_TARGET to the name of a folder in tests/fuzz/corpus")
    };
    target
});

libfuzzer_sys::fuzz_target!(init: LazyLock::force(&TARGET), |bytes: &[u8]| TARGET(bytes));

#[cfg(not(feature = "libfuzzer"))]
fn main() -> std::process::ExitCode {
    eprintln!("this program was built without libFuzzer; run .ci/fuzz");
    std::process::ExitCode::FAILURE
}
