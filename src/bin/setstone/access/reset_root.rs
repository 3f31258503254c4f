//! `setstone user reset-root`: gives `root` a new password through the data directory of a running member.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde_json::json;
use setstone::internal::identity::root_reset::{self, Outcome, Request};
use setstone::internal::node::data_dir;
use setstone_env::real_files::RealFiles;
use setstone_types::limits;
use tokio::time::Instant;

use super::rights::{PASSWORD_BYTES, ROOT};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::credentials::read_password;
use crate::printing::output;

/// Pause between two looks for the answer.
const PAUSE: Duration = Duration::from_millis(50);
/// Time for the answer to a request that the member has taken. It confirms a quorum, proposes, and writes a file.
const ANSWER_PATIENCE: Duration = limits::REQUEST_TIMEOUT.saturating_mul(3);

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Run it where a member runs. It needs no login: write access to the data directory is the proof. The cluster needs a
quorum, and no member restarts. The change ends the tokens of root, and all signed tokens. A standby refuses it.

Examples:
  kubectl exec setstone-0 -- setstone user reset-root --password-file /auth/root-password
  setstone user reset-root --data-dir /var/lib/setstone/data --password-file root-password")]
pub(super) struct Arguments {
    /// Data directory of a running member
    #[arg(long, value_name = "DIR", env = "SETSTONE_DATA_DIR")]
    data_dir: PathBuf,
    // It replaces the global option, whose variable may name the password of another user.
    /// File with the new password of root
    #[arg(long, value_name = "FILE")]
    password_file: PathBuf,
    /// Cost of the password's hash, as for `setstone serve`
    #[arg(
        long,
        value_name = "N",
        env = "SETSTONE_BCRYPT_COST",
        default_value_t = limits::BCRYPT_COST,
        value_parser = clap::value_parser!(u32).range(i64::from(limits::BCRYPT_COST_MIN)..=i64::from(limits::BCRYPT_COST_MAX))
    )]
    bcrypt_cost: u32,
}

pub(super) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let password = read_password(&arguments.password_file)?;
    if !(1..=PASSWORD_BYTES).contains(&password.len()) || password.contains(['\n', '\0']) {
        let rule = format!("it must contain the password alone, in one line of 1 to {PASSWORD_BYTES} bytes");
        return Err(Failure::usage(format!("--password-file: {rule}")));
    }
    let hash = bcrypt::hash_with_salt(password, arguments.bcrypt_cost, random()?)
        .map_err(|error| Failure::new(Exit::Failed, format!("the password could not be hashed: {error}")))?;
    let request = Request { id: u64::from_le_bytes(random()?), hash: hash.to_string() };
    let root = &arguments.data_dir;
    data_dir::submit_root_reset(root, &request).map_err(Failure::of_directory)?;
    let outcome = outcome(root, request.id, global.timeout).await;
    match outcome.unwrap_or_else(|error| Outcome::Unknown(format!("{}: {error}", root.display()))) {
        Outcome::Done if global.json => output::print_json(out, &json!({ "user": ROOT }))?,
        Outcome::Done => writeln!(out, "Password updated")?,
        Outcome::Refused(reason) => {
            return Err(Failure::new(Exit::Failed, format!("nothing was changed: {reason}")));
        }
        Outcome::Unknown(reason) => {
            let text = format!("the password may have changed, and the command can be run again: {reason}");
            return Err(Failure::new(Exit::OutcomeUnknown, text));
        }
    }
    Ok(Exit::Ok)
}

fn random<const N: usize>() -> Result<[u8; N], Failure> {
    let mut bytes = [0; N];
    ring::rand::SecureRandom::fill(&ring::rand::SystemRandom::new(), &mut bytes)
        .map_err(|_| Failure::new(Exit::Failed, "the system gives no random numbers"))?;
    Ok(bytes)
}

/// Waits for the answer. Withdraws a request that no member has taken within `timeout`, or before an interrupt.
async fn outcome(root: &Path, id: u64, timeout: Duration) -> io::Result<Outcome> {
    let early = tokio::select! {
        answer = answer(root, id, timeout) => answer,
        Ok(()) = tokio::signal::ctrl_c() => Ok(None),
    };
    if let Ok(Some(outcome)) = early {
        return Ok(outcome);
    }
    if root_reset::withdraw(&RealFiles, root, id)? {
        let text = format!(
            "no member has taken the request; check that one of 0.9.0 or newer runs in {}",
            root.display()
        );
        return Ok(Outcome::Refused(text));
    }
    let late = answer(root, id, ANSWER_PATIENCE).await?;
    Ok(late.unwrap_or_else(|| {
        Outcome::Unknown(
            "the member has not answered, or a concurrent reset has replaced this one; read its log".into(),
        )
    }))
}

async fn answer(root: &Path, id: u64, patience: Duration) -> io::Result<Option<Outcome>> {
    let began = Instant::now();
    loop {
        let outcome = root_reset::collect(&RealFiles, root, id)?;
        if outcome.is_some() || began.elapsed() >= patience {
            return Ok(outcome);
        }
        // No call waits until a file appears.
        tokio::time::sleep(PAUSE).await;
    }
}
