//! Chooses the playground that a command is for, if several run.

use std::fmt::Write as _;
use std::io::{self, IsTerminal};
use std::path::PathBuf;

use setstone_playground::Status;

use super::Failure;
use crate::printing::output::ANSWER_BYTES;
use crate::printing::text::read_line;

/// Returns the run directory of the playground. Asks the user if there are several.
pub(super) fn choose(running: &[Status]) -> Result<PathBuf, Failure> {
    if let [one] = running {
        return Ok(one.run.clone());
    }
    let is_terminal = io::stdin().is_terminal() && io::stderr().is_terminal();
    if !is_terminal {
        let text = format!("{} playgrounds run; name one of them:{}", running.len(), list(running, "--run "));
        return Err(text.into());
    }
    eprint!("{} playgrounds run:{}\nWhich one? ", running.len(), list(running, ""));
    answer(running, &read_line(ANSWER_BYTES)?)
}

fn list(running: &[Status], flag: &str) -> String {
    running.iter().enumerate().fold(String::new(), |mut text, (index, status)| {
        let number = if flag.is_empty() { format!("{}  ", index + 1) } else { String::new() };
        // Writing to a String does not fail.
        let _ = write!(
            text,
            "\n  {number}{flag}{}  {}/{}, replicas {}, client service {}",
            status.run.display(),
            status.namespace,
            status.name,
            status.replicas,
            status.service
        );
        text
    })
}

/// Returns the playground with the number that the user typed.
fn answer(running: &[Status], line: &str) -> Result<PathBuf, Failure> {
    let number: Option<usize> = line.trim().parse().ok();
    let chosen = number.and_then(|number| running.get(number.checked_sub(1)?));
    let chosen = chosen.ok_or_else(|| format!("type a number from 1 to {}", running.len()))?;
    Ok(chosen.run.clone())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::tools::playground::tests::status;

    #[test]
    fn one_playground_needs_no_choice_and_several_are_listed() {
        let [first, second] = ["/tmp/1", "/tmp/2"].map(|run| Status { run: run.into(), ..status() });
        assert_eq!(choose(std::slice::from_ref(&first)).unwrap(), PathBuf::from("/tmp/1"));
        let both = [first, second];
        assert_eq!(
            list(&both, "--run "),
            "\n  --run /tmp/1  default/setstone, replicas 3, client service 127.70.80.2:2379\
             \n  --run /tmp/2  default/setstone, replicas 3, client service 127.70.80.2:2379"
        );
        assert!(list(&both, "").contains("\n  2  /tmp/2 "));
        assert_eq!(answer(&both, "2\n").unwrap(), PathBuf::from("/tmp/2"));
        for wrong in ["", "0", "3", "x"] {
            assert_eq!(answer(&both, wrong).unwrap_err().to_string(), "type a number from 1 to 2", "{wrong}");
        }
    }
}
