//! Applies the commands of the log.
//!
//! * `staged`: restores
//! * `view`, `treatment`, `entry_run`: the state as a command sees it, what it reads for its answer, and the writes of one entry
//! * `command_reads`: what apply reads for answers, and how much work commands are
//! * `txn`: transactions
//! * `condition_run`: reads and changes the conditions
//! * `role_run`: the steps that change the cluster's role
//! * `follow`: repeats the changes of another store
//! * `apply`: all commands of an entry
//! * `dating`: the time of an entry

pub(super) mod apply;
pub(super) mod command_reads;
pub(super) mod condition_run;
pub(super) mod dating;
pub(super) mod entry_run;
pub(super) mod follow;
pub(super) mod role_run;
pub(super) mod staged;
pub(super) mod treatment;
pub(super) mod txn;
pub(super) mod view;
