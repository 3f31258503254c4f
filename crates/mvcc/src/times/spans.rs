//! The times of revisions as a client learns them, and the revision that a time selects.

use super::windows::has_passed;

/// When some revisions were written, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// Two clocks contradict each other.
    Unknown,
    /// At this time or earlier: before the store began to keep times.
    Until(u64),
    /// The first revision at the first time, and the last one at the second.
    Between(u64, u64),
}

impl When {
    /// Returns whether all the revisions lie within one second of the clock.
    pub fn is_exact(self) -> bool {
        matches!(self, Self::Between(from, to) if from / 1_000 == to / 1_000)
    }

    /// Returns the time of the first revision.
    pub fn start(self) -> Option<u64> {
        match self {
            Self::Between(from, _) => Some(from),
            Self::Unknown | Self::Until(_) => None,
        }
    }

    /// Returns a time at which the last revision existed.
    pub fn end(self) -> Option<u64> {
        match self {
            Self::Between(_, to) | Self::Until(to) => Some(to),
            Self::Unknown => None,
        }
    }
}

/// The revisions from `first` to `last`, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub first: i64,
    pub last: i64,
    pub when: When,
}

/// The revision that a time selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Selected {
    pub revision: i64,
    /// The time of that revision, if later ones of the same second may also be older than the wanted time.
    pub rounded_to: Option<u64>,
}

/// Why a time selects no revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unselected {
    /// It has not come yet.
    Future,
    /// It is before the first known time.
    TooEarly(u64),
    /// The times around it were thinned, or contradict each other. These are the nearest ones that select a revision.
    Between(Option<u64>, Option<u64>),
}

/// Consecutive spans, in the order of their revisions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spans(pub Vec<Span>);

impl Spans {
    /// Returns when a revision was written.
    pub fn when(&self, revision: i64) -> When {
        let found = self.0.get(self.0.partition_point(|span| span.last < revision));
        found.filter(|span| span.first <= revision).map_or(When::Unknown, |span| span.when)
    }

    /// Returns the revision that the store had at `millis`. The spans end at its present revision, and `now` is its time.
    ///
    /// Never returns a revision that was written after `millis`.
    pub fn select(&self, millis: u64, now: u64) -> Result<Selected, Unselected> {
        if !has_passed(millis, now) {
            return Err(Unselected::Future);
        }
        let earliest = |span: &Span| span.when.start().or(span.when.end());
        let begun = self.0.iter().rposition(|span| earliest(span).is_some_and(|first| first <= millis));
        let (before, later) = self.0.split_at(begun.map_or(0, |at| at + 1));
        let next_known = later.iter().find_map(earliest);
        let Some(span) = before.last() else {
            let is_known = later.first().is_some_and(|span| span.when != When::Unknown);
            let first = next_known.filter(|_| is_known);
            return Err(first.map_or(Unselected::Between(None, next_known), Unselected::TooEarly));
        };
        match span.when {
            When::Between(from, to) if millis < to => {
                if span.when.is_exact() || millis == from {
                    Ok(Selected { revision: span.first, rounded_to: Some(from) })
                } else {
                    Err(Unselected::Between(Some(from), Some(to)))
                }
            }
            when if when.end() == Some(millis)
                || later.first().is_none_or(|next| next.when.start().is_some()) =>
            {
                Ok(Selected { revision: span.last, rounded_to: None })
            }
            when => Err(Unselected::Between(when.end(), next_known)),
        }
    }

    /// Returns the first span that may have a revision from `millis` or later.
    pub fn first_since(&self, millis: u64) -> Option<&Span> {
        let older = self.0.iter().rposition(|span| span.when.end().is_some_and(|end| end < millis));
        self.0.get(older.map_or(0, |at| at + 1))
    }
}
