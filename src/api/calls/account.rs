//! The account of one call: who makes it and what it is about, for the tables of load and the audit log.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::Instant;

use super::permission_rules::{Rule, rule};
use super::refusals;
use crate::api::context::Context;
use crate::api::queue::Requester;
use crate::api::telemetry::load::{self, Load};
use crate::api::wire::method_list::{Streaming, Unary};
use crate::api::wire::response::Answer;
use crate::api::wire::texts;
use crate::audit::{Action, GIVEN_UP, Operation, Subject};
use crate::budget::{Asker, Share, User};
use crate::mvcc::command::{Command, Txn, TxnOp};
use crate::proto::etcdserverpb::ResponseHeader;
use crate::transport::Failure;
use crate::transport::unread::Answers;

/// The account of a call. A stream keeps it, and settles it for each of its requests.
#[derive(Debug)]
pub(in crate::api) struct Account {
    method: &'static str,
    /// Whether the audit log has each call of the method. Of others it has changes and denials.
    is_always_logged: bool,
    /// Whether the time until an answer is load. It is not if the call waits for other clients.
    is_timed: bool,
    has_audit: bool,
    answers: Answers,
    notes: Mutex<Notes>,
}

#[derive(Debug, Default)]
struct Notes {
    user: Option<Arc<User>>,
    prefix: Vec<u8>,
    /// Bytes that were received and are not counted yet.
    received: usize,
    /// Leases that were granted and are not counted yet.
    grants: u64,
    subject: Subject,
}

impl Account {
    pub(in crate::api) fn of_unary(api: &Context, answers: &Answers, method: Unary) -> Arc<Self> {
        use Unary::{
            Authenticate, Campaign, DeleteRange, LeaseGrant, LeaseRevoke, Lock, Proclaim, Put, Resign, Unlock,
        };
        let is_logged = matches!(
            method,
            Put | DeleteRange
                | LeaseGrant
                | LeaseRevoke
                | Lock
                | Unlock
                | Campaign
                | Proclaim
                | Resign
                | Authenticate
        );
        // A follower makes these two calls each second.
        let is_logged =
            is_logged || rule(method) == Rule::Root && !matches!(method, Unary::Role | Unary::Apply);
        Self::new(api, answers, method.names().1, is_logged, !matches!(method, Lock | Campaign))
    }

    pub(in crate::api) fn of_stream(api: &Context, answers: &Answers, method: Streaming) -> Arc<Self> {
        let (name, is_logged, is_timed) = match method {
            Streaming::Watch => ("Watch", false, false),
            Streaming::KeepAlive => ("LeaseKeepAlive", false, true),
            Streaming::RangeStream => ("RangeStream", false, true),
            Streaming::Observe => ("Observe", false, false),
            Streaming::Snapshot => ("Snapshot", true, true),
            Streaming::Restore => ("Restore", true, true),
            Streaming::Feed => ("Feed", true, false),
        };
        Self::new(api, answers, name, is_logged, is_timed)
    }

    fn new(
        api: &Context,
        answers: &Answers,
        method: &'static str,
        is_always_logged: bool,
        is_timed: bool,
    ) -> Arc<Self> {
        let (has_audit, answers) = (api.audit.is_some(), answers.clone());
        Arc::new(Self { method, is_always_logged, is_timed, has_audit, answers, notes: Mutex::default() })
    }

    /// Notes the user, whose share the connection has from now on. Without one, the name in the certificate stands for it.
    pub(in crate::api) fn note_user(&self, name: Option<&str>) {
        if let Some(name) = name.or_else(|| self.answers.visitor()?.certified.as_deref()) {
            let user = self.answers.share().assign(name);
            self.notes.lock().user = Some(user);
        }
    }

    pub(in crate::api) fn user(&self) -> Option<Arc<User>> {
        self.notes.lock().user.clone()
    }

    /// Returns the share of the noted user on this connection, or else that of the connection.
    pub(in crate::api) fn share(&self) -> Share {
        let share = self.answers.share();
        self.user().map_or_else(|| share.clone(), |user| share.of(&user))
    }

    /// Returns the answers that count for [`Account::share`].
    pub(in crate::api) fn answers(&self) -> Answers {
        self.user().map_or_else(|| self.answers.clone(), |user| self.answers.of_user(&user))
    }

    /// Returns this client while it claims to be `user`.
    pub(in crate::api) fn claiming(&self, user: &str) -> Asker {
        Asker::claiming(user, self.answers.visitor().map_or("", |visitor| &visitor.host))
    }

    pub(in crate::api) fn note_grant(&self) {
        self.notes.lock().grants += 1;
    }

    pub(in crate::api) fn note_received(&self, bytes: usize) {
        self.notes.lock().received += bytes;
    }

    /// Changes the subject, if there is an audit log.
    pub(in crate::api) fn describe(&self, change: impl FnOnce(&mut Subject)) {
        if self.has_audit {
            change(&mut self.notes.lock().subject);
        }
    }

    /// Adds a field to the line in the audit log.
    pub(in crate::api) fn note_text(&self, name: &'static str, text: impl std::fmt::Display) {
        self.describe(|subject| *subject = std::mem::take(subject).with_text(name, &text.to_string()));
    }

    pub(in crate::api) fn note_keys(&self, operation: Operation, key: &Bytes, range_end: &Bytes) {
        self.note_prefix(key);
        self.describe(|subject| subject.add(operation, key, range_end));
    }

    /// Notes a transaction that only reads.
    pub(in crate::api) fn note_reads(&self, txn: &Txn) {
        self.note_prefix(first_key(txn));
        self.describe(|subject| subject.add_txn(txn));
    }

    pub(in crate::api) fn note_command(&self, command: &Command) {
        match command {
            Command::Put(put) => self.note_prefix(&put.key),
            Command::DeleteRange(delete) => self.note_prefix(&delete.key),
            Command::Txn(txn) => self.note_prefix(first_key(txn)),
            _ => {}
        }
        self.describe(|subject| *subject = Subject::of(command));
    }

    pub(in crate::api) fn note_prefix(&self, key: &[u8]) {
        load::prefix_of(key).clone_into(&mut self.notes.lock().prefix);
    }

    /// Adds calls and bytes of answers to the tables of load, with the time since `asked`.
    pub(in crate::api) fn count(&self, api: &Context, calls: u64, bytes_out: usize, asked: Option<Instant>) {
        let (now, mut notes) = (Instant::now(), self.notes.lock());
        let micros = asked.filter(|_| self.is_timed).map_or(0, |asked| (now - asked).as_micros() as u64);
        let bytes_in = std::mem::take(&mut notes.received) as u64;
        let grants = std::mem::take(&mut notes.grants);
        let user = notes.user.as_ref().map_or("", |user| &user.name);
        let client = self.answers.visitor().map_or("", |visitor| &visitor.host);
        let load = Load { calls, bytes_in, bytes_out: bytes_out as u64, micros, grants };
        api.load.lock().add(now - api.started, [user.as_bytes(), client.as_bytes(), &notes.prefix], load);
    }

    /// Ends a request in the audit log. `revision` is asked for only if there is a line.
    pub(in crate::api) fn log(
        &self,
        api: &Context,
        result: Result<(), &Failure>,
        revision: impl FnOnce() -> Option<i64>,
    ) {
        let Some(audit) = &api.audit else { return };
        let subject = std::mem::take(&mut self.notes.lock().subject);
        if self.is_always_logged || subject.is_change || result.is_err_and(refusals::is_denial) {
            let result = result.map(|()| revision()).map_err(|failure| failure.text.as_ref());
            let user = self.user();
            let user = user.as_ref().map_or("", |user| &user.name);
            audit.log(Action { user, address: self.address(), method: self.method, result }, &subject);
        }
    }

    fn address(&self) -> &str {
        self.answers.visitor().map_or("", |visitor| &visitor.address)
    }

    /// Returns the client, for a wait in the queue of a lock or an election.
    pub(in crate::api) fn requester(&self) -> Requester {
        let user = self.user().map_or_default(|user| user.name.clone());
        Requester { share: self.share(), user, address: self.address().into() }
    }

    /// Counts a request of a stream as one call, and ends it in the audit log.
    pub(in crate::api) fn settle(&self, api: &Context, result: Result<(), &Failure>, asked: Option<Instant>) {
        self.count(api, 1, 0, asked);
        self.log(api, result, || None);
    }
}

fn first_key(txn: &Txn) -> &[u8] {
    let of_operation = match txn.success.first().or(txn.failure.first()) {
        Some(TxnOp::Range(range)) => Some(&range.key[..]),
        Some(TxnOp::Put(put)) => Some(&put.key[..]),
        Some(TxnOp::DeleteRange(delete)) => Some(&delete.key[..]),
        Some(TxnOp::Txn(nested)) => Some(first_key(nested)),
        None => None,
    };
    of_operation.or_else(|| Some(&txn.compares.first()?.key)).unwrap_or_default()
}

/// A call with one answer. It is settled when it ends, or when it is dropped because the client has given up.
pub(in crate::api) struct Accounted<'a> {
    api: &'a Context,
    account: Option<&'a Account>,
    asked: Instant,
}

impl<'a> Accounted<'a> {
    pub(in crate::api) fn new(api: &'a Context, account: &'a Account) -> Self {
        Self { api, account: Some(account), asked: Instant::now() }
    }

    pub(in crate::api) fn ends(&mut self, result: Result<&Answer, &Failure>) {
        self.ends_with(result.map(Answer::length), || revision(result.ok()?));
    }

    /// Ends the call with the size of its answer in bytes.
    pub(in crate::api) fn ends_with(
        &mut self,
        result: Result<usize, &Failure>,
        revision: impl FnOnce() -> Option<i64>,
    ) {
        if let Some(account) = self.account.take() {
            account.count(self.api, 1, result.unwrap_or(0), Some(self.asked));
            account.log(self.api, result.map(drop), revision);
        }
    }
}

impl Drop for Accounted<'_> {
    fn drop(&mut self) {
        if self.account.is_some() {
            self.ends(Err(&texts::Text::new(tonic::Code::Cancelled, GIVEN_UP).into()));
        }
    }
}

/// Returns the revision in the header of an answer, which is the first field of each.
fn revision(answer: &Answer) -> Option<i64> {
    const HEADER_KEY: u8 = 1 << 3 | 2;
    let header = answer.message.contents().next()?.strip_prefix(&[HEADER_KEY])?;
    Some(ResponseHeader::decode_length_delimited(header).ok()?.revision).filter(|revision| *revision > 0)
}
