//! Lines of the audit log about the calls of the embedded client. They have no user, and the address `embedded`.

use crate::audit::{Action, Audit, Subject};
use crate::error::Error;
use crate::mvcc::auth::AuthCommand;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, Reply};
use crate::mvcc::lease::LeaseCommand;
use crate::raft::Gate;

/// The line about a call. It is logged when it is dropped, so also if the caller gives up.
pub(super) struct AuditLine<'a> {
    audit: &'a Audit,
    method: &'static str,
    command: Option<Command>,
    subject: Subject,
    result: Result<Option<i64>, String>,
}

/// Makes an administrative call, and logs it.
pub(super) async fn audited<T>(
    audit: Option<&Audit>,
    method: &'static str,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let line = audit.map(|audit| AuditLine::new(audit, method));
    let result = call.await;
    if let Some(mut line) = line {
        line.result = result.as_ref().map(|_| None).map_err(ToString::to_string);
    }
    result
}

impl<'a> AuditLine<'a> {
    #[allow(clippy::unnecessary_box_returns)] // It keeps the future of a call small.
    fn new(audit: &'a Audit, method: &'static str) -> Box<Self> {
        let result = Err(crate::audit::GIVEN_UP.into());
        Box::new(Self { audit, method, command: None, subject: Subject::default(), result })
    }

    /// Begins the line about a command, if there is an audit log.
    pub(super) fn of(audit: Option<&'a Audit>, store: &Gate, command: &Command) -> Option<Box<Self>> {
        let mut line = Self::new(audit?, method(command));
        (line.subject, line.command) = (Subject::of(command), Some(command.clone()));
        if let Command::Lease(LeaseCommand::Revoke { id }) = command {
            let Self { audit, subject, .. } = &mut *line;
            store.look(&mut |state| audit.add_lease_keys(subject, state, *id));
        }
        Some(line)
    }

    /// Ends the line about a command with its reply and term, and returns these.
    pub(super) fn written(
        line: &mut Option<Box<Self>>,
        result: Result<(Reply, u64), Error>,
    ) -> Result<(Reply, u64), Error> {
        if let Some(mut line) = line.take() {
            if let (Some(command), Ok((reply, _))) = (line.command.take(), &result) {
                line.subject.complete(&command, &reply.outcome);
            }
            line.result = result.as_ref().map(|(reply, _)| Some(reply.revision)).map_err(ToString::to_string);
        }
        result
    }
}

impl Drop for AuditLine<'_> {
    fn drop(&mut self) {
        let result = self.result.as_ref().copied().map_err(String::as_str);
        self.audit.log(Action { user: "", address: "embedded", method: self.method, result }, &self.subject);
    }
}

/// Returns the name of the remote method that proposes a command.
fn method(command: &Command) -> &'static str {
    match command {
        Command::Put(_) => "Put",
        Command::DeleteRange(_) => "DeleteRange",
        Command::Txn(_) => "Txn",
        Command::Compact(_) => "Compact",
        Command::Lease(LeaseCommand::Grant { .. }) => "LeaseGrant",
        Command::Lease(_) => "LeaseRevoke",
        Command::Cluster(ClusterCommand::Alarm(_)) => "Alarm",
        Command::Cluster(_) => "Resize",
        Command::Restore(_) => "Restore",
        Command::Limit(_) => "SetLimit",
        Command::Auth(AuthCommand::Enable | AuthCommand::EnableWithRoot { .. }) => "AuthEnable",
        Command::Auth(AuthCommand::Disable) => "AuthDisable",
        Command::Auth(AuthCommand::Authenticate { .. }) => "Authenticate",
        Command::Auth(AuthCommand::UserAdd { .. }) => "UserAdd",
        Command::Auth(AuthCommand::UserDelete { .. }) => "UserDelete",
        Command::Auth(AuthCommand::UserChangePassword { .. }) => "UserChangePassword",
        Command::Auth(AuthCommand::UserGrantRole { .. }) => "UserGrantRole",
        Command::Auth(AuthCommand::UserRevokeRole { .. }) => "UserRevokeRole",
        Command::Auth(AuthCommand::RoleAdd { .. }) => "RoleAdd",
        Command::Auth(AuthCommand::RoleDelete { .. }) => "RoleDelete",
        Command::Auth(AuthCommand::RoleGrantPermission { .. }) => "RoleGrantPermission",
        Command::Auth(AuthCommand::RoleRevokePermission { .. }) => "RoleRevokePermission",
    }
}
