//! Walks through the keys of a store, to find out what fills it.

use bytesize::ByteSize;

use super::Machine;
use crate::budget::Share;
use crate::error::Error;
use crate::limits::{self, Threshold};
use crate::mvcc::usage::{UsageQuery, UsageReport, UsageRow, UsageWalk};

/// Begins the part of an event that names keys. The admin port leaves that part out.
pub(crate) const LARGEST_PREFIXES: &str = "; the largest prefixes are ";
/// Number of characters of a prefix that an event shows, so that three fit.
const SHOWN_CHARACTERS: usize = 64;

impl Machine {
    /// Returns what fills the local state, as far as `user` may read it; `None` stands for the member itself. Each step
    /// waits for the turn of `share`.
    pub(crate) async fn usage(
        &self,
        query: UsageQuery,
        user: Option<&str>,
        share: &Share,
    ) -> Result<UsageReport, Error> {
        let mut walk = UsageWalk::new(query);
        loop {
            let _turn = share.step(limits::STEP_PAIRS).await;
            self.wait_idle().await;
            let state = self.read_state();
            self.readable()?;
            if state.usage_step(&mut walk, user, Threshold::StepKeys.get())? {
                return Ok(walk.finish());
            }
        }
    }

    /// Returns the end of an event about a full store; an empty text if no prefix can be named.
    pub(in crate::raft) async fn largest_prefixes(&self) -> String {
        // The first segment is often the same in all keys, as `/registry/` is.
        let query =
            UsageQuery { prefix: "".into(), separator: "/".into(), depth: 2, by_revisions: false, rows: 3 };
        let describe = |UsageRow { name, usage, .. }: &UsageRow| {
            let name: String = name.escape_ascii().take(SHOWN_CHARACTERS).map(char::from).collect();
            format!(
                "\"{name}\" ({} live, {} history)",
                ByteSize(usage.live_bytes),
                ByteSize(usage.history_bytes)
            )
        };
        match self.usage(query, None, self.own_share()).await {
            Ok(UsageReport { rows, .. }) if !rows.is_empty() => {
                format!("{LARGEST_PREFIXES}{}", rows.iter().map(describe).collect::<Vec<_>>().join(", "))
            }
            Ok(_) | Err(_) => String::new(),
        }
    }
}
