//! Linearizable reads: one read index for all readers that wait (`docs/design/read.md`).
//!
//! After the barrier, a read is local: `machine::reads` answers it from the applied state, and `machine::reading`
//! continues an answer of any size.
//!
//! * `read_index`: the rounds in which the leader confirms an index
//! * `barrier`: a reader joins a round, and waits until its index is applied

mod barrier;
pub(super) mod read_index;
