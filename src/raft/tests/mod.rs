//! Tests of consensus, on virtual time. `harness` runs its members in the world of `world`.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

mod appends;
mod bad_links;
mod clocks_tests;
mod cluster;
mod codecs;
mod compaction;
mod compression;
mod corruption_tests;
mod crashes;
mod dialogues;
mod digests;
mod disks;
mod failover;
mod floor;
mod harness;
mod holds;
mod index_copies;
mod kept_log;
mod lanes;
mod levels;
mod memory_tests;
mod misdirected;
pub(crate) mod old_disks;
mod old_writes;
mod partitions;
mod proposals;
mod quarantine_tests;
mod received;
mod released_logs;
mod repair_turns;
mod restores;
mod round_trips;
mod seeds;
mod slow_ground;
mod snapshots;
mod sole_voter;
#[cfg(feature = "cli")]
mod stops;
mod suite;
mod timelines_tests;
