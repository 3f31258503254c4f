//! The options that choose a state in a folder of backups.

use clap::Args;

use super::exit::{Exit, Failure};
use crate::core::backups::folder::names::time;
use crate::core::backups::folder::{self, At, Saved, Wanted, parse_cluster};
use crate::core::backups::place::{Place, Places, Spool};
use crate::core::identity::ClusterId;

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct Moment {
    /// In a folder: a revision, or the last upload before a time such as 2026-01-31T06:00:00Z. Without it, the newest
    /// upload
    #[arg(long, value_name = "TIME|REVISION")]
    pub at: Option<At>,
    /// In a folder: use only the backups of this cluster
    #[arg(long, value_name = "ID", value_parser = parse_cluster)]
    from_cluster: Option<ClusterId>,
}

impl Moment {
    /// Fetches a backup, or the chosen state of a folder. Says on standard error what it has chosen.
    pub(super) async fn fetch(&self, place: &Place) -> Result<Saved, Failure> {
        let wanted = Wanted { at: self.at, cluster: self.from_cluster };
        let saved = folder::fetch(&Places::real(), place, wanted, &Spool::temporary()).await;
        let saved = saved.map_err(|error| Failure::new(Exit::Failed, error.to_string()))?;
        let path = saved.path().display().to_string();
        if path != place.to_string() {
            let until = saved.origin.filter(|_| saved.file().is_none());
            let until = until.map(|origin| format!(" and the changes until {}", time(origin.millis)));
            eprintln!("Using {path}{}", until.unwrap_or_default());
        }
        for warning in &saved.warnings {
            eprintln!("Warning: {warning}");
        }
        Ok(saved)
    }
}
