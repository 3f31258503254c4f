//! Password hashing and tokens, from the configuration.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::api::Authenticator;
use crate::api::credentials::tokens::Signed;
use crate::config::{AuthConfig, Config, Jwt, Tokens};
use crate::env::files::Kind;
use crate::env::real_files::{RealFiles, read_input, shown_key_path, shown_password_path};
use crate::env::{Env, Files as _};
use crate::error::{Error, StartError};
use crate::raft::Gate;
use crate::raft::access::Authentication;

/// Maximum size of a key file in bytes. An RSA key has some thousand.
const KEY_FILE_BYTES: u64 = 64 << 10;

/// Creates the authenticator.
///
/// # Errors
/// Returns [`StartError::Setting`] if a key cannot be read or used.
pub(super) async fn authenticator(config: &AuthConfig, env: &Env) -> Result<Authenticator, StartError> {
    let signed = match &config.tokens {
        Tokens::Simple => None,
        Tokens::Jwt(jwt) => {
            let (jwt, clock) = (jwt.clone(), env.clock.clone());
            let signed = super::blocking(env, move || {
                let Jwt { method, public_key, private_key, ttl } = jwt;
                let (public, private) = (
                    key("pub-key", public_key.as_deref(), &method)?,
                    key("priv-key", private_key.as_deref(), &method)?,
                );
                Signed::new(&method, public.as_deref(), private.as_deref(), ttl, clock)
                    .map_err(|error| StartError::Setting(format!("auth-token: {error}")))
            });
            Some(signed.await?)
        }
    };
    Ok(Authenticator::new(Arc::clone(&env.tasks), Arc::clone(&env.random), config.bcrypt_cost, signed))
}

/// Reads a key file. It is always on the real file system, even if the store is in memory.
fn key(option: &str, path: Option<&Path>, method: &str) -> Result<Option<Vec<u8>>, StartError> {
    let Some(path) = path else { return Ok(None) };
    let content = read_input(path, KEY_FILE_BYTES).map_err(|error| {
        // The key of an HMAC can be any text.
        let path = if method.starts_with("HS") { shown_password_path(path) } else { shown_key_path(path) };
        StartError::Setting(format!("auth-token: cannot read the key {path}: {error}; check {option}"))
    })?;
    Ok(Some(content))
}

/// See [`super::Node::requires_authentication`].
pub(super) async fn is_required(store: &Gate) -> Result<bool, Error> {
    store.catch_up_if_led().await.map_err(Error::NotServing)?;
    match store.authentication() {
        Authentication::Unknown => Err(Error::NotServing("the member is starting".into())),
        Authentication::Disabled => Ok(false),
        Authentication::Enabled(_) => Ok(true),
    }
}

/// The password that `--root-password-file` has for the user `root`.
pub(super) struct RootPassword {
    path: PathBuf,
    /// The content of the file at the start.
    password: String,
    authenticator: Authenticator,
}

fn read_password(path: &Path) -> Result<String, StartError> {
    let failed = |reason: String| {
        StartError::Setting(format!("root-password-file: cannot use {}: {reason}", shown_password_path(path)))
    };
    let text = read_input(path, KEY_FILE_BYTES).and_then(|content| setstone_env::text::decode(&content));
    let text = text.map_err(|error| failed(error.to_string()))?;
    let password = setstone_env::text::password(&text);
    if password.is_empty() || password.contains(['\n', '\0']) {
        return Err(failed("it must contain the password alone, in one line".into()));
    }
    Ok(password.to_owned())
}

impl RootPassword {
    /// Reads the password, if the configuration names a file.
    pub(super) async fn read(config: &Config, env: &Env) -> Result<Option<Self>, StartError> {
        let Some(path) = config.root_password_file.clone() else { return Ok(None) };
        let file = path.clone();
        let password = super::blocking(env, move || read_password(&file)).await?;
        let cost = config.auth.bcrypt_cost;
        let authenticator = Authenticator::new(Arc::clone(&env.tasks), Arc::clone(&env.random), cost, None);
        Ok(Some(Self { path, password, authenticator }))
    }

    /// Returns the present content of the file, which a kubelet replaces when its Secret changes. Returns that of the
    /// start if the file is gone, or is a pipe, which gives its content only once.
    pub(super) async fn present(&self, env: &Env) -> Result<String, StartError> {
        let (path, first) = (self.path.clone(), self.password.clone());
        super::blocking(env, move || {
            let is_file = RealFiles.about(&path).is_ok_and(|about| about.kind == Kind::Regular);
            if is_file { read_password(&path) } else { Ok(first) }
        })
        .await
    }

    /// Returns whether `hash` is that of `password`; `None` if that is unknown.
    pub(super) async fn is_hash_of(&self, hash: Bytes, password: String) -> Option<bool> {
        self.authenticator.is_hash_of(hash, password).await
    }

    /// Returns the hash of the password.
    pub(super) async fn hash(&self) -> Result<Bytes, StartError> {
        let hashed = self.authenticator.hash_password(self.password.clone()).await;
        hashed.map_err(|reason| StartError::Setting(format!("root-password-file: {reason}")))
    }
}
