//! The error of a conversion from the core.

use std::convert::Infallible;

/// The released types cannot hold a value of the core.
pub struct Newer;

impl From<Infallible> for Newer {
    fn from(never: Infallible) -> Self {
        match never {}
    }
}
