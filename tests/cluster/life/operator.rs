//! Red ends: an operator who takes the steps that the problems name, and no others.

use std::collections::BTreeSet;
use std::time::SystemTime;

use harness::status::{Problem, Severity};

use super::schedule::Event;
use super::site::Site;
use super::{Life, SECOND, pass, say};

const DEMOTE: &str = r#"setstone standby demote --from "$SOURCE""#;
const FORCE: &str = r#"setstone standby promote --force --yes --from "$SOURCE""#;
const RELOAD: &str = r#"setstone standby reload --yes --from "$SOURCE""#;

/// Attends a site for ever. A step is taken once two looks in a row have named it.
pub async fn attend(life: &Life, site: &Site) {
    let (mut named, mut known) = (None, BTreeSet::new());
    loop {
        pass(2 * SECOND).await;
        let statuses = if site.green_since.get().is_some() { Vec::new() } else { site.statuses().await };
        let is_full = statuses
            .iter()
            .filter(|status| status.serving)
            .flat_map(|status| &status.raised_alarms)
            .any(|alarm| alarm.full_volume);
        assert!(
            !is_full || life.round().events.contains(&Event::FullVolume),
            "GROWS: a volume of {} is full",
            site.name
        );
        // As for `setstone status`, a member that catches up does not speak for the cluster.
        let serves = statuses.iter().any(|status| status.serving);
        let problems =
            statuses.iter().filter(|status| status.serving == serves).flat_map(|status| &status.problems);
        let problems = Vec::from_iter(problems.filter(|problem| problem.severity > Severity::Info));
        let gist = |problem: &Problem| problem.text.replace(|one: char| one.is_ascii_digit(), "");
        for problem in problems.iter().filter(|problem| known.insert(gist(problem))) {
            let Problem { code, member, text, next_step, .. } = problem;
            say(format!("{} {}: {code}: {text} => {next_step}", site.name, member.as_deref().unwrap_or("")));
        }
        known = problems.iter().map(|problem| gist(problem)).collect();
        let step = problems.iter().find_map(|problem| step(life, site, problem));
        if step != named {
            named = step;
        } else if let Some(step) = named.take() {
            // Each of these steps gives up data.
            assert!(
                life.round().may_lose(),
                "A STEP DOES HARM: nothing was lost, and {} asks for {step}",
                site.name
            );
            match (site.operate(&step).await, &*step) {
                (Ok(()), RELOAD) => site.overwritten.set(SystemTime::now()),
                (Ok(()), FORCE) => {
                    life.primary.send_replace(usize::from(site.name != life.sites[0].name));
                }
                _ => {}
            }
        }
    }
}

/// Returns the command that a problem names for this site.
fn step(life: &Life, site: &Site, problem: &Problem) -> Option<String> {
    let is_primary = site.name == life.primary().name;
    let advice = format!("{} {}", problem.text, problem.next_step);
    if let Some((pod, command)) = in_pod(&advice).filter(|_| !site.awaits_members.get()) {
        let volume = site.volume(pod);
        return Some(format!(
            "{} --wd=. {command} --data-dir {}",
            volume.under().join(" "),
            volume.inside().display()
        ));
    }
    let steps = [
        (true, "promote --force", FORCE),
        (false, "is lost, `setstone standby promote --force`", FORCE),
        (false, "standby reload", RELOAD),
        (false, "standby demote", DEMOTE),
    ];
    let found =
        steps.into_iter().find(|(at_primary, flags, _)| *at_primary == is_primary && advice.contains(flags));
    found.map(|(_, _, command)| command.into())
}

/// Returns the pod and the command of `recover` or `bootstrap`.
fn in_pod(advice: &str) -> Option<(u16, &str)> {
    let (pod, command) =
        advice.split_once("`kubectl exec setstone-")?.1.split_once('`')?.0.split_once(" -- ")?;
    Some((pod.parse().ok()?, command))
}
