//! The released module `setstone::proto`.

pub use crate::core::proto::*;
