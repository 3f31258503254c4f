//! TLS handshakes on the client side.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig, Error, InvalidMessage};
use tokio_rustls::TlsConnector;

use super::alerts::WithAlerts;
use super::certificate::{allows, first_certificate};
use super::keyring::Keyring;
use super::{Certificate, ClientTls, TlsError};
use crate::env::Stream;
use crate::env::clock::SystemClock;

/// Makes TLS connections. Cheap to clone.
#[derive(Clone)]
pub struct Connector(Arc<Source>);

enum Source {
    /// Certificate files that another task watches.
    Watched(Keyring),
    /// Certificate files that are read before each connection.
    Files(Keyring),
    /// The reason why TLS cannot be used.
    None(TlsError),
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            Source::Watched(keyring) | Source::Files(keyring) => {
                f.debug_tuple("Connector").field(keyring).finish()
            }
            Source::None(error) => f.debug_tuple("Connector").field(error).finish(),
        }
    }
}

impl Connector {
    /// Creates a connector for a client. Reads the files now and before each connection. Changed files are
    /// used unless they are invalid.
    ///
    /// # Errors
    /// If a file cannot be read or used.
    pub fn new(tls: ClientTls) -> Result<Self, TlsError> {
        let keyring = Keyring::new(tls, Arc::new(SystemClock))?;
        Ok(Self(Arc::new(Source::Files(keyring))))
    }

    /// Creates a connector for servers that an authority of the operating system has signed for. If there are
    /// no authorities, every connection fails with that reason.
    pub fn of_system() -> Self {
        Self::new(ClientTls::default()).unwrap_or_else(|error| Self(Arc::new(Source::None(error))))
    }

    /// Creates a connector for members.
    pub fn of_peers(keyring: impl Into<Keyring>) -> Self {
        Self(Arc::new(Source::Watched(keyring.into())))
    }

    /// Does the handshake with a server whose certificate must be valid for `host`, a name without a final
    /// dot or an address. The caller sets the deadline.
    ///
    /// # Errors
    /// If the certificate is for another name ([`is_name_mismatch`]) or not from a trusted authority, or the
    /// server does not speak TLS.
    pub async fn connect(&self, stream: Box<dyn Stream>, host: &str) -> io::Result<Box<dyn Stream>> {
        let keyring = self.keyring().await?;
        let (stream, _) = handshake(keyring, keyring.client(), stream, host).await?;
        Ok(stream)
    }

    /// Like [`Connector::connect`], for HTTP/1.1. All other connections are HTTP/2, and a server that
    /// supports both uses what the client offers.
    ///
    /// # Errors
    /// As for [`Connector::connect`].
    pub async fn connect_http1(&self, stream: Box<dyn Stream>, host: &str) -> io::Result<Box<dyn Stream>> {
        let keyring = self.keyring().await?;
        let config = keyring.client().map(|config| {
            let mut config = ClientConfig::clone(&config);
            config.alpn_protocols = vec![b"http/1.1".to_vec()];
            Arc::new(config)
        });
        let (stream, _) = handshake(keyring, config, stream, host).await?;
        Ok(stream)
    }

    /// Like [`Connector::connect`], for a server whose name is unknown. The caller checks the certificate.
    ///
    /// # Errors
    /// As for [`Connector::connect`].
    pub async fn connect_to_unknown(
        &self,
        stream: Box<dyn Stream>,
        address: IpAddr,
    ) -> io::Result<(Box<dyn Stream>, Certificate)> {
        let keyring = self.keyring().await?;
        let config = keyring.client_of_any_name();
        let (stream, certificate) = handshake(keyring, config, stream, &address.to_string()).await?;
        let certificate = certificate.ok_or_else(|| io::Error::other("the server sent no certificate"))?;
        Ok((stream, certificate))
    }

    async fn keyring(&self) -> io::Result<&Keyring> {
        Ok(match &*self.0 {
            Source::Watched(keyring) => keyring,
            Source::Files(keyring) => {
                reload(keyring.clone()).await;
                keyring
            }
            Source::None(error) => return Err(io::Error::other(error.clone())),
        })
    }
}

/// Reads the files again, on a thread that may block.
#[allow(clippy::disallowed_methods)] // A client has no `Tasks`.
async fn reload(keyring: Keyring) {
    if let Err(error) = tokio::task::spawn_blocking(move || keyring.reload()).await
        && error.is_panic()
    {
        std::panic::resume_unwind(error.into_panic());
    }
}

/// Does the handshake. Returns the stream and the server's certificate.
async fn handshake(
    keyring: &Keyring,
    config: Option<Arc<ClientConfig>>,
    stream: Box<dyn Stream>,
    host: &str,
) -> io::Result<(Box<dyn Stream>, Option<Certificate>)> {
    let config = config.ok_or_else(|| io::Error::other("TLS is not configured for outgoing connections"))?;
    let name = ServerName::try_from(host.to_owned()).map_err(|_| {
        io::Error::new(io::ErrorKind::InvalidInput, format!("{host:?} is not a valid server name for TLS"))
    })?;
    let stream = Box::pin(TlsConnector::from(config).connect(name, stream)).await;
    let stream = stream.map_err(|error| match cause(&error) {
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            io::Error::new(error.kind(), "the server does not use TLS on this port; use http://")
        }
        _ => error,
    })?;
    let certificate = first_certificate(stream.get_ref().1.peer_certificates());
    allows(keyring.allowed(), certificate.as_ref()).map_err(io::Error::other)?;
    Ok((Box::new(WithAlerts::new(stream)), certificate))
}

/// Returns whether a connection failed because another server answered: its certificate is valid, but for
/// another name.
pub fn is_name_mismatch(error: &io::Error) -> bool {
    matches!(
        cause(error),
        Some(Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
        ))
    )
}

/// Returns rustls' error.
fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

#[cfg(test)]
mod tests {
    use rustls::AlertDescription;

    use super::*;
    use crate::error::reason::{Reason, says_certificate_is_refused};

    #[test]
    fn the_errors_of_rustls_are_recognized() {
        for (error, reason) in [
            (Error::AlertReceived(AlertDescription::UnknownCA), Reason::CertificateRefused),
            (Error::AlertReceived(AlertDescription::ProtocolVersion), Reason::TlsMismatch),
            (Error::InvalidCertificate(CertificateError::UnknownIssuer), Reason::CertificateInvalid),
        ] {
            assert_eq!(Reason::of_text(&format!("a:1: {error}")), reason);
        }
    }

    #[test]
    fn a_refused_certificate_is_told_from_other_alerts() {
        let said = |alert| says_certificate_is_refused(&format!("broken: {}", Error::AlertReceived(alert)));
        for alert in [
            AlertDescription::AccessDenied,
            AlertDescription::BadCertificate,
            AlertDescription::CertificateExpired,
            AlertDescription::CertificateRequired,
            AlertDescription::CertificateRevoked,
            AlertDescription::CertificateUnknown,
            AlertDescription::UnknownCA,
            AlertDescription::UnsupportedCertificate,
        ] {
            assert!(said(alert), "{alert:?}");
        }
        for alert in
            [AlertDescription::InternalError, AlertDescription::DecryptError, AlertDescription::CloseNotify]
        {
            assert!(!said(alert), "{alert:?}");
        }
        assert!(!says_certificate_is_refused("CertificateRequired"));
    }
}
