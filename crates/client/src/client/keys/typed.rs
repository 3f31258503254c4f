//! Values of Rust types, converted by serde.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::exact_json;
use crate::client::{Client, Consistency, KeyValue};
use crate::error::Error;

/// Cause of a failed conversion.
pub type FormatError = Box<dyn std::error::Error + Send + Sync>;

/// Converts values to bytes and back. [`Json`] is the default of [`Typed`].
pub trait Format: 'static {
    /// Converts a value to bytes.
    ///
    /// # Errors
    /// The format cannot represent the value.
    fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, FormatError>;
    /// Converts bytes to a value.
    ///
    /// # Errors
    /// The bytes are not a value of the type.
    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError>;
}

/// Values are JSON, without spaces. Numbers are exact. A value that JSON cannot hold is refused: NaN, an infinity, or
/// more than 127 levels. `Some(None)` and `Some(())` come back as `None`, as always in serde.
#[derive(Clone, Copy, Debug, Default)]
pub struct Json;

impl Format for Json {
    fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, FormatError> {
        exact_json::check(value)?;
        serde_json::to_vec(value).map_err(Into::into)
    }
    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError> {
        serde_json::from_slice(bytes).map_err(Into::into)
    }
}

/// A decoded value, with the other fields of its [`KeyValue`]. [`Typed::entry`] returns one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry<T> {
    /// The key.
    pub key: Bytes,
    /// Its value.
    pub value: T,
    /// Revision at which the key was created.
    pub create_revision: i64,
    /// Revision of its last write. It serves as an entity tag, and in the condition [`modified`](crate::client::txn::modified).
    pub mod_revision: i64,
    /// Number of its writes since it was created.
    pub version: i64,
    /// ID of its lease, or 0.
    pub lease: i64,
}

impl<T: DeserializeOwned> Entry<T> {
    pub(crate) fn decode<F: Format>(pair: KeyValue) -> Result<Self, Error> {
        let KeyValue { key, value, create_revision, mod_revision, version, lease } = pair;
        Ok(Self { value: decode::<T, F>(&key, &value)?, key, create_revision, mod_revision, version, lease })
    }
}

/// A store whose values have the type `T`. [`Kv::typed`](crate::client::Kv::typed) returns one.
///
/// If a value cannot be converted, a call fails with [`Error::Invalid`], which names the key.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use serde::{Deserialize, Serialize};
/// use setstone::client::Kv;
/// # use setstone::client::{Options, Remote};
/// use setstone::Error;
///
/// #[derive(Debug, Deserialize, PartialEq, Serialize)]
/// struct Job {
///     state: String,
///     attempts: u32,
/// }
///
/// # async fn example() -> Result<(), Error> {
/// # let store = Remote::new("127.0.0.1:2379", &Options::default())?;
/// let jobs = store.typed::<Job>();
/// jobs.put("jobs/7", &Job { state: "waiting".into(), attempts: 0 }).await?;
/// let retry = |job: Option<Job>| job.map(|job| Job { attempts: job.attempts + 1, ..job });
/// let job = jobs.update("jobs/7", retry).await?;
/// assert_eq!(job, Some(Job { state: "waiting".into(), attempts: 1 }));
/// # Ok(())
/// # }
/// ```
pub struct Typed<'a, C: ?Sized, T, F = Json> {
    pub(crate) store: &'a C,
    pub(crate) consistency: Consistency,
    kind: PhantomData<fn(T, F) -> T>,
}

impl<C: ?Sized, T, F> fmt::Debug for Typed<'_, C, T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Typed").field(&std::any::type_name::<T>()).finish()
    }
}

impl<'a, C, T, F> Typed<'a, C, T, F>
where
    C: Client + ?Sized,
    T: Serialize + DeserializeOwned + Send + 'static,
    F: Format,
{
    /// Returns `store` with values of the type `T`.
    pub fn new(store: &'a C) -> Self {
        Self { store, consistency: Consistency::Linearizable, kind: PhantomData }
    }

    /// Uses another format.
    pub fn format<G: Format>(self) -> Typed<'a, C, T, G> {
        Typed { consistency: self.consistency, ..Typed::new(self.store) }
    }

    /// Returns the same values, of which the member answers reads and lists by itself, like
    /// [`Kv::local`](crate::client::Kv::local). Calls that write, such as [`Typed::update`], still see the newest value.
    #[must_use]
    pub fn local(&self) -> Self {
        Self { consistency: Consistency::Serializable, ..*self }
    }

    /// Converts the value of a pair, for example of a watched event.
    ///
    /// # Errors
    /// [`Error::Invalid`], which names the key.
    pub fn decode(pair: &KeyValue) -> Result<T, Error> {
        decode::<T, F>(&pair.key, &pair.value)
    }
}

pub(crate) fn decode<T: DeserializeOwned, F: Format>(key: &[u8], value: &[u8]) -> Result<T, Error> {
    F::decode(value).map_err(|error| failed::<T>("does not hold", key, &error))
}

pub(crate) fn encode<T: Serialize, F: Format>(key: &[u8], value: &T) -> Result<Bytes, Error> {
    F::encode(value).map(Bytes::from).map_err(|error| failed::<T>("cannot hold this", key, &error))
}

/// Returns the value of a counter after a step. A key that does not exist counts as 0.
pub(crate) fn add(key: &[u8], old: Option<&Bytes>, step: i64) -> Result<i64, Error> {
    let old = old.map_or(Some(0), |old| std::str::from_utf8(old).ok()?.trim().parse::<i64>().ok());
    old.and_then(|old| old.checked_add(step)).ok_or_else(|| {
        Error::Invalid(format!(
            "the key \"{}\" holds no i64 to which {step} can be added",
            key.escape_ascii()
        ))
    })
}

fn failed<T>(what: &str, key: &[u8], error: &dyn fmt::Display) -> Error {
    let kind = std::any::type_name::<T>();
    Error::Invalid(format!("the key \"{}\" {what} {kind}: {error}", key.escape_ascii()))
}
