//! Authentication of calls: whether it is enabled, and the users of the simple tokens. Every call needs both,
//! so they are kept beside the state, where a call does not wait for apply. Apply updates them while it holds
//! the lock of the state.
//!
//! As in etcd, a command in the log creates a simple token, so all members know it. Members keep tokens in
//! memory only. After a restart or an installed snapshot, a member knows no token, and its clients must
//! authenticate again. Entries that are in the log when a member starts create no token either, because it
//! may have expired long ago. Each member expires a token by its own clock, after some time without use
//! there.
//!
//! A token names the log entry that created it, so after a switchover a member cannot tell the other cluster's token
//! from a new one of its own. It takes a read index, and refuses the token if it is still unknown.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::tokens::Tokens;
use crate::limits;
use crate::mvcc::auth::{Auth, AuthEvent, ROOT};

/// Whether callers must authenticate, as far as one member knows.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Authentication<'a> {
    /// The member has not caught up since its process started. Its state may be empty or old, and says nothing
    /// about the users of the cluster.
    Unknown,
    /// Every caller may do everything.
    Disabled,
    /// Callers need a user.
    Enabled(&'a AccessState),
}

/// The part of authentication that every call needs, on one member.
#[derive(Debug)]
pub struct AccessState {
    enabled: AtomicBool,
    has_tenants: AtomicBool,
    revision: AtomicU64,
    tokens: Mutex<Tokens>,
    /// Last entry that was in the log when the member started. Entries up to it create no token.
    replayed: AtomicU64,
    /// A number that changes with users, roles and permissions.
    changes: watch::Sender<u64>,
}

fn has_tenants(auth: &Auth) -> bool {
    auth.users().filter(|user| *user != ROOT).nth(1).is_some()
}

impl AccessState {
    /// Returns the state of authentication for a store with these users.
    pub fn new(auth: &Auth) -> Self {
        Self {
            enabled: AtomicBool::new(auth.is_enabled()),
            has_tenants: AtomicBool::new(has_tenants(auth)),
            revision: AtomicU64::new(auth.revision()),
            tokens: Mutex::new(Tokens::new(limits::TOKEN_TTL)),
            replayed: AtomicU64::new(0),
            changes: watch::Sender::new(0),
        }
    }

    /// As [`AccessState::new`], for a store that was loaded from disk. No entry creates a token before
    /// [`AccessState::replays_up_to`] is called.
    pub(crate) fn loaded(auth: &Auth) -> Self {
        let access = Self::new(auth);
        access.replays_up_to(u64::MAX);
        access
    }

    /// Sets the last entry that was in the log when the member started.
    pub(crate) fn replays_up_to(&self, index: u64) {
        self.replayed.store(index, Ordering::Release);
    }

    /// Whether calls must authenticate.
    pub fn is_enabled(&self) -> bool {
        self.enabled.load(Ordering::Acquire)
    }

    /// Whether the cluster has several users beside `root`.
    pub(crate) fn has_tenants(&self) -> bool {
        self.has_tenants.load(Ordering::Acquire)
    }

    /// The auth revision.
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    /// Follows changes of users, roles and permissions.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Sets the time after the last use at which a token expires.
    pub fn set_token_ttl(&self, ttl: Duration) {
        self.tokens.lock().ttl = ttl;
    }

    /// Returns the user of a token, and renews the token. `None` if it is unknown or has expired.
    pub fn user_of(&self, token: &str) -> Option<String> {
        self.tokens.lock().renew(token, Instant::now())
    }

    /// Follows the applied entry `index`: takes over the users in the new state, and the changes of tokens in
    /// the entry's events.
    pub fn follow(&self, auth: &Auth, events: &[AuthEvent], index: u64) {
        let is_new = index > self.replayed.load(Ordering::Acquire);
        for event in events {
            let mut tokens = self.tokens.lock();
            match event {
                AuthEvent::Issued { token, user } if is_new => tokens.add(token, user, Instant::now()),
                AuthEvent::Issued { .. } => {}
                AuthEvent::Forget(user) => tokens.forget(user),
                AuthEvent::ForgetAll => *tokens = Tokens::new(tokens.ttl),
            }
        }
        self.has_tenants.store(has_tenants(auth), Ordering::Release);
        let was = self.revision.swap(auth.revision(), Ordering::AcqRel);
        let was_enabled = self.enabled.swap(auth.is_enabled(), Ordering::AcqRel);
        if was != auth.revision() || was_enabled != auth.is_enabled() {
            self.changes.send_modify(|number| *number = number.wrapping_add(1));
        }
    }

    /// Follows the installation of a snapshot. Forgets all tokens, because a password may have changed in
    /// between.
    pub(crate) fn jump(&self, auth: &Auth) {
        self.follow(auth, &[AuthEvent::ForgetAll], 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn issued(token: &str, user: &str) -> AuthEvent {
        AuthEvent::Issued { token: token.into(), user: user.into() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_lives_as_long_as_it_is_used_and_some_time_more() {
        let (auth, ttl) = (Auth::default(), Duration::from_secs(10));
        let access = AccessState::new(&auth);
        access.set_token_ttl(ttl);
        access.follow(&auth, &[issued("a.1", "alice"), issued("b.1", "bob")], 1);
        for _ in 0..5 {
            tokio::time::advance(Duration::from_millis(9_999)).await;
            assert_eq!(access.user_of("a.1").as_deref(), Some("alice"));
        }
        assert_eq!(access.user_of("b.1"), None, "nobody used it");
        assert_eq!(access.user_of("c.1"), None);
        tokio::time::advance(ttl).await;
        assert_eq!(access.user_of("a.1"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn tokens_that_are_void_are_forgotten_and_those_whose_time_is_over_make_room() {
        let auth = Auth::default();
        let access = AccessState::new(&auth);
        access.follow(&auth, &[issued("a.1", "alice"), issued("a.2", "alice"), issued("b.1", "bob")], 1);
        access.follow(&auth, &[AuthEvent::Forget("alice".into())], 1);
        assert_eq!((access.user_of("a.1"), access.user_of("a.2")), (None, None));
        assert!(access.user_of("b.1").is_some());
        access.jump(&auth);
        assert_eq!(access.user_of("b.1"), None);

        access.follow(&auth, &[issued("a.3", "alice")], 1);
        tokio::time::advance(limits::TOKEN_TTL).await;
        access.follow(&auth, &[issued("b.2", "bob")], 1);
        assert_eq!(access.tokens.lock().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn what_was_in_the_log_already_makes_no_token() {
        let auth = Auth::default();
        let access = AccessState::loaded(&auth);
        access.follow(&auth, &[issued("a.1", "alice")], 1);
        access.replays_up_to(2);
        access.follow(&auth, &[issued("a.2", "alice")], 2);
        access.follow(&auth, &[issued("a.3", "alice")], 3);
        assert_eq!((access.user_of("a.1"), access.user_of("a.2")), (None, None));
        assert!(access.user_of("a.3").is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn there_are_never_more_than_there_may_be() {
        let auth = Auth::default();
        let access = AccessState::new(&auth);
        let mut events: Vec<_> = (0..limits::TOKENS).map(|n| issued(&format!("a.{n}"), "alice")).collect();
        access.follow(&auth, &events, 1);
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(access.user_of("a.0").is_some(), "used last");
        events = vec![issued("b.0", "bob")];
        access.follow(&auth, &events, 1);
        assert_eq!(access.tokens.lock().len(), limits::TOKENS);
        assert!(access.user_of("b.0").is_some() && access.user_of("a.0").is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn the_logins_of_one_user_evict_no_token_of_another() {
        let auth = Auth::default();
        let access = AccessState::new(&auth);
        access.follow(&auth, &[issued("b.0", "bob")], 1);
        tokio::time::advance(Duration::from_millis(1)).await;
        let flood: Vec<_> = (0..limits::TOKENS).map(|n| issued(&format!("a.{n}"), "alice")).collect();
        access.follow(&auth, &flood, 1);
        assert!(access.user_of("b.0").is_some() && access.user_of("a.0").is_none());
    }
}
