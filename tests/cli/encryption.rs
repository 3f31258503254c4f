//! Encrypted and compressed backups, as commands and other programs see them.

use age::secrecy::ExposeSecret as _;
use harness::command::{etcd_directory, succeeds};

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
fn save_encrypts_when_it_is_asked_to() {
    let (folder, member) = (Folder::new(), Member::start(&["--memory"]));
    let (keys, file) = (key_file(folder.beside("keys")), folder.beside("backup"));
    write(&member, "put color blue");
    assert_fails(&member.run(&["snapshot", "save", &file, "--encrypt"]), 1, "no key was given");
    assert!(!Path::new(&file).exists());
    let url = format!("age+file://{file}");
    for (arguments, encrypts) in [
        (&[&*url][..], true),
        (&[&file], false),
        (&[&file, "--encrypt"], true),
        (&[&file, "--backup-key-file", &keys], true),
    ] {
        let saved = run(setstone(&["snapshot", "save", "--endpoints", &member.endpoint])
            .args(arguments)
            .env(VARIABLE, &keys));
        assert_eq!((code(&saved), stderr(&saved).contains("plain text")), (0, !encrypts), "{saved:?}");
        assert_eq!(is_encrypted(&file), encrypts, "{arguments:?}");
    }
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
    succeeds(&mut setstone(&["snapshot", "export", &folder.path, &exported, "--backup-key-file", &keys]));
    assert!(!is_encrypted(&exported));
    let copy =
        plain.member(&["--seed", &folder.path, "--seed-key-file", &keys, "--backup-compression", "zstd"]);
    assert_eq!(copy.must("get color --value-only").trim(), "blue");
    plain.reaches(write(&copy, "put color red"));
    assert!(zstd::decode_all(std::fs::File::open(full_backup(&plain)).unwrap()).is_ok());
    copy.must(&format!("snapshot status {} --compare", plain.path));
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
