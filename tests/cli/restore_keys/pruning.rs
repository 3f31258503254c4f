//! `import` of a directory, `cp` and a restore make a prefix equal to their source.

use std::os::unix::fs::symlink;

use super::*;

fn write(root: &Path, name: &str, value: impl AsRef<[u8]>) {
    let path = root.join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, value).unwrap();
}

impl Store {
    fn keys(&self, prefix: &str) -> Vec<String> {
        let keys = self.content().into_keys().map(|key| String::from_utf8(key).unwrap());
        keys.filter_map(|key| Some(key.strip_prefix(prefix)?.to_owned())).collect()
    }

    fn revision(&self) -> i64 {
        self.json("get any", "--count-only")["header"]["revision"].as_i64().unwrap()
    }

    /// Gives `p/` these keys, and returns a command for each source that has the same.
    fn sources(&self, pairs: &[(&str, &[u8])]) -> Vec<String> {
        let [folder, file] = ["config", "export"].map(|name| self.directory.path().join(name));
        for (name, value) in pairs {
            write(&folder, name, value);
            self.put(format!("p/{name}"), value, 0);
            self.put(format!("from/{name}"), value, 0);
        }
        std::fs::write(&file, self.member.must("export from/")).unwrap();
        vec![
            format!("import {} --to p/", folder.display()),
            format!("import {} --prefix from/ --to p/", file.display()),
            "cp from/ p/".into(),
            format!("{} --prefix p/", self.mark(Source::Backup)),
            format!("{} --prefix p/", self.mark(Source::History)),
        ]
    }
}

#[test]
fn every_source_reports_extra_keys_and_prunes_them_in_one_transaction() {
    let store = Store::start(&[]);
    store.grant(7);
    // A directory lists `a` before `a.b`, but the key `a/b` comes after it.
    let commands = store.sources(&[("a/b", b"\xff\xfe\r\n"), ("a.b", b""), ("same", b"v")]);
    for (key, lease) in [("p/lock", 7), ("p/shop/.setstone/tasks/t", 0), ("p", 0), ("p0", 0)] {
        store.put(key, "v", lease);
    }
    let expected = store.content();
    for command in commands {
        store.member.must("del p/a/b");
        for key in ["p/a.b", "p/0", "p/z"] {
            store.put(key, "mistake", 0);
        }
        let before = store.revision();
        let dry = store.run(&command, "--overwrite --prune --dry-run --check");
        assert!(code(&dry) == 5 && stdout(&dry).contains("to delete: p/0\nto delete: p/z\n"), "{dry:?}");
        let left = store.member.must(&format!("{command} --dry-run"));
        assert!(
            left.contains("Left 2 keys that the source lacks, which --prune deletes: p/0, p/z\n"),
            "{left}"
        );
        assert_fails(&store.run(&command, "--prune"), 2, "--yes");

        let report = store.json(&command, "--overwrite --prune --yes");
        let found =
            ["created", "overwritten", "identical", "deleted", "spared", "atomic"].map(|name| &report[name]);
        assert_eq!(json!(found), json!([1, 1, 1, 2, 2, true]), "{command}");
        assert_eq!(store.content(), expected, "{command}");
        store.member.must(&format!("{command} --overwrite --prune --dry-run --check"));
        store.member.must(&format!("{command} --overwrite --prune --yes"));
        assert_eq!(store.revision(), before + 1, "{command}");
    }
}

#[test]
fn a_large_change_is_not_atomic_and_its_deletions_make_room_first() {
    let store = Store::start(&["--max-txn-ops", "4"]);
    for number in 0..10 {
        store.put(format!("from/a{number}"), "v", 0);
        store.put(format!("p/z{number}"), "v", 0);
    }
    store.member.must("limit set p/ --keys 10");
    let report = store.member.must("cp from/ p/ --prune --yes");
    assert!(report.contains("Deleted 10 keys") && report.contains("was not atomic"), "{report}");
    assert_eq!(store.keys("p/"), store.keys("from/"));
}

#[test]
fn a_key_that_is_written_meanwhile_is_not_pruned_and_the_rest_stays_atomic() {
    // The source is read with its prefix, and only the transaction has a value.
    for marker in ["from/", "source value"] {
        let store = std::sync::Arc::new(Store::start(&[]));
        for key in ["from/a", "from/b", "p/x", "p/y", "p/z"] {
            store.put(key, "source value", 0);
        }
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let other = store.clone();
        let relay = std::thread::spawn(move || {
            relay(listener, &other.member.endpoint, marker.as_bytes(), || other.put("p/y", "theirs", 0));
        });
        let line = format!("cp from/ p/ --prune --yes --json --timeout 1m --endpoints {address}");
        let report = json(&output(&line.split(' ').collect::<Vec<_>>()));
        relay.join().unwrap();
        assert_eq!(store.keys("p/"), ["a", "b", "y"], "{marker}");
        assert_eq!(json!([report["deleted"], report["spared"], report["atomic"]]), json!([2, 1, true]));
    }
}

#[test]
fn cp_neither_copies_nor_prunes_the_names_that_it_skips() {
    let store = Store::start(&[]);
    store.grant(7);
    for (key, lease) in
        [("from/a", 0), ("from/lock", 7), ("from/new-lock", 7), ("from/.setstone/q", 0), ("p/lock", 0)]
    {
        store.put(key, key, lease);
    }
    assert_eq!(store.json("cp from/ p/", "--overwrite --prune --yes")["skipped"], 3);
    assert_eq!(store.keys("p/"), ["a", "lock"]);
    assert_eq!(store.member.must("get p/lock --value-only"), "p/lock");
}

#[test]
fn a_mounted_config_map_is_imported_and_other_links_are_refused() {
    let store = Store::start(&[]);
    let root = store.directory.path().join("mount");
    write(&root, "..2027_01_01/color", "blue");
    write(&root, "..2027_01_01/db/url", "u");
    write(store.directory.path(), "mount-secret", "s");
    for (target, link) in [("..2027_01_01", "..data"), ("..data/color", "color"), ("..data/db", "db")] {
        symlink(target, root.join(link)).unwrap();
    }
    store.put("p/db/.env", "v", 0);
    let import = format!("import {} --to p/", root.display());
    let bad = root.join("db/bad");
    for (target, reason) in [
        ("../../../mount-secret", "the link leads out of the directory"),
        ("gone", "cannot follow the link"),
        ("../..", "the link leads to a directory that contains it"),
    ] {
        symlink(target, &bad).unwrap();
        assert_fails(&store.run(&import, "--prune --yes"), 1, &format!("./db/bad: {reason}"));
        std::fs::remove_file(&bad).unwrap();
    }
    assert_eq!(store.keys("p/"), ["db/.env"]);
    store.member.must(&format!("{import} --prune --yes"));
    assert_eq!(store.keys("p/"), ["color", "db/.env", "db/url"]);
}

#[test]
fn a_doubtful_source_or_prefix_changes_nothing() {
    let store = Store::start(&[]);
    store.grant(7);
    for (key, lease) in [("p/a", 0), ("locks/a", 7)] {
        store.put(key, "v", lease);
    }
    write(store.directory.path(), "empty/.keep", "");
    write(store.directory.path(), "export", r#"{"key":"q/a","value":""}"#);
    let before = store.revision();
    for (line, exit, reason) in [
        ("import DIR/empty --to p/ --prune", 1, "empty source"),
        ("cp locks/ p/ --prune", 1, "empty source"),
        ("snapshot restore --at 1 --prefix p/ --prune", 1, "empty source"),
        ("cp typo/ p/", 1, "no key has the prefix"),
        ("import DIR/export --prefix p/", 1, "no key has the prefix"),
        ("import DIR/export --prefix q/a --to=", 1, "leaves nothing of the key"),
        ("import DIR/export --prune", 2, "ends with /"),
        ("snapshot restore --at 2 --prefix p --prune", 2, "ends with /"),
        ("import DIR/empty", 2, "needs --to"),
        ("import DIR/empty --to p", 2, "ends with /"),
        ("import - --to p/ --prune", 2, "standard input"),
        ("import /dev/null --to p/ --prune", 2, "standard input"),
        ("snapshot restore - --prefix p/ --prune", 2, "standard input"),
        ("cp p/ p/old/", 2, "overlap"),
        ("cp p/old/ p/", 2, "overlap"),
        ("cp p/ q", 2, "end both"),
        ("cp p/ q/ --check", 2, "--dry-run"),
    ] {
        assert_fails(
            &store.run(&line.replace("DIR", store.directory.path().to_str().unwrap()), "--yes"),
            exit,
            reason,
        );
    }
    assert_eq!(store.revision(), before);
}

#[test]
fn an_export_below_another_prefix_gets_no_double_slash() {
    let store = Store::start(&[]);
    for key in ["/q/a", "/r/a"] {
        store.put(key, "v", 0);
    }
    let file = store.directory.path().join("export");
    std::fs::write(&file, store.member.must("export /q/")).unwrap();
    let before = store.content();
    assert_fails(
        &store.run(&format!("import {} --to /r/", file.display()), "--prune --yes"),
        1,
        "add --prefix",
    );
    assert_eq!(store.content(), before);
}

#[test]
fn a_refused_write_does_not_call_the_source_empty() {
    let store = Store::start(&[]);
    for key in ["from/a", "to/extra"] {
        store.put(key, "v", 0);
    }
    store.member.must("limit set to/ --keys 1");
    let refused = store.run("cp from/ to/", "--yes");
    assert!(code(&refused) == 1 && !stdout(&refused).contains("no key to copy"), "{refused:?}");
}
