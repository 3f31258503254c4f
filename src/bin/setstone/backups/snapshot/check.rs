//! `setstone snapshot status`: what a restore would give, whether a running cluster has the same, and how old it is.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use setstone::client::{Client as _, Consistency, Range, Refusal, Remote};
use setstone::config::duration;
use setstone_backups::folder::Saved;
use setstone_backups::folder::names::time;
use setstone_backups::place::{Place, Places};
use setstone_env::Clock as _;
use setstone_env::clock::SystemClock;
use setstone_types::limits;

use super::exported;
use crate::Global;
use crate::backups::restore::preview::differences;
use crate::backups::snapshot_status;
use crate::exit::{Exit, Failure};
use crate::inputs::saved::Moment;
use crate::printing::progress::Working;
use crate::printing::text::Encoding;

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct Checks {
    /// Compare all keys with the cluster at --endpoints, at the revision of the backup. Exits with 12 if they differ, and
    /// with 1 if the cluster has compacted that revision
    #[arg(long)]
    compare: bool,
    /// Exit with 1 if the newest automatic backup is older than this, such as 1m. With --compare, it is not old as long
    /// as the cluster has not changed
    #[arg(long, value_name = "TIME", value_parser = duration::parse, conflicts_with = "at")]
    max_age: Option<Duration>,
}

pub(super) async fn status(
    places: &Places,
    place: &Place,
    moment: Moment,
    checks: Checks,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let store = checks.compare.then(|| global.client()).transpose()?;
    let mut present = None;
    if let Some((store, age)) = store.as_ref().zip(checks.max_age) {
        present = Some(store.get(probe(0), Consistency::Linearizable).await?.header.revision);
        // After an idle day, the last upload is old, and a write of this second is not uploaded yet.
        let _working = Working::on("waiting for the next upload");
        tokio::time::sleep(age.min(limits::PIECE_LATE)).await;
    }
    let (now, saved) = (SystemClock.unix_millis(), moment.fetch(places, place).await?);
    // First, because compaction goes on.
    let compared = match &store {
        Some(store) => Some(compare(&saved, store).await),
        None => None,
    };
    match saved.file() {
        Some(file) => snapshot_status::run(file, global, out)?,
        None => snapshot_status::run(&exported(&saved)?.1, global, out)?,
    };
    let revision = compared.transpose()?;
    if let Some(most) = checks.max_age.filter(|_| present.is_none() || revision < present) {
        let millis = saved.origin.map(|origin| origin.millis);
        check_age(millis, (now, SystemClock.unix_millis()), most)
            .map_err(|why| Failure::new(Exit::Failed, format!("{place}: {why}")))?;
    }
    Ok(Exit::Ok)
}

/// Returns a read that tells only whether the cluster has a revision.
fn probe(revision: i64) -> Range {
    Range { key: "\0".into(), count_only: true, revision, ..Range::default() }
}

/// Returns the revision at which the cluster has the same keys.
async fn compare(saved: &Saved, store: &Remote) -> Result<i64, Failure> {
    let (survey, content) = Working::during("verifying the backup", || saved.existing())
        .map_err(|error| Failure::backup(saved.path(), &error))?;
    let revision = survey.head.revision;
    let differs =
        |why: String| Failure::new(Exit::Disk, format!("the backup differs from the cluster: {why}"));
    let header = store.get(probe(0), Consistency::Linearizable).await?.header;
    if let Some(origin) = saved.origin.filter(|origin| origin.cluster != header.cluster) {
        return Err(differs(format!("it is of the cluster {}, not of {}", origin.cluster, header.cluster)));
    }
    if revision > header.revision {
        return Err(differs(format!("it has revision {revision}, and the cluster only {}", header.revision)));
    }
    if store
        .get(probe(revision), Consistency::Linearizable)
        .await
        .is_err_and(|error| error.is_remote_refusal(Refusal::Compacted))
    {
        let text = format!(
            "nothing was compared: the cluster has compacted revision {revision}, and is at {}",
            header.revision
        );
        return Err(Failure::new(Exit::Failed, text));
    }
    let [extra, changed, missing] = differences(saved, content, store, Some(revision)).await?;
    if let Some(key) = [&missing, &changed, &extra].into_iter().find_map(|keys| keys.first.first()) {
        let (missing, changed, extra, key) =
            (missing.count, changed.count, extra.count, Encoding::Text.show(key));
        return Err(differs(format!(
            "at revision {revision}, keys missing: {missing}, changed: {changed}, extra: {extra}. The first is {key}"
        )));
    }
    eprintln!("The cluster has the same keys at revision {revision}");
    Ok(revision)
}

/// Checks the time of a state that was fetched between two times.
fn check_age(millis: Option<u64>, (from, to): (u64, u64), most: Duration) -> Result<(), String> {
    let millis = millis.ok_or("its age is not known, because it is no automatic backup")?;
    if millis > to + limits::TIME_ACCURACY.as_millis() as u64 {
        return Err(format!("its age is not known, because it is dated {}, in the future", time(millis)));
    }
    if Duration::from_millis(from.saturating_sub(millis)) > most {
        return Err(format!(
            "its newest state is of {}, which is older than {}",
            time(millis),
            humantime::format_duration(most)
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_age_is_not_young() {
        let is_young = |millis| check_age(millis, (100_000, 110_000), Duration::from_mins(1)).is_ok();
        assert_eq!(
            [None, Some(39_999), Some(40_000), Some(115_000), Some(115_001)].map(is_young),
            [false, false, true, true, false]
        );
    }
}
