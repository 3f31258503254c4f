//! The rows of a group, with their results and limits, and the data that is saved after a failure.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::kubectl::Tool;
use super::world::{Seen, Step, World};

/// A row of the table.
struct Row {
    event: String,
    /// Time until the expected state was reached.
    took: Option<Duration>,
    seen: Option<Seen>,
    note: String,
    failure: Option<String>,
}

/// What a row permits.
#[derive(Clone, Copy, Debug)]
pub struct Allowed {
    /// Maximum time without an acknowledged write.
    pub gap: Option<Duration>,
    /// Whether no request may fail.
    pub no_failures: bool,
}

/// Writes continue within three seconds.
pub const SHORT_GAP: Allowed = Allowed { gap: Some(Duration::from_secs(3)), no_failures: false };
/// No request fails, if the client retries.
pub const NO_FAILURES: Allowed = Allowed { gap: Some(Duration::from_secs(3)), no_failures: true };
/// The store is unavailable meanwhile.
pub const ANYTHING: Allowed = Allowed { gap: None, no_failures: false };

/// A group, with its results so far.
pub struct Run {
    group: &'static str,
    kubectl: Tool,
    pub cluster: Option<Tool>,
    rows: Vec<Row>,
    kept: PathBuf,
    world: Option<World>,
    installed: u32,
}

impl Run {
    pub fn new(group: &'static str, kubectl: Tool, cluster: Option<Tool>) -> Self {
        let kept = std::env::var("KEPT").unwrap_or_else(|_| "target/kubernetes-failures".into());
        Self { group, kubectl, cluster, rows: Vec::new(), kept: kept.into(), world: None, installed: 0 }
    }

    /// Prints a line at once. Other groups may print in between.
    fn say(&self, text: &str) {
        println!("{:<14} {text}", self.group);
    }

    /// Runs the steps of the group, and saves data if one fails.
    pub fn through(mut self, steps: fn(&mut Self) -> Step) -> Self {
        self.say("== begins");
        let begin = Instant::now();
        if let Err(error) = steps(&mut self) {
            self.say(&format!("FAILED: {error}"));
            let directory = self.kept.join(self.group);
            match self.world.as_ref().map(|world| keep(world, &directory)) {
                Some(Ok(())) => self.say(&format!("kept in {}", directory.display())),
                Some(Err(error)) => {
                    self.say(&format!("what is to be known of it could not be kept: {error}"))
                }
                None => {}
            }
            // A failed row has already been reported.
            if self.rows.last().is_none_or(|row| row.failure.is_none()) {
                let row = Row {
                    event: self.group.into(),
                    took: None,
                    seen: None,
                    note: String::new(),
                    failure: Some(error),
                };
                self.rows.push(row);
            }
        }
        if let Some(world) = self.world.take() {
            world.remove();
        }
        self.say(&format!("== ended after {} s", begin.elapsed().as_secs()));
        self
    }

    /// Creates a new namespace for this group.
    pub fn prepare(&mut self, app: &str) -> Step<&mut World> {
        if let Some(before) = self.world.take() {
            before.remove();
        }
        // Use a new name each time, because the name server still caches the addresses of the last pods.
        self.installed += 1;
        let namespace = format!("setstone-{}-{}", self.group, self.installed);
        Ok(self.world.insert(World::new(&self.kubectl, &namespace, app)?))
    }

    /// Installs a folder of manifests in a new namespace.
    pub fn install(&mut self, folder: &str, app: &str, edit: &dyn Fn(&mut Value)) -> Step {
        self.prepare(app)?.install(folder, edit)
    }

    pub fn world(&self) -> Step<&World> {
        self.world.as_ref().ok_or_else(|| "nothing is installed".into())
    }

    /// Adds a row: runs `what` under the load, and checks that the load saw nothing that is not permitted.
    /// `what` returns how long it took.
    pub fn row(
        &mut self,
        event: &str,
        allowed: Allowed,
        what: impl FnOnce(&World) -> Step<Option<Duration>>,
    ) -> Step {
        self.say(&format!("-- {event}"));
        let world = self.world()?;
        let begin = Instant::now();
        let result = world.mark().and_then(|mark| {
            let took = what(world)?;
            world.serves(Duration::from_secs(30))?;
            Ok((took, world.seen(mark)?))
        });
        let (took, seen, failure) = match result {
            Ok((took, seen)) => {
                let failure = wrong(&seen, allowed);
                (took, Some(seen), failure)
            }
            Err(error) => (None, None, Some(error)),
        };
        if let Some(seen) = &seen {
            let errors = if seen.errors.is_empty() { String::new() } else { format!("; {:?}", seen.errors) };
            self.say(&format!(
                "   took {took:?} of {:?}; gap {} ms, slowest write {} ms, {} acknowledged, {} failed, {} unknown{errors}",
                begin.elapsed(),
                seen.gap,
                seen.slowest,
                seen.acknowledged,
                seen.failed,
                seen.unknown
            ));
        }
        self.push(event, took, seen, String::new(), failure)
    }

    /// Adds a row without a load.
    pub fn fact(&mut self, event: &str, took: Option<Duration>, note: &str) {
        self.say(&format!("-- {event}: {took:?} {note}"));
        // Without a failure, this cannot fail.
        let _ = self.push(event, took, None, note.into(), None);
    }

    fn push(
        &mut self,
        event: &str,
        took: Option<Duration>,
        seen: Option<Seen>,
        note: String,
        failure: Option<String>,
    ) -> Step {
        let result = failure.clone().map_or(Ok(()), Err);
        self.rows.push(Row { event: event.into(), took, seen, note, failure });
        result
    }

    /// Stops the load, and checks all that it saw.
    pub fn check(&mut self) -> Step {
        let verdict = self.world()?.finish_load()?;
        self.fact(&format!("{}: all answers", self.group), None, &verdict);
        Ok(())
    }

    pub fn left_out(&mut self, event: &str) {
        self.fact(event, None, "left out: CLUSTER names no script");
    }

    pub fn failures(&self) -> usize {
        self.rows.iter().filter(|row| row.failure.is_some()).count()
    }
}

/// Prints the table of all groups in Markdown.
pub fn print(runs: &[Run]) {
    println!(
        "\n| Event | Done after, s | Longest gap, s | Slowest write, s | Failed; unknown | |\n|---|---|---|---|---|---|"
    );
    let seconds =
        |duration: Option<Duration>| duration.map_or("-".into(), |d| format!("{:.1}", d.as_secs_f64()));
    for row in runs.iter().flat_map(|run| &run.rows) {
        let of = |get: fn(&Seen) -> u64| row.seen.as_ref().map(|seen| Duration::from_millis(get(seen)));
        let failed =
            row.seen.as_ref().map_or("-".into(), |seen| format!("{}; {}", seen.failed, seen.unknown));
        let last = row
            .failure
            .as_ref()
            .map_or(row.note.clone(), |why| format!("FAILED: {}", why.replace('\n', " ")));
        println!(
            "| {} | {} | {} | {} | {failed} | {last} |",
            row.event,
            seconds(row.took),
            seconds(of(|seen| seen.gap)),
            seconds(of(|seen| seen.slowest))
        );
    }
    let rows: usize = runs.iter().map(|run| run.rows.len()).sum();
    let failed: Vec<_> = runs.iter().filter(|run| run.failures() > 0).map(|run| run.group).collect();
    println!("\n{rows} rows in {} groups; failed groups: {failed:?}", runs.len());
}

fn wrong(seen: &Seen, allowed: Allowed) -> Option<String> {
    if !seen.violations.is_empty() {
        return Some(format!("{:?}", seen.violations));
    }
    if let Some(limit) = allowed.gap.filter(|limit| Duration::from_millis(seen.gap) > *limit) {
        return Some(format!("no write for {} ms, more than {limit:?}", seen.gap));
    }
    let failed = seen.failed + seen.unknown + seen.failed_reads;
    (allowed.no_failures && failed > 0).then(|| format!("{failed} requests failed: {:?}", seen.errors))
}

/// Saves the state of an installation: the logs of all present and previous containers, the status of the
/// members, and the objects.
fn keep(world: &World, directory: &PathBuf) -> Step {
    std::fs::create_dir_all(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    let write = |name: &str, text: Step<String>| {
        let text = text.unwrap_or_else(|error| error);
        std::fs::write(directory.join(name), text).map_err(|error| error.to_string())
    };
    let objects = "pods,statefulsets,pvc,endpoints,configmaps,pdb,roles,rolebindings";
    write("objects.yaml", world.kubectl.run(&["get", objects, "-o", "yaml"]))?;
    write("kubernetes-events.txt", world.kubectl.run(&["get", "events", "--sort-by=.lastTimestamp"]))?;
    write("load.txt", world.seen(0).map(|seen| format!("{seen:#?}")))?;
    write("bystander.log", world.kubectl.run(&["logs", "bystander"]))?;
    for pod in world.pods()? {
        let name = pod.name.as_str();
        write(&format!("{name}.log"), world.kubectl.run(&["logs", name]))?;
        write(&format!("{name}.previous.log"), world.kubectl.run(&["logs", name, "--previous"]))?;
        if world.host_port.is_some() {
            let ordinal = name.rsplit_once('-').and_then(|(_, n)| n.parse().ok()).ok_or("no ordinal")?;
            for route in ["status", "events", "metrics"] {
                write(&format!("{name}.{route}.txt"), world.get(ordinal, &format!("/admin/{route}")))?;
            }
            continue;
        }
        for command in ["status", "events", "members"] {
            let text = world.kubectl.run(&["exec", name, "--", "setstone", command]);
            write(&format!("{name}.{command}.txt"), text)?;
        }
    }
    Ok(())
}
