//! Some backups have a limit, which no client reaches. The members recount its use.

use super::plan::Plan;
use crate::backups::item_of_limit;
use crate::mvcc::prefix_limits::{Amount, Limit};
use crate::proto::content::Item;

/// Returns the limit that the backup of a plan has on a prefix. The remainder by 8 already decides the kind of plan.
pub(super) fn limit_item(plan: &Plan, prefix: &'static str) -> Option<Item> {
    let limit = Limit {
        prefix: prefix.into(),
        most: Amount { keys: 1 << 20, bytes: 1 << 40 },
        name: "seeded".into(),
    };
    (!plan.migrates() && (plan.seed / 8).is_multiple_of(2)).then(|| item_of_limit(&limit))
}
