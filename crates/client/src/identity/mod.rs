//! Ids of clusters and members (`node_id`), and the levels of a cluster (`level`).

mod level;
mod node_id;

pub use level::Level;
pub use node_id::{ClusterId, FIRST_ADDED, NodeId, Ordinal};
