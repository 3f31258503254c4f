//! What a data directory says about its member. The ids are those of `setstone-types`.
//!
//! * `disk`: contents of the identity file
//! * `file`: the identity file
//! * `request`: requests of an administrator, through the data directory
//! * `root_reset`: the request for a new root password, and its answer

mod disk;
mod file;
mod request;
pub mod root_reset;

pub use disk::{Boot, DiskIdentity, DiskState, LastStop};
pub use file::{IDENTITY_FORMAT, IdentityError, IdentityFile};
pub use file::{MAGIC as IDENTITY_MAGIC, SPARE_NAME as SPARE_IDENTITY};
pub use request::{REQUEST_FILE, Recovery, Request};
pub use setstone_types::identity::*;
