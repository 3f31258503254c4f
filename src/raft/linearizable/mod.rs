//! Linearizable reads: one read index for all readers that wait (`docs/design/read.md`).
//!
//! After the barrier, a read is local: `machine::queries` answers it from the applied state, and `machine::long_read`
//! continues an answer of any size.
//!
//! * `rule`: when a leader's commit index is a read index
//! * `alone`: reads without a wait, for which the only voter needs none
//! * `confirm`: how the leader finds that out
//! * `choice`: which peers it asks for that
//! * `read_index`: the rounds in which a member takes an index
//! * `barrier`: a reader joins a round, and waits until its index is applied

mod alone;
mod barrier;
mod choice;
pub(super) mod confirm;
#[cfg(test)]
mod model_tests;
pub(super) mod read_index;
mod rule;
