//! rustls configurations, made from files and replaced when these change.
//!
//! If changed files cannot be used, the previous configuration stays, and the reason is logged once. Files
//! that belong together are replaced one after the other, or at once behind a symbolic link. So changed files
//! are used only if a second read returns the same contents.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};

use super::any_certificate::AnyCertificate;
use super::any_name::AnyName;
use super::trust::Trust;
use super::{Allowed, ClientTls, KeyPair, pem, provider, roots, verifiers};
use crate::env::{Clock, inputs};
use crate::limits;

/// Why TLS cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read or used.
    #[error("{path}: {reason}")]
    File {
        /// Path of the file, or a placeholder if it may be a key itself.
        path: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The settings contradict each other.
    #[error("{0}")]
    Settings(String),
}

/// Settings from which configurations are made: those of a client, or of a member's port.
pub trait Recipe: fmt::Debug + Send + Sync {
    /// Returns the files that the settings name.
    fn paths(&self) -> Vec<&Path>;
    /// Reads one of them.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// Makes the configurations from the contents of these files.
    fn make(&self, contents: &Contents, clock: &Arc<dyn Clock>) -> Result<Configurations, TlsError>;
    /// Returns the names that the other side's certificate must have.
    fn allowed(&self) -> &Allowed;
}

/// Certificates and their rustls configurations, kept up to date. Cheap to clone; clones share the
/// configurations.
#[derive(Clone)]
pub struct Keyring(Arc<Inner>);

struct Inner {
    recipe: Box<dyn Recipe>,
    clock: Arc<dyn Clock>,
    configurations: RwLock<Configurations>,
    last_read: Mutex<LastRead>,
}

/// Current configurations.
pub struct Configurations {
    /// For accepting connections.
    pub server: Option<Arc<ServerConfig>>,
    /// For making connections.
    pub client: Option<ClientConfigs>,
    /// When a self-signed certificate is replaced, in milliseconds since the Unix epoch.
    pub renewal_millis: u64,
}

/// Configurations of the client side.
pub struct ClientConfigs {
    /// For servers whose name is known.
    named: Arc<ClientConfig>,
    /// For servers whose name the caller reads in their certificate.
    of_any_name: Arc<ClientConfig>,
}

/// Contents of the files from which the configurations were made, and the last error that was logged about
/// them.
struct LastRead {
    contents: Contents,
    logged_error: Option<String>,
}

/// Contents of files by path.
pub type Contents = BTreeMap<PathBuf, Vec<u8>>;

/// A certificate chain and its private key.
pub type CertifiedKey = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("recipe", &self.0.recipe).finish_non_exhaustive()
    }
}

impl Keyring {
    /// Reads the files of `recipe`, and makes its configurations. Blocks while it reads.
    ///
    /// # Errors
    /// If a file cannot be used.
    pub fn new(recipe: impl Recipe + 'static, clock: Arc<dyn Clock>) -> Result<Self, TlsError> {
        let contents = read(&recipe)?;
        let configurations = recipe.make(&contents, &clock)?;
        let last_read = LastRead { contents, logged_error: None };
        Ok(Self(Arc::new(Inner {
            recipe: Box::new(recipe),
            clock,
            configurations: RwLock::new(configurations),
            last_read: Mutex::new(last_read),
        })))
    }

    /// Checks the files once, and replaces the configurations if they have changed. Blocks while it reads the
    /// files.
    pub fn reload(&self) {
        let Inner { recipe, clock, configurations, last_read } = &*self.0;
        let recipe = &**recipe;
        let mut last_read = last_read.lock();
        let is_due = configurations.read().renewal_millis <= clock.unix_millis();
        let result = match read(recipe) {
            Ok(contents) if contents == last_read.contents && !is_due => {
                last_read.logged_error = None;
                return;
            }
            // The files are being replaced. The next check reads the result.
            Ok(contents) if read(recipe).as_ref() != Ok(&contents) => return,
            Ok(contents) => recipe.make(&contents, clock).map(|new| (contents, new)),
            Err(error) => Err(error),
        };
        match result {
            Ok((contents, new)) => {
                *configurations.write() = new;
                *last_read = LastRead { contents, logged_error: None };
                tracing::info!(files = %names(recipe), "certificate files have changed; new connections use the new ones");
            }
            Err(error) => {
                let logged_error = error.to_string();
                if last_read.logged_error.as_ref() != Some(&logged_error) {
                    tracing::warn!(%error, "certificate files have changed but cannot be used; the previous ones stay in use");
                    last_read.logged_error = Some(logged_error);
                }
            }
        }
    }

    /// Returns why the last check could not use the files. Blocks while a check runs.
    pub fn failure(&self) -> Option<String> {
        self.0.last_read.lock().logged_error.clone()
    }

    /// Returns the configuration for accepting connections, or `None` for a client.
    pub fn server(&self) -> Option<Arc<ServerConfig>> {
        self.0.configurations.read().server.clone()
    }

    /// Returns the configuration for making connections, or `None` for a port that only accepts them.
    pub fn client(&self) -> Option<Arc<ClientConfig>> {
        self.0.configurations.read().client.as_ref().map(|clients| clients.named.clone())
    }

    /// Like [`Keyring::client`], for servers whose name the caller reads in their certificate.
    pub(super) fn client_of_any_name(&self) -> Option<Arc<ClientConfig>> {
        self.0.configurations.read().client.as_ref().map(|clients| clients.of_any_name.clone())
    }

    /// Returns the allowed names.
    pub fn allowed(&self) -> &Allowed {
        self.0.recipe.allowed()
    }
}

impl Recipe for ClientTls {
    fn paths(&self) -> Vec<&Path> {
        let pair = self.identity.iter().flat_map(|KeyPair { certificate, key }| [certificate, key]);
        pair.chain(&self.trusted_ca).map(PathBuf::as_path).collect()
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        inputs::read_input(path, limits::TLS_FILE_BYTES)
    }

    fn make(&self, contents: &Contents, clock: &Arc<dyn Clock>) -> Result<Configurations, TlsError> {
        let provider = Arc::new(provider());
        let servers = if self.takes_any_server {
            Servers::Any
        } else {
            Servers::Signed(trust(self.trusted_ca.as_deref(), None, &provider, contents)?)
        };
        let identity = self.identity.as_ref().map(|pair| certified_key(contents, pair)).transpose()?;
        let path = self.identity.as_ref().map(|pair| pair.key.as_path());
        let client = client(&provider, rustls::ALL_VERSIONS, servers, identity, clock)
            .map_err(|error| unusable(path, &error))?;
        Ok(Configurations { server: None, client: Some(client), renewal_millis: u64::MAX })
    }

    fn allowed(&self) -> &Allowed {
        &Allowed::Any
    }
}

fn names(recipe: &dyn Recipe) -> String {
    recipe.paths().iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ")
}

fn wrong(path: &Path, reason: &impl ToString) -> TlsError {
    TlsError::File { path: path.display().to_string(), reason: reason.to_string() }
}

fn read(recipe: &dyn Recipe) -> Result<Contents, TlsError> {
    let mut contents = Contents::new();
    for path in recipe.paths() {
        let read = recipe.read(path).map_err(|error| TlsError::File {
            path: inputs::shown_key_path(path),
            reason: error.to_string(),
        })?;
        contents.insert(path.to_owned(), read);
    }
    Ok(contents)
}

/// Parses the contents of a file.
fn parsed<T>(
    contents: &Contents,
    path: &Path,
    parse: impl Fn(&[u8]) -> Result<T, String>,
) -> Result<T, TlsError> {
    parse(contents.get(path).map_or(&[], Vec::as_slice)).map_err(|reason| wrong(path, &reason))
}

/// Parses the files of a certificate and its key.
pub fn certified_key(contents: &Contents, pair: &KeyPair) -> Result<CertifiedKey, TlsError> {
    let chain = parsed(contents, &pair.certificate, pem::certificates)?;
    Ok((chain, parsed(contents, &pair.key, pem::private_key)?))
}

/// The wall clock for rustls.
#[derive(Debug)]
pub struct Now(pub Arc<dyn Clock>);

impl TimeProvider for Now {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.0.unix_millis())))
    }
}

/// Reads the trusted certificates, which are the operating system's if there is no file, and the revocation lists.
pub fn trust(
    trusted_ca: Option<&Path>,
    crl: Option<&Path>,
    provider: &CryptoProvider,
    contents: &Contents,
) -> Result<Arc<Trust>, TlsError> {
    let trusted = match trusted_ca {
        Some(path) => parsed(contents, path, pem::authorities)?,
        None => roots::system().map_err(TlsError::Settings)?,
    };
    let revoked = match crl {
        Some(path) => parsed(contents, path, pem::revocation_lists)?,
        None => Vec::new(),
    };
    Ok(Arc::new(Trust::new(trusted, revoked, provider.signature_verification_algorithms)))
}

/// Converts an error of rustls about the key in `path`, or about the settings.
pub fn unusable(path: Option<&Path>, error: &rustls::Error) -> TlsError {
    let reason = if let rustls::Error::General(text) = error { text.clone() } else { error.to_string() };
    match path {
        Some(path) => wrong(path, &reason),
        None => TlsError::Settings(reason),
    }
}

const WRONG_ORDER: &str =
    "the chain of this key is in the wrong order; put its own certificate first, and the CAs after it";
/// `openssl pkey` would not add the public half that ring needs, and that Java's keytool leaves out.
const OTHER_FORM: &str = "the key has an unsupported form, kind or size; convert an ECDSA key with \
    `openssl ec -in FILE -param_enc named_curve -out new.key`, and any other with `openssl pkey -in FILE -out new.key`. \
    If that does not help, use ECDSA on P-256, or RSA with 2048 to 4096 bits";
const OTHER_KEY: &str = "the key does not belong to the certificate; use the key that it was issued for";

/// Returns the certificate that this side shows, after checking that the key belongs to it. rustls' own check
/// cannot read every certificate that `trust` accepts.
pub fn shown_key(
    (chain, key): CertifiedKey,
    provider: &CryptoProvider,
) -> Result<rustls::sign::CertifiedKey, rustls::Error> {
    let first = chain.first().ok_or(rustls::Error::NoCertificatesPresented)?;
    let key =
        provider.key_provider.load_private_key(key).map_err(|_| rustls::Error::General(OTHER_FORM.into()))?;
    let certified = verifiers::public_key(first)?;
    if let Some(public) = key.public_key().filter(|public| *public != certified) {
        let is_later =
            chain.iter().any(|other| verifiers::public_key(other).is_ok_and(|other| other == public));
        return Err(rustls::Error::General(if is_later { WRONG_ORDER } else { OTHER_KEY }.into()));
    }
    Ok(rustls::sign::CertifiedKey::new(chain, key))
}

/// Which servers a client accepts.
pub enum Servers {
    /// Every server.
    Any,
    /// Those with a trusted certificate.
    Signed(Arc<Trust>),
}

/// Makes the configurations of the client side.
pub fn client(
    provider: &Arc<CryptoProvider>,
    versions: &[&'static SupportedProtocolVersion],
    servers: Servers,
    identity: Option<CertifiedKey>,
    clock: &Arc<dyn Clock>,
) -> Result<ClientConfigs, rustls::Error> {
    let builder = ClientConfig::builder_with_details(provider.clone(), Arc::new(Now(clock.clone())))
        .with_protocol_versions(versions)?;
    let (builder, verifier) = match servers {
        Servers::Any => (
            builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyCertificate(provider.clone()))),
            None,
        ),
        Servers::Signed(trust) => {
            let verifier = Arc::new(verifiers::Servers(trust));
            (builder.dangerous().with_custom_certificate_verifier(verifier.clone()), Some(verifier))
        }
    };
    let mut client = match identity {
        Some(identity) => {
            let key = shown_key(identity, provider)?;
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
        }
        None => builder.with_no_client_auth(),
    };
    client.alpn_protocols = vec![b"h2".to_vec()];
    client.resumption = Resumption::disabled();
    let mut of_any_name = client.clone();
    if let Some(verifier) = verifier {
        of_any_name.dangerous().set_certificate_verifier(Arc::new(AnyName(verifier)));
    }
    Ok(ClientConfigs { named: Arc::new(client), of_any_name: Arc::new(of_any_name) })
}
