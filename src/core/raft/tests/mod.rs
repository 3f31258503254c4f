//! Tests with members in one process, on simulated files. They talk over loopback connections that can be
//! cut.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

mod appends;
mod bad_links;
mod clocks_tests;
mod cluster;
mod codecs;
mod compression;
mod corruption_tests;
mod crashes;
mod dialogues;
mod digests;
mod disks;
mod harness;
mod index_copies;
mod kept_log;
mod lanes;
mod levels;
mod misdirected;
mod partitions;
mod proposals;
mod quarantine_tests;
mod repair_turns;
mod restores;
mod seeds;
mod slow_ground;
mod snapshots;
mod suite;
mod timelines_tests;
