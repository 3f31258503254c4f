//! An object store on virtual time. It stands in for the client of a bucket, so it also makes that client's repetitions.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;
use object_store::{
    Attributes, CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload,
    ObjectMeta, ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart,
};
use parking_lot::Mutex;
use setstone_backups::place::Places;
use setstone_env::clock::SystemClock;
use setstone_env::{Clock as _, Tasks};
use setstone_fakes::simulated_files::SimulatedFiles;
use setstone_types::limits;
use tokio::time::sleep;

use super::dice::Dice;

/// Time that a request takes.
const ROUND_TRIP: Duration = Duration::from_millis(2);
/// Longest delay that the dice choose, in milliseconds. A folder's requests are repeated after half of it.
const DELAY_MILLIS: u64 = 6_000;

/// What happens to one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mishap {
    /// It takes effect, and its answer is lost. The client repeats it, and gets the answer to that.
    Repeated,
    /// It takes effect, and the client gives up without an answer.
    Unanswered,
    /// It takes effect, and its answer takes this long.
    Slow(Duration),
    /// The client gives up, and the request takes effect this much later.
    Late(Duration),
    /// It never arrives.
    Dropped,
    /// It never arrives, and the client gives up only after this time.
    Stalled(Duration),
}

/// A request that changes the store. Uploads in parts have numbers.
#[derive(Debug)]
enum Change {
    Put(Bytes),
    Delete,
    Begin(u64),
    Part(u64, usize, Bytes),
    Complete(u64),
    Abort(u64),
}

impl Change {
    /// Returns whether it removes or stores a whole object; `None` for the first steps of an upload.
    fn removes(&self) -> Option<bool> {
        match self {
            Self::Put(_) | Self::Complete(_) => Some(false),
            Self::Delete | Self::Abort(_) => Some(true),
            Self::Begin(_) | Self::Part(..) => None,
        }
    }
}

#[derive(Debug)]
#[allow(clippy::struct_excessive_bools)] // Each is a switch.
struct State {
    dice: Dice,
    objects: BTreeMap<String, Bytes>,
    uploads: BTreeMap<u64, BTreeMap<usize, Bytes>>,
    /// Requests on their way, each with the time of its arrival and its key.
    late: Vec<(u64, String, Change)>,
    /// Mishaps for the next removal or storing of a key with this suffix.
    planned: Vec<(bool, &'static str, Mishap)>,
    /// Share of the other requests that have a mishap, in percent.
    unreliable: u64,
    /// Objects that cannot be read, each with whether the store refuses it or does not answer.
    unreadable: BTreeMap<String, bool>,
    is_away: bool,
    is_read_only: bool,
    is_write_once: bool,
    is_append_only: bool,
    /// A suffix of keys, and the delay of their changes.
    slow: Option<(&'static str, Duration)>,
}

fn no_answer() -> Error {
    Error::Generic { store: "simulated", source: "no answer".into() }
}

fn not_found(key: &str) -> Error {
    Error::NotFound { path: key.into(), source: "no such key or upload".into() }
}

fn not_used() -> Error {
    Error::NotSupported { source: "members do not make this request".into() }
}

impl State {
    fn store(&mut self, key: &str, content: Bytes) -> Result<()> {
        if self.is_read_only || self.is_write_once && self.objects.contains_key(key) {
            return Err(Error::PermissionDenied { path: key.into(), source: "retention policy".into() });
        }
        self.objects.insert(key.into(), content);
        Ok(())
    }

    /// Carries out a request. Like Google and Azure, it refuses to remove what is missing.
    fn apply(&mut self, key: &str, change: &Change) -> Result<()> {
        let missing = || not_found(key);
        match change {
            Change::Put(content) => self.store(key, content.clone())?,
            Change::Delete if self.is_append_only => {
                return Err(Error::PermissionDenied { path: key.into(), source: "append-only".into() });
            }
            Change::Delete => drop(self.objects.remove(key).ok_or_else(missing)?),
            Change::Begin(upload) => drop(self.uploads.insert(*upload, BTreeMap::new())),
            Change::Part(upload, number, part) => {
                self.uploads.get_mut(upload).ok_or_else(missing)?.insert(*number, part.clone());
            }
            Change::Complete(upload) => {
                let parts: Vec<Bytes> =
                    self.uploads.remove(upload).ok_or_else(missing)?.into_values().collect();
                self.store(key, parts.concat().into())?;
            }
            Change::Abort(upload) => drop(self.uploads.remove(upload).ok_or_else(missing)?),
        }
        Ok(())
    }

    fn planned_mishap(&mut self, key: &str, change: &Change) -> Option<Mishap> {
        let is_meant = |(removes, suffix, _): &(bool, &str, _)| {
            change.removes() == Some(*removes) && key.ends_with(suffix)
        };
        let at = self.planned.iter().position(is_meant)?;
        Some(self.planned.remove(at).2)
    }

    fn random_mishap(&self) -> Option<Mishap> {
        if !self.dice.chance(self.unreliable) {
            return None;
        }
        let delay = Duration::from_millis(self.dice.below(DELAY_MILLIS));
        let all = [
            Mishap::Repeated,
            Mishap::Unanswered,
            Mishap::Slow(delay),
            Mishap::Late(delay),
            Mishap::Dropped,
            Mishap::Stalled(delay),
        ];
        self.dice.pick(&all).copied()
    }
}

/// One bucket, which has every name. Clones share it.
#[derive(Clone)]
pub struct Objects(Arc<Mutex<State>>);

impl fmt::Debug for Objects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Objects").finish_non_exhaustive()
    }
}

impl Objects {
    pub fn new(dice: Dice) -> Self {
        Self(Arc::new(Mutex::new(State {
            dice,
            objects: BTreeMap::new(),
            uploads: BTreeMap::new(),
            late: Vec::new(),
            planned: Vec::new(),
            unreliable: 0,
            unreadable: BTreeMap::new(),
            is_away: false,
            is_read_only: false,
            is_write_once: false,
            is_append_only: false,
            slow: None,
        })))
    }

    /// Returns the access of the machine with this disk. It reaches nothing while that machine has no power.
    pub fn places(&self, disk: &SimulatedFiles, tasks: Arc<dyn Tasks>) -> Places {
        let client = Client { objects: self.clone(), machine: Some(disk.clone()) };
        Places::new(Arc::new(disk.clone()), tasks).with_store(client)
    }

    /// Returns an access for checks. Its requests take no time, and have no faults.
    pub fn observer(&self, disk: &SimulatedFiles, tasks: Arc<dyn Tasks>) -> Places {
        Places::new(Arc::new(disk.clone()), tasks).with_store(Client { objects: self.clone(), machine: None })
    }

    /// Makes every request fail, or ends that.
    pub fn set_away(&self, is_away: bool) {
        self.state().is_away = is_away;
    }

    /// Fails all reads of the present objects: with a refusal, as after a change of the key, or without an answer.
    pub fn make_unreadable(&self, is_refused: bool) {
        let mut state = self.state();
        state.unreadable = state.objects.keys().map(|key| (key.clone(), is_refused)).collect();
    }

    /// Ends the effect of `make_unreadable`.
    pub fn make_readable(&self) {
        self.state().unreadable.clear();
    }

    /// Refuses to store objects, or ends that.
    pub fn set_read_only(&self, is_read_only: bool) {
        self.state().is_read_only = is_read_only;
    }

    /// Refuses to remove objects, or ends that.
    pub fn set_append_only(&self, is_append_only: bool) {
        self.state().is_append_only = is_append_only;
    }

    /// Delays each change of the keys with a suffix by a time, or ends that.
    pub fn set_slow(&self, slow: Option<(&'static str, Duration)>) {
        self.state().slow = slow;
    }

    /// Refuses to replace objects from now on, as a retention policy does.
    pub fn make_write_once(&self) {
        self.state().is_write_once = true;
    }

    /// Gives this share of all requests, in percent, a mishap that the dice choose.
    pub fn set_unreliable(&self, percent: u64) {
        self.state().unreliable = percent;
    }

    /// Plans a mishap for the next request that stores or completes an object with this suffix.
    pub fn on_store(&self, suffix: &'static str, mishap: Mishap) {
        self.state().planned.push((false, suffix, mishap));
    }

    /// Plans a mishap for the next request that removes an object with this suffix, or aborts its upload.
    pub fn on_remove(&self, suffix: &'static str, mishap: Mishap) {
        self.state().planned.push((true, suffix, mishap));
    }

    /// Returns whether all planned mishaps have happened.
    pub fn has_had_mishaps(&self) -> bool {
        self.state().planned.is_empty()
    }

    /// Returns the sizes in bytes of the objects with this suffix, in the order of their names.
    pub fn sizes(&self, suffix: &str) -> Vec<usize> {
        self.state()
            .objects
            .iter()
            .filter(|(key, _)| key.ends_with(suffix))
            .map(|(_, all)| all.len())
            .collect()
    }

    /// Loses the objects with this suffix.
    pub fn lose(&self, suffix: &str) {
        self.state().objects.retain(|key, _| !key.ends_with(suffix));
    }

    /// Returns the state, after the requests that have arrived by now.
    fn state(&self) -> parking_lot::MutexGuard<'_, State> {
        // `os_clock` makes it show virtual time, and the same for all hosts.
        let (mut state, now) = (self.0.lock(), SystemClock.unix_millis());
        let arrived: Vec<_> = state.late.extract_if(.., |(at, ..)| *at <= now).collect();
        for (_, key, change) in arrived {
            // No client waits for the answer.
            let _ = state.apply(&key, &change);
        }
        state
    }
}

#[derive(Clone, Debug)]
struct Client {
    objects: Objects,
    /// The disk of its machine; `None` for an observer.
    machine: Option<SimulatedFiles>,
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a simulated object store")
    }
}

impl Client {
    /// Takes a request to the store. Returns its mishap, if the dice give it one.
    async fn reach(&self) -> Result<Option<Mishap>> {
        let Some(machine) = &self.machine else { return Ok(None) };
        sleep(ROUND_TRIP).await;
        let state = self.objects.state();
        if state.is_away || machine.stopped() { Err(no_answer()) } else { Ok(state.random_mishap()) }
    }

    async fn read<T>(&self, look: impl FnOnce(&BTreeMap<String, Bytes>) -> Result<T>) -> Result<T> {
        let mishap = self.reach().await?;
        let answer = look(&self.objects.state().objects);
        match mishap {
            None | Some(Mishap::Repeated) => {}
            Some(Mishap::Slow(delay)) => sleep(delay).await,
            Some(Mishap::Unanswered | Mishap::Late(_) | Mishap::Dropped | Mishap::Stalled(_)) => {
                return Err(no_answer());
            }
        }
        answer
    }

    async fn change(&self, key: &Path, change: Change) -> Result<PutResult> {
        let (key, random): (&str, _) = (key.as_ref(), self.reach().await?);
        let slow = self.objects.state().slow;
        if let Some((_, delay)) = slow.filter(|(suffix, _)| key.ends_with(suffix)) {
            sleep(delay).await;
        }
        let mishap = self.objects.state().planned_mishap(key, &change).or(random);
        let apply = || self.objects.state().apply(key, &change);
        let answer = match mishap {
            None => apply(),
            Some(Mishap::Repeated) => {
                let _ = apply();
                sleep(limits::BACKUP_BACKOFF_MIN).await;
                apply()
            }
            Some(Mishap::Unanswered) => apply().and(Err(no_answer())),
            Some(Mishap::Slow(delay)) => {
                let answer = apply();
                sleep(delay).await;
                answer
            }
            Some(Mishap::Late(delay)) => {
                let at = SystemClock.unix_millis() + delay.as_millis() as u64;
                self.objects.state().late.push((at, key.to_owned(), change));
                Err(no_answer())
            }
            Some(Mishap::Dropped) => Err(no_answer()),
            Some(Mishap::Stalled(delay)) => {
                sleep(delay).await;
                Err(no_answer())
            }
        };
        answer.map(|()| PutResult { e_tag: None, version: None, extensions: http::Extensions::new() })
    }
}

fn about(key: &str, content: &Bytes) -> Result<ObjectMeta> {
    let (location, size) = (Path::parse(key)?, content.len() as u64);
    Ok(ObjectMeta { location, last_modified: chrono::DateTime::UNIX_EPOCH, size, e_tag: None, version: None })
}

#[tonic::async_trait]
impl ObjectStore for Client {
    async fn put_opts(&self, key: &Path, payload: PutPayload, _: PutOptions) -> Result<PutResult> {
        self.change(key, Change::Put(payload.into())).await
    }

    async fn put_multipart_opts(
        &self,
        key: &Path,
        _: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let number = self.objects.state().dice.next();
        self.change(key, Change::Begin(number)).await?;
        Ok(Box::new(Upload { client: self.clone(), key: key.clone(), number, parts: 0 }))
    }

    async fn get_opts(&self, key: &Path, _: GetOptions) -> Result<GetResult> {
        let key: &str = key.as_ref();
        let content = self.read(|objects| objects.get(key).cloned().ok_or_else(|| not_found(key))).await?;
        match self.objects.state().unreadable.get(key) {
            Some(true) => {
                return Err(Error::PermissionDenied { path: key.into(), source: "another key".into() });
            }
            Some(false) => return Err(no_answer()),
            None => {}
        }
        let meta = about(key, &content)?;
        Ok(GetResult {
            payload: GetResultPayload::Stream(stream::iter([Ok(content)]).boxed()),
            range: 0..meta.size,
            meta,
            attributes: Attributes::new(),
            extensions: http::Extensions::new(),
        })
    }

    fn delete_stream(&self, keys: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let client = self.clone();
        let delete = move |key: Path| {
            let client = client.clone();
            async move { client.change(&key, Change::Delete).await.map(|_| key) }
        };
        keys.and_then(delete).boxed()
    }

    fn list(&self, _: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        stream::iter([Err(not_used())]).boxed()
    }

    async fn list_with_delimiter(&self, _: Option<&Path>) -> Result<ListResult> {
        Err(not_used())
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        Err(not_used())
    }
}

/// Returns the objects and the subfolders of the folder whose keys begin with `prefix`.
fn listing(all: &BTreeMap<String, Bytes>, prefix: &str) -> Result<ListResult> {
    let (mut objects, mut folders) = (Vec::new(), BTreeSet::new());
    for (key, content) in all {
        match key.strip_prefix(prefix).map(|name| name.split_once('/')) {
            Some(Some((folder, _))) => folders.extend([folder]),
            Some(None) => objects.push(about(key, content)?),
            None => {}
        }
    }
    let folders = folders.iter().map(|name| Path::parse(format!("{prefix}{name}")));
    let common_prefixes = folders.collect::<Result<_, _>>()?;
    Ok(ListResult { common_prefixes, objects, extensions: http::Extensions::new() })
}

#[tonic::async_trait]
impl PaginatedListStore for Client {
    async fn list_paginated(
        &self,
        prefix: Option<&str>,
        _: PaginatedListOptions,
    ) -> Result<PaginatedListResult> {
        let result = self.read(|all| listing(all, prefix.unwrap_or_default())).await?;
        Ok(PaginatedListResult { result, page_token: None })
    }
}

#[derive(Debug)]
struct Upload {
    client: Client,
    key: Path,
    number: u64,
    parts: usize,
}

#[tonic::async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, part: PutPayload) -> UploadPart {
        self.parts += 1;
        let (client, key) = (self.client.clone(), self.key.clone());
        let change = Change::Part(self.number, self.parts, part.into());
        Box::pin(async move { client.change(&key, change).await.map(drop) })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        self.client.change(&self.key, Change::Complete(self.number)).await
    }

    async fn abort(&mut self) -> Result<()> {
        self.client.change(&self.key, Change::Abort(self.number)).await.map(drop)
    }
}
