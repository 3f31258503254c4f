//! The table of revisions and their times.

use std::collections::VecDeque;

use super::spans::{Span, Spans, When};
use super::windows::{Claim, TOLERANCE, Window, has_passed, windows};
use crate::limits;

/// The revisions from `first` up to the next row, or to the store's revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub first: i64,
    /// Time of the first revision in milliseconds since the Unix epoch; 0 if it is older than the table.
    pub from: u64,
    /// Time of the last revision.
    pub to: u64,
}

impl Row {
    fn when(self) -> When {
        if self.from == 0 { When::Until(self.to) } else { When::Between(self.from, self.to) }
    }

    /// Returns the times for which the row vouches.
    fn times(self) -> Window {
        Window { from: self.when().start().unwrap_or(self.to), to: self.to }
    }

    /// Returns one row for this one and the next. It includes the times of both, also if they contradict each other.
    fn joined(self, next: Self) -> Self {
        Self { first: self.first, from: self.from.min(next.from), to: self.to.max(next.to) }
    }
}

/// The rows, in the order of their revisions. Each change adds the first revisions of the rows that it affects to `touched`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Table(VecDeque<Row>);

impl Table {
    pub(crate) fn rows(&self) -> impl ExactSizeIterator<Item = Row> {
        self.0.iter().copied()
    }

    pub(crate) fn get(&self, first: i64) -> Option<Row> {
        self.0.get(self.0.binary_search_by_key(&first, |row| row.first).ok()?).copied()
    }

    /// Adds a stored row. They come in order.
    pub(crate) fn load(&mut self, row: Row) {
        self.0.push_back(row);
    }

    pub(crate) fn clear(&mut self, touched: &mut Vec<i64>) {
        touched.extend(self.0.drain(..).map(|row| row.first));
    }

    /// Notes that all revisions so far existed at `millis`, unless the table knows more.
    pub(crate) fn begin(&mut self, millis: u64, touched: &mut Vec<i64>) {
        if self.0.is_empty() {
            self.0.push_back(Row { first: 0, from: 0, to: millis });
            touched.push(0);
        }
    }

    /// Notes that the revisions from `first` on were written at `millis`.
    pub(crate) fn add(&mut self, first: i64, mut millis: u64, touched: &mut Vec<i64>) {
        if let Some(last) = self.0.back_mut() {
            // The clocks of two leaders always differ a little.
            if (millis..=millis.saturating_add(TOLERANCE)).contains(&last.to) {
                millis = last.to;
            }
            if (Row { to: millis, ..*last }).when().is_exact() && millis >= last.to {
                last.to = millis;
                return touched.push(last.first);
            }
        }
        self.0.push_back(Row { first, from: millis, to: millis });
        touched.push(first);
        if self.0.len() > limits::TIME_ROWS {
            self.thin(millis, touched);
        }
    }

    /// Joins the two old rows that together are shortest for their age. So the precision falls with the age.
    fn thin(&mut self, now: u64, touched: &mut Vec<i64>) {
        let old = self.rows().take(self.0.len() - limits::TIME_ROWS_EXACT);
        let joined = old.skip(1).zip(self.rows()).map(|(next, row)| row.joined(next));
        let loss = |row: &Row| (row.to - row.from).saturating_mul(1 << 20) / now.abs_diff(row.to).max(1);
        let Some((at, joined)) = joined.enumerate().min_by_key(|(_, row)| loss(row)) else { return };
        touched.extend(self.0.remove(at + 1).map(|row| row.first));
        if let Some(row) = self.0.get_mut(at) {
            *row = joined;
            touched.push(row.first);
        }
    }

    /// Removes the rows of revisions below `compacted`. The proofs that a clock was wrong stay: the first row, which
    /// tells when the history began, and any that contradicts a later one.
    pub(crate) fn compact(&mut self, compacted: i64, touched: &mut Vec<i64>) {
        let kept = self.0.partition_point(|row| row.first <= compacted).saturating_sub(1);
        let Some(first) = self.0.get(kept).map(|row| row.first) else { return };
        let earliest = self.rows().skip(kept).map(|row| row.times().from).min().unwrap_or(u64::MAX);
        self.0.retain(|row| {
            let stays = row.first == 0 || row.first >= first || row.to > earliest;
            touched.extend((!stays).then_some(row.first));
            stays
        });
    }

    /// Returns the spans that have revisions from `first` to `last`, with the times that can be trusted at `now`. The
    /// store is at `revision`.
    pub(crate) fn spans(&self, (first, last): (i64, i64), revision: i64, now: u64) -> Spans {
        let claims: Vec<_> =
            self.rows().map(|row| Claim { times: row.times(), follows_without_gap: false }).collect();
        let ends = self.rows().skip(1).map(|next| next.first - 1).chain([revision]);
        let span = |((row, last), trusted): ((Row, i64), Option<Window>)| {
            let is_trusted = trusted == Some(row.times()) && has_passed(row.to, now);
            Span { first: row.first, last, when: if is_trusted { row.when() } else { When::Unknown } }
        };
        let all = self.rows().zip(ends).zip(windows(&claims, now)).map(span);
        Spans(all.filter(|span| span.last >= first && span.first <= last).collect())
    }
}
