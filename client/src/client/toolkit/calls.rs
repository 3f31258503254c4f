//! Additions to stores, views and pairs.

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::client::txn::bytes;
use crate::client::{Client, KeyValue, Keyspace, Kv, Short, Tx, View, singleton};
use crate::error::Error;

/// The run of a single task that has its place. [`KvExt::singleton_runner`] returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Runner {
    /// Name of the instance: the one given to [`KvExt::as_instance`], or else that of the embedded member. For a remote
    /// client it is the variable `HOSTNAME`, which names a pod, or else the process ID. Empty if the instance runs a
    /// version before 0.4.
    pub instance: String,
    /// The [fencing token](crate::client::Fence::token) of the run.
    pub token: i64,
}

/// Further calls of every store.
pub trait KvExt: Client {
    /// Runs a transaction like [`Kv::transact`], with a closure that owns its keys and values. Each attempt gets a clone
    /// of the closure.
    ///
    /// ```no_run
    /// # use setstone_client as setstone;
    /// use setstone::client::Keyspace;
    /// use setstone::client::toolkit::KvExt;
    ///
    /// async fn visit(store: &Keyspace, user: &str) -> Result<(), setstone::Error> {
    ///     let key = format!("visits/{user}");
    ///     let counted = store.transact_owned(|tx| async move {
    ///         let visits: u64 = tx.get_json(&key).await?.unwrap_or(0);
    ///         tx.put_json(key, &(visits + 1))
    ///     });
    ///     counted.await
    /// }
    /// ```
    ///
    /// # Errors
    /// Those of [`Kv::transact`].
    fn transact_owned<'a, T, F>(&'a self, body: impl FnOnce(Tx<'a>) -> F + Clone + Send + 'a) -> Short<'a, T>
    where
        T: Send + 'a,
        F: Future<Output = Result<T, Error>> + Send + 'a,
    {
        self.try_transact_owned(body)
    }

    /// Runs a transaction like [`KvExt::transact_owned`], with an error type of the caller.
    ///
    /// # Errors
    /// Those of [`Kv::try_transact`].
    fn try_transact_owned<'a, T, E, F>(
        &'a self,
        body: impl FnOnce(Tx<'a>) -> F + Clone + Send + 'a,
    ) -> BoxFuture<'a, Result<T, E>>
    where
        T: Send + 'a,
        E: From<Error> + Send + 'a,
        F: Future<Output = Result<T, E>> + Send + 'a,
    {
        self.try_transact(move |tx| body.clone()(tx))
    }

    /// Returns this store with the name that [`KvExt::singleton_runner`] reports for its single tasks, for example the
    /// address of this instance.
    fn as_instance(&self, name: impl AsRef<str>) -> Keyspace
    where
        Self: Clone + 'static,
    {
        self.keyspace("").named(bytes(name.as_ref()))
    }

    /// Returns the instance that runs the [single task](Kv::singleton) `name`, or `None` if no instance does. An instance
    /// that has died is reported until its lease expires.
    ///
    /// # Errors
    /// Those of [`Client::get`].
    fn singleton_runner(&self, name: impl AsRef<[u8]>) -> Short<'static, Option<Runner>>
    where
        Self: Clone + 'static,
    {
        let (store, name) = (self.keyspace(""), bytes(name));
        let runner = |place: KeyValue| Runner {
            instance: String::from_utf8_lossy(&place.value).into_owned(),
            token: place.create_revision,
        };
        Box::pin(async move { Ok(singleton::holder(&store, &name).await?.map(runner)) })
    }
}

impl<C: Client + ?Sized> KvExt for C {}

/// Further calls of a [`View`].
pub trait ViewExt {
    /// Waits until the view has a change that this handle has not reported, and returns the revision of the newest change.
    ///
    /// A change is a write or deletion of a key in the view, or a load of all values, including the first. Several changes
    /// may be reported as one. Each clone keeps its own position, and cancelling the call loses nothing.
    ///
    /// ```no_run
    /// # use setstone_client as setstone;
    /// use setstone::client::View;
    /// use setstone::client::toolkit::ViewExt;
    ///
    /// async fn follow(mut settings: View<String>) {
    ///     while settings.changed().await.is_ok() {
    ///         println!("{:?}", settings.get("settings/color"));
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    /// [`Error::Stopped`] after the final stop of an embedded member. While the store is unavailable, the call waits.
    fn changed(&mut self) -> Short<'_, i64>;
}

impl<T> ViewExt for View<T> {
    fn changed(&mut self) -> Short<'_, i64> {
        let last_change = &mut self.last_change;
        Box::pin(async move {
            last_change.changed().await.map_err(|_| Error::Stopped)?;
            Ok(*last_change.borrow_and_update())
        })
    }
}

/// Bytes as text: the value of a pair, a key, or a value that a transaction has read.
pub trait Text {
    /// Returns the text.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the bytes are not UTF-8.
    fn text(&self) -> Result<&str, Error>;
}

impl Text for KeyValue {
    fn text(&self) -> Result<&str, Error> {
        std::str::from_utf8(&self.value).map_err(|error| {
            Error::Invalid(format!("the key \"{}\" does not hold text: {error}", self.key.escape_ascii()))
        })
    }
}

impl Text for Bytes {
    fn text(&self) -> Result<&str, Error> {
        std::str::from_utf8(self).map_err(|error| Error::Invalid(format!("the bytes are not text: {error}")))
    }
}
