//! The target `import`: a file for `setstone import`.

use std::collections::BTreeSet;
use std::io;

use serde_json::{Deserializer, Map, Value};
use setstone::internal::json::write_json;

use crate::backups::import::stage;
use crate::printing::text::Encoding;

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// Reads the bytes as a file to import. An error must name its line. The keys of an accepted file must be distinct, and
/// survive an export in every encoding.
pub(super) fn file(bytes: &[u8]) {
    let pairs = match read(bytes) {
        Ok(pairs) => pairs,
        Err(error) => return assert!(error.to_string().starts_with("line "), "{error}"),
    };
    let keys: BTreeSet<_> = pairs.iter().map(|(key, _)| key).filter(|key| !key.is_empty()).collect();
    assert_eq!(keys.len(), pairs.len(), "a key is empty or repeated");
    // `serde_json` reads neither UTF-16 nor byte order marks.
    if let Some(text) = str::from_utf8(bytes).ok().filter(|text| !text.contains(['\0', '\u{feff}'])) {
        assert_eq!(count_objects(text), Some(pairs.len()), "serde_json finds other objects");
    }
    let (text, hex) = (export(&pairs, Encoding::Text), export(&pairs, Encoding::Hex));
    let marked = format!("\u{feff}{text}");
    let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<_>>();
    for again in [hex.into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), text.into_bytes()] {
        assert_eq!(read(&again).as_ref().map_err(ToString::to_string), Ok(&pairs));
    }
}

fn read(bytes: &[u8]) -> io::Result<Pairs> {
    stage(bytes)?.pairs().map(|pair| pair.map(|pair| (pair.key.into(), pair.value.into()))).collect()
}

/// Returns the number of values, alone or in arrays; `None` if the text is not JSON.
fn count_objects(text: &str) -> Option<usize> {
    let values = Deserializer::from_str(text).into_iter::<Value>();
    values.map(|value| Some(value.ok()?.as_array().map_or(1, Vec::len))).sum()
}

/// Returns the lines that `setstone export` prints.
fn export(pairs: &Pairs, encoding: Encoding) -> String {
    let mut lines = Vec::new();
    for (key, value) in pairs {
        let mut object = Map::new();
        encoding.put_json(&mut object, "key", key);
        encoding.put_json(&mut object, "value", value);
        assert!(write_json(&mut lines, &object).is_ok());
        lines.push(b'\n');
    }
    String::from_utf8_lossy(&lines).into_owned()
}
