//! The size of the memory budget, which follows the memory limit unless a setting fixes it.

use std::io;

use tokio_util::sync::CancellationToken;

use crate::config::MemberConfig;
use crate::core::budget::Budget;
use crate::core::limits;

/// Returns the budget with which a member starts.
pub(super) fn budget(settings: &MemberConfig) -> Budget {
    let limit = settings.memory_limit.and_then(|read| read().ok()?);
    Budget::new(settings.memory_budget.unwrap_or_else(|| Budget::memory_for(limit)))
}

/// Resizes the budget when the limit changes, until `closing`. The budget stays as it is while the limit is unknown.
/// `read` does not wait for a disk.
pub(super) async fn follow(
    budget: Budget,
    read: fn() -> io::Result<Option<u64>>,
    closing: CancellationToken,
) {
    while closing.run_until_cancelled(tokio::time::sleep(limits::MEMORY_LIMIT_INTERVAL)).await.is_some() {
        let before = budget.memory_bytes();
        let bytes = read().map_or(before, Budget::memory_for);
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
    use crate::core::node::life::{Life, Plan};
    use crate::core::node::{Node, real_world};

    const MIB: usize = 1 << 20;

    #[tokio::test]
    async fn the_budget_follows_the_limit_down_and_up_and_stays_while_that_is_unknown() {
        static READS: AtomicUsize = AtomicUsize::new(0);
        let limit = || match READS.fetch_add(1, Ordering::SeqCst) {
            0 => Ok(Some(512 << 20)),
            1 => Ok(Some(128 << 20)),
            2 => Err(io::Error::other("too many open files")),
            _ => Ok(Some(1 << 30)),
        };
        let config = MemberConfig { memory_limit: Some(limit), ..Config::in_memory("resized").into() };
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
