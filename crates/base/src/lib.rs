//! What all parts of Setstone build on. It is not a public API: programs use the packages `setstone` and
//! `setstone-client`. `ARCHITECTURE.md` has the map.

// A part has no users beside the other packages of Setstone, so an item whose name says enough needs no comment.
#![allow(missing_docs)]
// Tests set up the world that they test in.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod compression;
pub mod env;
pub mod error;
pub mod identity;
pub mod json;
pub mod limits;
pub mod proto;
pub mod sha256;
pub mod status;
pub mod text;
