//! The daily calls on keys, for every store.
//!
//! From bottom to top:
//! * `lease_pool`: the leases that keys share (pure)
//! * `steps`: the steps of a counter that wait for one commit
//! * `key_queues`: the turns of tasks that change the same key
//! * `prefix`, `keyspace`: the keys with a prefix, as a store of their own
//! * `typed`: values of Rust types; `exact_json`: those that JSON cannot hold
//! * `expiring`: keys with a lease of their own; `shared_leases`: those that share one
//! * `update`: the change of one key; `counter`: that of a counter, for many callers at once
//! * `selection`: ranges with a limit and a direction (pure); `reads`: their requests
//! * `tx_keys`: the reads and writes of a transaction (pure)
//! * `transact`: transactions as closures
//! * `kv`: short forms of the common calls; `short`: those of keyspaces and typed stores

mod counter;
pub(crate) mod exact_json;
pub(crate) mod expiring;
pub(crate) mod key_queues;
pub(crate) mod keyspace;
pub(crate) mod kv;
mod lease_pool;
pub(crate) mod prefix;
pub(crate) mod reads;
pub(crate) mod selection;
mod shared_leases;
pub(crate) mod short;
mod steps;
pub(crate) mod transact;
mod tx_keys;
pub(crate) mod typed;
pub(crate) mod update;
