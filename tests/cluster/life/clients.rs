//! The application. It uses whichever site the operator calls the primary.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::SystemTime;

use bytes::Bytes;
use setstone::Error;
use setstone::client::txn::{always, delete, put, when};
use setstone::client::{self, Kv as _, Lock, Remote, Watch, Watched};
use tokio::time::Instant;

use super::ledger::Content;
use super::{Life, SECOND, insist, pass, site};

/// Prefix of the keys that the ledger accounts for.
const KEPT: &str = "/app/kept/";
/// Prefix of those among them that are written only once.
pub const FIXED: &str = "/app/kept/fixed/";
/// Number of the others. Each one is written again after minutes, so that a later write hides no loss.
const SLOTS: u64 = 1_999;
/// The clients beside that of the ledger. Their calls may fail, but each must succeed after every round.
pub const NAMES: [&str; 4] = ["churn", "login", "watch", "lock"];
const REWRITTEN: &str = "/app/rewritten";
/// Start of each value of that key. So it is in every full backup, and in most pieces.
pub const PLANTED: &[u8] = b"a secret that no bucket may read";

/// Creates the application's user, limit and data.
pub async fn prepare(life: &Life) {
    let script = "setstone role add app; setstone role grant-permission app readwrite /app/ --prefix; \
                  echo password-0 | setstone user add app; setstone user grant-role app app; \
                  setstone limit set /app/short/ --keys 1000";
    life.primary().operate(script).await.unwrap();
    let client = life.primary().client("app");
    // Live data takes half of the quota, as the manual recommends.
    let fixed = (0..100).map(|number| (format!("{FIXED}{number}"), harness::prose(number, 100)));
    let bulk = (0..2 * site::quota())
        .map(|number| (format!("/app/bulk/{number}"), harness::prose(number, 4 << 10).repeat(64)));
    for (key, value) in fixed.chain(bulk) {
        insist("the first data", async || client.put(&key, &value).await).await;
    }
    life.ledger.borrow_mut().content = content(&client).await.unwrap();
}

/// Reads the keys that the ledger accounts for.
pub async fn content(client: &Remote) -> Result<Content, Error> {
    Ok(client.get_prefix(KEPT).await?.into_iter().map(|pair| (pair.key, pair.value)).collect())
}

/// Returns the same from a member's own copy, which a standby serves too.
pub async fn copied_content(client: &Remote) -> Result<Content, Error> {
    let range = client::Range { range_end: client::prefix_end(KEPT.as_bytes()), ..client::txn::get(KEPT) };
    let found = client::Client::get(client, range, client::Consistency::Serializable).await?;
    Ok(found.value.kvs.into_iter().map(|pair| (pair.key, pair.value)).collect())
}

/// Runs all clients for ever.
pub async fn run(life: &Life) {
    let clients = life.sites.each_ref().map(|site| site.client("app"));
    let primary = || clients[*life.primary.borrow()].clone();
    let (holder, token) = (RefCell::new(Weak::new()), Cell::new(0));
    tokio::join!(
        keep_ledger(life, primary),
        churn(life, primary),
        log_in(life),
        watch(life, primary),
        hold_lock(life, primary, &holder, &token),
        hold_lock(life, primary, &holder, &token),
    );
}

async fn keep_ledger(life: &Life, primary: impl Fn() -> Remote) {
    for number in 0.. {
        pass(SECOND / 5).await;
        let _pen = life.pen.lock().await;
        let key = Bytes::from(format!("{KEPT}{}", number % SLOTS));
        let time = humantime::format_rfc3339_millis(SystemTime::now());
        let value = (number % 5 > 0).then(|| Bytes::from(time.to_string()));
        let write =
            value.as_ref().map_or(always().then(delete(&key)), |value| always().then(put(&key, value)));
        let begin = Instant::now();
        let revision = match write.run(&primary()).await {
            Ok(answer) => Some(answer.header.revision),
            Err(error) if error.is_outcome_unknown() => None,
            Err(_) => continue,
        };
        life.ledger.borrow_mut().note(key, value, begin..=Instant::now(), revision);
    }
}

/// Rewrites one key, and creates and deletes short-lived ones.
async fn churn(life: &Life, primary: impl Fn() -> Remote) {
    for number in 0.. {
        pass(SECOND / 2).await;
        let rewrite = always().then(put(REWRITTEN, [PLANTED, &harness::prose(number, 8 << 10)[..]].concat()));
        let all = (0..32).fold(rewrite, |all, at| all.then(put(format!("/app/short/{number}/{at}"), "")));
        let _ = all.run(&primary()).await;
        if primary().delete_prefix("/app/short/").await.is_ok_and(|deleted| deleted > 0) {
            life.note_success("churn");
        }
    }
}

/// Connects, logs in, and leaves a key whose lease expires.
async fn log_in(life: &Life) {
    for number in 0_u64.. {
        pass(2 * SECOND).await;
        let site = life.primary();
        let client = site.client_at(&site.endpoints(), "app", Some(life.password.get()));
        if client.put_with_ttl(format!("/app/sessions/{number}"), "", 5 * SECOND).await.is_ok() {
            life.note_success("login");
        }
    }
}

/// Checks that a watcher gets every version of a key, or learns that it must read again. It resumes at a new primary.
async fn watch(life: &Life, primary: impl Fn() -> Remote) {
    let (mut moves, mut last) = (life.primary.subscribe(), None::<client::KeyValue>);
    loop {
        let start_revision = last.as_ref().map_or(0, |last| last.mod_revision + 1);
        let mut watcher = client::Client::watch(
            &primary(),
            Watch { key: REWRITTEN.into(), start_revision, ..Watch::default() },
        );
        while let Some(Ok(item)) =
            tokio::select! { item = watcher.next() => item, _ = moves.changed() => None }
        {
            match item {
                Watched::Events(events) => {
                    life.note_success("watch");
                    for event in events {
                        let (version, revision) = (event.kv.version, event.kv.mod_revision);
                        let expected = last.replace(event.kv).map_or(version, |last| last.version + 1);
                        assert_eq!(version, expected, "LOST: the watcher's event at revision {revision}");
                    }
                }
                Watched::Compacted(_) => last = None,
                Watched::Began(_) | Watched::Progress(_) => {}
            }
        }
        pass(SECOND).await;
    }
}

/// Checks that a lock has one holder unless its key may be lost, and that its fencing tokens always rise.
async fn hold_lock(
    life: &Life,
    primary: impl Fn() -> Remote,
    holder: &RefCell<Weak<Lock>>,
    token: &Cell<i64>,
) {
    loop {
        pass(SECOND).await;
        let Ok(lock) = Lock::acquire(primary(), "/app/lock", 5 * SECOND).await.map(Rc::new) else { continue };
        if !when(lock.is_held()).run(&primary()).await.is_ok_and(|answer| answer.value.succeeded)
            || lock.is_lost()
        {
            continue;
        }
        let other = holder.replace(Rc::downgrade(&lock)).upgrade();
        assert!(
            other.is_none_or(|other| other.is_lost()) || life.round().may_lose(),
            "LOST: the lock has two holders"
        );
        let before = token.replace(lock.token());
        assert!(before < lock.token(), "LOST: the fencing token {} follows {before}", lock.token());
        life.note_success("lock");
        pass(3 * SECOND).await;
    }
}
