//! Counters. The steps that wait for the same key share one commit, and each gets its own sum.
//!
//! The commit is a task of its own, so that a caller that is cancelled or no longer polled holds up no other. It ends by
//! the deadlines of its first step.

use std::time::Duration;

use bytes::Bytes;

use super::key_queues::{Deadlines, join_batch};
use super::steps::{Batch, Step, Terms};
use super::typed;
use super::update::{self, Write};
use crate::client::coordination::clock::whole_seconds;
use crate::client::{Client, KeyValue};
use crate::error::Error;

/// Adds `amount` to a counter, and returns the sum. A counter without a lease gets one for `window`.
pub(crate) async fn increment<C: Client + ?Sized>(
    store: &C,
    key: Bytes,
    amount: i64,
    window: Option<Duration>,
) -> Result<i64, Error> {
    // As its lease has it. A caller may pass the time until the end of the minute, which differs in each step.
    let window = window.map(|window| Duration::from_secs(whole_seconds(window).unsigned_abs()));
    let (deadlines, (step, receipt)) = (Deadlines::of(store), Step::new(amount));
    let Some(owned) = store.to_keyspace() else {
        // No task can borrow a client that a program has implemented.
        commit(store, key, &Batch::new(Terms { window, ..Terms::default() }, step), deadlines).await;
        return Ok(receipt.wait(deadlines.end).await?.0);
    };
    if let Some(batch) = join_batch(store, &key, Terms { fences: owned.fences(), window }, step) {
        let owned = owned.clone();
        tokio::spawn(async move { commit(&owned, key, &batch, deadlines).await });
    }
    let (sum, revision) = receipt.wait(deadlines.end).await?;
    owned.note(revision);
    Ok(sum)
}

/// Writes the sum of the steps, and answers each. A step that the counter cannot take fails alone.
async fn commit<C: Client + ?Sized>(store: &C, key: Bytes, batch: &Batch, deadlines: Deadlines) {
    let (mut steps, mut sums) = (Vec::new(), Vec::new());
    let add = |old: Option<&KeyValue>| {
        // Only now, so that the steps which have come during the read take part.
        steps.extend(batch.close().into_iter().filter(Step::take));
        let mut total = None;
        let add_step = |step: &Step| {
            let value = total.as_ref().or(old.map(|old| &old.value));
            typed::add(&key, value, step.amount).inspect(|sum| total = Some(sum.to_string().into()))
        };
        sums = steps.iter().map(add_step).collect();
        Ok(total.map_or(Write::Nothing, Write::Put))
    };
    let written = update::run_until(store, key.clone(), batch.terms.window, deadlines, add).await;
    let mut sums = sums.into_iter();
    // The batch is still open if the turn or the read has failed.
    for step in steps.into_iter().chain(batch.close()) {
        let sum = sums.next().unwrap_or(Err(Error::TimedOut));
        drop(step.reply.send(written.clone().and_then(|revision| Ok((sum?, revision)))));
    }
}
