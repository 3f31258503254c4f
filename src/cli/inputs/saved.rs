//! The options that choose a state in a folder of backups.

use clap::Args;

use crate::cli::exit::{Exit, Failure};
use crate::cli::printing::progress::Working;
use crate::core::backups::folder::names::time;
use crate::core::backups::folder::{self, At, Only, Saved, Wanted};
use crate::core::backups::place::{Place, Places, Spool};
use crate::core::env::Clock as _;
use crate::core::env::clock::SystemClock;

#[derive(Args, Clone, Copy, Debug)]
pub(in crate::cli) struct Moment {
    /// In a folder: a revision, or a time such as 2026-01-31T06:00:00Z or '10 minutes ago'. Without it, the newest upload
    #[arg(long, value_name = "TIME|REVISION")]
    pub at: Option<At>,
    /// In a folder: use only the backups of this cluster, or of this history of it
    #[arg(long, value_name = "ID")]
    from_cluster: Option<Only>,
}

impl Moment {
    /// Fetches a backup, or the chosen state of a folder. Says on standard error what it has chosen.
    pub(in crate::cli) async fn fetch(&self, place: &Place) -> Result<Saved, Failure> {
        let (wanted, now) = (Wanted { at: self.at, only: self.from_cluster }, SystemClock.unix_millis());
        if let Some(millis) = self.at.and_then(|at| at.millis(now)) {
            eprintln!("Looking for the state at {}", time(millis));
        }
        let working = Working::on("fetching the backup");
        let saved = folder::fetch(&Places::real(), place, wanted, now, &Spool::temporary()).await;
        working.end();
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
