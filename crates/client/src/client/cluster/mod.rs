//! The cluster instead of its keys.
//!
//! * `info`: what a member tells about the cluster; `quota_use`: and about its quota
//! * `members`: changes of the members

pub(crate) mod info;
pub(crate) mod members;
pub(crate) mod quota_use;
