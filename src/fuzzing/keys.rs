//! The target `keys`: a key file for encrypted backups, and a file to decrypt with it.

use std::collections::BTreeSet;
use std::io::{self, Cursor, Read as _};

use crate::backups::place::keys::Keys;
use crate::limits;

/// Start of an encrypted file.
const ENCRYPTED: &[u8] = b"age-encryption.org/";
const CONTENT: &[u8] = b"a backup";

/// Reads the bytes as a key file, which an encrypted file may follow. An error must not quote the file. Accepted keys
/// must be the same in UTF-16, and decrypt what they encrypt.
pub(super) fn key_file(bytes: &[u8]) {
    let end = bytes.windows(ENCRYPTED.len()).position(|start| start == ENCRYPTED);
    let (file, encrypted) = bytes.split_at(end.unwrap_or(bytes.len()));
    let keys = match Keys::parse(file) {
        Ok(keys) => keys,
        Err(why) => return assert!(!why.to_uppercase().contains("SECRET"), "{why}"),
    };
    let names = keys.names();
    assert!((1..=limits::BACKUP_KEYS).contains(&names.len()), "{names:?}");
    assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len(), "{names:?}");
    assert!(names.iter().all(|name| name.starts_with("age1")), "a name is no public key");
    if !encrypted.is_empty() {
        // Either result is fine. An unoptimized `age` panics when some of its errors are formatted.
        return drop(decrypt(&keys, encrypted).map_err(|error| error.to_string()));
    }
    let text = setstone_env::text::decode(file).unwrap_or_default();
    let utf16: Vec<u8> = [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    assert_eq!(Keys::parse(&utf16).map(|keys| keys.names()), Ok(names), "in UTF-16");
    // It refuses a mix of classic and post-quantum keys.
    let Ok(encrypting) = keys.encrypt() else { return };
    let Ok(sealed) = encrypting.finish(CONTENT) else { panic!("the keys do not encrypt") };
    assert!(keys.each_decrypts(&keys.names(), &sealed), "a key alone does not decrypt");
    assert_eq!(decrypt(&keys, &sealed).ok().flatten().as_deref(), Some(CONTENT));
}

fn decrypt(keys: &Keys, file: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let Some(mut reader) = keys.decrypt(Cursor::new(file.to_vec()))? else { return Ok(None) };
    let mut content = Vec::new();
    reader.read_to_end(&mut content)?;
    Ok(Some(content))
}
