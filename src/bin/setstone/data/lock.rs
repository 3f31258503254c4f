//! `setstone lock`: holds a lock while a command runs, or until interrupted.

use std::io::Write;
use std::process::ExitStatus;
use std::time::Duration;

use clap::Args;
use rustix::process::{Pid, kill_process};
use serde_json::json;
use setstone::client::{KeyValue, Lock};
use tokio::process::Child;

use super::lock_guard;
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output::{self, id};
use crate::printing::text::Encoding;
use crate::printing::write_out::answers;
use crate::signals::Signals;

/// Acquire a lock, and hold it while a command runs or until interrupted
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone lock nightly -- ./backup.sh          runs one backup at a time, in order
  setstone lock nightly                         prints the key, and holds the lock until interrupted
  setstone lock --ttl 5 nightly -- sh -c 'echo $ETCD_LOCK_KEY $ETCD_LOCK_REV'

The locks are the same as those of `etcdctl lock`. The command gets the lock's key in ETCD_LOCK_KEY, and
a fencing token in ETCD_LOCK_REV, which is higher than the tokens of all previous holders. `setstone lock`
exits with the exit code of the command. It exits with 1 if the lock is lost, or if it is interrupted while
it waits.

When `setstone lock` is interrupted, the command and all its processes get SIGTERM, and the lock is held
until they have ended. When the lock is lost or `setstone lock` is killed, SIGKILL follows after a second.
When the command exits by itself, the lock is released, and its background processes keep running.
A second process, `setstone lock-guard`, sends the signals, so do not kill it. It finds orphaned processes only on Linux.")]
pub(crate) struct Arguments {
    /// Time for which the lock is held after this process has died, in seconds or such as 1m
    #[arg(long, value_name = "TIME", default_value_t = 10, value_parser = super::lease::positive_seconds)]
    pub ttl: u64,
    /// Name of the lock
    pub name: String,
    /// Command to run while the lock is held
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// Runs the command.
pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let client = global.client()?;
    let mut signals = Signals::new(false)?;
    let ttl = Duration::from_secs(arguments.ttl);
    let interrupted = async {
        signals.next().await;
    };
    let Some(lock) = Lock::acquire_unless(client, &arguments.name, ttl, interrupted).await? else {
        return Err(Failure::new(Exit::Failed, "interrupted before the lock was acquired"));
    };
    if arguments.command.is_empty() {
        print(&lock, global, out)?;
        tokio::select! {
            () = lock.lost() => Err(Failure::new(Exit::Failed, "the lock was lost")),
            _ = signals.next() => {
                lock.unlock().await?;
                Ok(Exit::Ok)
            }
        }
    } else {
        run_command(lock, &arguments.command, &mut signals).await
    }
}

fn print(lock: &Lock, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
    if let Some(format) = global.etcdctl_format() {
        let token = lock.token();
        let kv = KeyValue {
            key: lock.key().clone(),
            create_revision: token,
            mod_revision: token,
            version: 1,
            lease: lock.lease(),
            ..KeyValue::default()
        };
        return answers::one_pair(kv).print(format, out);
    }
    if global.json {
        let mut document = json!({ "token": lock.token(), "lease": id(lock.lease() as u64) });
        if let Some(fields) = document.as_object_mut() {
            Encoding::Text.put_json(fields, "key", lock.key());
        }
        output::print_json(out, &document)?;
    } else {
        writeln!(out, "{}", Encoding::Text.show(lock.key()))?;
    }
    // Flush, so that a reader of a pipe sees the line at once.
    Ok(out.flush()?)
}

async fn run_command(lock: Lock, command: &[String], signals: &mut Signals) -> Result<Exit, Failure> {
    let adopts_orphans = lock_guard::adopt_orphans();
    let spawned = lock_guard::command(command)
        .env("ETCD_LOCK_KEY", Encoding::Text.show(lock.key()))
        .env("ETCD_LOCK_REV", lock.token().to_string())
        .spawn();
    let mut child = match spawned {
        Ok(child) => child,
        Err(error) => {
            lock.unlock().await?;
            return Err(Failure::new(
                Exit::Failed,
                format!("cannot start the guard of the command: {error}"),
            ));
        }
    };
    let (status, is_lost) = wait_for_exit(&lock, &mut child, signals).await?;
    if status.code().is_none() && adopts_orphans {
        lock_guard::end_orphans().await;
        return Err(Failure::new(Exit::Failed, "the command was ended, because its guard was killed"));
    }
    if is_lost {
        return Err(Failure::new(Exit::Failed, "the lock was lost while the command ran"));
    }
    let Some(code) = status.code() else {
        return Err(Failure::new(
            Exit::Failed,
            "the guard of the command was killed; the command may still run",
        ));
    };
    let unlocked = lock.unlock().await;
    if code != 0 {
        // The command's exit code may be none of those in `Exit`.
        std::process::exit(code);
    }
    unlocked?;
    Ok(Exit::Ok)
}

/// Waits for the guard to end. Also returns whether the lock was lost before that. Forwards every request
/// to stop this process to it.
async fn wait_for_exit(
    lock: &Lock,
    child: &mut Child,
    signals: &mut Signals,
) -> Result<(ExitStatus, bool), Failure> {
    let mut is_lost = false;
    loop {
        let pid = child.id().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        tokio::select! {
            status = child.wait() => return Ok((status?, is_lost)),
            () = lock.lost(), if !is_lost => is_lost = true,
            _ = signals.next() => {}
        }
        if let Some(pid) = pid {
            // This fails if the command has just ended.
            let _ = kill_process(pid, if is_lost { lock_guard::LOST } else { lock_guard::STOP });
        }
    }
}
