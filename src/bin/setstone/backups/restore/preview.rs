//! `setstone snapshot restore --dry-run`: what a restore of everything would change.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io::Write;

use bytes::Bytes;
use serde_json::json;
use setstone::client::content::item::Item as Kind;
use setstone::client::{Client as _, Range, Remote};
use setstone_backups::folder::Saved;
use setstone_backups::folder::names::time;
use setstone_backups::{Content, Survey};

use crate::Global;
use crate::data::limit;
use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::progress::Working;
use crate::printing::text::Encoding;

/// Number of keys that are shown for each kind of change.
const EXAMPLES: usize = 5;

/// Keys to which the same would happen.
#[derive(Default)]
pub(crate) struct Keys {
    pub(crate) count: u64,
    pub(crate) first: Vec<Bytes>,
}

impl Keys {
    fn add(&mut self, key: &Bytes) {
        self.count += 1;
        if self.first.len() < EXAMPLES {
            self.first.push(Bytes::copy_from_slice(key));
        }
    }

    fn print(&self, what: &str, out: &mut dyn Write) -> std::io::Result<()> {
        writeln!(out, "Keys that would {what}: {}", self.count)?;
        self.first.iter().try_for_each(|key| writeln!(out, "  {}", Encoding::Text.show(key)))?;
        if self.count > EXAMPLES as u64 { writeln!(out, "  …") } else { Ok(()) }
    }
}

/// Returns the keys that only the content has, that differ, and that only the cluster has. If the cluster is read at a
/// revision, the revisions and versions of keys count too.
pub(crate) async fn differences(
    saved: &Saved,
    mut content: Box<dyn Content>,
    store: &Remote,
    revision: Option<i64>,
) -> Result<[Keys; 3], Failure> {
    let _working = Working::on("comparing with the cluster");
    let (hasher, mut theirs) = (RandomState::new(), BTreeMap::new());
    let hash = |value: &[u8], lease: i64, numbers: [i64; 3]| {
        hasher.hash_one((value, lease, revision.map(|_| numbers)))
    };
    while let Some(item) = content.next().map_err(|error| Failure::backup(saved.path(), &error))? {
        if let Some(Kind::Change(change)) = item.item {
            let numbers = [change.create_revision, change.revision, change.version];
            theirs.insert(Bytes::copy_from_slice(&change.key), hash(&change.value, change.lease, numbers));
        }
    }
    let [mut added, mut changed, mut removed] = [(); 3].map(|()| Keys::default());
    let all = Range {
        key: "\0".into(),
        range_end: "\0".into(),
        revision: revision.unwrap_or(0),
        ..Range::default()
    };
    let mut pages = store.pages(all);
    while let Some(page) = pages.next().await.transpose()? {
        for kv in page.kvs {
            match theirs.remove(&kv.key) {
                None => removed.add(&kv.key),
                Some(saved)
                    if saved
                        != hash(&kv.value, kv.lease, [kv.create_revision, kv.mod_revision, kv.version]) =>
                {
                    changed.add(&kv.key);
                }
                Some(_) => {}
            }
        }
    }
    for key in theirs.keys() {
        added.add(key);
    }
    Ok([added, changed, removed])
}

pub(super) async fn run(
    saved: &Saved,
    survey: &Survey,
    content: Box<dyn Content>,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let store = global.client()?;
    let [added, changed, removed] = differences(saved, content, &store, None).await?;
    let (leases, users) = (store.leases().await?.value.len(), store.user_list().await?.value.len());
    let (is_enabled, head) = (store.auth_status().await?.value.enabled, survey.head);
    let limits = limit::count(&store).await?;
    if global.json {
        let document = json!({
            "dry_run": true,
            "file": saved.path().display().to_string(),
            "backup_revision": head.revision,
            "backup_time": saved.origin.map(|origin| time(origin.millis)),
            "keys": survey.keys,
            "leases": survey.leases,
            "users": survey.users,
            "limits": survey.limits,
            "auth_enabled": head.auth_enabled || is_enabled,
            "added": added.count,
            "changed": changed.count,
            "removed": removed.count,
            "now": { "leases": leases, "users": users, "limits": limits, "auth_enabled": is_enabled },
        });
        output::print_json(out, &document)?;
        return Ok(Exit::Ok);
    }
    let switch = |is_on| if is_on { "on" } else { "off" };
    writeln!(
        out,
        "Nothing was changed. A restore of revision {} from {}:",
        head.revision,
        saved.path().display()
    )?;
    added.print("come back", out)?;
    changed.print("change", out)?;
    removed.print("be removed", out)?;
    writeln!(
        out,
        "Leases: {} instead of {leases}\nUsers: {} instead of {users}",
        survey.leases, survey.users
    )?;
    if survey.limits > 0 || limits > 0 {
        writeln!(out, "Limits of prefixes: the backup's {} instead of the present {limits}", survey.limits)?;
    }
    writeln!(out, "Authentication: {}, now {}", switch(head.auth_enabled || is_enabled), switch(is_enabled))?;
    if is_enabled && !head.auth_enabled {
        writeln!(out, "The backup has no authentication, so the present user root stays")?;
    }
    Ok(Exit::Ok)
}
