//! Commands on a terminal of 80 columns.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{FromRawFd, OwnedFd};
use std::ptr::{null, null_mut};
use std::sync::mpsc;

use harness::Process;
use harness::blocking::block_on;
use rustix::process::Signal;
use rustix::termios::{LocalModes, tcgetattr};

use super::{Member, PATIENCE, free_address, output, setstone, stdout};

/// A command on a pseudo-terminal. It is killed at the end.
struct Session {
    process: Process,
    /// The user's side of the terminal.
    keyboard: File,
    /// The command's side.
    terminal: OwnedFd,
    /// Modes of the terminal before the command started.
    modes: LocalModes,
    written: mpsc::Receiver<u8>,
}

#[allow(unsafe_code)] // The standard library cannot open a pseudo-terminal.
fn open_terminal() -> [OwnedFd; 2] {
    let size = libc::winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 };
    let (mut user, mut command) = (0, 0);
    // SAFETY: each pointer is valid during the call, or null where the function allows that.
    assert_eq!(unsafe { libc::openpty(&mut user, &mut command, null_mut(), null(), &size) }, 0);
    // SAFETY: the descriptors are open and have no other owner. Child processes do not inherit their clones.
    [user, command].map(|descriptor| unsafe { OwnedFd::from_raw_fd(descriptor) }.try_clone().unwrap())
}

impl Session {
    fn start(arguments: &[&str]) -> Self {
        Self::start_as(&mut setstone(arguments))
    }

    fn start_as(command: &mut std::process::Command) -> Self {
        let [user, terminal] = open_terminal();
        let modes = tcgetattr(&terminal).unwrap().local_modes;
        let side = || terminal.try_clone().unwrap();
        let process =
            Process::start_with(command, |command| command.stdin(side()).stdout(side()).stderr(side()));
        let keyboard = File::from(user);
        let screen = std::io::BufReader::new(keyboard.try_clone().unwrap());
        let (sender, written) = mpsc::channel();
        std::thread::spawn(move || {
            screen.bytes().map_while(Result::ok).try_for_each(|byte| sender.send(byte))
        });
        Self { process, keyboard, terminal, modes, written }
    }

    /// Returns what is written to the terminal up to `text`.
    fn until(&self, text: &str) -> String {
        let mut seen = Vec::new();
        while !seen.ends_with(text.as_bytes()) {
            let byte = self.written.recv_timeout(PATIENCE);
            seen.push(byte.unwrap_or_else(|_| panic!("no {text:?} in {:?}", String::from_utf8_lossy(&seen))));
        }
        String::from_utf8(seen).unwrap()
    }

    /// Waits for the command to succeed, and returns the rest of its output.
    fn finish(&mut self) -> String {
        assert_eq!(block_on(self.process.exit_code()), 0);
        File::from(self.terminal.try_clone().unwrap()).write_all(b"\0").unwrap();
        self.until("\0").trim_end_matches('\0').to_owned()
    }
}

#[test]
fn q_and_signals_end_top_and_restore_the_terminal() {
    let member = Member::start(&["--memory"]);
    let signals = [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::TSTP];
    for signal in signals.map(Some).into_iter().chain([None]) {
        let mut top = Session::start(&["top", "--interval", "100ms", "--endpoints", &member.endpoint]);
        top.until("setstone-0");
        assert_ne!(tcgetattr(&top.terminal).unwrap().local_modes, top.modes);
        match signal {
            Some(signal) => top.process.signal(signal),
            None => top.keyboard.write_all(b"xq").unwrap(),
        }
        assert!(top.finish().ends_with("\x1b[?25h\x1b[?1049l"), "{signal:?}");
        assert_eq!(tcgetattr(&top.terminal).unwrap().local_modes, top.modes, "{signal:?}");
    }
}

#[test]
fn tables_fit_80_columns_and_call_a_member_by_its_name() {
    let url = "http://setstone-0.setstone-peers.default.svc.cluster.local:2379";
    let member = Member::start(&["--memory", "--advertise-client-url", url]);
    let key = "k".repeat(60);
    member.run(&["put", &key, "a value"]);
    for (command, expected) in [
        (&["status"][..], "setstone-0"),
        (&["members"], "setstone-0"),
        (&["events"], "setstone-0"),
        (&["get", &key], key.as_str()),
    ] {
        let text = Session::start(&[command, &["--endpoints", &member.endpoint]].concat()).finish();
        assert!(text.contains(expected) && text.lines().all(|line| line.chars().count() <= 80), "{text}");
    }
    let piped = member.run(&["get", &key]);
    assert!(stdout(&piped).contains(&format!("{key}   a value")), "a pipe gets whole rows");
}

#[test]
fn top_calls_a_member_by_its_name_among_several_endpoints() {
    let member = Member::start(&["--memory"]);
    let endpoints = format!("{},{}", free_address(), member.endpoint);
    let sample = output(&["top", "--interval", "3s", "--endpoints", &endpoints]);
    assert!(stdout(&sample).contains("setstone-0"), "{}", stdout(&sample));
}

#[test]
fn work_on_a_backup_shows_on_a_terminal() {
    let folder = tempfile::tempdir().unwrap();
    let [data, file] = ["data", "b.db"].map(|name| folder.path().join(name).display().to_string());
    let member = Member::start(&["--data-dir", &data]);
    member.must("put k v");
    member.must(&format!("snapshot save {file}"));
    let shows = |arguments: &[&str], work: &str| {
        let mut session = Session::start(arguments);
        session.until(work);
        session.finish();
    };
    let restore = ["snapshot", "restore", &file, "--endpoints", &member.endpoint];
    shows(&["snapshot", "status", &file], "verifying the backup");
    shows(&[&restore[..], &["--dry-run"]].concat(), "comparing with the cluster");
    shows(&[&restore[..], &["--prefix", "k"]].concat(), "restoring the keys");
    member.stop();
    shows(&["snapshot", "save", "--data-dir", &data, &file], "reading the data directory");
}

#[test]
fn pruning_asks_with_the_count_and_the_revision_of_the_source() {
    let member = Member::start(&["--memory"]);
    for key in ["from/a", "to/a", "to/b", "to/c"] {
        member.must(&format!("put {key} {key}"));
    }
    for (answer, exit, keys) in [("n\n", 1, "to/a\nto/b\nto/c\n"), ("y\n", 0, "to/a\n")] {
        let mut session = Session::start(&[
            "cp",
            "from/",
            "to/",
            "--overwrite",
            "--prune",
            "--endpoints",
            &member.endpoint,
        ]);
        let question = session.until("[y/N]");
        assert!(
            question.contains("overwrites 1 key and deletes 2 keys") && question.contains("revision 5"),
            "{question}"
        );
        session.keyboard.write_all(answer.as_bytes()).unwrap();
        assert_eq!(block_on(session.process.exit_code()), exit);
        assert_eq!(member.must("ls to/"), keys);
    }
}

#[test]
fn a_write_during_the_question_is_overwritten_but_not_pruned() {
    let member = Member::start(&["--memory"]);
    for pair in ["from/a same", "to/a same", "to/b old", "to/c old"] {
        member.must(&format!("put {pair}"));
    }
    let mut session =
        Session::start(&["cp", "from/", "to/", "--overwrite", "--prune", "--endpoints", &member.endpoint]);
    session.until("[y/N]");
    for pair in ["to/a wrong", "to/c new", "to/d new"] {
        member.must(&format!("put {pair}"));
    }
    session.keyboard.write_all(b"y\n").unwrap();
    assert_eq!(block_on(session.process.exit_code()), 0);
    assert_eq!(member.must("ls to/"), "to/a\nto/c\nto/d\n");
    assert!(member.must("get to/a").contains("same"));
}

#[test]
fn a_command_under_a_lock_keeps_its_terminal() {
    let member = Member::start(&["--memory"]);
    let script =
        "trap 'exit 0' INT TERM; read name < /dev/tty; echo hello $name; while :; do sleep 0.1; done";
    let lock =
        ["--ctty", env!("CARGO_BIN_EXE_setstone"), "--endpoints", &member.endpoint, "lock", "job", "--"];
    let mut session =
        Session::start_as(harness::command::command("setsid", &lock).args(["sh", "-c", script]));
    session.keyboard.write_all(b"ann\n").unwrap();
    session.until("hello ann");
    session.keyboard.write_all(b"\x03").unwrap();
    session.finish();
}
