//! The released module `setstone::discovery`.

pub use crate::core::discovery::{
    AddressBook, Directory, Path, Peer, PeerChannels, PeerError, Presence, ServiceAnswer, Speaker,
};

impl AddressBook {
    pub fn new(env: &crate::core::env::Env, directory: Directory) -> std::sync::Arc<Self> {
        Self::over(env, directory, None)
    }

    pub async fn follow(&self, owner: &dyn super::env::Owner, cancel: tokio_util::sync::CancellationToken) {
        self.follow_pods(&super::owner::Adapter(owner), cancel).await;
    }
}
