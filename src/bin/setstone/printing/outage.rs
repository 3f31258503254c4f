//! Retries of commands that run until they are interrupted.
//!
//! A permanent error, such as a denied permission, ends a command. Except for `top` and `elect --listen`, a command
//! also fails if the cluster does not answer its first call in time.

use std::io::Write as _;
use std::time::Duration;

use setstone::client::Refusal;
use setstone::internal::error::Reason;
use setstone::internal::error::{Error, shortened};

use super::text;
use crate::advice;
use crate::exit::Failure;

/// Pause after a failed call. By then the client has tried every endpoint.
const PAUSE: Duration = Duration::from_millis(100);

/// What a command knows about its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// It has never answered. An address or a certificate may be wrong, so the command does not wait.
    Never,
    /// It has answered the last call.
    Up,
    /// It is unavailable, and the user knows.
    Down,
}

impl Contact {
    /// Pauses before the next attempt. Reports each outage once.
    ///
    /// # Errors
    /// `error`, if it is a lasting refusal or a write with an unknown outcome, or if the cluster has never answered.
    pub(crate) async fn pause(&mut self, error: Error) -> Result<(), Failure> {
        let reason = advice::describe(&error);
        if *self == Self::Never || !error.is_retryable() || is_certificate_error(&error) {
            return Err(error.into());
        }
        self.wait(&format!("{}; retrying until the cluster answers", text::name(&shortened(&reason)))).await;
        Ok(())
    }

    /// Pauses like [`Contact::pause`], also if the cluster has stopped being the primary.
    pub(crate) async fn pause_for_primary(&mut self, error: Error) -> Result<(), Failure> {
        if *self == Self::Never || !error.is_remote_refusal(Refusal::Following) {
            return self.pause(error).await;
        }
        // The refusal's own text advises a step that would switch the regions back.
        self.wait("the cluster is no longer the primary; retrying until --endpoints leads to the primary")
            .await;
        Ok(())
    }

    async fn wait(&mut self, message: &str) {
        if std::mem::replace(self, Self::Down) == Self::Up {
            // The command goes on if nothing reads its messages.
            let _ = writeln!(std::io::stderr(), "setstone: {message}");
        }
        // Some errors come at once, and nothing tells when the cluster is back.
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns whether either side has refused the other's certificate. The client reports that as an unavailable member.
fn is_certificate_error(error: &Error) -> bool {
    matches!(Reason::of(error), Reason::CertificateRefused | Reason::CertificateInvalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_outage_of_a_known_cluster_is_retried() {
        let denied =
            Error::Remote { code: 7, text: "etcdserver: permission denied".into(), outcome_unknown: false };
        let unreached = |cause: &dyn std::fmt::Display| Error::Remote {
            code: 14,
            text: format!("a:1: {cause}"),
            outcome_unknown: false,
        };
        let untrusted = "invalid peer certificate: UnknownIssuer";
        let revoked = "received fatal alert: CertificateRevoked";
        for (mut contact, error, retries) in [
            (Contact::Up, Error::TimedOut, true),
            (Contact::Down, Error::NoLeader, true),
            (Contact::Never, Error::TimedOut, false),
            (Contact::Down, denied, false),
            (Contact::Up, unreached(&"Connection refused"), true),
            (Contact::Down, unreached(&untrusted), false),
            (Contact::Up, unreached(&revoked), false),
            (Contact::Up, Error::OutcomeUnknown("late".into()), false),
        ] {
            assert_eq!(contact.pause(error.clone()).await.is_ok(), retries, "{error}");
        }
    }
}
