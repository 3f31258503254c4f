//! Green is true: what must hold while `setstone status --check` passes.

use std::error::Error;
use std::time::Duration;

use harness::command::run_async;
use harness::status::{MemberStatus, Problem, Severity};
use harness::{Member, Volume};
use setstone::client::{Kv as _, Remote};
use tokio::time::Instant;

use super::site::{Site, VOLUME, member_flags, quota};
use super::{Life, PATIENCE, SECOND, causes, clients, encryption, insist, pass, say};

/// Time for which the check must pass before it promises anything; `docs/monitoring.md` states it.
const GREEN: Duration = Duration::from_secs(30);

/// Checks a site for ever, also during events.
pub async fn monitor(life: &Life, site: &Site) {
    let (client, mut written) = (site.client("app"), Instant::now());
    loop {
        pass(2 * SECOND).await;
        if let Some(follower) = &mut *site.follower.borrow_mut() {
            follower.assert_runs();
        }
        let (asked, uploaded) = (Instant::now(), uploaded_revision(site));
        let check =
            format!("exec setstone status --check --json --timeout 3s --endpoints {}", site.endpoints());
        let output = run_async(site.shell(&check)).await;
        if output.status.success() != site.green_since.get().is_some() {
            site.green_since.set(output.status.success().then(Instant::now));
            say(format!("{} is {}", site.name, if output.status.success() { "green" } else { "red" }));
        }
        check_causes(life, site, &output.stdout);
        let Some(since) = site.green_since.get() else { continue };
        let status = MemberStatus::of(&harness::command::json(&output)[0]["status"]).unwrap();
        if site.name != life.primary().name || client.put("/app/probe", "").await.is_ok() {
            written = Instant::now();
        }
        if asked < since + GREEN {
            continue;
        }
        assert!(asked < written + GREEN, "GREEN IS FALSE: {} accepts no write", site.name);
        assert_eq!(
            status.lag.is_some(),
            status.follows.is_some(),
            "GREEN IS FALSE: the lag of {}",
            site.name
        );
        // The lag is rounded to seconds.
        let lag = status.lag.map(|lag| (lag.seconds.unwrap() as u32 + 2) * SECOND);
        let due = |age: Duration| life.ledger.borrow().revision_at(asked - age);
        let folder = due(GREEN + lag.unwrap_or_default());
        assert!(
            uploaded >= folder,
            "GREEN IS FALSE: the folder of {} has revision {uploaded}, not {folder}",
            site.name
        );
        let (has, due) = (status.consensus.revision, lag.map_or(0, due));
        assert!(
            has >= due,
            "GREEN IS FALSE: {} lags by {lag:?}, and has revision {has}, not {due}",
            site.name
        );
    }
}

/// Checks that this round or a recent one explains each problem in the output of `status`.
fn check_causes(life: &Life, site: &Site, output: &[u8]) {
    // Until the first green, a problem may be one that the release has reported.
    if life.checked.borrow().is_empty() {
        return;
    }
    let past = life.past.borrow();
    let recent = past.iter().filter(|(end, _)| end.elapsed() < causes::LINGERS);
    let rounds = Vec::from_iter(recent.map(|(_, round)| round.clone()).chain([life.round()]));
    // While no pod exists, the command has no endpoints, and prints no document.
    for member in serde_json::from_slice::<Vec<serde_json::Value>>(output).unwrap_or_default() {
        for problem in serde_json::from_value::<Vec<Problem>>(member["problems"].clone()).unwrap() {
            assert!(
                problem.severity == Severity::Info
                    || rounds.iter().any(|round| causes::explains(round, &problem.code)),
                "RED WITHOUT A CAUSE: {} has {problem:?} after {rounds:?}",
                site.name
            );
        }
    }
}

/// Returns the highest revision in the names of a site's uploads.
fn uploaded_revision(site: &Site) -> i64 {
    let revision = |path: &std::path::PathBuf| {
        path.extension().filter(|kind| *kind == "piece" || *kind == "snapshot")?;
        path.file_stem()?.to_str()?.rsplit('-').find_map(|part| part.strip_prefix('r')?.parse().ok())
    };
    site.objects().iter().filter_map(revision).max().unwrap_or(0)
}

/// Repeats an attempt while both sites are green. It must succeed once they have been so for [`GREEN`].
async fn once_green<T>(life: &Life, what: &str, attempt: impl AsyncFn() -> Result<T, Box<dyn Error>>) -> T {
    let (begin, [east, west]) = (Instant::now(), &life.sites);
    let green_since = || Some(east.green_since.get()?.max(west.green_since.get()?).max(begin));
    insist(what, async || {
        let since = green_since().ok_or("a site is red")?;
        let is_due = since.elapsed() > GREEN;
        attempt().await.inspect_err(|error| {
            assert!(!is_due || green_since() != Some(since), "GREEN IS FALSE: {what}: {error}");
        })
    })
    .await
}

/// Waits for green after a round. Then compares the ledger with the primary, the standby, and a seed from each folder.
pub async fn verify(life: &Life) {
    life.sites.iter().for_each(|site| site.green_since.set(None));
    life.idle.replace(clients::NAMES.into());
    let newest = || life.ledger.borrow().revision_at(Instant::now());
    let before = newest();
    let all_work = async || {
        ensure(
            life.idle.borrow().is_empty() && newest() > before,
            &format!("{:?} are idle", life.idle.borrow()),
        )
    };
    once_green(life, "all clients work", all_work).await;
    let _pen = life.pen.lock().await;
    let write = async || Ok(life.primary().client("app").put("/app/probe", "").await?);
    let revision = once_green(life, "a write", write).await;
    let found =
        once_green(life, "a read", async || Ok(clients::content(&life.primary().client("app")).await?)).await;
    life.ledger.borrow_mut().settle(found).expect("LOST");
    for site in &life.sites {
        once_green(life, site.name, async || compare(life, site, &site.endpoints()).await).await;
        once_green(life, &format!("a seed from the folder of {}", site.name), async || {
            ensure(uploaded_revision(site) >= revision, "the newest writes are not uploaded")?;
            seed(life, site).await
        })
        .await;
        encryption::search(site).await;
    }
    life.checked.borrow_mut().push((Instant::now(), revision));
    say(format!("all copies are right at revision {revision}"));
}

fn ensure(holds: bool, otherwise: &str) -> Result<(), Box<dyn Error>> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

/// Checks the password, the keys and the prefix limit of a store.
async fn compare(life: &Life, site: &Site, endpoints: &str) -> Result<(), Box<dyn Error>> {
    let client: Remote = site.client_at(endpoints, "app", Some(life.password.get()));
    let found = clients::copied_content(&client).await?;
    ensure(found == life.ledger.borrow().content, "its keys differ")?;
    let script = format!(
        "export SETSTONE_ENDPOINTS={endpoints}; setstone limit list | grep /app/short/; \
         test $(setstone get /app/bulk/ --prefix --count-only --serializable --json | jq .count) = {}",
        2 * quota()
    );
    ensure(run_async(site.shell(&script)).await.status.success(), "it lacks the limit or large values")
}

async fn seed(life: &Life, site: &Site) -> Result<(), Box<dyn Error>> {
    let volume = Volume::new(VOLUME);
    let (under, flags) = (volume.under().join(" "), member_flags());
    let script = format!(
        r#"exec {under} --wd=. setstone serve --seed "$BACKUPS" {flags} --listen-peer 127.0.0.1:0 "$@""#
    );
    let mut member = Member::spawn(site.shell(&script).args(["sh", "--data-dir"]).arg(volume.inside()));
    let begin = Instant::now();
    while !harness::web::try_get(member.admin, "/readyz").await.is_ok_and(|reply| reply.status == 200) {
        ensure(member.status().is_none() && begin.elapsed() < PATIENCE / 3, &member.log())?;
        pass(SECOND / 5).await;
    }
    compare(life, site, &member.client.to_string()).await
}
