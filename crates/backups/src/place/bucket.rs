//! The buckets that a process uses, each with a client that keeps its connections and credentials between calls.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::cloud_settings::{self, Cloud, Store, Variables};
use super::{Place, PlaceError, Remedy, web};

/// The buckets that were used so far. Settings name them, so they are few.
#[derive(Default)]
pub(super) struct Buckets {
    /// Variables that stand for those of the process.
    pub(super) variables: Option<Variables>,
    /// A client that stands for those of all buckets.
    pub(super) substitute: Option<Arc<dyn Store>>,
    pub(super) used: Mutex<Vec<Arc<Bucket>>>,
}

// The variables have secrets.
impl fmt::Debug for Buckets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Buckets").finish_non_exhaustive()
    }
}

impl Buckets {
    pub(super) fn get(&self, cloud: Cloud, name: &str) -> Arc<Bucket> {
        let mut used = self.used.lock();
        if let Some(bucket) = used.iter().find(|bucket| bucket.cloud == cloud && bucket.name == name) {
            return bucket.clone();
        }
        let variables = self.variables.clone().unwrap_or_else(cloud_settings::variables);
        let state = Mutex::new(State { variables: cloud_settings::trimmed(variables), store: None });
        let bucket =
            Arc::new(Bucket { cloud, name: name.to_owned(), substitute: self.substitute.clone(), state });
        used.push(bucket.clone());
        bucket
    }
}

/// A bucket and its client.
pub(super) struct Bucket {
    cloud: Cloud,
    name: String,
    substitute: Option<Arc<dyn Store>>,
    state: Mutex<State>,
}

struct State {
    variables: Variables,
    store: Option<Arc<dyn Store>>,
}

impl Bucket {
    /// Returns the client, and creates it if there is none.
    pub(super) fn store(&self, place: &Place) -> Result<Arc<dyn Store>, PlaceError> {
        let mut state = self.state.lock();
        if let Some(store) = self.substitute.as_ref().or(state.store.as_ref()) {
            return Ok(store.clone());
        }
        let made = cloud_settings::client(self.cloud, &state.variables, &self.name);
        Ok(state.store.insert(made.map_err(|reason| place.error(Remedy::Change, reason))?).clone())
    }

    /// Returns the client for one upload in parts. Its further headers must not reach other requests, such as removals.
    pub(super) fn store_for_parts(&self, place: &Place) -> Result<Arc<dyn Store>, PlaceError> {
        let usual = self.store(place)?;
        let state = self.state.lock();
        match cloud_settings::options_for_parts(&state.variables) {
            Some(options) if self.cloud == Cloud::Amazon && self.substitute.is_none() => {
                cloud_settings::amazon(&state.variables, &self.name, options)
                    .map_err(|reason| place.error(Remedy::Change, reason))
            }
            _ => Ok(usual),
        }
    }

    /// Returns whether a write was refused for lack of a checksum, as Object Lock does. Then all later writes have
    /// one. They have none at first, because not every store with the protocol of S3 accepts it.
    pub(super) fn learns_checksums(&self, error: &object_store::Error) -> bool {
        const VARIABLE: &str = "AWS_CHECKSUM_ALGORITHM";
        let text = web::causes(error).to_ascii_lowercase();
        let answer = text.split_once("status code: 400").map_or("", |(_, answer)| answer);
        if self.cloud != Cloud::Amazon || !(answer.contains("checksum") || answer.contains("content-md5")) {
            return false;
        }
        let mut state = self.state.lock();
        if !state.variables.iter().any(|(name, _)| name == VARIABLE) {
            state.variables.push((VARIABLE.into(), "sha256".into()));
            state.store = None;
        }
        true
    }

    /// Explains a failure. The next call gets a new client, because a file with credentials or authorities may have
    /// been replaced, and a token may have been revoked.
    pub(super) fn failed(&self, place: &Place, error: &object_store::Error) -> PlaceError {
        if !matches!(error, object_store::Error::NotFound { .. }) {
            self.state.lock().store = None;
        }
        explain(place, error)
    }
}

fn explain(place: &Place, error: &object_store::Error) -> PlaceError {
    use object_store::Error as E;
    let text = web::causes(error);
    let server = element(&text, "Message").or_else(|| element(&text, "Code")).unwrap_or(&text);
    let status = text.split_once("status code: ").and_then(|(_, rest)| rest.get(..3)).unwrap_or_default();
    match (error, status) {
        (E::NotFound { .. }, _) | (_, "404") => {
            place.error(Remedy::Change, format!("there is no such bucket or object ({server})"))
        }
        (E::PermissionDenied { .. } | E::Unauthenticated { .. }, _) | (_, "401" | "403") => {
            place.error(Remedy::Change, format!("the credentials do not permit this ({server})"))
        }
        // Amazon S3 answers a stalled upload with 400.
        _ if status.parse().is_ok_and(web::may_pass) || element(&text, "Code") == Some("RequestTimeout") => {
            place.error(Remedy::Wait, server)
        }
        // A wrong region, account or setting.
        _ if status.starts_with('4') || text.contains("redirect") => place.error(Remedy::Change, server),
        (E::Generic { .. } | E::JoinError { .. }, _) => place.error(Remedy::Wait, server),
        _ => place.error(Remedy::Change, server),
    }
}

/// Returns the content of an element in the server's XML.
fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    rest.split_once("</").map(|(content, _)| content)
}
