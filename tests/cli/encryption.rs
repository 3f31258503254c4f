//! Encrypted and compressed backups, as commands and other programs see them.

use age::secrecy::ExposeSecret as _;
use harness::command::{etcd_directory, succeeds};
use harness::mock::{Server, read_request, write_head};

use super::changes::{Folder, write};
use super::*;

const VARIABLE: &str = "SETSTONE_BACKUP_KEY_FILE";

/// Writes a new key to a file, and returns its path.
#[allow(deprecated)] // Debian's `age` knows no post-quantum keys.
pub(super) fn key_file(path: String) -> String {
    std::fs::write(&path, age::x25519::Identity::generate().to_string().expose_secret()).unwrap();
    path
}

fn is_encrypted(path: &str) -> bool {
    std::fs::read(path).unwrap().starts_with(b"age-encryption.org/v1\n")
}

fn full_backup(folder: &Folder) -> String {
    let paths =
        std::fs::read_dir(&folder.path).unwrap().map(|entry| entry.unwrap().path().display().to_string());
    paths.filter(|path| path.ends_with(".snapshot")).max().unwrap()
}

fn encrypting_member(folder: &Folder, keys: &str) -> Member {
    let to = format!("age+file://{}", folder.path);
    Member::start(&["--memory", "--backup-to", &to, "--backup-changes", "--backup-key-file", keys])
}

#[test]
fn half_of_the_setting_is_refused() {
    let start = |more: &[&str]| run(serve(&["--memory"]).args(more));
    assert_fails(&start(&["--backup-to", "age+file:///backups"]), 10, "--backup-key-file");
    assert_fails(&start(&["--backup-to", "/backups", "--backup-key-file", "k"]), 10, "age+file:///backups");
}

#[test]
fn a_save_without_a_key_puts_no_plain_text_into_an_encrypted_folder() {
    let folder = Folder::new();
    let member = encrypting_member(&folder, &key_file(folder.beside("keys")));
    until("the note", || Path::new(&folder.path).join("lineage/n1.encrypted").exists().then_some(()));
    assert_fails(&member.run(&["snapshot", "save", &folder.path]), 1, "--backup-key-file");
    assert_eq!(code(&member.run(&["snapshot", "save", &folder.path, "--plain"])), 0);
}

#[test]
fn save_encrypts_with_a_key_unless_it_is_told_otherwise() {
    let (folder, member) = (Folder::new(), Member::start(&["--memory"]));
    let (keys, file) = (key_file(folder.beside("keys")), folder.beside("backup"));
    write(&member, "put color blue");
    assert_fails(&member.run(&["snapshot", "save", &file, "--encrypt"]), 1, "no key was given");
    assert!(!Path::new(&file).exists());
    let url = format!("age+file://{file}");
    for (arguments, encrypts) in [
        (&[&*url][..], true),
        (&[&file, "--plain"], false),
        (&[&file], true),
        (&[&file, "--plain", "--backup-key-file", &keys], false),
        (&[&file, "--encrypt"], true),
        (&[&file, "--backup-key-file", &keys], true),
    ] {
        let saved = run(setstone(&["snapshot", "save", "--endpoints", &member.endpoint])
            .args(arguments)
            .env(VARIABLE, &keys));
        assert_eq!((code(&saved), stderr(&saved)), (0, ""));
        assert_eq!(is_encrypted(&file), encrypts, "{arguments:?}");
    }
    assert_fails(&member.run(&["snapshot", "save", &url, "--plain"]), 2, "contradicts");
    let other = folder.beside("other");
    succeeds(
        setstone(&["etcdctl", "snapshot", "save", &other, "--endpoints", &member.endpoint])
            .env(VARIABLE, &keys),
    );
    assert!(!is_encrypted(&other), "scripts for etcdctl get a file that etcd reads");
    write(&member, "put color red");
    assert_fails(&member.run(&["snapshot", "restore", &file, "--yes"]), 1, "it is encrypted");
    member.must(&format!("snapshot restore {file} --yes --backup-key-file {keys}"));
    assert_eq!(member.must("get color --value-only").trim(), "blue");
    let bytes = std::fs::read(&file).unwrap();
    std::fs::write(&file, &bytes[..bytes.len() - 1]).unwrap();
    assert_fails(&output(&["snapshot", "status", &file, "--backup-key-file", &keys]), 12, "cut or changed");
}

#[test]
fn an_encrypted_folder_is_listed_without_its_key_and_seeds_a_cluster_with_plain_backups() {
    let (folder, plain) = (Folder::new(), Folder::new());
    let (keys, exported) = (key_file(folder.beside("keys")), folder.beside("exported"));
    let member = encrypting_member(&folder, &keys);
    folder.reaches(write(&member, "put color blue"));
    assert!(is_encrypted(&full_backup(&folder)));
    let export =
        |more: &[&str]| run(setstone(&["snapshot", "export", &folder.path]).args(more).env(VARIABLE, &keys));
    assert_fails(&export(&[&exported]), 2, "--encrypt, or --plain");
    assert!(!Path::new(&exported).exists());
    let url = format!("age+file://{exported}");
    for (arguments, encrypts) in
        [(&[&exported, "--encrypt"][..], true), (&[&exported, "--plain"], false), (&[&url], true)]
    {
        assert_eq!((code(&export(arguments)), is_encrypted(&exported)), (0, encrypts), "{arguments:?}");
        member.must(&format!("snapshot status {exported} --compare --backup-key-file {keys}"));
    }
    let copy =
        plain.member(&["--seed", &folder.path, "--seed-key-file", &keys, "--backup-compression", "zstd"]);
    assert_eq!(copy.must("get color --value-only").trim(), "blue");
    plain.reaches(write(&copy, "put color red"));
    assert!(zstd::decode_all(std::fs::File::open(full_backup(&plain)).unwrap()).is_ok());
    copy.must(&format!("snapshot status {} --compare", plain.path));
}

#[test]
fn a_list_marks_what_the_given_keys_cannot_open() {
    let folder = Folder::new();
    let [keys, other] = ["keys", "other"].map(|name| key_file(folder.beside(name)));
    let member = encrypting_member(&folder, &keys);
    folder.reaches(write(&member, "put color blue"));
    member.must(&format!("snapshot save {} --backup-key-file {other}", folder.path));
    let list = |more: &[&str]| run(setstone(&["snapshot", "list", &folder.path]).args(more));
    for (more, automatic, manual) in [
        (&["--json"][..], None, None),
        (&["--json", "--backup-key-file", &keys], Some(true), Some(false)),
        (&["--json", "--backup-key-file", &other], Some(false), Some(true)),
    ] {
        let document = json(&list(more));
        let rows: Vec<_> =
            ["backups", "changes"].iter().flat_map(|kind| document[kind].as_array().unwrap()).collect();
        assert!(rows.len() >= 3, "{document}");
        for row in rows {
            let opens = if row["name"].as_str().unwrap().starts_with("manual") { manual } else { automatic };
            assert_eq!((row["form"].as_str(), row["opens"].as_bool()), (Some("encrypted"), opens), "{row}");
        }
    }
    let listed = list(&["--backup-key-file", &keys]);
    assert!(code(&listed) == 0 && stderr(&listed).contains("lacks its key"), "{listed:?}");
    assert_eq!(stdout(&listed).matches("locked").count(), 1, "{listed:?}");
}

/// Objects of a folder with their contents. The store refuses to send those without one.
const OBJECTS: [(&str, Option<&str>); 7] = [
    ("setstone-000000000000000a-20260131T060000Z-r1-m0.snapshot", Some("plain")),
    ("setstone-000000000000000a-20260131T070000Z-r2-m0.snapshot", Some("age-encryption.org/v1")),
    ("setstone-000000000000000a-20260131T080000Z-r3-m0.snapshot", None),
    ("t1-n0-r1.changes/000000000000-20260131T060000.000Z-r1-r1.piece", Some("plain")),
    ("t1-n0-r1.changes/000000000001-20260131T063000.000Z-r1-r2.piece", None),
    ("t2-n2-r2.changes/000000000002-20260131T070000.000Z-r2-r3.piece", Some("age-encryption.org/v1")),
    ("t3-n3-r3.changes/000000000003-20260131T080000.000Z-r3-r4.piece", None),
];

/// Answers a request of S3 for [`OBJECTS`], which are in the bucket `b`.
fn answer(target: &str) -> (&'static str, String) {
    let chain = |name: &str| {
        if name.contains('/') { "setstone-000000000000000a-20260131T060000.000Z-r1-" } else { "" }
    };
    let objects = OBJECTS.map(|(name, content)| (format!("{}{name}", chain(name)), content));
    if !target.contains("list-type") {
        let content =
            objects.iter().find(|(name, _)| target.ends_with(name)).and_then(|(_, content)| *content);
        return content.map_or(("403 Forbidden", String::new()), |content| ("200 OK", content.into()));
    }
    let file = |name| {
        format!(
            "<Contents><Key>{name}</Key><Size>9</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let is_top = !target.contains(".changes");
    let mut entries: Vec<String> = objects
        .iter()
        .filter_map(|(name, _)| match name.split_once('/') {
            Some((part, _)) if is_top => {
                Some(format!("<CommonPrefixes><Prefix>{part}/</Prefix></CommonPrefixes>"))
            }
            Some((part, _)) => target.contains(part).then(|| file(name)),
            None => is_top.then(|| file(name)),
        })
        .collect();
    entries.dedup();
    ("200 OK", format!("<ListBucketResult>{}</ListBucketResult>", entries.concat()))
}

#[test]
fn a_list_shows_what_is_plain_and_what_it_may_not_read() {
    let store = Server::start(|mut stream| {
        let Ok(request) = read_request(&mut stream) else { return };
        let (status, body) = answer(request.split(' ').nth(1).unwrap());
        let headers = ["etag: 0", "last-modified: Thu, 01 Jan 2026 00:00:00 GMT"];
        let _ = write_head(&mut stream, status, &headers, body.len())
            .and_then(|()| stream.write_all(body.as_bytes()));
    });
    let list = |more: &[&str]| {
        let mut command = setstone(&["snapshot", "list", "s3://b"]);
        command.env_clear().env("AWS_ENDPOINT", format!("http://{}", store.address));
        run(command.args(more).envs([("AWS_ALLOW_HTTP", "true"), ("AWS_SKIP_SIGNATURE", "true")]))
    };
    let document = json(&list(&["--json"]));
    for kind in ["backups", "changes"] {
        let forms: Vec<_> = document[kind].as_array().unwrap().iter().map(|row| &row["form"]).collect();
        assert_eq!(forms, ["plain", "encrypted", "unknown"], "{document}");
    }
    let listed = list(&[]);
    assert!(
        code(&listed) == 0 && stderr(&listed).contains("the form of some uploads is unknown"),
        "{listed:?}"
    );
    let table = stdout(&listed).split_whitespace().collect::<Vec<_>>().join(" ");
    for row in ["1 plain", "3 unknown", "plain 1 2026-01-31T06:00:00Z 2026-01-31T06:30:00Z"] {
        assert!(table.contains(row), "{table}");
    }
}

#[test]
#[ignore = "slow: needs age, zstd, etcd"]
fn stock_tools_restore_a_full_backup() {
    let folder = Folder::new();
    let keys = folder.beside("keys");
    succeeds(Command::new("age-keygen").args(["-o", &keys]));
    let member = encrypting_member(&folder, &keys);
    folder.reaches(write(&member, "put color blue"));
    let script = r#"age -d -i keys "$1" | zstd -d > backup.db && "$0" snapshot restore backup.db
        age -e -i keys backup.db > by-hand"#;
    let mut shell = Command::new("bash");
    shell.args(["-eo", "pipefail", "-c", script]).arg(etcd_directory().join("etcdutl"));
    succeeds(shell.arg(full_backup(&folder)).current_dir(folder.beside("")));
    assert!(Path::new(&folder.beside("default.etcd/member/snap/db")).exists());
    succeeds(setstone(&["snapshot", "status", &folder.beside("by-hand")]).env(VARIABLE, &keys));
}
