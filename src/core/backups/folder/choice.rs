//! Which full backup and which pieces lead to a time or a revision. Pure.

use std::str::FromStr;

use chrono::DateTime;

use super::catalog::Catalog;
use super::names::{self, Chain, PieceName, time};
use crate::core::backups::place::name::Name;
use crate::core::identity::ClusterId;
use crate::core::limits;

/// A moment in the life of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum At {
    /// The last upload before this time, in milliseconds since the Unix epoch.
    Time(u64),
    Revision(i64),
}

impl FromStr for At {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if let Some(revision) = text.parse().ok().filter(|revision| *revision > 0) {
            return Ok(Self::Revision(revision));
        }
        // RFC 3339, the same without seconds, and the form in the names of uploads.
        let forms = ["%+", "%Y-%m-%dT%H:%M%#z", "%Y-%m-%d %H:%M%#z", "%Y%m%dT%H%M%S%.f%#z"];
        let found = forms.iter().find_map(|form| DateTime::parse_from_str(text, form).ok());
        let found = found.or_else(|| DateTime::parse_from_rfc3339(text).ok());
        found.and_then(|time| time.timestamp_millis().try_into().ok()).map(Self::Time).ok_or_else(|| {
            "neither a revision nor a time with its zone, such as 2026-01-31T06:00:00Z or 2026-01-31T07:00:00+01:00"
                .into()
        })
    }
}

/// What is wanted of a folder. The default is its newest state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) at: Option<At>,
    /// The only cluster whose uploads count.
    pub(crate) cluster: Option<ClusterId>,
}

/// Parses the id of a cluster as the names of its backups have it.
pub(crate) fn parse_cluster(text: &str) -> Result<ClusterId, String> {
    names::cluster(text.trim()).ok_or_else(|| "not the id of a cluster, such as 5f2a9c0d11e04b7a".into())
}

/// What is to be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) backup: Name,
    pub(super) pieces: Vec<PieceName>,
    /// Revision of the result. It may be inside the last piece.
    pub(super) revision: i64,
    /// Time of the last upload that is read.
    pub(super) millis: u64,
    /// The newest cluster of the lineage. A cluster that takes the result replaces it.
    pub(super) heir: ClusterId,
}

/// Times and revisions of a cluster that can all be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reach {
    pub(crate) millis: (u64, u64),
    pub(crate) revisions: (i64, i64),
    pub(crate) cluster: ClusterId,
}

/// A full backup, and the pieces that continue it.
struct Stretch<'a> {
    backup: Name,
    /// All that the backup holds was applied before this time.
    millis: u64,
    chain: Option<Chain>,
    pieces: &'a [PieceName],
    /// The next piece of the chain, if one before it is missing.
    stranded: Option<&'a PieceName>,
}

impl<'a> Stretch<'a> {
    fn new(catalog: &'a Catalog, backup: Name) -> Self {
        let chains = || catalog.runs.keys().copied().filter(|chain| chain.cluster == backup.cluster);
        // A backup gets its name when it has been written. A chain that began meanwhile is newer than its content.
        let earliest = backup.millis().saturating_sub(limits::BACKUP_LONGEST.as_millis() as u64);
        let overtaken = chains().find(|chain| {
            chain.revision > backup.revision && (earliest..=backup.millis()).contains(&chain.millis)
        });
        let millis = overtaken.map_or(backup.millis(), |chain| chain.millis.saturating_sub(1));
        let chain = Chain::of(&backup, chains());
        let runs = chain.and_then(|chain| catalog.runs.get(&chain)).map_or(&[][..], Vec::as_slice);
        // A run is over if it ends before the backup, or if the next one begins before it.
        let is_over = |(at, run): &(usize, &Vec<PieceName>)| {
            let next = runs.get(at + 1).and_then(|next| next.first());
            run.last().is_some_and(|last| last.to < backup.revision)
                || next.is_some_and(|next| next.from <= backup.revision && next.millis <= millis)
        };
        let mut rest = runs.iter().enumerate().skip_while(is_over).map(|(_, run)| run.as_slice()).peekable();
        let run = rest.next_if(|run| run.first().is_some_and(|first| first.from <= backup.revision));
        let run = run.unwrap_or_default();
        let pieces = run.split_at(run.partition_point(|piece| piece.to < backup.revision)).1;
        let newer = pieces.iter().find(|piece| piece.to > backup.revision);
        let millis = newer.map_or(millis, |piece| piece.millis.min(millis));
        Self { backup, millis, chain, pieces, stranded: rest.next().and_then(<[_]>::first) }
    }

    fn reach(&self) -> Reach {
        let (millis, revision) = end(self.millis, &self.backup, self.pieces);
        let revisions = (self.backup.revision, revision);
        Reach { millis: (self.millis, millis), revisions, cluster: self.backup.cluster }
    }

    /// Returns the refusal of anything after the stretch, if a piece is missing there.
    fn missing(&self) -> Option<String> {
        let next = self.stranded?;
        let number = self.pieces.last().map_or(next.number.saturating_sub(1), |last| last.number + 1);
        Some(format!("piece {number:012} is missing before {next}. {}", self.last_reachable()))
    }

    fn last_reachable(&self) -> String {
        let Reach { millis, revisions, .. } = self.reach();
        last_reachable(millis.1, revisions.1)
    }
}

/// Returns time and revision after a backup and its pieces.
fn end(millis: u64, backup: &Name, pieces: &[PieceName]) -> (u64, i64) {
    let latest = pieces.iter().map(|piece| piece.millis).fold(millis, u64::max);
    (latest, pieces.last().map_or(backup.revision, |piece| piece.to))
}

pub(super) fn last_reachable(millis: u64, revision: i64) -> String {
    format!("The last reachable time is {}, at revision {revision}", time(millis))
}

/// Returns what can be restored, by time.
pub(crate) fn reachable(catalog: &Catalog) -> Vec<Reach> {
    let mut stretches: Vec<_> = catalog.backups.iter().map(|name| Stretch::new(catalog, *name)).collect();
    stretches.sort_by_key(|stretch| (stretch.backup.cluster, stretch.millis, stretch.backup.revision));
    let is_joined =
        |a: &Stretch<'_>, b: &Stretch<'_>| a.pieces.last().is_some_and(|last| b.pieces.last() == Some(last));
    let join = |all: &[Stretch<'_>]| {
        let (first, last) = (all.first()?.reach(), all.last()?.reach());
        Some(Reach { millis: (first.millis.0, last.millis.1), ..first })
    };
    let mut found: Vec<Reach> = stretches.chunk_by(is_joined).filter_map(join).collect();
    found.sort_unstable();
    found
}

/// Chooses among the uploads of members.
///
/// # Errors
/// Why what is wanted cannot be restored. No older state takes its place.
pub(super) fn choose(catalog: &Catalog, wanted: Wanted) -> Result<Choice, String> {
    let lineage = match wanted.cluster {
        Some(cluster) => vec![cluster],
        None => catalog.lineage().map_err(|list| {
            format!(
                "it has backups of clusters that do not descend from each other: {list}. Choose one with \
                 --from-cluster or --seed-cluster, and move the others' files away"
            )
        })?,
    };
    let depth = |cluster| lineage.iter().position(|known| *known == cluster);
    let own = catalog.backups.iter().filter(|name| depth(name.cluster).is_some());
    let mut stretches: Vec<Stretch<'_>> = own.map(|name| Stretch::new(catalog, *name)).collect();
    stretches.sort_by_key(|stretch| (depth(stretch.backup.cluster), stretch.millis, stretch.backup.revision));
    let (Some(first), Some(heir)) = (stretches.first(), lineage.last()) else {
        let of =
            wanted.cluster.map_or("to which its changes belong".into(), |id| format!("of the cluster {id}"));
        return Err(format!("it has no full backup {of}"));
    };
    let until = match wanted.at {
        Some(At::Revision(revision)) => return by_revision(&stretches, revision, *heir),
        Some(At::Time(millis)) => millis,
        None => u64::MAX,
    };
    let stretch = stretches.iter().rfind(|stretch| stretch.millis <= until).ok_or_else(|| {
        format!(
            "it has no backup from before {}. The first reachable time is {}",
            time(until),
            time(first.millis)
        )
    })?;
    let pieces: Vec<_> = stretch.pieces.iter().copied().take_while(|piece| piece.millis <= until).collect();
    let (millis, revision) = end(stretch.millis, &stretch.backup, &pieces);
    if let Some(missing) = stretch.missing().filter(|_| until > stretch.reach().millis.1) {
        return Err(missing);
    }
    let is_later = |chain: &Chain| {
        let is_newer = (depth(chain.cluster), chain.millis) > (depth(stretch.backup.cluster), stretch.millis);
        is_newer && Some(*chain) != stretch.chain && chain.millis <= until
    };
    let later = catalog.runs.iter().filter(|(chain, _)| is_later(chain));
    // A chain whose first backup was still being written at that time holds no more than the state before it.
    let is_stranded = |piece: &&PieceName| piece.millis <= until && piece.to != revision;
    if let Some(piece) = later.flat_map(|(_, runs)| runs.iter().flatten()).find(is_stranded) {
        return Err(format!("no full backup precedes {piece}. {}", stretch.last_reachable()));
    }
    Ok(Choice { backup: stretch.backup, pieces, revision, millis, heir: *heir })
}

fn by_revision(stretches: &[Stretch<'_>], revision: i64, heir: ClusterId) -> Result<Choice, String> {
    let before = || stretches.iter().filter(|stretch| stretch.backup.revision <= revision);
    let Some(stretch) = before().rfind(|stretch| revision <= stretch.reach().revisions.1) else {
        return Err(match before().next_back() {
            Some(stretch) => stretch.missing().unwrap_or_else(|| {
                format!("it does not have revision {revision}. {}", stretch.last_reachable())
            }),
            None => {
                format!("its backups begin after revision {revision}; `setstone snapshot list` shows them")
            }
        });
    };
    let is_needed = |piece: &PieceName| piece.from < revision || piece.to == revision;
    let pieces: Vec<_> = stretch.pieces.iter().copied().take_while(is_needed).collect();
    let (millis, _) = end(stretch.millis, &stretch.backup, &pieces);
    Ok(Choice { backup: stretch.backup, pieces, revision, millis, heir })
}
