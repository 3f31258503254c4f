//! What operators and the world do. An event ends when its cause has ended; `operator` cures the rest.

use std::time::Duration;

use harness::cluster::PEER_PORT;
use harness::disasters::blocks;
use harness::firewall::Firewall;
use harness::{Dice, metrics};
use setstone::client::{Kv as _, Refusal};
use setstone_types::identity::Ordinal;
use tokio::time::{Instant, timeout};

use super::clients::FIXED;
use super::encryption::{BOTH, NEW, OLD, roll_out};
use super::schedule::{Event, RestartBy, Round};
use super::site::{MOST_PODS, PODS, Site};
use super::{Life, PATIENCE, SECOND, insist, pass, say};

/// Prefix of the keys that fill the quota.
const JUNK: &str = "/app/junk/";

pub async fn happen(life: &Life, round: Round) {
    let site = if round.at_standby { life.standby() } else { life.primary() };
    say(format!("=== {round:?} at {}", site.name));
    life.past.borrow_mut().push((Instant::now(), life.round.replace(round.clone())));
    let mut dice = Dice(round.seed);
    let length = dice.between(5, 40) as u32 * SECOND;
    let lasts = |event: &Event| {
        !event.is_major() && !matches!(event, Event::Restart | Event::Secrets | Event::LostDisk)
    };
    // A short event falls into a lasting one, or close to another short one.
    let window = if round.events.iter().any(lasts) { length } else { 3 * SECOND };
    let each = round.events.iter().map(|event| {
        let delay = if lasts(event) { SECOND } else { window }.mul_f64(dice.fraction());
        let mut dice = Dice(dice.roll());
        async move {
            pass(delay).await;
            say(format!("{event:?} begins"));
            strike(life, site, *event, length, &mut dice).await;
            say(format!("{event:?} ends"));
        }
    });
    futures::future::join_all(each).await;
    if round.may_lose() {
        repeat_lost_work(life, &round).await;
    }
}

async fn strike(life: &Life, site: &Site, event: Event, length: Duration, dice: &mut Dice) {
    let survivor = life.round().survivor;
    match event {
        Event::Restore => {
            life.command(&format!("setstone del {FIXED} --prefix")).await;
            restore(life).await;
        }
        Event::Recover => {
            let (asked, endpoints) = (Instant::now(), site.endpoints());
            let client = site.client_at(endpoints.split(',').nth(survivor.into()).unwrap(), "app", None);
            let is_current = matches!(timeout(SECOND, client.get(FIXED)).await, Ok(Ok(_)));
            site.lose_disks((0..MOST_PODS).filter(|pod| *pod != survivor)).await;
            excuse(life, site, is_current.then_some(asked));
        }
        Event::TotalLoss => {
            let uploaded = uploaded_until(site).await;
            site.lose_disks(0..MOST_PODS).await;
            excuse(life, site, uploaded);
        }
        Event::Switchover => {
            let promote = r#"setstone standby promote --from "$SOURCE""#;
            let new = 1 - *life.primary.borrow();
            insist("the promotion", async || life.sites[new].operate(promote).await).await;
            life.primary.send_replace(new);
        }
        Event::Restart => restart(site, life.round().restart).await,
        Event::Scale => {
            site.world.playground.scale(dice.one_of(&[3, MOST_PODS])).await.unwrap();
            pass(length).await;
            site.world.playground.scale(PODS).await.unwrap();
        }
        Event::Secrets => {
            life.password.update(|number| number + 1);
            tokio::join!(life.certificates.rotate(), set_password(life));
        }
        Event::Encrypt => roll_out(life, OLD, OLD).await,
        Event::RotateKey => {
            roll_out(life, BOTH, NEW).await;
            roll_out(life, NEW, NEW).await;
        }
        Event::Upkeep => upkeep(life, site, length).await,
        Event::FullQuota => fill_quota(life, length).await,
        Event::FullVolume => {
            let pod = dice.below(PODS.into()) as Ordinal;
            say(format!("the volume of pod {pod} fills"));
            let volume = site.volume(pod);
            volume.fill(usize::MAX);
            pass(length).await;
            volume.free();
        }
        Event::LostDisk => {
            site.lose_disks([(survivor + 1 + dice.below(3) as Ordinal) % PODS].into_iter()).await
        }
        Event::LostZone => {
            let (zone, run) = (dice.one_of(&["a", "b", "c"]), site.world.playground.status().run);
            let set = |state| format!("setstone playground zone {state} {zone} --run '{}'", run.display());
            site.awaits_members.set(true);
            insist("the zone fails", async || site.operate(&set("down")).await).await;
            pass(length).await;
            insist("the zone returns", async || site.operate(&set("up")).await).await;
            site.awaits_members.set(false);
        }
        Event::BrokenLink => break_links(site, length, dice).await,
        Event::BucketOutage => site.bucket.fail(length, dice.chance(50)).await,
        Event::SlowBucket => slow_bucket(life, site, length).await,
        Event::LinkOutage => {
            let is_silent = dice.chance(50);
            futures::future::join_all(life.sites.iter().map(|site| site.source.fail(length, is_silent)))
                .await;
        }
    }
}

/// Drops the connections into a pod, out of it, or between it and the next one. A new pod has a new address, and escapes.
async fn break_links(site: &Site, length: Duration, dice: &mut Dice) {
    let (pod, form) = (dice.below(PODS.into()) as Ordinal, dice.one_of(&["into", "out of", "beside"]));
    say(format!("the links {form} pod {pod} break"));
    let (status, ends) = (site.world.playground.status(), [pod, (pod + 1) % PODS]);
    let links = (0..MOST_PODS).flat_map(|from| (0..MOST_PODS).map(move |to| (from, to)));
    let dropped = links.filter(|(from, to)| match form {
        _ if from == to => false,
        "into" => *to == pod,
        "out of" => *from == pod,
        _ => ends.contains(from) && ends.contains(to),
    });
    let rule =
        |(from, to): (Ordinal, Ordinal)| Some((from.into(), (status.pod(to)?.address?, PEER_PORT).into()));
    let _firewall = Firewall::dropping(dropped.filter_map(rule));
    pass(length).await;
}

/// Makes the uploads slower than the writes. Unless another event may stop those, that lasts until every member reports it.
async fn slow_bucket(life: &Life, site: &Site, length: Duration) {
    let begin = Instant::now();
    let is_reported = async || {
        let statuses = site.statuses().await;
        let all = statuses.iter().all(|status| status.problems.iter().any(|one| one.code == "uploads_fail"));
        all && !statuses.is_empty() && site.green_since.get().is_none()
    };
    site.throttle.set_slow(true);
    pass(length).await;
    while life.round().events.len() == 1 && !is_reported().await {
        assert!(
            begin.elapsed() < PATIENCE / 2,
            "GREEN IS FALSE: {} does not report its slow bucket",
            site.name
        );
        pass(SECOND).await;
    }
    site.throttle.set_slow(false);
}

async fn restart(site: &Site, way: RestartBy) {
    let playground = &site.world.playground;
    match way {
        RestartBy::Rollout => site.roll().await,
        RestartBy::Deletion => playground.delete_all().await.unwrap(),
        RestartBy::Kill => {
            drop(futures::future::join_all((0..MOST_PODS).map(|pod| playground.kill(pod))).await)
        }
    }
}

/// Returns the time up to which a total loss keeps all writes, if a leader reports it.
async fn uploaded_until(site: &Site) -> Option<Instant> {
    let (asked, pages) = (Instant::now(), site.ask_all("/metrics").await);
    let leader = pages.iter().find(|page| metrics::value(page, "etcd_server_is_leader") == Some(1.0))?;
    let lag = metrics::value(leader, "setstone_backup_lag_seconds")?;
    say(format!("the backups lag by {lag} s"));
    // The manual states times to within 5 s.
    asked.checked_sub(Duration::from_secs_f64(lag + 5.0))
}

/// Allows a loss of disks to take the writes after `safe`. If that time is unknown, the last check has seen what is safe.
fn excuse(life: &Life, site: &Site, safe: Option<Instant>) {
    let round = life.round();
    if site.name == life.primary().name || round.events.contains(&Event::Switchover) {
        let (checked, _) = *life.checked.borrow().last().unwrap();
        let safe = safe.filter(|_| !round.has_two_majors()).unwrap_or(checked);
        life.ledger.borrow_mut().excuse(safe..=Instant::now());
    }
}

/// Takes the whole store back to the last check.
async fn restore(life: &Life) {
    let [.., whole] = blocks::<4>("A wrong delete");
    let (checked, revision) = *life.checked.borrow().last().unwrap();
    life.command(&format!("TIME={revision}; {whole}")).await;
    life.ledger.borrow_mut().excuse(checked..=Instant::now());
}

async fn set_password(life: &Life) {
    life.command(&format!("echo password-{} | setstone user passwd app", life.password.get())).await;
}

/// Repeats the job that etcd's operators run from cron. As there, a run may fail, but the last one must succeed.
async fn upkeep(life: &Life, site: &Site, length: Duration) {
    let begin = Instant::now();
    while begin.elapsed() < length {
        life.command(r#"setstone compact "$(setstone put /app/upkeep now --json | jq .header.revision)""#)
            .await;
        let job = "setstone defrag --cluster; setstone alarm disarm; setstone snapshot save upkeep.db";
        insist("the upkeep", async || site.operate(job).await).await;
        pass(4 * SECOND).await;
    }
}

async fn fill_quota(life: &Life, length: Duration) {
    let (value, mut number) = (harness::noise(128 << 10), 0);
    insist("the quota fills", async || {
        let client = life.primary().client("app");
        loop {
            number += 1;
            match client.put(format!("{JUNK}{number}"), &value).await {
                Ok(_) => {}
                Err(error) if error.is_remote_refusal(Refusal::NoSpace) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    })
    .await;
    pass(length).await;
    life.command(&format!("setstone del {JUNK} --prefix")).await;
}

/// Repeats the operator's own writes of this round, which a loss may have taken like any others.
async fn repeat_lost_work(life: &Life, round: &Round) {
    if round.events.contains(&Event::FullQuota) {
        life.command(&format!("setstone del {JUNK} --prefix")).await;
    }
    if round.events.contains(&Event::Secrets) {
        set_password(life).await;
    }
    if matches!(round.events[..], [Event::Restore, Event::Recover | Event::TotalLoss]) {
        let fixed = insist("a read", async || life.primary().client("app").get_prefix(FIXED).await).await;
        if fixed.is_empty() {
            restore(life).await;
        }
    }
}
