//! Credentials of the caller: `--user` and `--password`, as in etcdctl, and passwords read from standard
//! input.

use std::io::{IsTerminal, Write};
use std::path::Path;

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use setstone::client::Credentials;
use setstone_env::real_files::shown_password_path;

use crate::exit::Failure;

/// Maximum length of a password line, in bytes. bcrypt uses only the first 72.
const LINE_BYTES: usize = 4_096;

/// Returns the credentials from `--user NAME[:PASSWORD]` and `--password`. Asks for the password if neither
/// contains it.
pub(crate) fn credentials(
    user: Option<&str>,
    password: Option<&str>,
) -> Result<Option<Credentials>, Failure> {
    let (name, given) = match (user, password) {
        (None, None) => return Ok(None),
        (None, Some(_)) => return Err(Failure::usage("--password needs --user")),
        // With a separate password, the name may contain colons.
        (Some(user), Some(password)) => (user, Some(password.to_owned())),
        (Some(user), None) => match user.split_once(':') {
            Some((name, password)) => (name, Some(password.to_owned())),
            None => (user, None),
        },
    };
    if name.is_empty() {
        return Err(Failure::usage("--user has an empty name; use NAME or NAME:PASSWORD"));
    }
    let password = match given {
        Some(password) => password,
        None => prompt_password("Password: ", "type it, or use --password")?,
    };
    Ok(Some(Credentials::new(name, password)))
}

/// Reads a password as a member reads that of root.
pub(crate) fn read_password(path: &Path) -> Result<String, Failure> {
    let text = super::settings::read_file(path).map_err(|error| {
        Failure::usage(format!("--password-file: {}: {error}", shown_password_path(path)))
    })?;
    Ok(setstone_env::text::password(&text).to_owned())
}

/// Reads a password for a user. On a terminal, asks for it twice.
pub(crate) fn prompt_new_password(user: &str) -> Result<String, Failure> {
    let user = crate::printing::text::name(user);
    let ask = |prompt: String| prompt_password(&prompt, "type the new one, or pipe it in");
    let password = ask(format!("Password of {user}: "))?;
    if std::io::stdin().is_terminal()
        && ask(format!("Type password of {user} again for confirmation: "))? != password
    {
        // The text of etcdctl.
        return Err(Failure::usage("given passwords are different"));
    }
    Ok(password)
}

/// Reads one line from standard input, without the line break. On a terminal, prints `prompt` and hides the
/// input. Fails with `advice` if there is no line.
fn prompt_password(prompt: &str, advice: &str) -> Result<String, Failure> {
    let input = std::io::stdin();
    let hidden_input = if input.is_terminal() {
        eprint!("{prompt}");
        std::io::stderr().flush()?;
        Some(HiddenInput::new()?)
    } else {
        None
    };
    let line = crate::printing::text::read_line(LINE_BYTES)?;
    if hidden_input.is_some() {
        eprintln!();
    }
    drop(hidden_input);
    if line.is_empty() {
        return Err(Failure::usage(format!("standard input ended before the password; {advice}")));
    }
    Ok(setstone_env::text::password(&line).to_owned())
}

/// Hides input on the terminal until it is dropped.
struct HiddenInput(Termios);

impl HiddenInput {
    fn new() -> Result<Self, Failure> {
        let input = std::io::stdin();
        let before = tcgetattr(&input).map_err(std::io::Error::from)?;
        let mut hidden = before.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(&input, OptionalActions::Flush, &hidden).map_err(std::io::Error::from)?;
        Ok(Self(before))
    }
}

impl Drop for HiddenInput {
    fn drop(&mut self) {
        // If this fails, the terminal is gone or cannot be changed.
        let _ = tcsetattr(std::io::stdin(), OptionalActions::Flush, &self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_and_its_password_are_told_apart() {
        let shown = |user, password| {
            credentials(user, password)
                .map(|known| known.map(|known| setstone_client::internal::login(&known)))
                .map_err(|e| e.text)
        };
        let pair = |name: &str, password: &str| Ok(Some((name.to_owned(), password.to_owned())));
        assert_eq!(shown(None, None), Ok(None));
        assert_eq!(shown(Some("root:pw"), None), pair("root", "pw"));
        assert_eq!(shown(Some("root:p:w"), None), pair("root", "p:w"));
        assert_eq!(shown(Some("root:"), None), pair("root", ""));
        assert_eq!(shown(Some("root"), Some("p:w")), pair("root", "p:w"));
        assert_eq!(shown(Some("a:b"), Some("pw")), pair("a:b", "pw"));
        assert!(shown(None, Some("pw")).is_err());
        assert!(shown(Some(":pw"), None).is_err());
        assert!(shown(Some(""), Some("pw")).is_err());
    }
}
