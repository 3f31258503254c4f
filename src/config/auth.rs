//! How users authenticate.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use super::duration;
use crate::limits;

/// How users authenticate, once authentication is enabled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthConfig {
    /// Type of the tokens.
    pub tokens: Tokens,
    /// Time after its last use at which a simple token expires.
    pub token_ttl: Duration,
    /// Cost of hashing a password with bcrypt, as a power of two.
    pub bcrypt_cost: u32,
    /// Whether the common name of a client's certificate identifies the user, unless the request has a token:
    /// etcd's `--client-cert-auth`.
    pub common_names: bool,
}

impl Default for AuthConfig {
    fn default() -> Self {
        Self {
            tokens: Tokens::Simple,
            token_ttl: limits::TOKEN_TTL,
            bcrypt_cost: limits::BCRYPT_COST,
            common_names: false,
        }
    }
}

/// Type of the tokens. All members need the same.
///
/// The text form is that of etcd's `--auth-token`:
///
/// ```
/// use setstone::config::Tokens;
///
/// assert_eq!("simple".parse(), Ok(Tokens::Simple));
/// assert!("jwt,sign-method=RS256,priv-key=/etc/jwt.pem,ttl=10m".parse::<Tokens>().is_ok());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tokens {
    /// Random tokens that the members store.
    Simple,
    /// Signed tokens.
    Jwt(Jwt),
}

/// Settings for signed tokens (JSON Web Tokens).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwt {
    /// Signature algorithm of RFC 7518, such as `RS256`, `ES256` or `HS256`.
    pub method: String,
    /// PEM file with the public key. Not needed if there is a private key.
    pub public_key: Option<PathBuf>,
    /// PEM file with the private key, or for `HS…` a file with the secret. Without it, the members only
    /// verify tokens, and another service must sign them.
    pub private_key: Option<PathBuf>,
    /// Lifetime of a token.
    pub ttl: Duration,
}

impl AuthConfig {
    /// Returns a description of the first invalid value, if there is one.
    pub(super) fn validate(&self) -> Result<(), String> {
        let (least, most) = (limits::BCRYPT_COST_MIN, limits::BCRYPT_COST_MAX);
        if !(least..=most).contains(&self.bcrypt_cost) {
            return Err(format!("the bcrypt cost {} is invalid; use {least} to {most}", self.bcrypt_cost));
        }
        let ttl = match &self.tokens {
            Tokens::Simple => self.token_ttl,
            Tokens::Jwt(jwt) => jwt.ttl,
        };
        if ttl < Duration::from_secs(1) {
            return Err(format!("the token lifetime of {ttl:?} is too short; use at least 1s"));
        }
        Ok(())
    }
}

/// Parses etcd's `--auth-token`: `simple`, or `jwt,sign-method=…,priv-key=…,pub-key=…,ttl=…`.
impl FromStr for Tokens {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = text.split(',');
        match parts.next() {
            Some("simple") => match parts.next() {
                None => Ok(Self::Simple),
                Some(_) => Err("simple tokens have no options".into()),
            },
            Some("jwt") => jwt(parts).map(Self::Jwt),
            _ => Err("not a token type; use simple or jwt,…".into()),
        }
    }
}

/// An error quotes no option, which may be a part of a secret that was given in place of its path.
fn jwt<'a>(options: impl Iterator<Item = &'a str>) -> Result<Jwt, String> {
    let (mut method, mut public_key, mut private_key, mut ttl) = (None, None, None, None);
    for (number, option) in (1_usize..).zip(options) {
        let (name, value) =
            option.split_once('=').ok_or_else(|| format!("option {number} is not NAME=VALUE"))?;
        let slot = match name {
            "sign-method" => &mut method,
            "pub-key" => &mut public_key,
            "priv-key" => &mut private_key,
            "ttl" => &mut ttl,
            _ => return Err(format!("unknown option {number}; use sign-method, pub-key, priv-key or ttl")),
        };
        if matches!(name, "sign-method" | "ttl") && value.contains('=') {
            return Err(format!("a comma is missing after the value of {name}"));
        }
        if slot.replace(value.to_owned()).is_some() {
            return Err(format!("{name} is given twice"));
        }
    }
    Ok(Jwt {
        method: method.ok_or("sign-method is missing")?,
        public_key: public_key.map(PathBuf::from),
        private_key: private_key.map(PathBuf::from),
        ttl: ttl.map_or(Ok(limits::TOKEN_TTL), |text| duration::parse(&text))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_written_as_etcd_writes_them() {
        assert_eq!("simple".parse(), Ok(Tokens::Simple));
        let jwt = |text: &str| match text.parse() {
            Ok(Tokens::Jwt(jwt)) => jwt,
            other => panic!("{other:?}"),
        };
        let all = jwt("jwt,pub-key=/a/b.pub,priv-key=/a/b.pem,sign-method=RS256,ttl=1h30m");
        assert_eq!((all.method.as_str(), all.ttl), ("RS256", Duration::from_mins(90)));
        assert_eq!(all.public_key, Some("/a/b.pub".into()));
        assert_eq!(all.private_key, Some("/a/b.pem".into()));
        assert_eq!(jwt("jwt,sign-method=HS256,priv-key=k").ttl, limits::TOKEN_TTL);
        for (text, said) in [
            ("", "not a token type"),
            ("opaque", "not a token type"),
            ("simple,ttl=5s", "simple tokens have no options"),
            ("jwt", "sign-method is missing"),
            ("jwt,RS256", "is not NAME=VALUE"),
            ("jwt,sign-method=RS256,sign-method=RS256", "is given twice"),
            ("jwt,sign-method=RS256,key=x", "unknown option"),
            ("jwt,sign-method=RS256,ttl=5x", "not a duration"),
            ("jwt,sign-method=RS256,ttl=-5s", "not a duration"),
            ("jwt,sign-method=RS256,ttl=", "not a duration"),
        ] {
            let error = text.parse::<Tokens>().unwrap_err();
            assert!(error.contains(said), "{text}: {error}");
        }
    }

    #[test]
    fn what_cannot_be_is_said() {
        let good = AuthConfig::default();
        assert_eq!(good.validate(), Ok(()));
        for bcrypt_cost in [3, 19] {
            assert!(AuthConfig { bcrypt_cost, ..good.clone() }.validate().is_err());
        }
        assert!(AuthConfig { token_ttl: Duration::ZERO, ..good }.validate().is_err());
    }
}
