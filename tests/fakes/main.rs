//! The fakes that other tests rely on.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::disallowed_methods, missing_docs)]

mod files;
mod journal;
