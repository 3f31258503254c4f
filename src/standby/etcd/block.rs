//! Makes the etcd refuse writes. It has no switch for that, but refuses them while any alarm CORRUPT is raised, and
//! serves reads and watches meanwhile.
//!
//! An alarm names a member, and etcd accepts any number for it. Each cut-over raises an alarm with a number of its own,
//! and clears only that one. So no failure unblocks an etcd that another cut-over needs blocked, and a real alarm stays.
//!
//! A running cut-over also raises and clears a second alarm, its pulse, because alarms are all that a blocked etcd
//! stores. The next cut-over tells by the pulse whether the first one runs or was killed.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::error::Error;
use crate::limits;
use crate::standby::sides::errors::may_pass;
use crate::standby::sides::source_cluster::SourceCluster;

/// Interval at which a cut-over that blocks the etcd shows that it runs.
const MIGRATE_PULSE: Duration = Duration::from_secs(1);
/// Time without a pulse after which a cut-over counts as killed.
const MIGRATE_PULSE_LOST: Duration = Duration::from_secs(5);
/// The highest bits of every number of a cut-over. The ids of members are hashes, and have them by chance only.
const MARK: u64 = 0x5e75_7000_0000_0000;
const MARK_BITS: u64 = 0xffff_ff00_0000_0000;
/// The bit that distinguishes the pulse from the alarm that blocks.
const PULSE: u64 = 1;
/// Number of looks at the alarms in the time of one pulse.
const LOOKS: u32 = 5;

/// The alarm of one cut-over.
pub(super) struct Block {
    old: SourceCluster,
    id: u64,
    /// Alarms of killed cut-overs. They stay, because such a cut-over may have asked the cluster to open.
    abandoned: BTreeSet<u64>,
}

impl Block {
    /// Checks that the etcd is not corrupt, and that no other cut-over runs. Changes nothing.
    pub(super) async fn prepare(old: &SourceCluster) -> Result<Self, Error> {
        let abandoned = alarms(old).await?;
        let until = Instant::now() + MIGRATE_PULSE_LOST;
        while !abandoned.is_empty() && Instant::now() < until {
            sleep(MIGRATE_PULSE / LOOKS).await;
            if alarms(old).await? != abandoned {
                return Err(another());
            }
        }
        let id = MARK | (old.local().random.next_u64() & !MARK_BITS & !PULSE);
        Ok(Self { old: old.clone(), id, abandoned })
    }

    /// Returns whether a killed cut-over keeps the etcd blocked, whatever this one does.
    pub(super) fn is_inherited(&self) -> bool {
        !self.abandoned.is_empty()
    }

    /// Checks that this user may raise and clear alarms. Changes nothing.
    pub(super) async fn rehearse(&self) -> Result<(), Error> {
        self.old.set_corrupt(self.id, false).await
    }

    /// Blocks the etcd. Even after an error, it may be blocked.
    pub(super) async fn raise(&self) -> Result<(), Error> {
        self.old.set_corrupt(self.id, true).await
    }

    /// Checks that no other cut-over has begun since [`Self::prepare`]. Of several that see each other, the one with the
    /// lowest number waits for the others to end.
    pub(super) async fn check_alone(&self) -> Result<(), Error> {
        let until = Instant::now() + MIGRATE_PULSE_LOST;
        loop {
            let all = alarms(&self.old).await?;
            match all.difference(&self.abandoned).find(|id| *id & !PULSE != self.id) {
                None => return Ok(()),
                Some(rival) if *rival < self.id || Instant::now() >= until => return Err(another()),
                Some(_) => sleep(MIGRATE_PULSE / LOOKS).await,
            }
        }
    }

    /// Checks that the alarm is still raised.
    pub(super) async fn check_raised(&self) -> Result<(), Error> {
        if alarms(&self.old).await?.contains(&self.id) {
            return Ok(());
        }
        Err(Error::Invalid("the alarm CORRUPT of the source was disarmed during the cut-over".into()))
    }

    /// Shows other cut-overs that this one runs, until `work` ends.
    pub(super) async fn with_pulse<T>(&self, work: impl Future<Output = T>) -> T {
        let ended = CancellationToken::new();
        let pulse = async {
            let mut is_raised = false;
            // A call is never dropped, because the etcd could apply it after the alarms were cleared.
            while timeout(MIGRATE_PULSE, ended.cancelled()).await.is_err() {
                is_raised = !is_raised;
                // A missed pulse is safe: another cut-over would raise its own alarm.
                let _ = self.old.set_corrupt(self.id | PULSE, is_raised).await;
            }
        };
        let work = async {
            let _guard = ended.drop_guard_ref();
            work.await
        };
        tokio::join!(work, pulse).0
    }

    /// Clears the alarms of this cut-over.
    pub(super) async fn clear(&self) -> Result<(), Error> {
        let mut last = Error::TimedOut;
        let clear = async {
            for id in [self.id | PULSE, self.id] {
                while let Err(error) = self.old.set_corrupt(id, false).await {
                    if !may_pass(&error) {
                        return Err(error);
                    }
                    last = error;
                    sleep(MIGRATE_PULSE / LOOKS).await;
                }
            }
            Ok(())
        };
        let cleared = timeout(limits::MIGRATE_UNBLOCK, clear).await;
        cleared.unwrap_or(Err(last))
    }
}

/// Returns the alarms of cut-overs. Refuses an etcd with another alarm CORRUPT.
async fn alarms(old: &SourceCluster) -> Result<BTreeSet<u64>, Error> {
    let all = old.corrupt().await?;
    let Some(member) = all.iter().find(|id| *id & MARK_BITS != MARK) else { return Ok(all) };
    Err(Error::Invalid(format!(
        "the source has the alarm CORRUPT for member {member:x}, so its members may differ. Repair it, and run `etcdctl \
         alarm disarm` there"
    )))
}

fn another() -> Error {
    Error::Invalid("another cut-over of this source is running; wait for its end".into())
}
