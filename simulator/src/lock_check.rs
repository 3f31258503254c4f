//! Checks that each lock has one holder at a time, and that fencing tokens only rise. Pure.
//!
//! A holding lasts from the time when the client learns that it has the lock until it releases the lock or
//! learns that it lost it. All times are simulated milliseconds, which are the same for every client. Each
//! holder writes its token into a register, on the condition that it holds the lock. Later holders have
//! higher tokens, so the value of the register never sinks.

use std::collections::BTreeMap;

use super::history::State;

/// Key prefix of locks and their registers. The other checks do not know these writers.
pub(super) const PREFIX: &str = "locks/";

/// One period in which a client holds a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holding {
    /// Name of the lock.
    pub lock: String,
    /// Name of the holder, for messages.
    pub who: String,
    /// Fencing token of the holding.
    pub token: i64,
    /// Begin of the holding.
    pub from: u64,
    /// End of the holding.
    pub to: u64,
}

impl std::fmt::Display for Holding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { lock, who, token, from, to } = self;
        write!(f, "{who} held {lock} with token {token} from {from} to {to}")
    }
}

/// Returns the key of the register into which the holders of a lock write their tokens.
pub(super) fn register(lock: &str) -> String {
    format!("{lock}.token")
}

/// Returns all violations in the holdings, and in the registers of `states`, which holds the state by
/// revision.
pub fn check(holdings: &[Holding], states: &BTreeMap<i64, State>) -> Vec<String> {
    let mut by_lock: BTreeMap<&str, Vec<&Holding>> = BTreeMap::new();
    for holding in holdings {
        by_lock.entry(&holding.lock).or_default().push(holding);
    }
    let mut wrong = Vec::new();
    for (lock, mut of_lock) in by_lock {
        of_lock.sort_by_key(|holding| (holding.from, holding.to));
        // The holding with the latest end so far.
        let mut last: Option<&Holding> = None;
        for holding in of_lock {
            if let Some(last) = last {
                if holding.from < last.to {
                    wrong.push(format!("TWICE: {last}, and {holding}"));
                }
                if holding.token <= last.token {
                    wrong.push(format!("FENCE: {last}, and then {holding}"));
                }
            }
            if last.is_none_or(|last| holding.to >= last.to) {
                last = Some(holding);
            }
        }
        check_register(lock, states, &mut wrong);
    }
    wrong
}

fn check_register(lock: &str, states: &BTreeMap<i64, State>, wrong: &mut Vec<String>) {
    let key = register(lock);
    let mut highest = 0;
    for (revision, state) in states {
        let Some(kv) = state.get(key.as_bytes()) else { continue };
        let token = std::str::from_utf8(&kv.value).ok().and_then(|text| text.parse::<i64>().ok());
        match token {
            Some(token) if token >= highest => highest = token,
            _ => wrong.push(format!(
                "FENCE: at revision {revision} the register of {lock} holds {:?}, after token {highest}",
                kv.value
            )),
        }
    }
}
