//! The commands for authentication and permissions.
//!
//! * `auth`: enables and disables authentication
//! * `role`, `user`: roles and users

pub(super) mod auth;
pub(super) mod role;
pub(super) mod user;
