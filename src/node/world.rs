//! Production implementations of the traits in `env`. The only module that selects them.

use std::net::IpAddr;
use std::sync::Arc;

use super::api_server::ApiServer;
use crate::config::{Cluster, Config, Data, SizeFrom};
use crate::env::clock::SystemClock;
use crate::env::kubernetes::Kubernetes;
use crate::env::memory_files::MemoryFiles;
use crate::env::random::SystemRandom;
use crate::env::real_files::RealFiles;
use crate::env::real_names::{Dns, DnsSetupError};
use crate::env::system_names::SystemNames;
use crate::env::tasks::Threads;
use crate::env::tcp::Tcp;
use crate::env::unsynced_files::UnsyncedFiles;
use crate::env::{Env, Files, Names, mounts};
use crate::error::Error;

/// Returns the environment for this configuration. A node that keeps its data in memory gets a file system in
/// memory.
pub(crate) fn real(config: &Config) -> Result<Env, Error> {
    let files: Arc<dyn Files> = match config.data {
        Data::Memory => Arc::new(MemoryFiles::default()),
        Data::Directory(_) if config.tuning.fsync => Arc::new(RealFiles),
        Data::Directory(_) => {
            tracing::warn!("writes are not synced to the disk: a power failure loses acknowledged writes");
            Arc::new(UnsyncedFiles(RealFiles))
        }
    };
    let dns = |dns: Result<Dns, DnsSetupError>| match dns {
        Ok(dns) => Ok(Arc::new(dns) as Arc<dyn Names>),
        Err(error) => Err(Error::Start(error.to_string())),
    };
    let names = match (config.dns_server, &config.cluster) {
        (Some(server), _) => dns(Dns::at(&[server]))?,
        (None, Cluster::StatefulSet { .. }) => dns(Dns::system())?,
        (None, _) => Arc::new(SystemNames::default()),
    };
    Ok(Env {
        clock: Arc::new(SystemClock),
        random: Arc::new(SystemRandom),
        files,
        network: Arc::new(Tcp { source: source(config) }),
        names,
        tasks: Arc::new(Threads),
    })
}

/// Returns the API server, if the member takes its size from a `StatefulSet` and has a token.
pub(super) fn kubernetes(config: &Config) -> Result<Option<Arc<dyn Kubernetes>>, Error> {
    let (SizeFrom::StatefulSet, Cluster::StatefulSet { pod, .. }) = (config.size_from, &config.cluster)
    else {
        return Ok(None);
    };
    let Some(mut server) = ApiServer::new(pod, config.api_server.as_deref()).map_err(Error::Start)? else {
        tracing::warn!(
            "this pod has no service account token, so it cannot follow `kubectl scale`: run `setstone members resize N` \
             before it. A single pod creates a cluster only after `setstone bootstrap`"
        );
        return Ok(None);
    };
    if let Data::Directory(directory) = &config.data
        && mounts::is_on_root_mount(directory) == Some(true)
    {
        server.data_in_container = Some(directory.clone());
    }
    Ok(Some(Arc::new(server)))
}

/// Returns the source address of outgoing connections: a pod uses its own address. Otherwise the system
/// selects one.
fn source(config: &Config) -> Option<IpAddr> {
    match &config.cluster {
        Cluster::StatefulSet { pod, .. } => pod.pod_ip,
        Cluster::Single | Cluster::Fixed { .. } | Cluster::Initial(_) => None,
    }
}
