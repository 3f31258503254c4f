//! In a member, only the supervisor starts a task that outlives a call or a connection.

use super::{TOOLS, all_sources, code, repository};

/// The other places that start a task or thread: the file's name, their number in it, and what notices a panic.
const EXCEPTIONS: &[(&str, usize, &str)] = &[
    ("registry.rs", 2, "the supervisor"),
    ("tasks/threads.rs", 2, "the supervisor wraps the work of threads; the caller awaits a job"),
    ("env/src/workers.rs", 1, "the program, which waits for the threads of its member"),
    ("env/src/late_answers.rs", 1, "the caller of one lookup"),
    ("node/life.rs", 2, "the program: these restart and stop the member, with its supervisor"),
    ("node/mod.rs", 1, "the next start, which waits for the disk to close"),
    ("node/etcd_peers.rs", 1, "only the log: it just gives a hint until the disk has an identity"),
    ("membership/peers/service.rs", 1, "the caller"),
    ("api/queue.rs", 1, "the caller"),
    ("api/cluster_services/snapshot.rs", 1, "only the log: a timer of one call"),
    ("api/web/log_level.rs", 1, "only the log: a timer of one call"),
    ("api/telemetry/slow.rs", 1, "only the log: a timer for one warning"),
    ("transport/calls.rs", 1, "the client of the call"),
    ("transport/server.rs", 1, "the client of the connection"),
    ("transport/http1.rs", 1, "the owner of the connection"),
];

/// Counts the calls that spawn something without naming a task of the list.
fn unsupervised(source: &str) -> usize {
    let product = source.split("\nmod tests {").next().unwrap();
    let code: String = code(product).split_whitespace().collect();
    let calls = code.split(".spawn").skip(1).chain(code.split("::spawn").skip(1));
    let named = ["(Task::", "(task,", "_boxed(task,", "_thread("];
    calls.filter(|rest| !named.iter().any(|start| rest.starts_with(start))).count()
}

#[test]
fn only_the_supervisor_starts_lasting_tasks() {
    let others = ["bin", "embedded"];
    let mut files = Vec::new();
    for (file, part) in all_sources() {
        let path = file.strip_prefix(repository()).unwrap();
        let is_member =
            !path.starts_with("crates/client") && !others.contains(&&*part) && !TOOLS.contains(&&*part);
        if is_member && !path.to_string_lossy().contains("tests") {
            files.push(file);
        }
    }
    for (name, ..) in EXCEPTIONS {
        assert!(files.iter().any(|file| file.ends_with(name)), "{name} is gone");
    }
    files.retain(|file| {
        let allowed = EXCEPTIONS.iter().find(|(name, ..)| file.ends_with(name)).map_or(0, |row| row.1);
        unsupervised(&std::fs::read_to_string(file).unwrap()) != allowed
    });
    assert!(files.is_empty(), "start tasks through the supervisor (docs/design/tasks.md): {files:#?}");
}

#[test]
fn every_way_to_spawn_is_counted() {
    for source in ["tokio::spawn(f)", "use tokio::task::spawn;", "tasks\n.spawn(f)", "set.spawn_local(f)"] {
        assert_eq!(unsupervised(source), 1, "{source}");
    }
    assert_eq!(unsupervised("consensus.spawn(\n    Task::Scrub, f)"), 0);
}
