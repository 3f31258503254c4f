//! `setstone auth export`: prints the access file of a cluster.

use std::fmt::Write as _;
use std::io::Write;

use serde_json::{Map, Value, json};
use setstone::client::Access;

use super::rights::{self, Form, Keys, Limit, ROOT, Rights, access_name};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::text::{is_unprintable, to_hex};

pub(super) async fn run(global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let client = global.client()?;
    let accounts = rights::read_accounts(&client).await?;
    let limits = rights::read_limits(&client).await?.unwrap_or_default();
    let document = document(&Rights { limits, ..accounts });
    if global.json {
        output::print_json(out, &document)?;
    } else {
        out.write_all(yaml(&document).as_bytes())?;
    }
    Ok(Exit::Ok)
}

/// Returns the content of the file. It has neither the user nor the role `root`.
pub(super) fn document(rights: &Rights) -> Value {
    let roles = rights.roles.iter().filter(|(name, _)| *name != ROOT).map(|(name, permissions)| {
        (name.clone(), permissions.iter().map(|(keys, access)| permission(keys, *access)).collect())
    });
    let users = rights.users.iter().filter(|(name, _)| *name != ROOT);
    let users = users.map(|(name, roles)| (name.clone(), json!({ "roles": roles })));
    json!({
        "roles": roles.collect::<Map<String, Value>>(),
        "users": users.collect::<Map<String, Value>>(),
        "limits": rights.limits.iter().map(|(prefix, one)| limit(prefix, one)).collect::<Vec<_>>(),
    })
}

/// Returns an entry with one key or a list of them, in hexadecimal digits unless all are UTF-8.
fn entry(field: &str, keys: &[&[u8]]) -> Map<String, Value> {
    let mut entry = Map::new();
    let texts: Result<Vec<_>, _> = keys.iter().map(|key| str::from_utf8(key).map(str::to_owned)).collect();
    let texts = texts.unwrap_or_else(|_| {
        entry.insert("hex".into(), true.into());
        keys.iter().map(|key| to_hex(key)).collect()
    });
    entry.insert(field.into(), if let [one] = &texts[..] { json!(one) } else { json!(texts) });
    entry
}

fn permission(keys: &Keys, access: Access) -> Value {
    let mut entry = match keys.form() {
        Form::Key(key) => entry("key", &[key]),
        Form::Prefix(prefix) => entry("prefix", &[prefix]),
        Form::Range(first, end) => entry("range", &[first, end]),
    };
    entry.insert("access".into(), access_name(access).into());
    entry.into()
}

fn limit(prefix: &[u8], &Limit { keys, bytes, ref name }: &Limit) -> Value {
    let mut entry = entry("prefix", &[prefix]);
    if !name.is_empty() {
        entry.insert("name".into(), name.clone().into());
    }
    if keys > 0 {
        entry.insert("keys".into(), keys.into());
    }
    if bytes > 0 {
        let unit = [(30, "GiB"), (20, "MiB"), (10, "KiB")]
            .into_iter()
            .find(|(bits, _)| bytes.trailing_zeros() >= *bits);
        let size = unit.map_or(bytes.to_string(), |(bits, unit)| format!("{}{unit}", bytes >> bits));
        entry.insert("bytes".into(), size.into());
    }
    entry.into()
}

/// Returns a document with a line for each permission, user and limit, so that a change is a small difference.
pub(super) fn yaml(document: &Value) -> String {
    let section = |name: &str| document.get(name).unwrap_or(&Value::Null);
    let members = |name| section(name).as_object().into_iter().flatten();
    let mut lines = vec!["roles:".to_owned()];
    for (name, permissions) in members("roles") {
        lines.push(format!("  {}:", scalar(name)));
        lines.extend(permissions.as_array().into_iter().flatten().map(|one| format!("    - {}", flow(one))));
    }
    lines.push("users:".into());
    lines.extend(members("users").map(|(name, user)| format!("  {}: {}", scalar(name), flow(user))));
    lines.push("limits:".into());
    lines.extend(section("limits").as_array().into_iter().flatten().map(|one| format!("  - {}", flow(one))));
    lines.join("\n") + "\n"
}

fn flow(value: &Value) -> String {
    match value {
        Value::String(text) => scalar(text),
        Value::Array(items) => format!("[{}]", items.iter().map(flow).collect::<Vec<_>>().join(", ")),
        Value::Object(fields) => {
            let fields: Vec<_> =
                fields.iter().map(|(name, value)| format!("{name}: {}", flow(value))).collect();
            format!("{{{}}}", fields.join(", "))
        }
        other => other.to_string(),
    }
}

/// Returns a text in quotes, unless every version of YAML reads it as that text.
fn scalar(text: &str) -> String {
    const SPECIAL: [&str; 9] = ["null", "true", "false", "yes", "no", "on", "off", "y", "n"];
    let is_plain = text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/')
        && text.chars().all(|one| one.is_ascii_alphanumeric() || "/._-".contains(one))
        && !SPECIAL.contains(&text.to_ascii_lowercase().as_str());
    if is_plain {
        return text.into();
    }
    let mut quoted = String::from('"');
    for one in text.chars() {
        match one {
            '"' | '\\' => quoted.extend(['\\', one]),
            _ if is_unprintable(one) || matches!(one, '\u{a0}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}') => {
                let _ = write!(quoted, "\\U{:08x}", u32::from(one));
            }
            _ => quoted.push(one),
        }
    }
    quoted + "\""
}
