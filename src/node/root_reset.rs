//! The duty that carries out `setstone user reset-root`, whose request arrives in the data directory.
//!
//! A request counts only if it appears while this instance runs, and it is removed before anything is proposed. So
//! neither a restart nor a volume from an earlier moment repeats it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::audit::{Action, Audit, Subject};
use crate::env::{Env, Files, run_blocking};
use crate::error::Error;
use crate::identity::root_reset::{self, Outcome};
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::auth::{AuthCommand, Principal, ROOT};
use crate::mvcc::command::{Command, Refusal, Request};
use crate::raft::Gate;
use crate::supervisor::Rounds;

/// Interval at which a member looks for a request. The command waits that long for it to begin.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);

/// What the duty needs.
pub(super) struct RootReset {
    pub(super) env: Env,
    pub(super) directory: PathBuf,
    pub(super) gate: Gate,
    pub(super) audit: Option<Audit>,
}

impl RootReset {
    pub(super) async fn run(self, rounds: Rounds) {
        // Whether a look has shown that no request from before the start is left.
        let mut is_clear = false;
        let mut has_warned = false;
        loop {
            match self.in_directory(root_reset::take).await {
                Ok(request) => {
                    if let Some(request) = request {
                        self.answer(request, is_clear).await;
                    }
                    is_clear = true;
                    has_warned = false;
                }
                Err(_) if has_warned => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot take a request of `setstone user reset-root`");
                    has_warned = true;
                }
            }
            rounds.wait().await;
        }
    }

    async fn in_directory<T: Send + 'static>(
        &self,
        job: impl FnOnce(&dyn Files, &Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (files, directory) = (Arc::clone(&self.env.files), self.directory.clone());
        run_blocking(&*self.env.tasks, move || job(&*files, &directory)).await?
    }

    async fn answer(&self, request: root_reset::Request, is_new: bool) {
        let root_reset::Request { id, hash } = request;
        let is_hash = hash.parse::<bcrypt::HashParts>().is_ok_and(|parts| {
            (limits::BCRYPT_COST_MIN..=limits::BCRYPT_COST_MAX).contains(&parts.get_cost())
        });
        let command =
            Command::Auth(AuthCommand::UserChangePassword { name: ROOT.into(), password: hash.into() });
        let subject = Subject::of(&command);
        let outcome = if !is_new {
            Outcome::Refused(
                "the request is older than this start of the member; run the command again".into(),
            )
        } else if is_hash {
            self.change(command).await.unwrap_or_else(|error| outcome_of(&error))
        } else {
            Outcome::Refused("the request has no usable hash of a password".into())
        };
        let result = match &outcome {
            Outcome::Done => Ok(None),
            Outcome::Refused(reason) | Outcome::Unknown(reason) => {
                tracing::warn!(reason, "a request of `setstone user reset-root` has failed");
                Err(reason.as_str())
            }
        };
        if let Some(audit) = &self.audit {
            audit.log(Action { user: "", address: "", method: "ResetRoot", result }, &subject);
        }
        if let Err(error) =
            self.in_directory(move |files, root| root_reset::answer(files, root, id, outcome)).await
        {
            tracing::warn!(%error, "cannot answer `setstone user reset-root`");
        }
    }

    async fn change(&self, command: Command) -> Result<Outcome, Error> {
        let consensus = self.gate.consensus().ok_or(Error::NoLeader)?;
        let machine = consensus.core.machine();
        // Without a quorum nothing may enter the log, because it could be applied long after the refusal.
        let deadline = Instant::now() + limits::REQUEST_TIMEOUT;
        tokio::time::timeout_at(deadline, self.gate.barrier()).await.map_err(|_| Error::NoLeader)??;
        if let Some(reason) = machine.with_state(|state| obstacle(state, &command)) {
            return Ok(Outcome::Refused(reason.into()));
        }
        let request = Request::of(Principal::member(), command);
        consensus.writes.propose_until(request, Instant::now() + limits::REQUEST_TIMEOUT).await?.reply?;
        let text = "the password of root was reset through the data directory";
        tracing::info!("{text}");
        drop(consensus.writes.tell(text));
        Ok(Outcome::Done)
    }
}

/// Returns why a change of the password cannot help.
fn obstacle(state: &State, command: &Command) -> Option<&'static str> {
    if state.forbids(command) == Some(Refusal::Following) {
        return Some(
            "this cluster is a standby, and takes its users from its source; reset the password there",
        );
    }
    match state.auth().user(ROOT).map(|root| root.password.is_some()) {
        None => Some("the cluster has no user root; add it with `setstone user add root`"),
        // The log would acknowledge the change, and store nothing.
        Some(false) => {
            Some("root was added with --no-password, and cannot get one; log in with its certificate")
        }
        Some(true) => None,
    }
}

fn outcome_of(error: &Error) -> Outcome {
    match error {
        error if error.is_outcome_unknown() => Outcome::Unknown(error.to_string()),
        Error::NoLeader | Error::NotServing(_) | Error::TimedOut => {
            Outcome::Refused(format!("the member reaches no quorum ({error}); see `setstone status`"))
        }
        error => Outcome::Refused(error.to_string()),
    }
}
