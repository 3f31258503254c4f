//! The daily calls.
//!
//! * `changes`: calls that read and then write, when many tasks do so at once
//! * `places`: leases, locks and single tasks, when the program hangs
//! * `queues`: the work queue, and its cost; `queue_failures`: jobs that fail or are lost; `queue_room`: full stores
//! * `queue_endings`: postponements, and failures with reasons; `queue_releases`: workers of the last release
//! * `tasks`: single tasks through a full store, a restore and a shutdown; lost fences
//! * `toolkit`: ranges, changes of views, and the other calls for services; all of them on etcd too
//! * `values`: typed values, views and streams; kinds of errors
//! * `views`: views that cannot be right; the revisions of writes
//! * `writes`: deletions of ranges, counters, and writes that keep or share a lease

mod changes;
mod places;
mod queue_endings;
mod queue_failures;
mod queue_releases;
mod queue_room;
mod queues;
mod tasks;
mod toolkit;
mod values;
mod views;
mod writes;
