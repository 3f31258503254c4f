//! The simple tokens of a member. Pure. Apply adds them, so a login must not cost more in a full table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::limits;

/// Maximum number of expired tokens that one login removes. Any number above one empties the table in the end.
const SWEPT: usize = 16;

/// Tokens in the order of their expiry.
type ByExpiry = BTreeSet<(Instant, Arc<str>)>;

#[derive(Debug, Default)]
pub(super) struct Tokens {
    /// Time after its last use at which a token expires.
    pub(super) ttl: Duration,
    /// The user and the expiry of each token.
    known: BTreeMap<Arc<str>, (Arc<str>, Instant)>,
    all: ByExpiry,
    by_user: BTreeMap<Arc<str>, ByExpiry>,
    /// The users by the number of their tokens.
    counts: BTreeSet<(usize, Arc<str>)>,
}

impl Tokens {
    pub(super) fn new(ttl: Duration) -> Self {
        Self { ttl, ..Self::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.known.len()
    }

    /// Adds a token. In a full table, the user with the most tokens loses its least recently used one.
    pub(super) fn add(&mut self, token: &str, user: &str, now: Instant) {
        self.remove(token);
        for _ in 0..SWEPT {
            let Some((_, expired)) = self.all.first().filter(|(until, _)| *until <= now).cloned() else {
                break;
            };
            self.remove(&expired);
        }
        if self.len() >= limits::TOKENS
            && let Some(evicted) = self.counts.last().and_then(|(_, user)| self.oldest_of(user))
        {
            self.remove(&evicted);
        }
        let user = self.by_user.get_key_value(user).map_or_else(|| user.into(), |(name, _)| name.clone());
        let (token, until) = (Arc::<str>::from(token), now + self.ttl);
        self.change_user(&user, |own| own.insert((until, token.clone())));
        self.all.insert((until, token.clone()));
        self.known.insert(token, (user, until));
    }

    /// Renews a token, and returns its user; `None` if it is unknown or has expired.
    pub(super) fn renew(&mut self, token: &str, now: Instant) -> Option<String> {
        let token = self.known.get_key_value(token)?.0.clone();
        let (user, until) = self.known.get_mut(&token).filter(|(_, until)| *until > now)?;
        let before = (std::mem::replace(until, now + self.ttl), token);
        for order in [&mut self.all, self.by_user.get_mut(user)?] {
            order.remove(&before);
            order.insert((*until, before.1.clone()));
        }
        Some(user.to_string())
    }

    /// Removes the tokens of a user.
    pub(super) fn forget(&mut self, user: &str) {
        while let Some(token) = self.oldest_of(user) {
            self.remove(&token);
        }
    }

    fn oldest_of(&self, user: &str) -> Option<Arc<str>> {
        Some(self.by_user.get(user)?.first()?.1.clone())
    }

    fn remove(&mut self, token: &str) {
        let Some((token, (user, until))) = self.known.remove_entry(token) else { return };
        let entry = (until, token);
        self.all.remove(&entry);
        self.change_user(&user, |own| own.remove(&entry));
    }

    fn change_user(&mut self, user: &Arc<str>, change: impl FnOnce(&mut ByExpiry) -> bool) {
        let own = self.by_user.entry(user.clone()).or_default();
        self.counts.remove(&(own.len(), user.clone()));
        change(own);
        if own.is_empty() {
            self.by_user.remove(user);
        } else {
            self.counts.insert((own.len(), user.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With a scan for each login, this would visit four billion tokens.
    #[test]
    fn a_login_touches_few_tokens_of_a_full_table() {
        let (mut tokens, now) = (Tokens::new(limits::TOKEN_TTL), Instant::now());
        for number in 0..limits::TOKENS + 20_000 {
            tokens.add(&number.to_string(), "alice", now);
        }
        assert_eq!(tokens.len(), limits::TOKENS);
        let later = now + limits::TOKEN_TTL;
        tokens.add("late", "bob", later);
        assert_eq!(tokens.len(), limits::TOKENS - SWEPT + 1);
        assert_eq!(tokens.renew("99999", later), None, "it is still in the table, but has expired");
        assert_eq!(tokens.renew("late", later + limits::TOKEN_TTL / 2).as_deref(), Some("bob"));
        tokens.forget("alice");
        assert_eq!([tokens.len(), tokens.all.len(), tokens.by_user.len(), tokens.counts.len()], [1; 4]);
    }
}
