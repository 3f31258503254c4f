//! Walks through the keys of a store, to find out what fills it.

use bytesize::ByteSize;

use super::Store;
use crate::core::budget::Share;
use crate::core::error::Error;
use crate::core::limits::{self, Threshold};
use crate::core::mvcc::usage::{UsageQuery, UsageReport, UsageRow, UsageWalk};

/// Begins the part of an event that names keys. The admin port leaves that part out.
pub(crate) const LARGEST_PREFIXES: &str = "; the largest prefixes are ";
/// Number of characters of a prefix that an event shows, so that three fit.
const SHOWN_CHARACTERS: usize = 64;

impl dyn Store {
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
            if let Some(busy) = self.busy() {
                busy.await;
            }
            let mut is_complete = Err(Error::NoLeader);
            self.look(&mut |state| {
                is_complete =
                    state.usage_step(&mut walk, user, Threshold::StepKeys.get()).map_err(Error::from);
            });
            if is_complete? {
                return Ok(walk.finish());
            }
        }
    }

    /// Returns the end of an event about a full store; an empty text if no prefix can be named.
    pub(in crate::core::raft) async fn largest_prefixes(&self, share: &Share) -> String {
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
        match self.usage(query, None, share).await {
            Ok(UsageReport { rows, .. }) if !rows.is_empty() => {
                format!("{LARGEST_PREFIXES}{}", rows.iter().map(describe).collect::<Vec<_>>().join(", "))
            }
            Ok(_) | Err(_) => String::new(),
        }
    }
}
