//! `lock` and `elect` as scripts use them.

use std::io::{BufRead as _, BufReader};

use super::*;

/// A running command and its output.
struct Running {
    process: Process,
    lines: mpsc::Receiver<String>,
}

impl Running {
    fn start(member: &Member, arguments: &[&str]) -> Self {
        let mut command = setstone(&[&["--endpoints", &member.endpoint], arguments].concat());
        let mut process = Process::start_with(&mut command, |command| {
            command.stdout(Stdio::piped()).stderr(Stdio::piped())
        });
        let (printed, (tell, lines)) =
            (BufReader::new(process.child.stdout.take().unwrap()), mpsc::channel());
        std::thread::spawn(move || {
            printed.lines().map_while(Result::ok).try_for_each(|line| tell.send(line))
        });
        Self { process, lines }
    }

    fn line(&self) -> String {
        self.lines.recv_timeout(PATIENCE).expect("it prints nothing")
    }

    /// Waits for the end of the command. Returns its exit code and its error output.
    fn end(mut self) -> (Option<i32>, String) {
        let status = block_on(self.process.ended());
        let mut errors = String::new();
        self.process.child.stderr.take().unwrap().read_to_string(&mut errors).unwrap();
        (status.code(), errors)
    }
}

/// Waits until a queue has this number of keys.
pub(super) fn queued(member: &Member, name: &str, count: usize) {
    let found = || member.run(&["get", "--prefix", &format!("{name}/"), "--count-only"]);
    until(&format!("{name} has {count} keys"), || (stdout(&found()) == format!("{count}\n")).then_some(()));
}

#[test]
fn a_lock_is_held_while_a_command_runs_and_its_exit_code_comes_through() {
    let member = Member::start(&["--memory"]);
    let script = "echo $ETCD_LOCK_KEY $ETCD_LOCK_REV; exit 7";
    let ran = output(&["--endpoints", &member.endpoint, "lock", "job", "--", "sh", "-c", script]);
    assert_eq!(code(&ran), 7, "{}", stderr(&ran));
    let (key, token) = stdout(&ran).trim().split_once(' ').unwrap();
    assert!(key.starts_with("job/") && token.parse::<i64>().unwrap() > 1, "{key} {token}");
    queued(&member, "job", 0);
    let ran = output(&["--endpoints", &member.endpoint, "lock", "job", "true"]);
    assert_eq!(code(&ran), 0, "{}", stderr(&ran));
    let ran = output(&["--endpoints", &member.endpoint, "lock", "job", "/no/such/program"]);
    assert_fails(&ran, 1, "/no/such/program");
    let ran = output(&["--endpoints", &member.endpoint, "lock", "job", "--", "sh", "-c", "kill -9 $$"]);
    assert_eq!(code(&ran), 137);
    queued(&member, "job", 0);
    assert_eq!(code(&output(&["lock"])), 2);
    assert_eq!(code(&output(&["lock", "--ttl", "0", "x"])), 2);
}

#[test]
fn a_lock_passes_on_when_its_holder_is_interrupted_and_one_that_waits_leaves_the_queue() {
    let member = Member::start(&["--memory"]);
    let holder = Running::start(&member, &["lock", "--json", "--ttl", "60", "turn"]);
    let held: serde_json::Value = serde_json::from_str(&holder.line()).unwrap();
    let key = held["key"].as_str().unwrap();
    assert_eq!(key, format!("turn/{}", held["lease"].as_str().unwrap()));
    let waits = Running::start(&member, &["lock", "turn"]);
    queued(&member, "turn", 2);
    let next = Running::start(&member, &["lock", "--ttl", "60", "turn"]);
    queued(&member, "turn", 3);
    waits.process.signal(Signal::TERM);
    let (code, errors) = waits.end();
    assert_eq!(code, Some(1));
    assert!(errors.contains("interrupted before"), "{errors}");
    queued(&member, "turn", 2);
    assert!(next.lines.try_recv().is_err(), "it does not have the lock yet");
    holder.process.signal(Signal::INT);
    assert_eq!(holder.end(), (Some(0), String::new()));
    assert!(next.line().starts_with("turn/"));

    // Another client deletes the holder's key.
    assert_eq!(super::code(&member.run(&["del", "--prefix", "turn/"])), 0);
    let (code, errors) = next.end();
    assert_eq!(code, Some(1));
    assert!(errors.contains("lost"), "{errors}");
    let ends = Running::start(
        &member,
        &["lock", "--ttl", "60", "turn", "--", "sh", "-c", "echo go; exec sleep 600"],
    );
    assert_eq!(ends.line(), "go");
    assert_eq!(super::code(&member.run(&["del", "--prefix", "turn/"])), 0);
    let (code, errors) = ends.end();
    assert_eq!(code, Some(1), "the command was ended: {errors}");
    assert!(errors.contains("lost while the command ran"), "{errors}");
}

#[test]
fn an_election_is_won_watched_and_passed_on() {
    let member = Member::start(&["--memory"]);
    let observer = Running::start(&member, &["elect", "--listen", "boss"]);
    let first = Running::start(&member, &["elect", "boss", "one"]);
    let key = first.line();
    assert!(key.starts_with("boss/"), "{key}");
    assert_eq!(first.line(), "one");
    assert_eq!((observer.line(), observer.line()), (key, "one".into()));
    let second = Running::start(&member, &["elect", "--json", "boss", "two"]);
    queued(&member, "boss", 2);
    first.process.signal(Signal::TERM);
    assert_eq!(first.end(), (Some(0), String::new()));
    let leads: serde_json::Value = serde_json::from_str(&second.line()).unwrap();
    assert_eq!(leads["value"], "two");
    assert_eq!((observer.line(), observer.line()), (leads["key"].as_str().unwrap().into(), "two".into()));
    assert_eq!(super::code(&member.run(&["del", "--prefix", "boss/"])), 0);
    let (code, errors) = second.end();
    assert_eq!(code, Some(1));
    assert!(errors.contains("leadership was lost"), "{errors}");
    observer.process.signal(Signal::INT);
    assert_eq!(observer.end(), (Some(0), String::new()));
    for wrong in [&["elect", "boss"][..], &["elect", "-l", "boss", "x"], &["elect"]] {
        assert_eq!(super::code(&output(wrong)), 2, "{wrong:?}");
    }
}

/// Runs `sh` under a lock. Returns it with the directory in `/proc` of the process whose id the script prints.
fn locked_script(member: &Member, name: &str, script: &str) -> (Running, std::path::PathBuf) {
    let holder = Running::start(member, &["lock", "--ttl", "60", name, "--", "sh", "-c", script]);
    let worker = Path::new("/proc").join(holder.line());
    (holder, worker)
}

#[test]
fn a_stopped_command_holds_the_lock_until_its_last_process_has_ended() {
    let member = Member::start(&["--memory"]);
    let script =
        r#"sh -c 'trap "echo tidying; kill -STOP $$; exit" TERM; echo $$; while :; do sleep 0.1; done'; :"#;
    let (holder, worker) = locked_script(&member, "job", script);
    holder.process.signal(Signal::TERM);
    assert_eq!(holder.line(), "tidying");
    assert!(member.must("get --prefix job/ --count-only") == "1\n" || !worker.exists());
    // A second request wakes the worker.
    until("the worker ends", || {
        holder.process.signal(Signal::TERM);
        (!worker.exists()).then_some(())
    });
    assert_eq!(holder.end().0, Some(143));
    queued(&member, "job", 0);
}

#[test]
fn a_lost_lock_or_a_killed_holder_ends_even_a_deaf_process_in_another_group() {
    let member = Member::start(&["--memory"]);
    let script = r#"timeout 600 sh -c 'trap "" TERM; echo $$; exec sleep 600'; :"#;
    let jobs = ["lost", "killed"].map(|name| locked_script(&member, name, script));
    member.must("del --prefix lost/");
    jobs[1].0.process.signal(Signal::KILL);
    for (_, worker) in &jobs {
        until("the worker ends", || (!worker.exists()).then_some(()));
    }
}

#[test]
fn background_processes_outlive_a_command_that_exits() {
    let member = Member::start(&["--memory"]);
    for code in [0, 3] {
        let worker =
            r#"sh -c 'trap "echo complete; exit" USR1; echo $$; for _ in $(seq 600); do sleep 1; done'"#;
        let script = format!("exec 2>&-; {worker} & exit {code}");
        let mut holder = Running::start(&member, &["lock", "--ttl", "600", "job", "--", "sh", "-c", &script]);
        let worker = holder.line();
        block_on(holder.process.ended());
        queued(&member, "job", 0);
        harness::signal_to(worker.parse().unwrap(), Signal::USR1);
        assert_eq!(holder.line(), "complete");
        assert_eq!(holder.end(), (Some(code), String::new()));
    }
}

#[test]
fn only_a_daemon_outlives_a_command_that_is_killed() {
    let member = Member::start(&["--memory"]);
    let script =
        "exec 2>&-; sleep 600 & echo $!; echo $(setsid sh -c 'echo $$; exec sleep 600 >&-' &); kill -KILL $$";
    let (holder, background) = locked_script(&member, "job", script);
    let daemon = holder.line();
    let (code, errors) = holder.end();
    // Fails if it has ended.
    harness::signal_to(daemon.parse().unwrap(), Signal::KILL);
    assert_eq!(code, Some(137));
    assert!(!background.exists() && errors.contains("left behind"), "{errors}");
}

#[test]
fn a_killed_guard_ends_the_command() {
    let member = Member::start(&["--memory"]);
    let script = "exec 2>&-; sleep 600 & echo $!; kill -KILL $PPID; wait";
    let (holder, worker) = locked_script(&member, "job", script);
    assert_eq!(holder.end().0, Some(1));
    assert!(!worker.exists());
}

#[test]
fn a_signal_to_the_whole_group_spares_the_processes_that_clean_up() {
    let member = Member::start(&["--memory"]);
    // The child stands for a cleanup that has begun before the guard handles its copy of the signal.
    let script = "sleep 600 & trap 'echo told' TERM; trap 'kill -KILL $!; wait $!; exit $?' USR1
        echo $$; echo $PPID; while :; do sleep 0.1; done";
    for signal in [Signal::INT, Signal::TERM] {
        let holder = Running::start(&member, &["lock", "--ttl", "60", "job", "--", "sh", "-c", script]);
        let (shell, guard) = (holder.line(), holder.line());
        harness::signal_to(guard.parse().unwrap(), signal);
        assert_eq!(holder.line(), "told");
        holder.process.signal(signal);
        harness::signal_to(shell.parse().unwrap(), Signal::USR1);
        assert_eq!(holder.end().0, Some(137), "the child has got SIGTERM");
    }
}
