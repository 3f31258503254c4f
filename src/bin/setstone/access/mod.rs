//! The commands for authentication and permissions.
//!
//! * `rights`, `file`, `steps`: users, roles and limits as a value, the file that declares them, and the calls between two
//! * `apply`, `export`: apply that file, and print it
//! * `auth`: enables and disables authentication
//! * `reset_root`: a new password for `root`, without a login
//! * `role`, `user`: roles and users

mod apply;
pub(super) mod auth;
mod export;
mod file;
mod reset_root;
mod rights;
pub(super) mod role;
mod steps;
#[cfg(test)]
mod tests;
pub(super) mod user;
