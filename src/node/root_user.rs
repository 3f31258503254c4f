//! What a member does with its root password.
//!
//! It closes an existing cluster only while there is no user `root`. If there is one, an operator has decided about
//! authentication, and the member merely reports another password.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::Instant;

use super::auth::RootPassword;
use super::health::Health;
use crate::env::Env;
use crate::limits;
use crate::membership::Survey;
use crate::mvcc::auth::{AuthCommand, Principal, ROOT, ROOT_USER_LEVEL};
use crate::mvcc::command::{Command, Request};
use crate::mvcc::role::Role;
use crate::raft::{Core, Gate, Writes};
use crate::supervisor::Rounds;

/// Interval at which the password file is read again. A kubelet takes up to a minute to update it.
pub(super) const COMPARISON_INTERVAL: Duration = Duration::from_secs(10);

/// Checks the cluster after each survey of the members, until consensus ends.
pub(super) async fn run(
    core: Arc<Core>,
    writes: Arc<Writes>,
    password: Arc<RootPassword>,
    mut survey: watch::Receiver<Survey>,
) {
    while survey.changed().await.is_ok() {
        let is_due = is_due(&core, &survey.borrow_and_update());
        if is_due && let Err(reason) = enable(&writes, &password).await {
            tracing::warn!(reason, "cannot create the user root; trying again");
        }
    }
}

fn is_due(core: &Core, survey: &Survey) -> bool {
    let lacks_root =
        |state: &crate::mvcc::State| state.role() == Role::Primary && state.auth().user(ROOT).is_none();
    // One member with a stray setting must not lock all clients out.
    let all_agree = core.membership().is_some_and(|membership| {
        membership.configs.iter().flatten().all(|voter| survey.with_root_password.contains(voter))
    });
    core.is_leader() && core.level() >= ROOT_USER_LEVEL && all_agree && core.machine().with_state(lacks_root)
}

async fn enable(writes: &Arc<Writes>, password: &RootPassword) -> Result<(), String> {
    let password = password.hash().await.map_err(|error| error.to_string())?;
    let request = Request::of(Principal::member(), Command::Auth(AuthCommand::EnableWithRoot { password }));
    let deadline = Instant::now() + limits::REQUEST_TIMEOUT;
    writes.propose_until(request, deadline).await.map_err(|error| error.to_string())?;
    let text = "the user root was created from --root-password-file, and authentication is enabled";
    tracing::info!("{text}");
    drop(writes.tell(text));
    Ok(())
}

/// Tells `health` the stored hash of `root` while it is not that of the password file. It runs bcrypt only after one of
/// the two has changed.
pub(super) async fn compare(
    file: Arc<RootPassword>,
    env: Env,
    gate: Gate,
    health: Arc<Health>,
    rounds: Rounds,
) {
    let mut compared: Option<(Bytes, String)> = None;
    loop {
        rounds.wait().await;
        let mut stored = None;
        gate.look(&mut |state| stored = state.auth().user(ROOT).and_then(|root| root.password.clone()));
        let Some(hash) = stored else { continue };
        let password = match file.present(&env).await {
            Ok(password) => password,
            Err(error) => {
                tracing::debug!(%error, "the last comparison of the root password stands");
                continue;
            }
        };
        let pair = Some((hash.clone(), password.clone()));
        if pair != compared
            && let Some(is_same) = file.is_hash_of(hash.clone(), password).await
        {
            *health.other_root_hash.lock() = (!is_same).then_some(hash);
            compared = pair;
        }
    }
}
