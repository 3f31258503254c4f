//! Random numbers.

use std::fmt::Debug;

/// A source of random numbers.
pub trait Random: Debug + Send + Sync {
    /// Returns a random number that cannot be predicted from earlier ones.
    fn next_u64(&self) -> u64;
}

/// The operating system's randomness.
#[derive(Debug)]
pub struct SystemRandom;

impl Random for SystemRandom {
    #[allow(clippy::disallowed_methods)] // The one place that asks the system for randomness.
    fn next_u64(&self) -> u64 {
        rand::random()
    }
}
