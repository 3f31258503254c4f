//! The released tasks of `setstone::membership` and their inputs, as conversions into those of the core.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use crate::core::discovery::PeerChannels;
use crate::core::env::Random;
use crate::core::env::kubernetes::Volumes;
use crate::core::env::owner::{Owner, Seen, Traces};
use crate::core::identity::{NodeId, Ordinal, OrdinalRange};
use crate::core::limits;
use crate::core::membership::{
    self, Desired, Journal, Lead, Local, Operate, Own, Retiring, Rules, StartState, Starter, Wish,
    WishRefusal,
};
use crate::core::metrics::Metrics;
use crate::core::supervisor::Duty;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub desired: Desired,
    pub generation: Option<i64>,
    pub traces: Option<Traces>,
}

impl Size {
    fn of(size: &membership::Size) -> Self {
        Self { desired: size.desired.clone(), generation: size.generation, traces: size.traces() }
    }

    fn to_core(&self) -> membership::Size {
        membership::Size {
            desired: self.desired.clone(),
            generation: self.generation,
            volumes: self.traces.map(Volumes::unnamed),
            ..membership::Size::default()
        }
    }
}

impl From<Seen> for Size {
    fn from(seen: Seen) -> Self {
        Self::of(&seen.into())
    }
}

#[derive(Clone, Default)]
pub enum SizeSource {
    #[default]
    Fixed,
    Setting,
    Owner(Arc<dyn Owner>),
}

impl SizeSource {
    pub fn at_start(&self) -> Size {
        Size::of(&self.to_core().at_start())
    }

    pub async fn look(&self, recorded: Option<OrdinalRange>) -> Seen {
        self.to_core().look_within(recorded, limits::OWNER_TIMEOUT).await
    }

    fn to_core(&self) -> membership::SizeSource {
        match self {
            Self::Fixed => membership::SizeSource::Fixed,
            Self::Setting => membership::SizeSource::Setting,
            Self::Owner(owner) => membership::SizeSource::StatefulSet(super::owner::shared(owner.clone())),
        }
    }
}

pub struct SizeKeeper {
    pub source: SizeSource,
    pub local: Arc<dyn Local>,
    pub lead: Arc<dyn Lead>,
    pub size: watch::Sender<Size>,
    pub hurry: Arc<Notify>,
}

impl SizeKeeper {
    pub async fn run(self, cancel: CancellationToken) {
        let Self { source, local, lead, size: released, hurry } = self;
        let (size, mut sizes) = watch::channel(released.borrow().to_core());
        let (source, metrics) = (source.to_core(), Metrics::new());
        let keeper = membership::SizeKeeper { source, local, lead, size, hurry, metrics };
        let pass_on = async {
            while sizes.changed().await.is_ok() {
                let next = Size::of(&sizes.borrow_and_update());
                released.send_if_modified(|size| std::mem::replace(size, next) != *size);
            }
        };
        futures::join!(keeper.run(Duty::default(), cancel), pass_on);
    }
}

#[derive(Clone)]
pub struct Outlook {
    pub size: watch::Receiver<Size>,
    pub max_voters: usize,
    pub rules: Option<Rules>,
}

impl Outlook {
    fn into_core(self) -> membership::Outlook {
        let Self { size, max_voters, rules } = self;
        membership::Outlook { size: Arc::new(move || size.borrow().to_core()), max_voters, rules }
    }
}

pub struct StarterConfig {
    pub own: Own,
    pub expected: u16,
    pub named: BTreeSet<Ordinal>,
    pub outlook: Outlook,
    pub hurry: Arc<Notify>,
    pub retiring: Arc<Retiring>,
    pub may_found_alone: bool,
    pub ready: Option<watch::Receiver<bool>>,
    pub channels: Option<PeerChannels>,
    pub journal: Journal,
    pub random: Arc<dyn Random>,
}

impl Starter {
    pub fn new(
        config: StarterConfig,
        local: Arc<dyn Local>,
        lead: Arc<dyn Lead>,
    ) -> (Self, watch::Receiver<StartState>) {
        let config = membership::StarterConfig {
            own: config.own,
            expected: config.expected,
            named: config.named,
            outlook: config.outlook.into_core(),
            hurry: config.hurry,
            retiring: config.retiring,
            may_found_alone: config.may_found_alone,
            ready: config.ready,
            channels: config.channels,
            journal: config.journal,
            random: config.random,
        };
        Self::create(config, local, lead)
    }
}

pub struct Reconciler {
    pub lead: Arc<dyn Lead>,
    pub local: Arc<dyn Local>,
    pub outlook: Outlook,
    pub retiring: Arc<Retiring>,
    pub journal: Journal,
    pub seen: watch::Sender<Vec<String>>,
    pub metrics: Metrics,
}

impl Reconciler {
    /// Runs until `cancel`. Without a survey no spare is well, so it exchanges no votes.
    pub async fn run(self, cancel: CancellationToken) {
        let reconciler = membership::Reconciler {
            lead: self.lead,
            local: self.local,
            outlook: self.outlook.into_core(),
            move_after: limits::MOVE_VOTE_AFTER,
            survey: watch::Sender::default().subscribe(),
            preference: membership::LeaderPreference::default(),
            term: Box::new(|| 0),
            is_first_membership: Box::new(|| false),
            retiring: self.retiring,
            journal: self.journal,
            seen: self.seen,
            metrics: self.metrics,
        };
        reconciler.run(Duty::default(), cancel).await;
    }
}

pub struct Operator {
    pub local: Arc<dyn Local>,
    pub lead: Arc<dyn Lead>,
    pub outlook: Outlook,
    pub journal: Journal,
    pub channels: Option<PeerChannels>,
}

impl Operator {
    fn to_core(&self) -> membership::Operator {
        membership::Operator {
            local: self.local.clone(),
            lead: self.lead.clone(),
            outlook: self.outlook.clone().into_core(),
            journal: self.journal.clone(),
            channels: self.channels.clone(),
        }
    }
}

impl Operate for Operator {
    fn fulfil(&self, wish: Wish) -> BoxFuture<'_, Result<(), WishRefusal>> {
        Box::pin(async move { self.to_core().fulfil(wish).await })
    }

    fn add(&self, peer_urls: Vec<String>, learner: bool) -> BoxFuture<'_, Result<NodeId, WishRefusal>> {
        Box::pin(async move { self.to_core().add(peer_urls, learner).await })
    }

    fn move_leader(&self, to: NodeId) -> BoxFuture<'_, Option<Result<bool, WishRefusal>>> {
        Box::pin(async move { self.to_core().move_leader(to).await })
    }
}
