//! The released `Api`, whose settings come one by one.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::store::{SharedStore, adapt};
use crate::config::{MemberConfig, PerAddress, RequestLimits, SlowRequests};
use crate::core::api::{self, Authenticator, ClientTls, Parts, Probe};
use crate::core::env::clock::SystemClock;
use crate::core::env::random::SystemRandom;
use crate::core::env::tasks::Threads;
use crate::core::env::{Clock, Listener};
use crate::core::limits;
use crate::core::membership::Operate;
use crate::core::metrics::Metrics;
use crate::core::transport::phases::Phases;
use crate::core::watch::Hub;

/// Collects the settings, and builds the API when it first serves. Clones share them.
#[derive(Clone)]
pub struct Api {
    /// `None` once the API is built.
    setup: Arc<Mutex<Option<(Parts, MemberConfig)>>>,
    built: Arc<OnceLock<Option<api::Api>>>,
    has_pages: bool,
}

impl Api {
    pub fn new(
        store: SharedStore,
        hub: Hub,
        operator: Arc<dyn Operate>,
        probe: Arc<dyn Probe>,
        metrics: Metrics,
        quota_bytes: i64,
        stopping: CancellationToken,
    ) -> Self {
        metrics.quota_bytes.set(quota_bytes);
        let mut config = MemberConfig::default();
        config.tuning.maintenance.quota_bytes = quota_bytes;
        config.slow_requests.request = Duration::MAX;
        let authenticator =
            Authenticator::new(Arc::new(Threads), Arc::new(SystemRandom), limits::BCRYPT_COST, None);
        let (store, clock) = (adapt(store), Arc::new(SystemClock));
        let parts = Parts {
            store,
            hub,
            operator,
            probe,
            metrics,
            authenticator,
            clock,
            tracer: None,
            audit: None,
            phases: Phases::default(),
            hand_over_left: Box::new(|| Duration::ZERO),
            stopping,
        };
        Self { setup: Arc::new(Mutex::new(Some((parts, config)))), built: Arc::default(), has_pages: true }
    }

    fn change(&self, change: impl FnOnce(&mut Parts, &mut MemberConfig)) {
        if let Some((parts, config)) = &mut *self.setup.lock() {
            change(parts, config);
        }
    }

    fn built(&self) -> Option<api::Api> {
        let build = || self.setup.lock().take().map(|(parts, config)| api::Api::new(parts, &config));
        let mut api = self.built.get_or_init(build).clone()?;
        api.has_pages = self.has_pages;
        Some(api)
    }

    pub fn allow_origins(&self, origins: &[String]) {
        self.change(|_, config| config.cors = origins.to_vec());
    }

    #[must_use]
    pub fn with_pages(self, has_pages: bool) -> Self {
        Self { has_pages, ..self }
    }

    pub fn bind_authenticator(&self, authenticator: Authenticator) {
        self.change(|parts, _| parts.authenticator = authenticator);
    }

    #[must_use]
    pub fn limited(self, requests: RequestLimits, per_address: PerAddress) -> Self {
        self.change(|_, config| (config.requests, config.per_address) = (requests, per_address));
        self
    }

    #[must_use]
    pub fn logging_slow(self, slow: SlowRequests, clock: Arc<dyn Clock>) -> Self {
        self.change(|parts, config| (config.slow_requests, parts.clock) = (slow, clock));
        self
    }

    pub async fn serve_client(&self, listener: Box<dyn Listener>, tls: Option<ClientTls>, drain: Duration) {
        if let Some(api) = self.built() {
            api.serve_client(listener, tls, drain).await;
        }
    }

    pub async fn serve_admin(
        &self,
        listener: Box<dyn Listener>,
        stopping: CancellationToken,
        drain: Duration,
    ) {
        if let Some(api) = self.built() {
            api.serve_admin(listener, None, stopping, drain).await;
        }
    }
}
