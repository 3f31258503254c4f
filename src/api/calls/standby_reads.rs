//! Which linearizable reads a standby refuses. Its read index confirms only its own state, which lags behind the primary.
//!
//! The target of a move is no standby. `setstone migrate` records one when it begins to follow an etcd or to
//! fill an empty primary, and a promotion, a demotion or a copier ends that. A cluster that has heard from
//! its source in this turn without a portion is a target too, because only an etcd has no feed.

use crate::api::context::Context;
use crate::api::wire::texts;
use crate::mvcc::command::{Range, Refusal};
use crate::transport::Failure;

/// Refuses a linearizable read at a standby. The caller has taken a read index, so this member knows its role.
pub(in crate::api) async fn admit(api: &Context) -> Result<(), Failure> {
    if api.allows_stale_reads || !api.store.follows() {
        return Ok(());
    }
    if let Some(busy) = api.store.busy() {
        busy.await;
    }
    let mut refuses = true;
    api.store.look(&mut |state| refuses = state.refuses_linearizable_reads());
    if !refuses {
        return Ok(());
    }
    // Clients recognize the refusal by the end of its text, and connect anew.
    let Failure { code, text, reason } = texts::refusal(Refusal::Following);
    let text = format!(
        "etcdserver: this cluster is a standby, so its data may be old. Read at the primary, or accept that with \
         --serializable (in etcdctl, --consistency=s): {text}"
    );
    Err(Failure::new(code, text).because(reason))
}

/// Does the same for a range, unless that only checks the cluster.
pub(in crate::api) async fn admit_range(api: &Context, range: &Range) -> Result<(), Failure> {
    if is_check(range) { Ok(()) } else { admit(api).await }
}

/// Returns whether a read is one that probes and the check of backups make. No lock or election rests on these.
fn is_check(range: &Range) -> bool {
    match (&range.key[..], &range.range_end[..]) {
        // The key of `etcdctl endpoint health`.
        (b"health", b"") => true,
        // It asks only for the revision.
        (b"\0", b"") => range.count_only,
        // The keys at a given revision are the same as the primary's.
        (b"\0", b"\0") => range.count_only || range.revision > 0,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_probes_and_checks_of_the_whole_store_are_exempt() {
        for (key, end, count_only, revision, expected) in [
            ("health", "", false, 0, true),
            ("health", "healti", false, 0, false),
            ("health/a", "", false, 0, false),
            ("\0", "", true, 0, true),
            ("\0", "", false, 0, false),
            ("\0", "\0", true, 0, true),
            ("\0", "\0", false, 7, true),
            ("\0", "\0", false, 0, false),
            ("\0", "\0", false, -1, false),
            ("lock/", "lock0", true, 0, false),
            ("lock/", "\0", true, 0, false),
            ("lock", "", false, 7, false),
        ] {
            let range =
                Range { key: key.into(), range_end: end.into(), count_only, revision, ..Range::default() };
            assert_eq!(is_check(&range), expected, "{range:?}");
        }
    }
}
