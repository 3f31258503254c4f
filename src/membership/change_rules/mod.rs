//! Decides how the membership changes. Pure.
//!
//! * `by_hand`, `scale`: who votes outside a `StatefulSet`, and in one
//! * `survival`, `exchange`, `steadiness`: what the cluster survives, and when a vote moves to a spare
//! * `plan`: the next change
//! * `preference`: when leadership moves to a preferred zone
//! * `admission`, `grant`: whether the leader admits a disk, and grants a client's request
//! * `stop`: what the stop of a pod means
//! * `explain`: the leader's view and plan, for people

pub(super) mod admission;
pub(super) mod by_hand;
pub(super) mod exchange;
pub(super) mod explain;
pub(super) mod grant;
pub(super) mod plan;
pub(super) mod preference;
pub(super) mod scale;
pub(super) mod steadiness;
pub(super) mod stop;
pub(super) mod survival;
