//! rustls configurations of a member's ports. A [`Keyring`] replaces them when their files change.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use setstone_client::internal::tls::{
    CertifiedKey, Clients, Configurations, Contents, Keyring, Now, Recipe, Servers, certified_key, client,
    shown_key, trust, unusable,
};
use tokio::time::Instant;

use super::expiry::Used;
use super::{Allowed, Identity, KeyPair, Tls, TlsError, self_signed};
use crate::env::{Clock, Files, Tasks, files};
use crate::limits;
use crate::metrics::Metrics;
use crate::metrics::certificates::{InUse, Unusable};
use crate::supervisor::Rounds;

/// Certificates and their rustls configurations, kept up to date. Cheap to clone; clones share the
/// configurations.
#[derive(Clone, Debug)]
pub struct Material(Keyring, InUse, Unusable);

impl From<Material> for Keyring {
    fn from(material: Material) -> Self {
        material.0
    }
}

impl Material {
    /// Creates the material of a port that only accepts connections. `hosts` are the names in a self-signed
    /// certificate. Blocks while it reads files.
    ///
    /// # Errors
    /// If the settings contradict each other, or a file cannot be used.
    pub fn of_port(
        tls: &Tls,
        hosts: Vec<String>,
        files: Arc<dyn Files>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, TlsError> {
        Self::new(Port { tls: tls.clone(), hosts, connects: false, files, in_use: InUse::default() }, clock)
    }

    /// Creates the material of a member's peer port, for connections in both directions.
    ///
    /// # Errors
    /// As for [`Material::of_port`].
    pub fn of_peers(
        tls: &Tls,
        hosts: Vec<String>,
        files: Arc<dyn Files>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, TlsError> {
        Self::new(Port { tls: tls.clone(), hosts, connects: true, files, in_use: InUse::default() }, clock)
    }

    fn new(port: Port, clock: Arc<dyn Clock>) -> Result<Self, TlsError> {
        port.tls.validate().map_err(TlsError::Settings)?;
        let in_use = port.in_use.clone();
        Ok(Self(Keyring::new(port, clock)?, in_use, Unusable::default()))
    }

    /// Reports the dates of the certificates as those of `port`, also after their files have changed.
    pub(crate) fn report(&self, port: &'static str, metrics: &Metrics) {
        metrics.certificates.report(port, self.1.clone());
        metrics.certificates.report_files(port, self.2.clone());
    }

    /// Checks the files of all ports of a member for changes, in each round.
    pub(crate) async fn keep_all(all: Vec<Self>, tasks: Arc<dyn Tasks>, rounds: Rounds) {
        loop {
            rounds.wait().await;
            let all = all.clone();
            tasks.blocking(Box::new(move || all.iter().for_each(Self::reload))).await;
            rounds.duty.succeeded(limits::TLS_LOOK_INTERVAL);
        }
    }

    /// Checks the files once, and replaces the configurations if they have changed. Blocks while it reads the
    /// files.
    pub(super) fn reload(&self) {
        self.0.reload();
        let (failure, mut state) = (self.0.failure(), self.2.lock());
        let since = state.as_ref().map_or_else(Instant::now, |(since, _)| *since);
        *state = failure.map(|error| (since, error));
    }

    /// Returns the configuration for accepting connections.
    pub(super) fn server(&self) -> Option<Arc<ServerConfig>> {
        self.0.server()
    }

    /// Returns the configuration for making connections, or `None` for a port that only accepts them.
    #[cfg(test)]
    pub(super) fn client(&self) -> Option<Arc<rustls::ClientConfig>> {
        self.0.client()
    }

    /// Returns the allowed names.
    pub(super) fn allowed(&self) -> &Allowed {
        self.0.allowed()
    }
}

/// Settings of a port.
#[derive(Debug)]
struct Port {
    tls: Tls,
    /// Names in a self-signed certificate.
    hosts: Vec<String>,
    /// Whether the member also connects to such ports.
    connects: bool,
    files: Arc<dyn Files>,
    in_use: InUse,
}

impl Recipe for Port {
    fn paths(&self) -> Vec<&Path> {
        let Tls { identity, outgoing, trusted_ca, crl, .. } = &self.tls;
        let identity = match identity {
            Identity::Files(pair) => Some(pair),
            Identity::SelfSigned { .. } => None,
        };
        let pairs = identity.into_iter().chain(outgoing);
        let pairs = pairs.flat_map(|KeyPair { certificate, key }| [certificate, key]);
        pairs.chain(trusted_ca).chain(crl).map(PathBuf::as_path).collect()
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        if self.files.about(path)?.kind == files::Kind::Stream {
            return crate::env::real_files::read_input(path, limits::TLS_FILE_BYTES);
        }
        files::read_small(&*self.files, path, limits::TLS_FILE_BYTES)
    }

    fn make(&self, contents: &Contents, clock: &Arc<dyn Clock>) -> Result<Configurations, TlsError> {
        port(self, contents, clock)
    }

    fn allowed(&self) -> &Allowed {
        &self.tls.allowed
    }
}

/// Returns the certificate of a port and the time at which it must be renewed.
fn own_key(
    identity: &Identity,
    hosts: &[String],
    contents: &Contents,
    now: u64,
) -> Result<(CertifiedKey, u64), TlsError> {
    match identity {
        Identity::Files(pair) => Ok((certified_key(contents, pair)?, u64::MAX)),
        Identity::SelfSigned { validity } => {
            let (certificate, key) = self_signed::make(hosts, now, *validity).map_err(TlsError::Settings)?;
            let half = u64::try_from(validity.as_millis() / 2).unwrap_or(u64::MAX);
            Ok(((vec![certificate], key), now.saturating_add(half)))
        }
    }
}

fn port(
    Port { tls, hosts, connects, in_use, .. }: &Port,
    contents: &Contents,
    clock: &Arc<dyn Clock>,
) -> Result<Configurations, TlsError> {
    let (mine, renewal_millis) = own_key(&tls.identity, hosts, contents, clock.unix_millis())?;
    let key_path = match &tls.identity {
        Identity::Files(pair) => Some(pair.key.as_path()),
        Identity::SelfSigned { .. } => None,
    };
    let (provider, versions) = (tls.protocol.provider(), tls.protocol.versions());
    let read_trust = || trust(tls.trusted_ca.as_deref(), tls.crl.as_deref(), &provider, contents);
    let trust = tls.trusted_ca.is_some().then(read_trust).transpose()?;
    let verifier = trust.clone().filter(|_| tls.demands_certificates).map(Clients::new);
    let failed = |error: rustls::Error| unusable(key_path, &error);
    let of_server = Arc::new(super::post_quantum::accepted_by(&provider));
    let builder = ServerConfig::builder_with_details(of_server, Arc::new(Now(clock.clone())))
        .with_protocol_versions(&versions)
        .map_err(failed)?;
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(Arc::new(verifier)),
        None => builder.with_no_client_auth(),
    };
    let copy = (mine.0.clone(), mine.1.clone_key());
    let (chain, mut outgoing_chain) = (mine.0.clone(), Vec::new());
    let shown = shown_key(mine, &provider).map_err(failed)?;
    let mut server = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(shown)));
    server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    // No session is resumed, so that every connection checks the certificates.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    let mut configurations = Configurations { server: Some(Arc::new(server)), client: None, renewal_millis };
    if *connects {
        let servers = match (&tls.identity, trust) {
            // The other members' certificates are self-signed too.
            (Identity::SelfSigned { .. }, _) => Servers::Any,
            (_, Some(trust)) => Servers::Signed(trust),
            (_, None) => Servers::Signed(read_trust()?),
        };
        let outgoing = tls.outgoing.as_ref().map(|pair| certified_key(contents, pair)).transpose()?;
        outgoing_chain.extend(outgoing.iter().flat_map(|(chain, _)| chain.clone()));
        let path = tls.outgoing.as_ref().map(|pair| pair.key.as_path()).or(key_path);
        let client = client(&provider, &versions, servers, Some(outgoing.unwrap_or(copy)), clock)
            .map_err(|error| unusable(path, &error))?;
        configurations.client = Some(client);
    }
    let trusted = tls.trusted_ca.as_ref().filter(|_| *connects || tls.demands_certificates);
    let trusted = trusted.and_then(|path| contents.get(path)).map_or(&[][..], Vec::as_slice);
    // Last, because files that cannot be used replace nothing.
    *in_use.lock() = Used { server: &chain, client: &outgoing_chain, trusted }.dates();
    Ok(configurations)
}
