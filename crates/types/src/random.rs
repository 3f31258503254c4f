//! The source from which ids are drawn.

use std::fmt::Debug;

/// A source of random numbers.
pub trait Random: Debug + Send + Sync {
    /// Returns a random number that cannot be predicted from earlier ones.
    fn next_u64(&self) -> u64;
}
