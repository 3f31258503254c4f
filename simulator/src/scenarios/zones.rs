//! Scenarios with spares and zones, in which pods stay dead until the audit.

use std::time::Duration;

use setstone_types::hash::mix;

use super::stage::{Checked, MOMENT, Stage, advance};
use crate::calm::Phase;
use crate::client::Client as _;
use crate::fault::Fault;
use crate::ground::{Ground, Site, millis};
use crate::setup::{Setup, Spares};
use crate::status::MemberStatus;
use crate::world::Dice;

/// Silence after which a vote moves. A minute would only cost time.
const MOVE_AFTER: Duration = Duration::from_secs(3);
/// The same where a script must act before a spare is steady.
const MOVE_LATER: Duration = Duration::from_secs(9);
/// The same where the probation of a spare must outlast the audit, so that its vote returns in a calm phase.
const PROBATION: Duration = Duration::from_secs(24);

/// Sets a pod for each of `zones`; `?` is an unknown zone.
fn with_spares(setup: &mut Setup, voters: u16, zones: &str, move_vote_after: Duration) {
    setup.plan.size = zones.len() as u16;
    let zones = zones.chars().map(|zone| (zone != '?').then_some(zone)).collect();
    setup.spares = Some(Spares { voters, move_vote_after, zones });
}

pub(super) fn seven_pods(setup: &mut Setup) {
    with_spares(setup, 5, "abcabca", MOVE_AFTER);
}

pub(super) fn six_pods(setup: &mut Setup) {
    with_spares(setup, 5, "abcabc", MOVE_AFTER);
}

pub(super) fn one_zone(setup: &mut Setup) {
    with_spares(setup, 3, "aaaa", MOVE_LATER);
}

pub(super) fn drawn_pods(setup: &mut Setup) {
    let dice = Dice::new(mix(setup.plan.seed) ^ 0x7a6f_6e65);
    let size = dice.within(4, 7);
    let names: &[char] = if dice.chance(75) { &['a', 'b', 'c'] } else { &['a', 'b', '?'] };
    let zones: String = (0..size).filter_map(|_| dice.pick(names)).collect();
    with_spares(setup, if size > 5 && dice.chance(60) { 5 } else { 3 }, &zones, MOVE_AFTER);
    setup.crash = None;
}

/// The pods that live, and the script's random choices.
struct Living {
    pods: Vec<u16>,
    voters: usize,
    dice: Dice,
}

impl Living {
    /// Waits until every pod serves, and the founders beyond the limit are spares.
    async fn all(stage: &mut Stage) -> Checked<Self> {
        let voters = stage.shared.spares.borrow().as_ref().ok_or("there are no spares")?.voters.into();
        let dice = Dice::new(mix(stage.shared.plan.seed) ^ 0x6465_6164);
        let living = Self { pods: (0..stage.shared.plan.size).collect(), voters, dice };
        for pod in &living.pods {
            stage.write(*pod).await;
        }
        living.until_voters(stage, |_| true).await?;
        Ok(living)
    }

    fn any(&self) -> Checked<u16> {
        self.dice.pick(&self.pods).copied().ok_or_else(|| "no pod lives".into())
    }

    /// Writes until the voters have their number, and `accepts` them. Returns once that membership is committed.
    async fn until_voters(&self, stage: &mut Stage, accepts: impl Fn(&[u16]) -> bool) -> Checked {
        loop {
            let pod = self.any()?;
            let connection = stage.caller.member(pod.into()).map_err(|error| error.to_string())?;
            let members = connection.members().await.map_or_default(|answer| answer.value);
            let voters: Vec<u16> =
                members.iter().filter(|one| !one.is_learner).map(|one| one.id.ordinal()).collect();
            stage.write(pod).await;
            if voters.len() == self.voters && accepts(&voters) {
                return Ok(());
            }
            stage
                .shared
                .waiting_for
                .replace(format!("other voters than {voters:?}, while {:?} live", self.pods));
            advance(2 * MOMENT).await;
        }
    }

    /// Cuts the power of some pods, and waits until the spares have taken as many of their votes as they can.
    async fn lose(&mut self, stage: &mut Stage, dead: &[u16]) -> Checked {
        stage.power_off(dead).await;
        self.pods.retain(|pod| !dead.contains(pod));
        let alive = |voters: &[u16]| voters.iter().filter(|voter| self.pods.contains(voter)).count();
        self.until_voters(stage, |voters| alive(voters) == self.voters.min(self.pods.len())).await?;
        stage.shared.count("lasting deaths that were survived");
        Ok(())
    }

    /// Loses one pod after another, until a bare majority of the voters is left.
    async fn dwindle(&mut self, stage: &mut Stage) -> Checked {
        while self.pods.len() > self.voters / 2 + 1 {
            let pod = self.any()?;
            self.lose(stage, &[pod]).await?;
        }
        // The founders shrink once, and then each voter may be exchanged. A death moves its own vote, and the spare that
        // was fit first may yield to a better one. A change that a death breaks off begins again.
        let deaths = usize::from(stage.shared.plan.size) - self.pods.len();
        let (changes, most) =
            (stage.shared.invariants.borrow().voter_changes(), 1 + self.voters + 3 * deaths);
        if changes > most as u64 {
            stage
                .shared
                .complain(format!("EXCHANGES: the voters changed {changes} times for {deaths} deaths"));
        }
        Ok(())
    }
}

pub(super) async fn seven_pods_survive_four_deaths(stage: &mut Stage) -> Checked {
    Living::all(stage).await?.dwindle(stage).await
}

/// The zone is that of the first leader.
pub(super) async fn six_pods_survive_a_zone_and_one_more(stage: &mut Stage) -> Checked {
    let mut living = Living::all(stage).await?;
    living.lose(stage, &[0, 3]).await?;
    living.dwindle(stage).await
}

/// The seed draws the size, the zones and the order of the deaths. In half of the seeds the survivors then lose their
/// power for a moment, and start together with the dead, which still have their old memberships.
pub(super) async fn drawn_pods_die_one_after_another(stage: &mut Stage) -> Checked {
    let mut living = Living::all(stage).await?;
    // The first death may hit an exchange for the sake of the zones.
    advance(living.dice.below(millis(MOVE_AFTER))).await;
    living.dwindle(stage).await?;
    if living.dice.chance(50) {
        stage.power_off(&living.pods).await;
    }
    Ok(())
}

/// The spare moves to another zone, and dies before it is steady. It would spread the votes better, but with a dead
/// voter it would cost the quorum.
pub(super) async fn a_better_spare_dies_with_a_voter(stage: &mut Stage) -> Checked {
    Living::all(stage).await?.until_voters(stage, |voters| !voters.contains(&3)).await?;
    let leader =
        stage.shared.invariants.borrow().leader().filter(|leader| *leader < 2).ok_or("pod 2 leads")?;
    if let Some(spares) = &mut *stage.shared.spares.borrow_mut() {
        spares.zones = ['a', 'a', 'a', 'b'].map(Some).into();
    }
    stage.inject(Fault::PowerLoss { pods: vec![3], down: millis(MOVE_AFTER) }).await;
    let knows_zone = || {
        let status: MemberStatus =
            serde_json::from_str(&stage.shared.reports.borrow().get(&leader)?.status).ok()?;
        Some(status.survival?.locations.last()?.location.zone.as_deref() == Some("b"))
    };
    while knows_zone() != Some(true) {
        advance(MOMENT).await;
    }
    stage.power_off(&[3, 1 - leader]).await;
    advance(millis(MOVE_LATER + MOVE_AFTER)).await;
    stage.write(leader).await;
    Ok(())
}

pub(super) fn distant_spare(setup: &mut Setup) {
    with_spares(setup, 3, "????", PROBATION);
    setup.ground = Ground::with(&[Site { round_trip: 100, flush: 50, rate: None }; 4], 0);
    setup.calm = &[Phase::MovingVote, Phase::Steady, Phase::DeadLeader];
}

/// The last pod takes the vote of the first one, and comes to lead. The calm phases do the rest.
pub(super) async fn a_leader_returns_its_vote(stage: &mut Stage) -> Checked {
    let mut living = Living::all(stage).await?;
    living.until_voters(stage, |voters| !voters.contains(&3)).await?;
    living.lose(stage, &[0]).await?;
    loop {
        let leader = stage.shared.invariants.borrow().leader();
        let Some(pod) = leader.filter(|leader| *leader != 3) else { break };
        stage.inject(Fault::DeletePod { pod }).await;
        stage.until("another leader", || stage.shared.invariants.borrow().leader() != leader).await;
        stage.write(pod).await;
    }
    // Only an absence that this leader has seen leads to a probation.
    advance(millis(PROBATION + MOVE_AFTER)).await;
    Ok(())
}
