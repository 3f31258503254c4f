//! The net effect of a command on the prefixes that have a limit. It is known before the command runs, so a refusal
//! changes nothing.

use std::collections::BTreeMap;

use crate::command::{DeleteRange, Put};
use crate::key_index::index::{Index, Span};
use crate::key_index::prefix_limits::{Amount, Limit};
use crate::reply::Rejection;

/// The writes of one command.
pub(crate) struct NetEffect<'a> {
    index: &'a Index,
    /// The limited keys that the command leaves written, each with the size of its value.
    written: BTreeMap<&'a [u8], usize>,
    deleted: Vec<Span<'a>>,
}

impl<'a> NetEffect<'a> {
    pub(crate) fn new(index: &'a Index) -> Self {
        Self { index, written: BTreeMap::new(), deleted: Vec::new() }
    }

    /// Adds the next write of the command.
    pub(crate) fn put(&mut self, put: &'a Put) {
        let key = &put.key[..];
        if self.index.limits().of_key(key).is_none() {
            return;
        }
        let stored =
            || self.index.live_size(key).filter(|_| !self.deleted.iter().any(|span| span.contains(key)));
        let kept = || self.written.get(key).copied().or_else(stored).unwrap_or(0);
        let size = if put.ignore_value { kept() } else { put.value.len() };
        self.written.insert(key, size);
    }

    /// Adds the next deletion of the command.
    pub(crate) fn delete(&mut self, delete: &'a DeleteRange) {
        if self.index.limits().is_empty() {
            return;
        }
        let span = Span::new(&delete.key, &delete.range_end);
        let Some((from, to)) = span.bounds() else { return };
        self.written.extract_if((from, to), |_, _| true).for_each(drop);
        self.deleted.push(span);
    }

    /// Refuses the command if it would exceed a limit.
    pub(crate) fn check(self) -> Result<(), Rejection> {
        let mut written = self.written.iter().peekable();
        while let Some((limit, used)) = written.peek().and_then(|(key, _)| self.index.limits().of_key(key)) {
            let mut after = *used;
            while let Some((key, size)) = written.next_if(|(key, _)| key.starts_with(&limit.prefix)) {
                after =
                    after.changed(Amount::of(key, self.index.live_size(key)), Amount::of(key, Some(*size)));
            }
            if limit.exceeded(*used, after).is_some() {
                // Deleted keys are counted only if they matter, because there may be millions.
                let after = after.changed(self.freed(limit), Amount::default());
                limit.exceeded(*used, after).map_or(Ok(()), |why| Err(Rejection::OverLimit(why)))?;
            }
        }
        Ok(())
    }

    /// Returns the keys of a limit that the command leaves deleted. Deletions may overlap.
    fn freed(&self, limit: &Limit) -> Amount {
        let mut spans: Vec<_> = self.deleted.iter().filter_map(|span| Some((span.first()?, *span))).collect();
        spans.sort_unstable_by_key(|(first, _)| *first);
        let (mut freed, mut last) = (Amount::default(), None);
        for (first, span) in spans {
            let from = first.max(last.unwrap_or(&limit.prefix[..]));
            let is_within = |(key, _): &(&[u8], _)| span.contains(key) && key.starts_with(&limit.prefix);
            for (key, versions) in self.index.entries(Span::From(from)).take_while(is_within) {
                if last.replace(key) != Some(key) && !self.written.contains_key(key) {
                    freed = freed.changed(Amount::default(), Amount::of(key, versions.live_size()));
                }
            }
        }
        freed
    }
}
