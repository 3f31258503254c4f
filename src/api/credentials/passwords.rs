//! Password hashing with bcrypt.
//!
//! bcrypt is slow on purpose. Hashes therefore run on blocking threads, at most
//! [`limits::PASSWORDS_AT_A_TIME`] at once, so that a flood of passwords leaves the processors to clients
//! that have tokens. Users take turns, and each has a share of the places for waiting passwords.
//!
//! A login counts for the name that it claims. Names without a password have one share together.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use tonic::Code;

use crate::api::wire::texts;
use crate::budget::{Asker, FairQueue, Pool};
use crate::env::{Random, Tasks, run_blocking};
use crate::limits;
use crate::mvcc::auth::{LOCKED, ROOT};
use crate::transport::Failure;

/// Bytes of a password that bcrypt uses.
const PASSWORD_BYTES: usize = 72;

/// Hashes and checks passwords.
#[derive(Debug)]
pub(in crate::api) struct Passwords {
    tasks: Arc<dyn Tasks>,
    random: Arc<dyn Random>,
    cost: u32,
    /// One place for each password that waits or is hashed.
    waiting: Pool,
    /// One turn for each password that is hashed.
    running: FairQueue,
    /// Hash that no password matches, for users without one: a caller must not learn from the response time
    /// whether a user exists.
    decoy: Bytes,
}

impl Passwords {
    pub(in crate::api) fn new(tasks: Arc<dyn Tasks>, random: Arc<dyn Random>, cost: u32) -> Self {
        let decoy = format!("$2b${cost:02}${}", ".".repeat(22 + 31));
        Self {
            tasks,
            random,
            cost,
            waiting: Pool::giving(limits::PASSWORDS_WAITING),
            running: FairQueue::new(limits::PASSWORDS_AT_A_TIME),
            decoy: decoy.into(),
        }
    }

    /// Hashes a new password. Only administrators set one, so it takes a turn of `root`.
    pub(in crate::api) async fn hash(&self, password: String) -> Result<Bytes, Failure> {
        if password.len() > PASSWORD_BYTES {
            // The text is Go's. The code is the one that etcd returns with it.
            return Err(Failure::new(Code::Unknown, "bcrypt: password length exceeds 72 bytes"));
        }
        let mut salt = [0; 16];
        for half in salt.as_chunks_mut::<8>().0 {
            half.copy_from_slice(&self.random.next_u64().to_le_bytes());
        }
        let cost = self.cost;
        let hash =
            self.run(Asker::claiming(ROOT, ""), move || bcrypt::hash_with_salt(password, cost, salt)).await?;
        match hash {
            Ok(hash) => Ok(hash.to_string().into()),
            Err(error) => {
                Err(Failure::new(Code::Internal, format!("the password could not be hashed: {error}")))
            }
        }
    }

    /// Returns whether `password` matches `hash`. Without a hash the answer is no, after the same time.
    pub(in crate::api) async fn verify(
        &self,
        asker: Asker,
        password: String,
        hash: Option<Bytes>,
    ) -> Result<bool, Failure> {
        let hash = hash.filter(|hash| *hash != LOCKED);
        let is_decoy = hash.is_none();
        let hash = hash.unwrap_or_else(|| self.decoy.clone());
        let matches = self.run(asker, move || matches(&password, &hash)).await?;
        Ok(matches && !is_decoy)
    }

    /// Runs `job` on a blocking thread when its turn comes.
    async fn run<T: Send + 'static>(
        &self,
        asker: Asker,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let too_many = || Failure::from(texts::TOO_MANY_REQUESTS);
        let waiting = self.waiting.take(asker).ok_or_else(too_many)?;
        // The patience outlasts the wait, so that slow hashes never admit more.
        let turn = self.running.take(asker, 1, 2 * limits::PASSWORD_TURN);
        let turn = tokio::time::timeout(limits::PASSWORD_TURN, turn).await.map_err(|_| too_many())?;
        let job = move || {
            // The caller may be gone. The turn lasts until the work is done.
            let _turn = (waiting, turn);
            job()
        };
        run_blocking(&*self.tasks, job).await.map_err(|_| Failure::from(texts::STOPPED))
    }
}

fn matches(password: &str, hash: &[u8]) -> bool {
    let Ok(hash) = std::str::from_utf8(hash) else { return false };
    // bcrypt compares in constant time.
    password.len() <= PASSWORD_BYTES && is_affordable(hash) && bcrypt::verify(password, hash).unwrap_or(false)
}

/// Returns whether `hash` is a bcrypt hash of at most the permitted cost.
fn is_affordable(hash: &str) -> bool {
    hash.parse::<bcrypt::HashParts>().is_ok_and(|parts| parts.get_cost() <= limits::BCRYPT_COST_MAX)
}

/// Decodes a password hash that a client computed itself.
///
/// # Errors
/// If it is not a bcrypt hash, or costs more than [`limits::BCRYPT_COST_MAX`].
pub(in crate::api) fn decode_hash(hash: &str) -> Result<Bytes, Failure> {
    let decoded = STANDARD.decode(hash).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    decoded
        .filter(|hash| is_affordable(hash))
        .map(Bytes::from)
        .ok_or_else(|| texts::INVALID_AUTH_MANAGEMENT.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::random::SystemRandom;
    use crate::env::tasks::Threads;

    fn ann() -> Asker {
        Asker::claiming("ann", "10.0.0.1")
    }

    fn passwords() -> Passwords {
        Passwords::new(Arc::new(Threads), Arc::new(SystemRandom), limits::BCRYPT_COST_MIN)
    }

    #[tokio::test]
    async fn a_password_is_that_of_its_hash_and_no_other() {
        let passwords = passwords();
        let long = "x".repeat(72);
        for password in ["", "pw", "ü\0x", long.as_str()] {
            let hash = passwords.hash(password.into()).await.unwrap();
            assert!(hash.starts_with(b"$2b$04$") && hash.len() == 60);
            assert!(
                passwords.verify(ann(), password.into(), Some(hash.clone())).await.unwrap(),
                "{password:?}"
            );
            assert!(!passwords.verify(ann(), format!("{password}y"), Some(hash.clone())).await.unwrap());
            assert_ne!(passwords.hash(password.into()).await.unwrap(), hash, "salted");
        }
        assert_eq!(passwords.hash("x".repeat(73)).await.unwrap_err().code, Code::Unknown);
        assert!(!passwords.verify(ann(), "pw".into(), None).await.unwrap());
        assert!(!passwords.verify(ann(), "pw".into(), Some("none".into())).await.unwrap());
        assert!(passwords.decoy.len() == 60 && is_affordable(std::str::from_utf8(&passwords.decoy).unwrap()));
    }

    #[test]
    fn hashes_of_go_are_understood_and_those_that_cost_too_much_are_not() {
        // Of golang.org/x/crypto/bcrypt for "pw", cost 4; and the example of bcrypt's paper.
        let hash = b"$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW";
        assert!(matches("U*U", hash));
        assert!(!matches("U*V", hash));
        let encode = |text: &str| STANDARD.encode(text);
        assert!(decode_hash(&encode(std::str::from_utf8(hash).unwrap())).is_ok());
        let costly = std::str::from_utf8(hash).unwrap().replace("$05$", "$31$");
        for refused in [encode(&costly), encode("x"), "?".into(), String::new()] {
            assert!(decode_hash(&refused).is_err(), "{refused}");
        }
        assert!(!matches("U*U", costly.as_bytes()), "in no time");
    }

    #[tokio::test]
    async fn a_flood_is_refused_and_the_rest_is_done() {
        let passwords = Arc::new(passwords());
        let asked: Vec<_> = (0..limits::PASSWORDS_WAITING + 10)
            .map(|_| {
                let passwords = Arc::clone(&passwords);
                tokio::spawn(async move { passwords.hash("pw".into()).await })
            })
            .collect();
        let mut refused = 0;
        for asked in asked {
            match asked.await.unwrap() {
                Ok(hash) => assert_eq!(hash.len(), 60),
                Err(failure) => {
                    assert_eq!(failure, Failure::from(texts::TOO_MANY_REQUESTS));
                    refused += 1;
                }
            }
        }
        assert!((1..=10).contains(&refused), "{refused}");
        assert!(passwords.hash("pw".into()).await.is_ok(), "there is room again");
    }

    #[tokio::test(start_paused = true)]
    async fn a_login_waits_for_its_turn_on_a_busy_machine() {
        let passwords = Arc::new(passwords());
        let others = passwords.running.take(ann(), limits::PASSWORDS_AT_A_TIME, limits::PASSWORD_TURN).await;
        let release = async {
            tokio::time::advance(std::time::Duration::from_secs(30)).await;
            drop(others);
        };
        let (hash, ()) = tokio::join!(passwords.hash("pw".into()), release);
        assert_eq!(hash.unwrap().len(), 60);
    }

    #[tokio::test]
    async fn a_flood_of_logins_neither_refuses_nor_delays_another_user_or_address() {
        for modest in [Asker::claiming("bob", "10.0.0.1"), Asker::claiming("ann", "10.0.0.2")] {
            let passwords = passwords();
            let busy =
                passwords.running.take(ann(), limits::PASSWORDS_AT_A_TIME, limits::PASSWORD_TURN).await;
            let mut flood = Vec::new();
            for _ in 0..500 {
                let mut login = Box::pin(passwords.run(ann(), || ()));
                flood.extend(futures::poll!(&mut login).is_pending().then_some(login));
            }
            assert_eq!(flood.len(), limits::PASSWORDS_WAITING);
            let mut login = Box::pin(passwords.run(modest, || ()));
            assert!(futures::poll!(&mut login).is_pending());
            drop(busy);
            // No login of the flood has ended.
            assert_eq!(login.await, Ok(()));
        }
    }
}
