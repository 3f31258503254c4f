//! `snapshot restore --prefix`: keys come back by ordinary writes, from a backup and from the history.

mod pruning;

use std::collections::BTreeMap;
use std::net::{Shutdown, TcpStream};

use serde_json::{Value, json};
use setstone::client::{KeyValue, Kv, Options, Remote};
use tokio::runtime::Runtime;

use super::*;

/// A member, and a client that is faster than the command line.
struct Store {
    client: Remote,
    runtime: Runtime,
    member: Member,
    directory: tempfile::TempDir,
}

/// Where the keys come from.
#[derive(Clone, Copy, Debug)]
enum Source {
    Backup,
    History,
}

const SOURCES: [Source; 2] = [Source::Backup, Source::History];

impl Store {
    fn start(more: &[&str]) -> Self {
        let member = Member::start(&[&["--memory", "--bcrypt-cost", "4"], more].concat());
        let runtime = Runtime::new().unwrap();
        let options = Options { timeout: PATIENCE, ..Options::default() };
        let client = runtime.block_on(async { Remote::new(&member.endpoint, &options) }).unwrap();
        Self { client, runtime, member, directory: tempfile::tempdir().unwrap() }
    }

    fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lease: i64) {
        self.runtime.block_on(self.client.put_with_lease(key, value, lease)).unwrap();
    }

    fn grant(&self, id: i64) {
        self.runtime.block_on(setstone::client::Client::grant(&self.client, id, 3_600)).unwrap();
    }

    fn pairs(&self) -> Vec<KeyValue> {
        self.runtime.block_on(self.client.get_prefix("")).unwrap()
    }

    /// Returns the value and the lease of each key.
    fn content(&self) -> BTreeMap<Vec<u8>, (Vec<u8>, i64)> {
        self.pairs().iter().map(|kv| (kv.key.to_vec(), (kv.value.to_vec(), kv.lease))).collect()
    }

    /// Returns the command that restores from the present state.
    fn mark(&self, source: Source) -> String {
        match source {
            Source::Backup => {
                let file = self.directory.path().join("a.db").display().to_string();
                self.member.must(&format!("snapshot save {file}"));
                format!("snapshot restore {file}")
            }
            Source::History => {
                let read: Value =
                    serde_json::from_str(&self.member.must("get any --count-only --json")).unwrap();
                format!("snapshot restore --at {}", read["header"]["revision"])
            }
        }
    }

    fn run(&self, restore: &str, more: &str) -> Output {
        self.member.run(&restore.split(' ').chain(more.split(' ')).collect::<Vec<_>>())
    }

    /// Returns the JSON of a restore that must succeed.
    fn json(&self, restore: &str, more: &str) -> Value {
        serde_json::from_str(&self.member.must(&format!("{restore} {more} --json"))).unwrap()
    }
}

/// Returns the counts of a report that are not 0.
fn counts(report: &Value) -> Value {
    let names = ["created", "overwritten", "identical", "kept", "lease_ended", "too_large", "denied"];
    let counts = names.map(|name| (name.to_owned(), report[name].clone()));
    Value::Object(counts.into_iter().filter(|(_, count)| *count != 0).collect())
}

#[test]
fn missing_keys_come_back_and_others_only_with_overwrite() {
    for source in SOURCES {
        let store = Store::start(&[]);
        store.grant(7);
        for key in ["p", "p/changed", "p/deleted", "p/deleted-before", "p/leased", "p/same", "p0"] {
            store.put(key, "older", 0);
            store.put(key, "old", 0);
        }
        store.member.must("del p/deleted-before");
        let (restore, mut expected) = (store.mark(source), store.content());
        store.member.must("del p/deleted");
        store.put("p/changed", "new", 0);
        store.put("p/leased", "old", 7);
        store.put("p/later", "new", 0);
        store.member.must("del p");
        store.put("p0", "new", 0);
        let before = store.pairs();

        let dry = store.json(&restore, "--prefix p/ --overwrite --dry-run");
        assert_eq!(counts(&dry), json!({"created": 1, "overwritten": 2, "identical": 1}), "{source:?}");
        assert_eq!(dry["keys"].as_array().unwrap().len(), 4, "{dry}");
        assert_eq!(dry["keys"][0], json!({"key": "p/later", "lease": "0", "outcome": "extra"}));
        let dry = store.member.must(&format!("{restore} --prefix p/ --dry-run"));
        assert!(dry.contains("missing: p/deleted\n") && dry.contains("Would restore 1 of 4 keys"), "{dry}");
        let unconfirmed = store.run(&restore, "--prefix p/ --overwrite");
        assert!(code(&unconfirmed) == 2 && stderr(&unconfirmed).contains("--yes"), "{unconfirmed:?}");
        assert_eq!(store.pairs(), before);

        let report = store.json(&restore, "--prefix p/");
        assert_eq!(counts(&report), json!({"created": 1, "kept": 2, "identical": 1}));
        assert_eq!((&report["complete"], &report["keys"]), (&json!(true), &json!([])));
        let (created, others): (Vec<_>, _) = store.pairs().into_iter().partition(|kv| kv.key == "p/deleted");
        assert_eq!((&created[0].value[..], others), (&b"old"[..], before));

        let report = store.json(&restore, "--prefix p/ --overwrite --yes");
        assert_eq!(counts(&report), json!({"overwritten": 2, "identical": 2}));
        expected.remove(&b"p"[..]);
        expected.extend(["p/later", "p0"].map(|key| (key.into(), ("new".into(), 0))));
        assert_eq!(store.content(), expected);

        let before = store.pairs();
        assert_eq!(counts(&store.json(&restore, "--prefix p/ --overwrite --yes")), json!({"identical": 4}));
        assert!(
            store.member.must(&format!("{restore} --prefix q/")).starts_with("No key had the prefix \"q/\"")
        );
        assert_eq!(store.pairs(), before);
        assert_eq!(store.json(&restore, "--prefix=")["created"], 1, "an empty prefix selects all keys");
    }
}

#[test]
fn keys_keep_their_lease_and_those_of_an_ended_one_are_listed() {
    for source in SOURCES {
        let store = Store::start(&[]);
        store.grant(7);
        store.grant(0x1f);
        store.put("p/alive", "v", 7);
        store.put(b"p/\x1b[2J\n\xff", "v", 0x1f);
        let restore = store.mark(source);
        store.member.must("del --prefix p/");
        store.member.must("lease revoke 1f");
        for more in [" --dry-run", ""] {
            let text = store.member.must(&format!("{restore} --prefix p/{more}"));
            assert!(text.contains("skipped because the lease has ended: p/\\x1b[2J\\n\\xff\n"), "{text}");
        }
        assert_eq!(store.content(), [("p/alive".into(), ("v".into(), 7))].into());
        let listed = json!([{"key_hex": "702f1b5b324a0aff", "lease": "1f", "outcome": "lease_ended"}]);
        assert_eq!(store.json(&restore, "--prefix p/")["keys"], listed);
    }
}

#[test]
fn writes_are_batched_within_any_limits_of_the_member() {
    // Limits, number and size of the values, and the highest number of revisions that the restore may take.
    for (limits, keys, size, revisions) in [
        (&[][..], 300, 10, 3),
        (&[], 24, 400_000, 12),
        (&["--max-txn-ops", "1"], 10, 10, 10),
        (&["--max-txn-ops", "20"], 100, 10, 10),
        (&["--max-request-bytes", "4096"], 100, 300, 25),
        (&["--max-request-bytes", "8000000"], 2, 3_000_000, 2),
    ] {
        let store = Store::start(limits);
        for key in 0..keys {
            store.put(format!("p/{key}"), vec![key as u8; size], 0);
        }
        let (restores, expected) = (SOURCES.map(|source| store.mark(source)), store.content());
        for (restore, more) in restores.iter().zip(["--prefix p/", "--prefix p/ --overwrite --yes"]) {
            store.member.must("del --prefix p/");
            assert_eq!(counts(&store.json(restore, more)), json!({"created": keys}), "{limits:?}");
            assert!(store.content() == expected, "{limits:?}");
            let mut written: Vec<_> = store.pairs().iter().map(|kv| kv.mod_revision).collect();
            written.sort_unstable();
            written.dedup();
            assert!(written.len() <= revisions, "{limits:?}: {} revisions", written.len());
        }
    }
}

#[test]
fn a_value_at_the_limit_stops_no_other_key_and_comes_back_with_overwrite() {
    let store = Store::start(&["--max-request-bytes", "4096"]);
    store.put("p/a", "v", 0);
    // With its key and their framing, it has 4096 bytes.
    store.put("p/b", [b'v'; 4_088], 0);
    store.put("p/c", "v", 0);
    let (restore, expected) = (store.mark(Source::History), store.content());
    store.member.must("del --prefix p/");
    let failed = store.run(&restore, "--prefix p/ --json");
    assert!(code(&failed) == 1 && stderr(&failed).contains("incomplete after 2 written keys"), "{failed:?}");
    assert!(stderr(&failed).contains("--overwrite"), "{failed:?}");
    let report: Value = serde_json::from_slice(&failed.stdout).unwrap();
    assert_eq!((&report["complete"], &report["keys"][0]["key"]), (&json!(false), &json!("p/b")));
    store.member.must(&format!("{restore} --prefix p/ --overwrite --yes"));
    assert_eq!(store.content(), expected);
}

/// Passes one connection on to `member`. Calls `meanwhile` before the member gets the end of `marker`.
fn relay(listener: TcpListener, member: &str, marker: &[u8], meanwhile: impl FnOnce()) {
    let (mut client, _) = listener.accept().unwrap();
    let mut server = TcpStream::connect(member).unwrap();
    let (mut from, mut to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
    std::thread::spawn(move || std::io::copy(&mut from, &mut to));
    let (mut seen, mut buffer, mut meanwhile) = (Vec::new(), [0; 16_384], Some(meanwhile));
    while let Ok(count @ 1..) = client.read(&mut buffer) {
        seen.extend_from_slice(&buffer[..count]);
        if let Some(act) = meanwhile.take_if(|_| seen.windows(marker.len()).any(|part| part == marker)) {
            act();
        }
        server.write_all(&buffer[..count]).unwrap();
    }
    let _ = server.shutdown(Shutdown::Both);
}

#[test]
fn a_key_that_is_written_meanwhile_stays_and_a_lease_may_end_meanwhile() {
    let store = std::sync::Arc::new(Store::start(&[]));
    store.grant(7);
    for key in 0..20 {
        store.put(format!("p/{key}"), "saved value", if key == 13 { 7 } else { 0 });
    }
    let (restore, mut expected) = (store.mark(Source::Backup), store.content());
    store.member.must("del --prefix p/");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, other) = (listener.local_addr().unwrap(), store.clone());
    // Only writes contain values, so the command has looked at the keys and the lease by then.
    let relay = std::thread::spawn(move || {
        relay(listener, &other.member.endpoint, b"saved value", || {
            other.put("p/5", "theirs", 0);
            other.member.must("lease revoke 7");
        });
    });
    let line = format!("{restore} --prefix p/ --json --timeout 1m --endpoints {address}");
    let done = output(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(code(&done), 0, "{}", stderr(&done));
    relay.join().unwrap();
    let report = serde_json::from_slice(&done.stdout).unwrap();
    assert_eq!(counts(&report), json!({"created": 18, "kept": 1, "lease_ended": 1}));
    expected.remove(&b"p/13"[..]);
    expected.insert("p/5".into(), ("theirs".into(), 0));
    assert_eq!(store.content(), expected);
}

#[test]
fn a_user_needs_permission_only_for_the_prefix() {
    let store = Store::start(&[]);
    store.grant(7);
    store.grant(8);
    for (key, lease) in [("p/a", 0), ("p/b", 7), ("q/shared", 8), ("q/z", 0), ("r/shared", 8)] {
        store.put(key, "v", lease);
    }
    let restores = SOURCES.map(|source| store.mark(source));
    for line in [
        "user add root:pw",
        "user grant-role root root",
        "user add alice:pw",
        "role add team",
        "role grant-permission team readwrite p/ --prefix",
        "role grant-permission team readwrite q/ --prefix",
        "user grant-role alice team",
        "auth enable",
    ] {
        store.member.must(line);
    }
    for restore in restores {
        store.member.must("del --range p/ r --user root:pw");
        assert_eq!(counts(&store.json(&restore, "--prefix p/ --user alice:pw")), json!({"created": 2}));
        // With this lease, the user could delete a key of others.
        let shared = store.run(&restore, "--prefix q/ --user alice:pw");
        assert!(code(&shared) == 1 && stdout(&shared).contains("not permitted: q/shared\n"), "{shared:?}");
        store.member.must("get q/z --user alice:pw");
        let foreign = store.run(&restore, "--prefix r/ --user alice:pw");
        assert_eq!((code(&foreign), stdout(&foreign)), (1, ""));
        assert!(stderr(&foreign).contains("may read and write the keys with the prefix"), "{foreign:?}");
    }
}

#[test]
fn a_revision_that_the_store_does_not_have_changes_nothing() {
    let store = Store::start(&[]);
    store.put("p/a", "v", 0);
    store.member.must("del p/a");
    store.member.must("compact 3");
    for (revision, said) in [(2, "`setstone snapshot restore FOLDER --at 2 --prefix"), (4, "future revision")]
    {
        let failed = store.run(&format!("snapshot restore --at {revision}"), "--prefix p/");
        assert_eq!((code(&failed), stdout(&failed)), (1, ""));
        assert!(stderr(&failed).contains(said), "{}", stderr(&failed));
    }
    assert_eq!(code(&store.run("snapshot restore --at 0", "--prefix p/")), 2);
    assert_eq!(store.pairs(), []);
}
