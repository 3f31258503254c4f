//! The fields of a protobuf message, before it is decoded. prost needs a whole message, and takes up to 60 times its size
//! in memory. Pure.

use crate::limits;

/// Maximum length of a number, in bytes.
const VARINT_BYTES: usize = 10;

/// The start of a field.
#[derive(Clone, Copy, Debug)]
pub(super) struct Field {
    pub(super) tag: u64,
    /// Whether it has a length, as messages and texts do.
    pub(super) is_delimited: bool,
    /// Length of tag and type, in bytes.
    pub(super) key_bytes: usize,
    /// The same with the length, if the field has one.
    pub(super) head_bytes: usize,
    pub(super) body_bytes: u64,
}

/// Returns the number at the start of `bytes`, and its length; `None` if they end within it.
pub(super) fn varint(bytes: &[u8]) -> Result<Option<(u64, usize)>, String> {
    let mut rest = bytes;
    match prost::encoding::decode_varint(&mut rest) {
        Ok(number) => Ok(Some((number, bytes.len() - rest.len()))),
        Err(_) if bytes.len() < VARINT_BYTES => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

/// Returns the field at the start of `bytes`; `None` if they end before its length is known.
pub(super) fn field(bytes: &[u8]) -> Result<Option<Field>, String> {
    let Some((key, key_bytes)) = varint(bytes)? else { return Ok(None) };
    let (tag, rest) = (key >> 3, bytes.get(key_bytes..).unwrap_or_default());
    let lengths = match (tag, key & 7) {
        (1.., 0) => varint(rest)?.map(|(_, length)| (0, length as u64)),
        (1.., 1) => Some((0, 8)),
        (1.., 2) => varint(rest)?.map(|(body, length)| (length, body)),
        (1.., 5) => Some((0, 4)),
        _ => return Err("a field has no valid number or type".into()),
    };
    let is_delimited = key & 7 == 2;
    Ok(lengths.map(|(length, body_bytes)| Field {
        tag,
        is_delimited,
        key_bytes,
        head_bytes: key_bytes + length,
        body_bytes,
    }))
}

/// Checks the number of fields of a role or a user, which is `depth` messages below `message`.
pub(super) fn check_grants(message: &[u8], depth: usize) -> Result<(), String> {
    let mut left = limits::BACKUP_GRANTS;
    count(message, depth, &mut left)
}

fn count(mut message: &[u8], depth: usize, left: &mut usize) -> Result<(), String> {
    while let Some(field) = field(message)? {
        let rest = message.get(field.head_bytes..).zip(usize::try_from(field.body_bytes).ok());
        let (body, rest) =
            rest.and_then(|(rest, length)| rest.split_at_checked(length)).ok_or("a field is incomplete")?;
        if depth == 0 {
            let limit = limits::BACKUP_GRANTS;
            *left = left
                .checked_sub(1)
                .ok_or_else(|| format!("a role or a user has more than {limit} entries"))?;
        } else if field.is_delimited {
            count(body, depth - 1, left)?;
        }
        message = rest;
    }
    Ok(())
}
