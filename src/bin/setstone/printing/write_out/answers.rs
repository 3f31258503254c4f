//! Answers of the store in etcdctl's formats. One function per type of answer.

use std::io::{IsTerminal, Write};

use bytes::Bytes;
use setstone::client::{
    Alarm, Answer, Deleted, EventKind, Header, KeyValue, LeaseGranted, LeaseLife, MemberInfo, Outcome,
    RangeResult, TxnResult, WatchEvent,
};

use super::super::text;
use super::Format;
use super::document::{Field, Value, field, gap, kept};
use crate::exit::Failure;

/// An answer in etcdctl's formats.
#[derive(Clone, Debug)]
pub(crate) struct Shown {
    /// Output for `-w simple`.
    pub simple: Vec<u8>,
    /// Content for `-w json` and `-w fields`.
    pub document: Value,
    /// Whether ids are hexadecimal in these two formats.
    pub hex: bool,
}

impl Shown {
    /// Creates the answer from a text and from the fields beside the header.
    pub fn new(header: &Header, text: &str, fields: Vec<Field>) -> Self {
        let mut simple = text.as_bytes().to_vec();
        if !text.is_empty() {
            simple.push(b'\n');
        }
        Self { simple, document: with_header(header, fields), hex: false }
    }

    /// Prints the answer. On a terminal, control characters of keys and values are escaped.
    pub fn print(&self, format: Format, out: &mut dyn Write) -> Result<(), Failure> {
        match format {
            Format::Json => self.document.print_json(self.hex, out)?,
            Format::Fields => self.document.print_lines(self.hex, out)?,
            // The commands that have a table print it themselves.
            Format::Simple | Format::Table => {
                let is_terminal = std::io::stdout().is_terminal();
                out.write_all(&text::for_output(&self.simple, is_terminal))?;
            }
        }
        // Flush, so that a reader of a pipe sees the answer at once.
        Ok(out.flush()?)
    }
}

/// Returns the fields of the header.
pub(crate) fn header(header: &Header) -> Vec<Field> {
    // Answers about members have no revision.
    let revision = if header.revision == 0 { "" } else { "Revision" };
    vec![
        field("cluster_id", "ClusterID", Value::Id(header.cluster.0)),
        field("member_id", "MemberID", Value::Id(header.member.0)),
        field("revision", revision, Value::Number(header.revision)),
        field("raft_term", "RaftTerm", Value::Number(header.term.try_into().unwrap_or(i64::MAX))),
    ]
}

/// Returns a document with the header in a field of its own.
pub(crate) fn with_header(of: &Header, fields: Vec<Field>) -> Value {
    let header = field("header", "", Value::Object(header(of)));
    Value::Object(std::iter::once(header).chain(fields).collect())
}

/// Lease answers have the fields of the header beside their own.
fn beside_header(of: &Header, fields: Vec<Field>) -> Value {
    Value::Object(header(of).into_iter().chain(fields).collect())
}

const PAIR: [&str; 6] = ["Key", "CreateRevision", "ModRevision", "Version", "Value", "Lease"];
const PREVIOUS_PAIR: [&str; 6] =
    ["PrevKey", "PrevCreateRevision", "PrevModRevision", "PrevVersion", "PrevValue", "PrevLease"];

fn pair(kv: &KeyValue, [key, create, modified, version, value, lease]: [&'static str; 6]) -> Value {
    Value::Object(vec![
        field("key", key, Value::Bytes(kv.key.clone())),
        field("create_revision", create, Value::Number(kv.create_revision)),
        field("mod_revision", modified, Value::Number(kv.mod_revision)),
        field("version", version, Value::Number(kv.version)),
        field("value", value, Value::Bytes(kv.value.clone())),
        field("lease", lease, Value::Lease(kv.lease)),
    ])
}

/// Returns keys and values, each followed by a newline. With `hex`, each byte is written as `\x61`.
fn simple_pairs<'a>(kvs: impl IntoIterator<Item = &'a KeyValue>, hex: bool) -> Vec<u8> {
    let mut simple = Vec::new();
    for kv in kvs {
        for bytes in [&kv.key, &kv.value] {
            if hex {
                simple.extend(bytes.iter().flat_map(|byte| format!("\\x{byte:02x}").into_bytes()));
            } else {
                simple.extend_from_slice(bytes);
            }
            simple.push(b'\n');
        }
    }
    simple
}

fn range_document(Answer { header, value }: Answer<RangeResult>) -> Value {
    let fields = vec![
        field("kvs", "", Value::Pairs(value.kvs, |kv| pair(kv, PAIR))),
        field("more", "More", Value::Flag(value.more)),
        field("count", "Count", Value::Number(value.count)),
    ];
    with_header(&header, fields)
}

fn range(answer: Answer<RangeResult>, hex: bool) -> Shown {
    Shown { simple: simple_pairs(&answer.value.kvs, hex), document: range_document(answer), hex: false }
}

/// Prints a range of any size, without a copy of it.
pub(crate) fn print_range(
    answer: Answer<RangeResult>,
    hex: bool,
    format: Format,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if matches!(format, Format::Json | Format::Fields) {
        return Shown { simple: Vec::new(), document: range_document(answer), hex: false }.print(format, out);
    }
    let is_terminal = std::io::stdout().is_terminal();
    for kvs in answer.value.kvs.chunks(16) {
        out.write_all(&text::for_output(&simple_pairs(kvs, hex), is_terminal))?;
    }
    Ok(())
}

/// Returns one pair as the answer to a request for its key.
pub(crate) fn one_pair(kv: KeyValue) -> Shown {
    let revision = kv.mod_revision;
    let value = RangeResult { kvs: vec![kv], more: false, count: 1, revision };
    range(Answer { header: Header { revision, ..Header::default() }, value }, false)
}

pub(crate) fn put(header: &Header, previous: Option<&KeyValue>, hex: bool) -> Shown {
    let fields = previous.map(|kv| field("prev_kv", "", pair(kv, PREVIOUS_PAIR)));
    let simple = [b"OK\n".to_vec(), simple_pairs(previous, hex)].concat();
    Shown { simple, document: with_header(header, fields.into_iter().collect()), hex: false }
}

pub(crate) fn deleted(header: &Header, deleted: &Deleted, hex: bool) -> Shown {
    let previous = deleted.previous.iter().map(|kv| pair(kv, PREVIOUS_PAIR)).collect();
    let fields = vec![
        field("deleted", "Deleted", Value::Number(deleted.deleted)),
        field("prev_kvs", "", Value::List(previous)),
    ];
    let count = format!("{}\n", deleted.deleted).into_bytes();
    let simple = [count, simple_pairs(&deleted.previous, hex)].concat();
    Shown { simple, document: with_header(header, fields), hex: false }
}

pub(crate) fn txn(header: &Header, result: &TxnResult, hex: bool) -> Shown {
    // Headers within a transaction have only a revision.
    let inner = |revision| Header { revision, ..Header::default() };
    let mut simple = if result.succeeded { b"SUCCESS\n".to_vec() } else { b"FAILURE\n".to_vec() };
    let mut responses = Vec::new();
    for outcome in &result.outcomes {
        let (name, shown) = match outcome {
            Outcome::Range(value) => {
                let answer = Answer { header: inner(value.revision), value: value.clone() };
                ("response_range", range(answer, hex))
            }
            Outcome::Put(previous) => ("response_put", put(&inner(result.revision), previous.as_ref(), hex)),
            Outcome::DeleteRange(value) => {
                ("response_delete_range", deleted(&inner(value.revision), value, hex))
            }
            Outcome::Txn(value) => ("response_txn", txn(&inner(value.revision), value, hex)),
        };
        simple.push(b'\n');
        simple.extend(shown.simple);
        let response = Value::Object(vec![field(name, "", shown.document)]);
        responses.push(Value::Object(vec![field("Response", "", response)]));
    }
    let fields = vec![
        field("succeeded", "Succeeded", Value::Flag(result.succeeded)),
        field("responses", "", Value::List(responses)),
    ];
    Shown { simple, document: with_header(header, fields), hex: false }
}

/// Returns one change. The client does not keep the headers of these answers, so this one has only the revision.
pub(crate) fn event(event: &WatchEvent, hex: bool) -> Shown {
    let (number, name) = match event.kind {
        EventKind::Put => (0, "PUT"),
        EventKind::Delete => (1, "DELETE"),
    };
    let pairs = simple_pairs(event.previous.iter().chain([&event.kv]), hex);
    let simple = [name.as_bytes(), b"\n", &pairs].concat();
    let mut fields =
        vec![field("type", "", Value::Number(number)), field("", "Type", Value::Word(name.into()))];
    fields.extend(event.previous.as_ref().map(|kv| field("prev_kv", "", pair(kv, PREVIOUS_PAIR))));
    fields.push(field("kv", "", pair(&event.kv, PAIR)));
    let of = Header { revision: event.kv.mod_revision, ..Header::default() };
    let document = Value::Object(vec![
        field("Header", "", Value::Object(header(&of))),
        field("Events", "", Value::List(vec![Value::Object(fields)])),
        kept("CompactRevision", "", Value::Number(0)),
        kept("Canceled", "", Value::Flag(false)),
        kept("Created", "", Value::Flag(false)),
        kept("CancelReason", "", Value::Text(String::new())),
    ]);
    Shown { simple, document, hex: false }
}

fn lease(of: &Header, text: String, fields: Vec<Field>) -> Shown {
    Shown { simple: (text + "\n").into_bytes(), document: beside_header(of, fields), hex: false }
}

pub(crate) fn granted(answer: &Answer<LeaseGranted>) -> Shown {
    let LeaseGranted { id, ttl } = answer.value;
    let fields = vec![
        kept("ID", "ID", Value::Lease(id)),
        kept("TTL", "TTL", Value::Number(ttl)),
        kept("Error", "", Value::Text(String::new())),
    ];
    lease(&answer.header, format!("lease {id:016x} granted with TTL({ttl}s)"), fields)
}

pub(crate) fn renewed(header: &Header, id: i64, ttl: i64) -> Shown {
    let fields = vec![kept("ID", "ID", Value::Lease(id)), kept("TTL", "TTL", Value::Number(ttl))];
    lease(header, format!("lease {id:016x} keepalived with TTL({ttl})"), fields)
}

/// Returns the remaining time of a lease, with its keys if `with_keys` is set.
pub(crate) fn life(answer: &Answer<LeaseLife>, id: i64, with_keys: bool) -> Shown {
    let LeaseLife { ttl, granted, keys } = &answer.value;
    let text = if *ttl < 0 {
        format!("lease {id:016x} already expired")
    } else {
        let names: Vec<_> = keys.iter().map(|key| String::from_utf8_lossy(key)).collect();
        let keys = if with_keys { format!(", attached keys([{}])", names.join(" ")) } else { String::new() };
        format!("lease {id:016x} granted with TTL({granted}s), remaining({ttl}s){keys}")
    };
    let list: Vec<Value> = keys.iter().cloned().map(Value::Bytes).collect();
    let fields = vec![
        kept("id", "ID", Value::Lease(id)),
        kept("ttl", "TTL", Value::Number(*ttl)),
        kept("granted-ttl", "GrantedTTL", Value::Number(*granted)),
        kept("keys", if list.is_empty() { "" } else { "Key" }, some_list(list)),
    ];
    lease(&answer.header, text, fields)
}

/// Returns `null` for an empty list, as Go does for a list that was never filled.
fn some_list(list: Vec<Value>) -> Value {
    if list.is_empty() { Value::Null } else { Value::List(list) }
}

pub(crate) fn leases(answer: &Answer<Vec<i64>>) -> Shown {
    let ids = &answer.value;
    let mut lines = vec![format!("found {} leases", ids.len())];
    lines.extend(ids.iter().map(|id| format!("{id:016x}")));
    let list = ids.iter().map(|id| Value::Object(vec![kept("id", "ID", Value::Lease(*id))])).collect();
    let fields = vec![kept("leases", "", some_list(list))];
    lease(&answer.header, lines.join("\n"), fields)
}

/// Returns the fields of a member.
pub(crate) fn member(member: &MemberInfo) -> Vec<Field> {
    let texts = |urls: &[String]| Value::List(urls.iter().cloned().map(Value::Text).collect());
    vec![
        field("ID", "ID", Value::Id(member.id.0)),
        field("name", "Name", Value::Text(member.name.clone())),
        field("peerURLs", "PeerURL", texts(&member.peer_urls)),
        field("clientURLs", "ClientURL", texts(&member.client_urls)),
        field("isLearner", "IsLearner", Value::Flag(member.is_learner)),
        gap(),
    ]
}

/// Returns the members of a cluster as a field.
pub(crate) fn members(members: &[MemberInfo]) -> Field {
    field("members", "", Value::List(members.iter().map(|one| Value::Object(member(one))).collect()))
}

pub(crate) fn alarms(header: &Header, alarms: &[Alarm]) -> Shown {
    let line = |alarm: &Alarm| format!("memberID:{} alarm:{}", alarm.member.0, alarm.kind.name());
    let text = alarms.iter().map(line).collect::<Vec<_>>().join("\n");
    let one = |alarm: &Alarm| {
        Value::Object(vec![
            field("memberID", "MemberID", Value::Id(alarm.member.0)),
            field("alarm", "", Value::Number(alarm.kind as i64)),
            field("", "AlarmType", Value::Word(alarm.kind.name().into())),
            gap(),
        ])
    };
    Shown::new(header, &text, vec![field("alarms", "", Value::List(alarms.iter().map(one).collect()))])
}

/// Returns a list of names as a field of JSON, and as words in one line.
pub(crate) fn names(json: &'static str, line: &'static str, names: &[String]) -> Vec<Field> {
    let quoted: Vec<String> = names.iter().map(|name| format!("{name:?}")).collect();
    vec![
        field(json, "", Value::List(names.iter().cloned().map(Value::Text).collect())),
        field("", line, Value::Word(quoted.join(" "))),
    ]
}

/// Returns key or value bytes as a field.
pub(crate) fn bytes(json: &'static str, line: &'static str, bytes: &Bytes) -> Field {
    field(json, line, Value::Bytes(bytes.clone()))
}
