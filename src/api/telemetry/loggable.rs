//! Requests of etcd's KV service as text for the log: with their keys, shortened, and without values.
//!
//! The text looks like that of etcd, which is protobuf's text format with the sizes of values instead of the
//! values. The bytes may be the start of a message only; the text then ends with `…`.

use std::fmt::Write as _;

use prost::encoding::{WireType, decode_key, decode_varint};

use crate::api::wire::method_list::Unary;

/// Maximum number of bytes of a key in such a line.
const KEY_SHOWN_BYTES: usize = 64;

/// Fields of a message: number, name and form.
type Fields = [(u32, &'static str, Form)];

/// How a field is shown.
#[derive(Clone, Copy)]
enum Form {
    Number,
    Flag,
    /// One of these names.
    Name(&'static [&'static str]),
    Key,
    /// Only its size.
    Value,
    Message(fn() -> &'static Fields),
}

use Form::{Flag, Key, Message, Name, Number, Value};

const RANGE: &Fields = &[
    (1, "key", Key),
    (2, "range_end", Key),
    (3, "limit", Number),
    (4, "revision", Number),
    (5, "sort_order", Name(&["NONE", "ASCEND", "DESCEND"])),
    (6, "sort_target", Name(&["KEY", "VERSION", "CREATE", "MOD", "VALUE"])),
    (7, "serializable", Flag),
    (8, "keys_only", Flag),
    (9, "count_only", Flag),
    (10, "min_mod_revision", Number),
    (11, "max_mod_revision", Number),
    (12, "min_create_revision", Number),
    (13, "max_create_revision", Number),
];
const PUT: &Fields = &[
    (1, "key", Key),
    (2, "value", Value),
    (3, "lease", Number),
    (4, "prev_kv", Flag),
    (5, "ignore_value", Flag),
    (6, "ignore_lease", Flag),
];
const DELETE: &Fields = &[(1, "key", Key), (2, "range_end", Key), (3, "prev_kv", Flag)];
const COMPARE: &Fields = &[
    (1, "result", Name(&["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])),
    (2, "target", Name(&["VERSION", "CREATE", "MOD", "VALUE", "LEASE"])),
    (3, "key", Key),
    (4, "version", Number),
    (5, "create_revision", Number),
    (6, "mod_revision", Number),
    (7, "value", Value),
    (8, "lease", Number),
    (64, "range_end", Key),
];
const OPERATION: &Fields = &[
    (1, "request_range", Message(|| RANGE)),
    (2, "request_put", Message(|| PUT)),
    (3, "request_delete_range", Message(|| DELETE)),
    (4, "request_txn", Message(|| TXN)),
];
const TXN: &Fields = &[
    (1, "compare", Message(|| COMPARE)),
    (2, "success", Message(|| OPERATION)),
    (3, "failure", Message(|| OPERATION)),
];

/// Returns the text of a request, of which `bytes` may be the start only. Empty for methods whose requests are
/// not shown, as in etcd.
pub(in crate::api) fn text(method: Unary, bytes: &[u8]) -> String {
    let fields = match method {
        Unary::Range => RANGE,
        Unary::Put => PUT,
        Unary::DeleteRange => DELETE,
        Unary::Txn => TXN,
        _ => return String::new(),
    };
    let mut text = String::new();
    if write(&mut text, fields, bytes).is_none() {
        text.push('…');
    }
    text
}

/// Writes the fields of a message. `None` if the bytes end within it.
fn write(text: &mut String, fields: &Fields, mut bytes: &[u8]) -> Option<()> {
    let mut is_first = true;
    while !bytes.is_empty() {
        let (tag, wire) = decode_key(&mut bytes).ok()?;
        let (name, form) =
            fields.iter().find(|field| field.0 == tag).map_or(("", Number), |field| (field.1, field.2));
        if !std::mem::take(&mut is_first) {
            text.push(' ');
        }
        // Writing into a String cannot fail.
        match (wire, form) {
            (WireType::Varint, form) => {
                let number = decode_varint(&mut bytes).ok()?;
                let _ = match form {
                    Name(names) => {
                        let known = usize::try_from(number).ok().and_then(|number| names.get(number));
                        write!(text, "{name}:{}", known.unwrap_or(&"?"))
                    }
                    Flag => write!(text, "{name}:{}", number != 0),
                    _ => write!(text, "{name}:{}", number.cast_signed()),
                };
            }
            (WireType::LengthDelimited, form) => {
                let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
                let (field, rest) = bytes.split_at(length.min(bytes.len()));
                let whole = (field.len() == length).then_some(());
                let written = match form {
                    Key => {
                        let _ = write!(text, "{name}:\"{}\"", key(field, length));
                        whole
                    }
                    Message(fields) => {
                        let _ = write!(text, "{name}:<");
                        let written = write(text, fields(), field);
                        text.push_str(if written.is_some() { ">" } else { "" });
                        written.and(whole)
                    }
                    _ => {
                        let _ = write!(text, "{name}_size:{length}");
                        whole
                    }
                };
                written?;
                bytes = rest;
            }
            // No field has another type.
            _ => return None,
        }
    }
    Some(())
}

/// Returns a key as text without control characters, and at most `KEY_SHOWN_BYTES` of its `length`
/// bytes.
fn key(bytes: &[u8], length: usize) -> String {
    let shown = bytes.get(..KEY_SHOWN_BYTES).unwrap_or(bytes);
    let is_cut = shown.len() < length;
    let mut text = String::with_capacity(shown.len());
    let mut chunks = shown.utf8_chunks().peekable();
    while let Some(chunk) = chunks.next() {
        text.extend(chunk.valid().escape_debug());
        // The cut may go through a character.
        if chunks.peek().is_some() || !is_cut {
            text.extend(chunk.invalid().escape_ascii().map(char::from));
        }
    }
    if is_cut {
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::proto::etcdserverpb as pb;

    fn put(key: &str, value: &'static [u8]) -> pb::PutRequest {
        pb::PutRequest {
            key: key.to_owned().into(),
            value: value.into(),
            lease: 7,
            ..pb::PutRequest::default()
        }
    }

    #[test]
    fn keys_are_shown_and_values_are_not() {
        let range = pb::RangeRequest {
            key: "a".into(),
            range_end: "b".into(),
            limit: -1,
            sort_order: 2,
            keys_only: true,
            ..pb::RangeRequest::default()
        };
        let text_of_range = "key:\"a\" range_end:\"b\" limit:-1 sort_order:DESCEND keys_only:true";
        assert_eq!(text(Unary::Range, &range.encode_to_vec()), text_of_range);
        assert_eq!(text(Unary::Put, &put("k", b"secret").encode_to_vec()), "key:\"k\" value_size:6 lease:7");
        let compare = pb::Compare {
            result: 0,
            target: 3,
            key: "k".into(),
            target_union: Some(pb::compare::TargetUnion::Value(b"secret".as_slice().into())),
            ..pb::Compare::default()
        };
        let operation =
            pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put("k", b"secret"))) };
        let txn = pb::TxnRequest { compare: vec![compare], success: vec![operation], failure: vec![] };
        assert_eq!(
            text(Unary::Txn, &txn.encode_to_vec()),
            "compare:<target:VALUE key:\"k\" value_size:6> success:<request_put:<key:\"k\" value_size:6 lease:7>>"
        );
        assert_eq!(text(Unary::Authenticate, b"\x0a\x04root"), "");
    }

    #[test]
    fn keys_are_short_and_text() {
        let long = "é".repeat(KEY_SHOWN_BYTES);
        let shown = format!("{}…", "é".repeat(KEY_SHOWN_BYTES / 2));
        assert_eq!(key(long.as_bytes(), long.len()), shown);
        let odd = format!("a{long}");
        let cut = key(odd.as_bytes(), odd.len());
        assert_eq!(cut, format!("a{}…", "é".repeat(KEY_SHOWN_BYTES / 2 - 1)), "a cut character is left out");
        assert_eq!(key(b"a\n\"\x1b[31m\xff", 9), "a\\n\\\"\\u{1b}[31m\\xff");
    }

    #[test]
    fn the_start_of_a_message_is_enough() {
        let whole = put("registry/pods/default/a", b"secret").encode_to_vec();
        let complete = text(Unary::Put, &whole);
        for end in 0..whole.len() {
            let text = text(Unary::Put, &whole[..end]);
            assert!(!text.contains("secret"), "{text}");
            let known = text.trim_end_matches('…').trim_end_matches("…\"").trim_end();
            assert!(complete.starts_with(known), "{text}");
        }
    }

    #[test]
    fn nonsense_has_a_text_too() {
        for byte in 0..=255 {
            for length in 0..20 {
                for method in [Unary::Range, Unary::Put, Unary::DeleteRange, Unary::Txn] {
                    let _ = text(method, &vec![byte; length]);
                }
            }
        }
    }
}
