//! Times in the store's own history: `--at` and `--since`, and the times that `history` shows.

use setstone::Error;
use setstone::client::{Consistency, Remote};
use setstone_backups::folder::At;
use setstone_backups::folder::names::time;
use setstone_client::internal;
use setstone_env::Clock as _;
use setstone_env::clock::SystemClock;
use setstone_mvcc::times::spans::{Selected, Span, Spans, Unselected, When};
use setstone_proto::times::{ListTimesRequest, ListTimesResponse, TimeSpan};

use crate::exit::{Exit, Failure};

/// What a store knows about the times of its revisions.
pub(crate) struct Times {
    pub spans: Spans,
    /// The answering member's clock.
    now: u64,
    revision: i64,
    compacted: i64,
    /// Why the store keeps no times.
    pub obstacle: Option<String>,
}

impl Times {
    /// Reads the times of the revisions from `first` on.
    pub(crate) async fn read(client: &Remote, first: i64, consistency: Consistency) -> Result<Self, Error> {
        let serializable = consistency == Consistency::Serializable;
        let request = ListTimesRequest { first_revision: first, last_revision: 0, serializable };
        let answer = match internal::call(client, "/setstone.times.v1.Times/List", false, request).await {
            Err(Error::Remote { code, .. }) if code == tonic::Code::Unimplemented as i32 => {
                ListTimesResponse {
                    obstacle: "the server is an etcd, or a Setstone that is too old".into(),
                    ..ListTimesResponse::default()
                }
            }
            answer => answer?,
        };
        Ok(Self {
            spans: Spans(answer.spans.iter().map(span).collect()),
            now: answer.now_millis,
            revision: answer.header.map_or(0, |header| header.revision),
            compacted: answer.compacted,
            obstacle: Some(answer.obstacle).filter(|text| !text.is_empty()),
        })
    }

    /// Reads all times, and fails if the store keeps none.
    async fn required(client: &Remote, consistency: Consistency) -> Result<Self, Failure> {
        let times = Self::read(client, 0, consistency).await?;
        match &times.obstacle {
            Some(why) => {
                Err(Failure::new(Exit::Failed, format!("no times are known: {why}; name a revision")))
            }
            None => Ok(times),
        }
    }

    /// Returns the revision at a time, or why there is none.
    fn select(&self, millis: u64) -> Result<Selected, String> {
        const COMPACTED: &str = "the history of that time is compacted";
        const USE_BACKUP: &str = "Use a backup for earlier times";
        match self.spans.select(millis, self.now) {
            Ok(selected) if selected.revision >= self.compacted => Ok(selected),
            Ok(_) => Err(format!("{COMPACTED}. {USE_BACKUP}")),
            Err(Unselected::Future) => Err(format!("the member's clock shows only {}", time(self.now))),
            Err(Unselected::TooEarly(first)) => {
                let is_compacted = self.spans.0.first().is_some_and(|span| span.when.start().is_some());
                let why = if is_compacted {
                    COMPACTED
                } else {
                    "its times begin with its start or upgrade, or its last restore, recovery or promotion"
                };
                Err(format!("{why}. The first known time is {}. {USE_BACKUP}", time(first)))
            }
            Err(Unselected::Between(before, after)) => {
                let nearest: Vec<_> = before.into_iter().chain(after).map(time).collect();
                let step = match &nearest[..] {
                    [] => "Name a revision".to_owned(),
                    [one] => format!("The nearest known time is {one}"),
                    both => format!("The nearest known times are {}", both.join(" and ")),
                };
                Err(format!("the times around it were thinned, or two clocks contradict each other. {step}"))
            }
        }
    }

    /// Returns the first revision that may be from a time or later, and a note if the result is not exact.
    fn first_since(&self, millis: u64) -> (i64, Option<String>) {
        let Some(span) = self.spans.first_since(millis) else {
            return (if self.spans.0.is_empty() { 1 } else { self.revision + 1 }, None);
        };
        let began_before = span.when.start().is_some_and(|start| start < millis);
        let note = if self.compacted > 1 && span.first <= self.compacted && !began_before {
            Some(format!(
                "the history before revision {} is compacted, so changes may be missing",
                self.compacted
            ))
        } else if span.last > 1
            && !span.when.is_exact()
            && span.when.start().is_none_or(|start| start < millis)
        {
            Some(format!("the changes up to revision {} have no exact time, and may be older", span.last))
        } else {
            None
        };
        (span.first.max(1), note)
    }
}

fn span(span: &TimeSpan) -> Span {
    let when = match (span.from_millis, span.to_millis) {
        (_, 0) => When::Unknown,
        (0, to) => When::Until(to),
        (from, to) => When::Between(from, to),
    };
    Span { first: span.first_revision, last: span.last_revision, when }
}

/// Returns the revision that `--at` names.
pub(crate) async fn revision_at(client: &Remote, at: At, consistency: Consistency) -> Result<i64, Failure> {
    let millis = match at {
        At::Revision(revision) => return Ok(revision),
        At::Time(_) | At::Ago(_) => at.millis(SystemClock.unix_millis()).unwrap_or_default(),
    };
    let selected = Times::required(client, consistency).await?.select(millis).map_err(|why| {
        Failure::new(Exit::Failed, format!("the store cannot tell its state at {}: {why}", time(millis)))
    })?;
    if let Some(rounded) = selected.rounded_to {
        let Selected { revision, .. } = selected;
        eprintln!(
            "setstone: that second has several revisions; using the first, {revision} of {}",
            time(rounded)
        );
    }
    Ok(selected.revision)
}

/// Parses the value of `--since`, which may also be an age without "ago".
pub(crate) fn parse_since(text: &str) -> Result<At, String> {
    // "0 ago" would be now.
    let text = if text.trim() == "0" { "1" } else { text };
    text.parse().or_else(|error| format!("{text} ago").parse().map_err(|_| error))
}

/// Returns the first revision that `--since` includes.
pub(crate) async fn first_revision(client: &Remote, since: At) -> Result<i64, Failure> {
    let millis = match since {
        At::Revision(revision) => return Ok(revision),
        At::Time(_) | At::Ago(_) => since.millis(SystemClock.unix_millis()).unwrap_or_default(),
    };
    let times = Times::required(client, Consistency::Linearizable).await?;
    if times.spans.select(millis, times.now) == Err(Unselected::Future) {
        let text =
            format!("--since is {}, but the member's clock shows only {}", time(millis), time(times.now));
        return Err(Failure::new(Exit::Failed, text));
    }
    let (first, note) = times.first_since(millis);
    if let Some(note) = note {
        eprintln!("setstone: {note}");
    }
    Ok(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(compacted: i64, spans: &[(i64, i64, When)]) -> Times {
        let spans = Spans(spans.iter().map(|&(first, last, when)| Span { first, last, when }).collect());
        Times { spans, now: 100_000, revision: 30, compacted, obstacle: None }
    }

    #[test]
    fn a_time_that_selects_nothing_names_the_cause_and_the_nearest_times() {
        let coarse = (10, 19, When::Between(20_000, 40_000));
        let times = times(5, &[(3, 9, When::Between(10_100, 10_900)), coarse, (20, 30, When::Unknown)]);
        for (millis, text) in [
            (9_000, "compacted. The first known time is 1970-01-01T00:00:10.100Z"),
            (10_500, "is compacted. Use a backup"),
            (30_000, "times are 1970-01-01T00:00:20.000Z and 1970-01-01T00:00:40.000Z"),
            (50_000, "time is 1970-01-01T00:00:40.000Z"),
            (200_000, "clock shows only 1970-01-01T00:01:40.000Z"),
        ] {
            let refusal = times.select(millis).unwrap_err();
            assert!(refusal.contains(text), "{millis}: {refusal}");
        }
    }

    #[test]
    fn since_says_when_changes_may_be_missing_or_older() {
        let spans = [
            (3, 9, When::Between(10_100, 10_900)),
            (10, 19, When::Between(20_000, 40_000)),
            (20, 30, When::Between(50_000, 50_000)),
        ];
        for (millis, first, note) in
            [(1, 3, "missing"), (15_000, 10, ""), (30_000, 10, "older"), (45_000, 20, ""), (60_000, 31, "")]
        {
            let found = times(5, &spans).first_since(millis);
            assert_eq!((found.0, found.1.is_none()), (first, note.is_empty()), "{millis}");
            assert!(found.1.unwrap_or_default().ends_with(note), "{millis}");
        }
        assert_eq!(times(0, &[(0, 1, When::Until(9_000))]).first_since(1), (1, None), "an empty store");
    }

    #[test]
    fn since_takes_an_age_a_time_or_a_revision() {
        let hour = At::Ago(std::time::Duration::from_hours(1));
        let parsed = ["1h", "1 hour ago", "@5", "17", "0"].map(|text| parse_since(text).unwrap());
        assert_eq!(parsed, [hour, hour, At::Time(5_000), At::Revision(17), At::Revision(1)]);
        assert!(parse_since("yesterday").is_err());
    }
}
