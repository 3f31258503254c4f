//! The steps that the calls of all services share.
//!
//! * `refusals`, `leader`: refusals by reason, for the metrics; calls that require a leader
//! * `cut_off`: how a member that is cut off from its leader sends a call elsewhere
//! * `permission_rules`: what each method requires of its caller
//! * `account`: who makes a call and what it is about, for the load tables and the audit log
//! * `permission`, `role_rules`: whether the caller may make it; what a demoted cluster refuses
//! * `standby_reads`: which linearizable reads a standby refuses
//! * `server_streaming`: streams of responses

pub(super) mod account;
pub(super) mod cut_off;
pub(super) mod leader;
pub mod permission;
pub(super) mod permission_rules;
pub(super) mod refusals;
pub(super) mod role_rules;
pub(super) mod server_streaming;
pub(super) mod standby_reads;
