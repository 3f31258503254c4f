//! The options that choose a state in a folder of backups, and that name its keys.

use std::path::PathBuf;

use clap::Args;
use setstone_backups::folder::names::time;
use setstone_backups::folder::{self, At, FetchError, Only, Saved, Wanted};
use setstone_backups::place::{Place, Places, Spool};
use setstone_env::Clock as _;
use setstone_env::clock::SystemClock;

use crate::exit::{Exit, Failure};
use crate::printing::progress::Working;

#[derive(Args, Clone, Debug)]
// The comment is clap's help, which is plain text.
#[allow(clippy::doc_markdown)]
pub(crate) struct KeyOption {
    /// File with the private keys of encrypted backups, from age-keygen. Without it, SETSTONE_BACKUP_KEY_FILE
    #[arg(long, value_name = "FILE")]
    pub backup_key_file: Option<PathBuf>,
}

impl KeyOption {
    /// Returns the access to backups with these keys.
    pub(crate) fn places(&self) -> Places {
        Places::real().with_key_file(self.file())
    }

    /// Returns the key file that the flag or the variable names.
    pub(crate) fn file(&self) -> Option<PathBuf> {
        // Not through clap: a member's pod has the variable, and under etcdctl's name only the flag makes `save` encrypt.
        let variable = || std::env::var_os("SETSTONE_BACKUP_KEY_FILE").filter(|path| !path.is_empty());
        self.backup_key_file.clone().or_else(|| variable().map(Into::into))
    }
}

#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Moment {
    /// A revision, or a time such as 2026-01-31T06:00:00Z or '10 minutes ago'. Without it, the newest upload of a folder
    #[arg(long, value_name = "TIME|REVISION")]
    pub at: Option<At>,
    /// In a folder: use only the backups of this cluster, or of this history of it
    #[arg(long, value_name = "ID")]
    from_cluster: Option<Only>,
}

impl Moment {
    /// Fetches a backup, or the chosen state of a folder. Says on standard error what it has chosen.
    pub(crate) async fn fetch(&self, places: &Places, place: &Place) -> Result<Saved, Failure> {
        let (wanted, now) = (Wanted { at: self.at, only: self.from_cluster }, SystemClock.unix_millis());
        if let Some(millis) = self.at.and_then(|at| at.millis(now)) {
            eprintln!("Looking for the state at {}", time(millis));
        }
        let working = Working::on("fetching the backup");
        let saved = folder::fetch(places, place, wanted, now, &Spool::temporary()).await;
        working.end();
        let saved = saved.map_err(|error| {
            let exit = if matches!(error, FetchError::Damaged(_)) { Exit::Disk } else { Exit::Failed };
            Failure::new(exit, error.to_string())
        })?;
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
