//! The service and the requests between members.
//!
//! * `locate`: finds out which member a process without an identity is
//! * `publish`: keeps this member's entry in the membership current
//! * `service`: the gRPC service
//! * `leave`: retires a member whose pod will not return

pub(super) mod leave;
pub(super) mod locate;
pub(super) mod publish;
pub(super) mod service;
