//! Tests of whole members on virtual time. `cluster` runs the members; each other file has the stories of one subject.

mod backups;
mod cluster;
mod connections;
mod copies;
mod counters;
mod cut_off;
mod damage;
mod deadlines;
mod disks;
mod failover;
mod founding;
mod growth;
mod handles;
mod hung_disks;
mod intervals;
mod lagging;
mod leases;
mod levels;
mod links;
mod locks;
mod long_reads;
mod memory;
mod overtaken_reads;
mod periodic;
mod ports;
mod preferred_zones;
mod problems;
mod queues;
mod quorum;
mod quota;
#[cfg(feature = "cli")]
mod regions;
mod removals;
mod reserve;
mod restarts;
mod restores;
mod root_resets;
mod short_volumes;
mod space;
mod stateful_sets;
mod strangers;
#[cfg(feature = "clouds")]
mod tasks;
#[cfg(all(feature = "cli", feature = "clouds"))]
mod thresholds;
mod times;
mod tokens;
mod transfers;
#[cfg(feature = "clouds")]
mod uploads;
mod user_changes;
mod votes;
mod watches;
mod world;

pub(crate) use cluster::Cluster;
