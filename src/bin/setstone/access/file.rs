//! Parses and checks an access file. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Deserialize;
use serde_saphyr::Spanned;
use setstone::client::Access;
use setstone::internal::settings::values;
use setstone_types::limits;

use super::rights::{Form, Keys, Limit, Permissions, ROOT, Rights, permit};
use crate::printing::text::{self, Encoding};

/// The content of a file.
#[derive(Debug, Default)]
pub(super) struct Declared {
    pub rights: Rights,
    /// The password file of each user that names one.
    pub password_files: BTreeMap<String, Word>,
    /// The line of each user, and of each limit.
    pub user_lines: BTreeMap<String, u64>,
    pub limit_lines: BTreeMap<Bytes, u64>,
}

/// A text with its line.
#[derive(Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(from = "Spanned<String>")]
pub(super) struct Word {
    pub text: String,
    pub line: u64,
}

impl From<Spanned<String>> for Word {
    fn from(spanned: Spanned<String>) -> Self {
        Self { line: spanned.referenced.line(), text: spanned.value }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    roles: Option<BTreeMap<Word, Option<Vec<Spanned<PermissionEntry>>>>>,
    users: Option<BTreeMap<Word, Option<UserEntry>>>,
    limits: Option<Vec<Spanned<LimitEntry>>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PermissionEntry {
    access: Option<String>,
    key: Option<String>,
    prefix: Option<String>,
    range: Option<Vec<String>>,
    #[serde(default)]
    hex: bool,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct UserEntry {
    roles: Option<Vec<String>>,
    password_file: Option<Word>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LimitEntry {
    prefix: Option<String>,
    keys: Option<String>,
    bytes: Option<String>,
    name: Option<String>,
    #[serde(default)]
    hex: bool,
}

/// Returns the refusal of a file.
pub(super) fn at(line: u64, reason: impl std::fmt::Display) -> String {
    format!("line {line}: {reason}")
}

/// Parses the text of a file. An error names its line.
pub(super) fn parse(content: &str) -> Result<Declared, String> {
    // It would become part of a name or a prefix, where it cannot be seen.
    if let Some((_, line)) = content.lines().zip(1..).find(|(line, _)| line.contains('\u{a0}')) {
        return Err(at(
            line,
            "YAML reads a no-break space as text; replace it by a space, or write \"\\u00a0\"",
        ));
    }
    // Many users may share one anchor. The other budgets bound what aliases expand to.
    let budget = serde_saphyr::budget! { enforce_alias_anchor_ratio: false };
    // An error has no snippet, because the file may contain a password.
    let options = serde_saphyr::options! { with_snippet: false, budget: budget };
    let document: Option<Document> =
        serde_saphyr::from_str_with_options(content, options).map_err(|error| explain(&error))?;
    // A failed export leaves such a file, and `--check` must not pass with it.
    let document = document.ok_or("the file is empty; it needs a section `roles`, `users` or `limits`")?;
    let mut declared = Declared::default();
    for (name, entries) in document.roles.unwrap_or_default() {
        declared.add_role(name, entries.unwrap_or_default())?;
    }
    for (name, entry) in document.users.unwrap_or_default() {
        declared.add_user(name, entry.unwrap_or_default())?;
    }
    for entry in document.limits.unwrap_or_default() {
        let line = entry.referenced.line();
        declared.add_limit(&entry.value, line).map_err(|reason| at(line, reason))?;
    }
    Ok(declared)
}

/// Returns the parser's error for a person. It ends an unknown field at the first word, which a password may follow.
fn explain(error: &serde_saphyr::Error) -> String {
    if let serde_saphyr::Error::SerdeUnknownField { field, expected, location } = error.without_snippet() {
        let word = field
            .split(|one: char| !one.is_ascii_alphabetic() && !"-_".contains(one))
            .next()
            .unwrap_or_default();
        return at(location.line(), format!("unknown field `{word}`; use one of {}", expected.join(", ")));
    }
    error.render_with_formatter(&serde_saphyr::UserMessageFormatter)
}

/// Returns whether the members accept a role with the permissions for these keys.
pub(super) fn fits_a_role<'a>(keys: impl Iterator<Item = &'a Keys> + Clone) -> bool {
    let bytes: usize = keys.clone().map(|keys| keys.key.len() + keys.range_end.len()).sum();
    keys.count() <= limits::PERMISSIONS_OF_ROLE && bytes <= limits::ROLE_BYTES
}

impl Declared {
    fn add_role(&mut self, name: Word, entries: Vec<Spanned<PermissionEntry>>) -> Result<(), String> {
        check_name(&name, "role", &self.rights.roles)?;
        let mut permissions = Permissions::new();
        for entry in entries {
            let (keys, access) =
                permission(&entry.value).map_err(|reason| at(entry.referenced.line(), reason))?;
            permit(&mut permissions, keys, access);
        }
        if !fits_a_role(permissions.keys()) {
            let most = format!(
                "{} permissions, with {} bytes of keys",
                limits::PERMISSIONS_OF_ROLE,
                limits::ROLE_BYTES
            );
            return Err(at(name.line, format!("a role may have {most}; split it")));
        }
        self.rights.roles.insert(name.text, permissions);
        Ok(())
    }

    fn add_user(&mut self, name: Word, entry: UserEntry) -> Result<(), String> {
        check_name(&name, "user", &self.rights.users)?;
        let roles = entry.roles.unwrap_or_default();
        if roles.len() > limits::ROLES_OF_USER {
            return Err(at(name.line, format!("a user may have {} roles", limits::ROLES_OF_USER)));
        }
        self.password_files.extend(entry.password_file.map(|path| (name.text.clone(), path)));
        self.user_lines.insert(name.text.clone(), name.line);
        self.rights.users.insert(name.text, roles.into_iter().collect());
        Ok(())
    }

    fn add_limit(&mut self, entry: &LimitEntry, line: u64) -> Result<(), String> {
        let prefix = decode(entry.prefix.as_deref().unwrap_or_default(), entry.hex)?;
        if !(1..=limits::LIMITED_PREFIX_BYTES).contains(&prefix.len()) {
            return Err(format!("the prefix of a limit needs 1 to {} bytes", limits::LIMITED_PREFIX_BYTES));
        }
        let keys = entry.keys.as_deref().map(str::parse::<u64>).transpose();
        let keys = keys.map_err(|_| "`keys` must be a number of only digits, such as 100000")?;
        let bytes: Option<u64> = entry.bytes.as_deref().map(values::bytes).transpose()?;
        if keys.or(bytes).is_none() || [keys, bytes].contains(&Some(0)) {
            return Err("a limit needs `keys`, `bytes` or both, and each must be above 0".into());
        }
        let name = entry.name.clone().unwrap_or_default();
        limits::check_limit_name(&name)?;
        if let Some((_, other)) = self.limit_lines.iter().find(|(other, _)| overlap(other, &prefix)) {
            return Err(format!("this prefix overlaps that of line {other}, and limits do not nest"));
        }
        self.limit_lines.insert(prefix.clone(), line);
        self.rights.limits.insert(prefix, Limit { keys: keys.unwrap_or(0), bytes: bytes.unwrap_or(0), name });
        Ok(())
    }
}

pub(super) fn overlap(one: &[u8], other: &[u8]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

fn check_name<T>(name: &Word, kind: &str, known: &BTreeMap<String, T>) -> Result<(), String> {
    let reason = if name.text == ROOT {
        format!("a file cannot change the {kind} root; remove it")
    } else if !(1..=limits::AUTH_NAME_BYTES).contains(&name.text.len()) {
        format!("the name of a {kind} needs 1 to {} bytes", limits::AUTH_NAME_BYTES)
    } else if known.contains_key(&name.text) {
        format!("the {kind} {} is listed twice", text::name(&name.text))
    } else {
        return Ok(());
    };
    Err(at(name.line, reason))
}

fn decode(text: &str, hex: bool) -> Result<Bytes, String> {
    Encoding::from_flag(hex).decode(text).map_err(|failure| failure.text)
}

fn permission(entry: &PermissionEntry) -> Result<(Keys, Access), String> {
    let access = match entry.access.as_deref().unwrap_or_default() {
        "read" => Access::Read,
        "write" => Access::Write,
        "readwrite" => Access::ReadWrite,
        other => return Err(format!("the access {other:?} is unknown; use read, write or readwrite")),
    };
    let bytes = |text: &str| decode(text, entry.hex);
    let keys = match (&entry.key, &entry.prefix, entry.range.as_deref()) {
        (Some(key), None, None) if key.is_empty() => return Err("the key is empty".into()),
        (Some(key), None, None) => Keys::new(Form::Key(&bytes(key)?)),
        (None, Some(prefix), None) => Keys::new(Form::Prefix(&bytes(prefix)?)),
        (None, None, Some([first, end])) => {
            let keys = Keys::new(Form::Range(&bytes(first)?, &bytes(end)?));
            if *keys.range_end != [0] && keys.range_end <= keys.key {
                return Err("the end of a range must come after its first key".into());
            }
            keys
        }
        _ => {
            return Err(
                "a permission needs one of `key: KEY`, `prefix: PREFIX` and `range: [FIRST, END]`".into()
            );
        }
    };
    Ok((keys, access))
}
