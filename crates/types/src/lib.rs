//! The values and limits that clients and members share. It is pure, and it is not a public API: programs use the
//! packages `setstone` and `setstone-client`, which export some of these types. `ARCHITECTURE.md` has the map.
//!
//! * `crc`, `hash`, `random`: CRC32C; small hash functions; the source from which ids are drawn
//! * `identity`: ids, levels and memberships
//! * `invariant`: the macro that states what must hold inside a part
//! * `limits`: the limits with their reasons, and the thresholds
//! * `mvcc`: requests, results and refusals, the checks of their form, and the transactions of queues

// Tests set up the world that they test in.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

#[cfg(feature = "crc")]
pub mod crc;
pub mod hash;
#[allow(missing_docs)]
pub mod identity;
pub mod invariant;
#[allow(missing_docs)]
pub mod limits;
pub mod mvcc;
pub mod random;

/// Whether this is a build for tests or for the simulator, and not a release.
const IS_TEST_BUILD: bool = cfg!(any(debug_assertions, feature = "simulation"));
