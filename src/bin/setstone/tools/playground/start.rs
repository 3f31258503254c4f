//! Runs a playground: starts it, shows it, and stops it in an orderly way at a signal.

use std::io::{self, IsTerminal};

use setstone_playground::{Options, Playground, PodManagement, Status, run_directory};
use setstone_types::limits::PLAYGROUND_PODS;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::view::View;
use super::{Failure, Start, members};
use crate::server::serve::raise_file_limit;

/// Runs until a signal comes and all pods have ended.
pub(super) async fn run(arguments: Start) -> Result<(), Failure> {
    // Listen for signals first, so that none is lost while the playground starts.
    let mut signals = Signals::listen()?;
    // Each client connection takes two file descriptors of the proxy.
    raise_file_limit();
    let live = io::stdout().is_terminal() && !arguments.plain;
    let playground = Playground::start(options(arguments)?).await?;
    let program = program();
    let mut view = View::new(live, &introduction(&playground.status(), &program))?;
    let mut changes = playground.changes();
    let (mut reports, _requests) = members::follow(playground.changes(), live);
    let mut announced = Vec::new();
    loop {
        let status = changes.borrow_and_update().clone();
        view.show(&status, &reports.borrow_and_update(), &introduction(&status, &program))?;
        // Scaling changes the endpoints.
        let endpoints = status.endpoints().pods;
        if status.is_ready() && endpoints != announced {
            view.note(&format!("ready: {}\nCtrl-C stops it", endpoints.join(",")))?;
            announced = endpoints;
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() {
                return Ok(());
            },
            Ok(()) = reports.changed() => {}
            () = signals.next() => break,
        }
    }
    view.stopping()?;
    let stopped = playground.stop();
    tokio::pin!(stopped);
    loop {
        tokio::select! {
            () = &mut stopped => break,
            () = signals.next() => playground.hurry().await,
            Ok(()) = changes.changed() => {
                let status = changes.borrow_and_update().clone();
                view.show(&status, &reports.borrow_and_update(), "")?;
            }
        }
    }
    drop(view);
    let status = playground.status();
    if !status.temporary {
        super::print(&format!("stopped; volumes and logs are in {}", status.data.display()))?;
    }
    Ok(())
}

fn options(arguments: Start) -> io::Result<Options> {
    Ok(Options {
        replicas: arguments.replicas,
        data: arguments.data,
        namespace: arguments.namespace,
        name: arguments.name,
        management: if arguments.parallel { PodManagement::Parallel } else { arguments.pod_management },
        when_scaled: arguments.when_scaled,
        dns_cache: arguments.dns_cache,
        run: arguments.run,
        ..Options::new(std::env::current_exe()?)
    })
}

/// Returns how a second terminal calls this program: by its name if the shell finds it, else by its path.
fn program() -> String {
    let Ok(own) = std::env::current_exe() else { return "setstone".to_owned() };
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found =
        std::env::split_paths(&path).map(|folder| folder.join("setstone")).find(|file| file.is_file());
    let is_own = found.and_then(|found| found.canonicalize().ok()) == own.canonicalize().ok();
    if is_own { "setstone".to_owned() } else { own.display().to_string() }
}

/// Returns commands for a second terminal, and where things are.
pub(super) fn introduction(status: &Status, program: &str) -> String {
    // The other commands find a playground only in the usual place.
    let is_found = status.run.starts_with(run_directory::base());
    let run = if is_found { String::new() } else { format!(" --run {}", status.run.display()) };
    let kept = if status.temporary { "removed at the end" } else { "kept" };
    let more = if status.replicas < PLAYGROUND_PODS { status.replicas + 1 } else { 1 };
    let service = status.service;
    format!(
        "In a second terminal:\n\
         \x20 {program} --endpoints {service} put color blue\n\
         \x20 {program} --endpoints {service} members\n\
         \x20 {program} playground scale {more} --wait{run}\n\
         \x20 {program} playground kill 0{run}\n\
         \x20 {program} playground --help\n\
         \n\
         client service  {service}\n\
         pods page       {}\n\
         keys page       http://{service}/\n\
         name server     {} (ask it for {})\n\
         volumes, logs   {} ({kept})",
        status.pods_page(),
        status.dns,
        status.headless_service,
        status.data.display(),
    )
}

/// Signals that stop the playground: Ctrl-C, a service manager's SIGTERM, and the end of the terminal.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Signals {
    fn listen() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
        }
    }
}
