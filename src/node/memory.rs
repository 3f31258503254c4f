//! The size of the memory budget, and the room for the indexes. Both follow the memory limit; a setting can fix the budget.

use std::io;

use crate::budget::Budget;
use crate::config::Config;
use crate::limits;
use crate::supervisor::Rounds;

/// Memory of a member beside its indexes and its budget, in bytes: buffers, and what the allocator keeps.
const BUFFERS_BYTES: u64 = 128 << 20;
/// Memory of a member that knows neither a limit nor its machine's memory, in bytes: that of a small laptop.
const ASSUMED_MEMORY_BYTES: u64 = 4 << 30;

/// The sizes that do not change while a member runs, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    budget: Option<usize>,
    machine: Option<u64>,
}

impl Sizes {
    pub(super) fn of(settings: &Config) -> Self {
        Self { budget: settings.internal.memory_budget, machine: settings.internal.machine_memory }
    }

    fn budget(self, limit: Option<u64>) -> usize {
        self.budget.unwrap_or_else(|| Budget::memory_for(limit))
    }

    /// Returns the memory that the indexes may take.
    fn index_room(self, limit: Option<u64>) -> u64 {
        let budget = self.budget(limit) as u64;
        let memory = limit.into_iter().chain(self.machine).min().unwrap_or(ASSUMED_MEMORY_BYTES);
        // The quarter also covers the error of the estimate. Clients and buffers seldom take all of theirs at once.
        memory.saturating_sub(budget.max(memory / 4)).saturating_sub(BUFFERS_BYTES).max(memory / 8 * 3)
    }
}

/// Returns the budget with which a member starts.
pub(super) fn budget(settings: &Config) -> Budget {
    let limit = settings.internal.memory_limit.and_then(|read| read().ok()?);
    let sizes = Sizes::of(settings);
    let budget = Budget::new(sizes.budget(limit));
    budget.set_index_room(sizes.index_room(limit));
    budget
}

/// Resizes the budget when the limit changes. The budget stays as it is while the limit is unknown.
/// `read` does not wait for a disk.
pub(super) async fn follow(
    budget: Budget,
    sizes: Sizes,
    read: fn() -> io::Result<Option<u64>>,
    rounds: Rounds,
) {
    let duty = &rounds.duty;
    loop {
        rounds.wait().await;
        // Some containers hide the limit, which is no fault.
        duty.rests(limits::MEMORY_LIMIT_INTERVAL);
        let Ok(limit) = read() else { continue };
        duty.succeeded(limits::MEMORY_LIMIT_INTERVAL);
        budget.set_index_room(sizes.index_room(limit));
        let (before, bytes) = (budget.memory_bytes(), sizes.budget(limit));
        if bytes != before {
            tracing::info!(before, bytes, "the memory budget follows the changed memory limit");
            budget.resize(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use super::*;
    use crate::config::Config;
    use crate::node::life::{Life, Plan};
    use crate::node::{Node, real_world};

    const MIB: usize = 1 << 20;

    #[test]
    fn the_indexes_get_what_clients_and_buffers_leave() {
        for (limit, budget, machine, room) in [
            (Some(256), None, Some(8_192), 96),
            (Some(512), None, None, 256),
            (Some(2_048), Some(16), None, 1_408),
            (Some(2_048), Some(1_024), None, 896),
            (None, Some(16), Some(8_192), 6_016),
            (None, Some(4_096), Some(8_192), 3_968),
            (None, Some(16), None, 2_944),
            (None, None, Some(1_024), 384),
            (None, None, Some(8_192), 6_016),
            (None, None, None, 2_944),
        ] {
            let bytes = |mib: u64| mib << 20;
            let sizes = Sizes { budget: budget.map(|mib: usize| mib * MIB), machine: machine.map(bytes) };
            assert_eq!(sizes.index_room(limit.map(bytes)), bytes(room), "{limit:?} {sizes:?}");
        }
    }

    #[tokio::test]
    #[ignore = "slow"]
    async fn the_budget_follows_the_limit_down_and_up_and_stays_while_that_is_unknown() {
        static READS: AtomicUsize = AtomicUsize::new(0);
        let limit = || match READS.fetch_add(1, Ordering::SeqCst) {
            0 => Ok(Some(512 << 20)),
            1 => Ok(Some(128 << 20)),
            2 => Err(io::Error::other("too many open files")),
            _ => Ok(Some(1 << 30)),
        };
        let mut config = Config::in_memory("resized");
        config.internal.memory_limit = Some(limit);
        let env = real_world(&config).unwrap();
        let life = Life::begin(Plan { config, env, kubernetes: None, restarts: false }).await.unwrap();
        let (budget, node) = (life.instance().hub.budget().clone(), Node::new(life, None));
        let mut sizes = vec![budget.memory_bytes()];
        let grown = async {
            while sizes.last() != Some(&(256 * MIB)) {
                tokio::time::sleep(Duration::from_millis(10)).await;
                sizes.push(budget.memory_bytes());
            }
        };
        tokio::time::timeout(Duration::from_secs(40), grown).await.unwrap();
        sizes.dedup();
        assert_eq!(sizes, [128 * MIB, 32 * MIB, 256 * MIB]);
        node.shutdown().await;
    }
}
