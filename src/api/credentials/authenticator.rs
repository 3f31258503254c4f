//! What a member needs to authenticate users besides the store: password hashing and token signing.

use std::sync::Arc;

use bytes::Bytes;

use super::passwords::Passwords;
use super::tokens::Signed;
use crate::budget::Asker;
use crate::env::{Random, Tasks};
use crate::mvcc::auth::ROOT;

/// Hashes passwords and makes tokens for one member.
#[derive(Debug)]
pub struct Authenticator {
    pub(in crate::api) passwords: Passwords,
    random: Arc<dyn Random>,
    /// Signs tokens. `None` if tokens are simple.
    pub(in crate::api) signed: Option<Signed>,
}

impl Authenticator {
    /// Creates an authenticator that hashes passwords with bcrypt's `cost`, from
    /// [`crate::limits::BCRYPT_COST_MIN`] to [`crate::limits::BCRYPT_COST_MAX`].
    pub fn new(tasks: Arc<dyn Tasks>, random: Arc<dyn Random>, cost: u32, signed: Option<Signed>) -> Self {
        Self { passwords: Passwords::new(tasks, Arc::clone(&random), cost), random, signed }
    }

    /// Returns the hash of a password, for a user of a new cluster.
    ///
    /// # Errors
    /// Returns a message if the password is too long.
    pub(crate) async fn hash_password(&self, password: String) -> Result<Bytes, String> {
        self.passwords.hash(password).await.map_err(|failure| failure.text.into_owned())
    }

    /// Returns whether `hash` is that of a configured password; `None` if the member has no time for the check.
    pub(crate) async fn is_hash_of(&self, hash: Bytes, password: String) -> Option<bool> {
        self.passwords.verify(Asker::claiming(ROOT, ""), password, Some(hash)).await.ok()
    }

    /// Returns the random part of a simple token: 16 letters, as in etcd, which are 91 bits.
    pub(in crate::api) fn token(&self) -> String {
        const LETTERS: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
        let mut token = String::with_capacity(16);
        while token.len() < 16 {
            for byte in self.random.next_u64().to_le_bytes() {
                // 208 is the largest multiple of 52 that fits in a byte, so all letters are equally likely.
                let letter = (byte < 208).then(|| LETTERS.get(usize::from(byte % 52))).flatten();
                token.extend(letter.filter(|_| token.len() < 16).map(|letter| char::from(*letter)));
            }
        }
        token
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::random::SystemRandom;
    use crate::env::tasks::Threads;
    use crate::limits;

    #[test]
    fn tokens_begin_with_sixteen_letters_that_differ() {
        let authenticator =
            Authenticator::new(Arc::new(Threads), Arc::new(SystemRandom), limits::BCRYPT_COST_MIN, None);
        let tokens: std::collections::BTreeSet<_> = (0..100).map(|_| authenticator.token()).collect();
        assert_eq!(tokens.len(), 100);
        for token in tokens {
            assert!(token.len() == 16 && token.chars().all(|c| c.is_ascii_alphabetic()), "{token}");
        }
    }
}
