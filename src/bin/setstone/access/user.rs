//! `setstone user`: manages users. Subcommands and output are those of `etcdctl user`.

use std::io::Write;

use clap::{Args, Subcommand};
use serde_json::json;

use super::{reset_root, role};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::credentials::prompt_new_password;
use crate::printing::output::{print_answer, print_answer_with};
use crate::printing::text::{self, Encoding};
use crate::printing::write_out::answers::names;

/// Manage users, their passwords and their roles
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone user add alice                       asks for a password
  setstone user add alice:secret
  echo secret | setstone user passwd alice
  setstone user grant-role alice readers
  setstone user get alice
  setstone user delete alice")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Call(Call),
    /// Give root a new password without a login, through the data directory of a running member
    ResetRoot(reset_root::Arguments),
}

/// The commands that are calls to the cluster.
#[derive(Clone, Debug, Subcommand)]
enum Call {
    /// Add a user
    Add {
        /// User name, or NAME:PASSWORD. Without a password, the command asks for it
        name: String,
        /// Create the user without a password. It can authenticate only with a certificate
        #[arg(long)]
        no_password: bool,
        /// Password of the user
        #[arg(long, value_name = "PASSWORD", conflicts_with = "no_password")]
        new_user_password: Option<String>,
        /// Accepted without effect: the password is read from standard input in any case
        #[arg(long = "interactive", hide = true)]
        _interactive: bool,
    },
    /// Delete a user
    Delete {
        /// Name of the user
        name: String,
    },
    /// Show the roles of a user
    Get {
        /// Name of the user
        name: String,
        /// Also show the permissions of the roles
        #[arg(long)]
        detail: bool,
    },
    /// List all users
    List,
    /// Change the password of a user. Asks for the password, or reads it from standard input
    Passwd {
        /// Name of the user
        name: String,
        /// Accepted without effect: the password is read from standard input in any case
        #[arg(long = "interactive", hide = true)]
        _interactive: bool,
    },
    /// Grant a role to a user
    GrantRole {
        /// Name of the user
        name: String,
        /// Name of the role
        role: String,
    },
    /// Revoke a role from a user
    RevokeRole {
        /// Name of the user
        name: String,
        /// Name of the role
        role: String,
    },
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    match arguments.command {
        Command::Call(command) => call(command, global, out).await,
        Command::ResetRoot(arguments) => reset_root::run(&arguments, global, out).await,
    }
}

async fn call(command: Call, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let client = global.client()?;
    match command {
        Call::Add { name, no_password, new_user_password, .. } => {
            let (name, password) = new_user(name, no_password, new_user_password)?;
            password.as_deref().map(|password| check_password(password, global)).transpose()?;
            let answer = client.user_add(&name, password.as_deref()).await?;
            print_answer(
                out,
                global,
                &answer,
                json!({ "user": name }),
                &format!("User {} created", text::name(&name)),
            )?;
        }
        Call::Delete { name } => {
            let answer = client.user_delete(&name).await?;
            print_answer(
                out,
                global,
                &answer,
                json!({ "user": name }),
                &format!("User {} deleted", text::name(&name)),
            )?;
        }
        Call::Get { name, detail } => {
            let answer = client.user_get(&name).await?;
            let document = json!({ "user": name, "roles": answer.value });
            let mut text = format!("User: {}", text::name(&name));
            if detail {
                for role in &answer.value {
                    let permissions = client.role_get(role).await?.value;
                    text.extend(["\n\n", &role::describe(role, &permissions, Encoding::Text)]);
                }
            } else {
                text.extend(["\nRoles: ", &text::joined_names(&answer.value, " ")]);
            }
            let fields = names("roles", "Roles", &answer.value);
            print_answer_with(out, global, &answer, document, text.trim_end(), fields)?;
        }
        Call::List => {
            let answer = client.user_list().await?;
            let fields = names("users", "Users", &answer.value);
            let text = text::joined_names(&answer.value, "\n");
            print_answer_with(out, global, &answer, json!({ "users": answer.value }), &text, fields)?;
        }
        Call::Passwd { name, .. } => {
            let password = prompt_new_password(&name)?;
            check_password(&password, global)?;
            let answer = client.user_change_password(&name, &password).await?;
            print_answer(out, global, &answer, json!({ "user": name }), "Password updated")?;
        }
        Call::GrantRole { name, role } => {
            let answer = client.user_grant_role(&name, &role).await?;
            let text = format!("Role {} is granted to user {}", text::name(&role), text::name(&name));
            print_answer(out, global, &answer, json!({ "user": name, "role": role }), &text)?;
        }
        Call::RevokeRole { name, role } => {
            let answer = client.user_revoke_role(&name, &role).await?;
            let text = format!("Role {} is revoked from user {}", text::name(&role), text::name(&name));
            print_answer(out, global, &answer, json!({ "user": name, "role": role }), &text)?;
        }
    }
    Ok(Exit::Ok)
}

/// Refuses the empty password, which usually comes from a variable that is not set. etcdctl accepts it.
fn check_password(password: &str, global: &Global) -> Result<(), Failure> {
    if password.is_empty() && !global.etcdctl.is_etcdctl {
        return Err(Failure::usage("the password is empty, so nothing was changed; give a password"));
    }
    Ok(())
}

/// Returns the name and the password of a user to add.
fn new_user(
    name: String,
    no_password: bool,
    password: Option<String>,
) -> Result<(String, Option<String>), Failure> {
    if no_password {
        return Ok((name, None));
    }
    if password.is_some() {
        return Ok((name, password));
    }
    if let Some((name, password)) = name.split_once(':') {
        if name.is_empty() {
            // The text of etcdctl.
            return Err(Failure::usage("empty user name is not allowed"));
        }
        return Ok((name.to_owned(), Some(password.to_owned())));
    }
    let password = prompt_new_password(&name)?;
    Ok((name, Some(password)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_named_with_or_without_its_password() {
        let user = |name: &str, none, password: Option<&str>| {
            new_user(name.into(), none, password.map(str::to_owned)).map_err(|failure| failure.text)
        };
        let some = |name: &str, password: &str| Ok((name.to_owned(), Some(password.to_owned())));
        assert_eq!(user("a:b:c", false, None), some("a", "b:c"));
        assert_eq!(user("a:b", false, Some("c")), some("a:b", "c"));
        assert_eq!(user("a:b", true, None), Ok(("a:b".into(), None)));
        assert!(user(":b", false, None).is_err());
    }
}
