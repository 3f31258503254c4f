//! `setstone role`: manages roles and their permissions. Subcommands and output are those of `etcdctl role`.

use std::io::Write;

use bytes::Bytes;
use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Map, Value, json};
use setstone::client::{Access, Permission, prefix_end};

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::keys::Keys;
use crate::printing::output::{print_answer, print_answer_with};
use crate::printing::text::{self, Encoding};
use crate::printing::write_out::answers::{bytes, names};
use crate::printing::write_out::document::{self, field};

/// Manage roles and their permissions
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone role add readers
  setstone role grant-permission readers read config/ --prefix
  setstone role grant-permission writers readwrite a f          keys from a to f, without f
  setstone role get readers
  setstone role revoke-permission readers config/ --prefix")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Add a role
    Add {
        /// Name of the role
        name: String,
    },
    /// Delete a role
    Delete {
        /// Name of the role
        name: String,
    },
    /// Show the permissions of a role
    Get {
        /// Name of the role
        name: String,
        /// Print keys as hexadecimal digits
        #[arg(long)]
        hex: bool,
    },
    /// List all roles
    List,
    /// Grant a role access to a key, a range of keys, or all keys with a prefix
    GrantPermission {
        /// Name of the role
        name: String,
        /// Type of access
        access: Kind,
        #[command(flatten)]
        keys: Keys,
        /// Read keys as hexadecimal digits
        #[arg(long)]
        hex: bool,
    },
    /// Revoke a permission from a role. The keys must be exactly those of the permission
    RevokePermission {
        /// Name of the role
        name: String,
        #[command(flatten)]
        keys: Keys,
        /// Read keys as hexadecimal digits
        #[arg(long)]
        hex: bool,
    },
}

/// Type of access to keys.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    Read,
    Write,
    #[value(name = "readwrite")]
    ReadWrite,
}

impl From<Kind> for Access {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Read => Self::Read,
            Kind::Write => Self::Write,
            Kind::ReadWrite => Self::ReadWrite,
        }
    }
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let client = global.client()?;
    match arguments.command {
        Command::Add { name } => {
            let answer = client.role_add(&name).await?;
            print_answer(
                out,
                global,
                &answer,
                json!({ "role": name }),
                &format!("Role {} created", text::name(&name)),
            )?;
        }
        Command::Delete { name } => {
            let answer = client.role_delete(&name).await?;
            print_answer(
                out,
                global,
                &answer,
                json!({ "role": name }),
                &format!("Role {} deleted", text::name(&name)),
            )?;
        }
        Command::Get { name, hex } => {
            let answer = client.role_get(&name).await?;
            let encoding = Encoding::from_flag(hex);
            let permissions: Vec<Value> = answer.value.iter().map(|one| to_json(one, encoding)).collect();
            let text = describe(&name, &answer.value, encoding);
            let document = json!({ "role": name, "permissions": permissions });
            let fields =
                vec![field("perm", "", document::Value::List(answer.value.iter().map(fields).collect()))];
            print_answer_with(out, global, &answer, document, &text, fields)?;
        }
        Command::List => {
            let answer = client.role_list().await?;
            let fields = names("roles", "Roles", &answer.value);
            let text = text::joined_names(&answer.value, "\n");
            print_answer_with(out, global, &answer, json!({ "roles": answer.value }), &text, fields)?;
        }
        Command::GrantPermission { name, access, keys, hex } => {
            let (key, range_end) = keys.span(Encoding::from_flag(hex))?;
            let permission = Permission { access: access.into(), key, range_end };
            let answer = client.role_grant_permission(&name, permission).await?;
            print_answer(
                out,
                global,
                &answer,
                json!({ "role": name }),
                &format!("Role {} updated", text::name(&name)),
            )?;
        }
        Command::RevokePermission { name, keys, hex } => {
            let encoding = Encoding::from_flag(hex);
            let (key, range_end) = keys.span(encoding)?;
            let what = match range_end.as_ref() {
                [] => format!("key {}", encoding.show(&key)),
                [0] => format!("range [{}, <open ended>", encoding.show(&key)),
                end => format!("range [{}, {})", encoding.show(&key), encoding.show(end)),
            };
            let answer = client.role_revoke_permission(&name, key, range_end).await?;
            let text = format!("Permission of {what} is revoked from role {}", text::name(&name));
            print_answer(out, global, &answer, json!({ "role": name }), &text)?;
        }
    }
    Ok(Exit::Ok)
}

fn kind(access: Access) -> &'static str {
    match access {
        Access::Read => "READ",
        Access::Write => "WRITE",
        Access::ReadWrite => "READWRITE",
    }
}

fn to_json(permission: &Permission, encoding: Encoding) -> Value {
    let mut object = Map::new();
    object.insert("access".into(), kind(permission.access).into());
    encoding.put_json(&mut object, "key", &permission.key);
    encoding.put_json(&mut object, "range_end", &permission.range_end);
    Value::Object(object)
}

/// Returns a permission for etcdctl's other formats.
fn fields(permission: &Permission) -> document::Value {
    let number = match permission.access {
        Access::Read => 0,
        Access::Write => 1,
        Access::ReadWrite => 2,
    };
    document::Value::Object(vec![
        field("permType", "", document::Value::Number(number)),
        // etcdctl prints two spaces.
        field("", "PermType", document::Value::Word(format!(" {}", kind(permission.access)))),
        bytes("key", "Key", &permission.key),
        bytes("range_end", "RangeEnd", &permission.range_end),
    ])
}

/// Formats a role as etcdctl does.
pub(crate) fn describe(name: &str, permissions: &[Permission], encoding: Encoding) -> String {
    let lines = |wanted: [Access; 2]| {
        let of = permissions.iter().filter(move |one| wanted.contains(&one.access));
        of.flat_map(|one| ["\n\t".to_owned(), range(one, encoding)]).collect::<String>()
    };
    let read = lines([Access::Read, Access::ReadWrite]);
    let write = lines([Access::Write, Access::ReadWrite]);
    format!("Role {}\nKV Read:{read}\nKV Write:{write}", text::name(name))
}

fn range(permission: &Permission, encoding: Encoding) -> String {
    let Permission { key, range_end, .. } = permission;
    let first = encoding.show(key);
    match range_end.as_ref() {
        [] => first,
        [0] => format!("[{first}, <open ended>"),
        end if is_prefix(key, range_end) => format!("[{first}, {}) (prefix {first})", encoding.show(end)),
        end => format!("[{first}, {})", encoding.show(end)),
    }
}

fn is_prefix(key: &Bytes, range_end: &Bytes) -> bool {
    prefix_end(key) == *range_end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_is_shown_as_etcdctl_shows_it() {
        let permission = |access, key: &'static str, end: &'static str| Permission {
            access,
            key: key.into(),
            range_end: end.into(),
        };
        let permissions = [
            permission(Access::Read, "a", ""),
            permission(Access::ReadWrite, "b/", "b0"),
            permission(Access::Write, "c", "f"),
            permission(Access::Write, "g", "\0"),
        ];
        let shown = describe("r", &permissions, Encoding::Text);
        assert_eq!(
            shown,
            "Role r\nKV Read:\n\ta\n\t[b/, b0) (prefix b/)\nKV Write:\n\t[b/, b0) (prefix b/)\n\t[c, f)\n\t[g, <open ended>"
        );
        let all = permission(Access::ReadWrite, "", "\0");
        assert_eq!(
            describe("root", &[all], Encoding::Text),
            "Role root\nKV Read:\n\t[, <open ended>\nKV Write:\n\t[, <open ended>"
        );
    }
}
