use age::secrecy::ExposeSecret as _;
use setstone_fakes::noise;

use super::*;
use crate::place::tests::{OnDisk, backup, place, save, whole};

#[allow(deprecated)] // `age-keygen` writes these.
fn classic() -> String {
    age::x25519::Identity::generate().to_string().expose_secret().to_owned()
}

fn post_quantum() -> String {
    age::pq::Identity::generate().to_string().expose_secret().to_owned()
}

fn with_keys(disk: &OnDisk, file: impl AsRef<[u8]>) -> Places {
    disk.write("keys", file.as_ref());
    Places::real().with_key_file(Some(disk.path("keys")))
}

async fn encrypt(keys: &str, content: &[u8]) -> Vec<u8> {
    let disk = OnDisk::new();
    save(&with_keys(&disk, keys), &disk.place("backup").with_encryption(true), content).await.unwrap();
    std::fs::read(disk.path("backup")).unwrap()
}

async fn fetch(keys: impl AsRef<[u8]>, file: &[u8]) -> Result<Vec<u8>, ReadError> {
    let disk = OnDisk::new();
    Ok(whole(&with_keys(&disk, keys).fetch_content(&disk.write("backup", file), &disk.spool()).await?))
}

#[test]
fn a_place_keeps_its_encryption_in_text_and_in_its_files() {
    for text in ["age+file:///backups", "age+file://backups", "age+s3://bucket/folder"] {
        assert_eq!(place(text).join("one").to_string(), format!("{text}/one"));
        assert!(place(text).join("one").is_encrypted());
    }
    assert!(!place("./age+backups").is_encrypted());
    assert!("age+/backups".parse::<Place>().unwrap_err().contains("age+file:///backups"));
    assert!("age+age+s3://bucket".parse::<Place>().is_err());
}

#[tokio::test]
async fn each_key_alone_decrypts_a_backup() {
    let content = [backup(3 << 20), noise(1, 1 << 20).into()].concat();
    for keys in [[classic(), classic()], [post_quantum(), post_quantum()]] {
        let file = encrypt(&keys.join("\n"), &content).await;
        assert!(file.starts_with(SIGNATURE) && file.len() < content.len() / 3);
        for key in keys {
            assert!(fetch([classic(), key, post_quantum()].join("\n"), &file).await.unwrap() == content);
        }
    }
}

#[tokio::test]
async fn the_most_keys_fit_into_a_header() {
    let keys: Vec<_> = (0..limits::BACKUP_KEYS).map(|_| post_quantum()).collect();
    let file = encrypt(&keys.join("\n"), &backup(9)).await;
    assert_eq!(fetch(keys.last().unwrap(), &file).await.unwrap(), backup(9));
}

#[tokio::test]
async fn a_key_file_works_as_people_save_it() {
    let key = classic();
    let file = encrypt(&key, &backup(9)).await;
    let text =
        format!("\u{feff}Public key: age1abc\r\n# für Jürgen\r\n\r\n  {key}\u{a0} # new\r\n\u{feff}{key}");
    let utf16 = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
    for keys in [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), text.clone().into_bytes()] {
        assert_eq!(fetch(keys, &file).await.unwrap(), backup(9));
    }
}

#[tokio::test]
async fn a_key_file_in_another_encoding_is_refused_with_the_cause() {
    let key = classic();
    let file = encrypt(&key, &backup(9)).await;
    for (keys, cause) in [
        ([key.as_bytes(), b"\n# f\xfcr"].concat(), "line 2: the text is not UTF-8"),
        (key.encode_utf16().flat_map(u16::to_le_bytes).collect(), "UTF-16 without a byte order mark"),
    ] {
        let Err(ReadError::NoKey(error)) = fetch(keys, &file).await else { panic!("not {cause:?}") };
        assert!(error.reason.contains(cause) && error.reason.contains("the key file "), "{error}");
    }
}

#[tokio::test]
async fn a_wrong_key_is_no_damage_and_no_message_shows_a_key() {
    let key = classic();
    let file = encrypt(&key, &backup(9)).await;
    let too_many: Vec<_> = (0..=limits::BACKUP_KEYS).map(|_| classic()).collect();
    for (keys, text) in [
        (classic(), "older backups need the old key"),
        (post_quantum(), "older backups need the old key"),
        (String::new(), "it has no key"),
        (format!("# created: today # public key: age1qnznf43 {key}"), "line breaks are missing"),
        (format!("{key}\n{}", &key[..60]), "line 2 is no private key"),
        ("age1qnznf43".into(), "only a public key"),
        (too_many.join("\n"), "limit of 16 keys"),
        ("#".repeat(limits::BACKUP_KEY_FILE_BYTES + 1), "more than the limit"),
    ] {
        let Err(ReadError::NoKey(error)) = fetch(keys, &file).await else { panic!("not {text:?}") };
        assert!(error.reason.contains(text) && !error.reason.contains("AGE-SECRET"), "{error}");
    }
}

#[tokio::test]
async fn a_cut_or_changed_file_is_damaged() {
    const CHUNK: usize = (64 << 10) + 16;
    let key = classic();
    let file = encrypt(&key, &[backup(9), noise(1, 600_000).into()].concat()).await;
    // After the header's last line, and a nonce.
    let body = file.windows(5).position(|bytes| bytes == HEADER_END).unwrap() + 49 + 16;
    let cut =
        [30, body - 20, body, body + CHUNK, body + 8 * CHUNK, file.len() - 1].map(|end| file[..end].to_vec());
    let changed = [body - 30, body - 1, body, file.len() - 1]
        .map(|at| [&file[..at], &[!file[at]], &file[at + 1..]].concat());
    let mut swapped = file.clone();
    swapped[body + CHUNK..body + 3 * CHUNK].rotate_left(CHUNK);
    let endless_header = [&b"age-encryption.org/v1\n"[..], &b"-> a\n\n".repeat(1 << 20)].concat();
    let others = [swapped, [&file[..], b"\n"].concat(), endless_header];
    for (case, file) in cut.into_iter().chain(changed).chain(others).enumerate() {
        let read = fetch(&key, &file).await.map(drop);
        assert!(matches!(read, Err(ReadError::Damaged(_))), "case {case}: {read:?}");
    }
}

#[tokio::test]
async fn nothing_plain_reaches_an_encrypted_place() {
    let disk = OnDisk::new();
    let to = disk.place("backup").with_encryption(true);
    let mixed = with_keys(&disk, [classic(), post_quantum()].join("\n"));
    for places in [Places::real(), Places::real().with_key_file(Some(disk.path("missing"))), mixed] {
        places.create(&to, 9).await.unwrap_err();
        places.seal(&to, "plain".into()).await.unwrap_err();
        places.put(&to, "plain".into()).await.unwrap_err();
    }
    assert_eq!(disk.names(), ["keys"]);
    let member = Places::real().with_upload_key_file(Some(disk.path("keys")));
    member.check_keys(&to).await.unwrap_err();
    assert!(member.key_error().unwrap().contains("use one kind"));
}

/// Returns a member's access that has read these keys.
async fn member_with(disk: &OnDisk, keys: &str) -> Places {
    disk.write("keys", keys.as_bytes());
    let member = Places::real().with_upload_key_file(Some(disk.path("keys")));
    member.keys().await.unwrap();
    member
}

#[tokio::test]
async fn a_member_takes_the_keys_of_a_file_that_has_lost_all_in_use() {
    let (old, new, other_kind) = (classic(), classic(), post_quantum());
    let (old_file, content) = (encrypt(&old, &backup(9)).await, backup(9));
    let names = |keys: &[&str]| Keys::parse(keys.join("\n").as_bytes()).unwrap().names();
    for (file, in_use, is_replaced) in [
        (Some(new.clone()), names(&[&new, &old]), false),
        (Some(other_kind.clone()), names(&[&other_kind]), false),
        (Some(format!("{old}\n{new}")), names(&[&old]), false),
        (Some(format!("{new}\n{other_kind}")), names(&[&old]), true),
        (Some(format!("{new}\na password")), names(&[&old]), true),
        (Some(String::new()), names(&[&old]), true),
        (None, names(&[&old]), true),
    ] {
        let disk = OnDisk::new();
        let member = member_with(&disk, &old).await;
        match file {
            Some(file) => drop(disk.write("keys", file.as_bytes())),
            None => std::fs::remove_file(disk.path("keys")).unwrap(),
        }
        member.compare_key_file().await;
        assert_eq!((member.key_names().unwrap(), member.is_key_file_replaced()), (in_use, is_replaced));
        let read = member.fetch_content(&disk.write("backup", &old_file), &disk.spool()).await;
        assert_eq!(whole(&read.unwrap()), content);
    }
}

#[tokio::test]
async fn the_first_keys_still_decrypt_after_two_changes_that_do_not_fit() {
    let (disk, first) = (OnDisk::new(), classic());
    let (member, file) = (member_with(&disk, &first).await, encrypt(&first, &backup(9)).await);
    for key in [post_quantum(), classic()] {
        disk.write("keys", key.as_bytes());
        member.compare_key_file().await;
    }
    member.fetch_content(&disk.write("backup", &file), &disk.spool()).await.unwrap();
}

#[tokio::test]
async fn a_file_that_ends_within_the_signature_is_not_called_plain() {
    let disk = OnDisk::new();
    for (content, expected) in
        [(&b""[..], None), (b"age-enc", None), (b"abc", Some(false)), (super::SIGNATURE, Some(true))]
    {
        let file = Places::real().read(&disk.write("backup", content)).await.unwrap();
        assert_eq!(Places::is_encrypted(file).await.unwrap(), expected);
    }
}
