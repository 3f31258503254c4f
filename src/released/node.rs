//! The released module `setstone::node`.

pub use crate::core::node::{Addresses, AdminService, Builder, ETCD_VERSION, Node};

impl Node {
    /// Starts a member in the given environment. Does not validate the configuration.
    #[doc(hidden)]
    pub async fn start_in(config: crate::Config, env: crate::core::env::Env) -> Result<Self, crate::Error> {
        let kubernetes = env.owner.clone().map(super::owner::shared);
        Self::start_as_pod(config.into(), env, kubernetes).await
    }
}
