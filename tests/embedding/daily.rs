//! The daily calls.
//!
//! * `changes`: calls that read and then write, when many tasks do so at once
//! * `places`: leases, locks and single tasks, when the program hangs
//! * `tasks`: single tasks through a full store, a restore and a shutdown; lost fences
//! * `values`: typed values, views and streams; kinds of errors
//! * `views`: views that cannot be right; the revisions of writes

#[path = "daily/changes.rs"]
mod changes;
#[path = "daily/places.rs"]
mod places;
#[path = "daily/tasks.rs"]
mod tasks;
#[path = "daily/values.rs"]
mod values;
#[path = "daily/views.rs"]
mod views;
