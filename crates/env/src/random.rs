//! Random numbers.

pub use setstone_types::random::Random;

/// The operating system's randomness.
#[derive(Debug)]
pub struct SystemRandom;

impl Random for SystemRandom {
    #[allow(clippy::disallowed_methods)] // The one place that asks the system for randomness.
    fn next_u64(&self) -> u64 {
        rand::random()
    }
}
