//! Finds the reason behind a failed handshake.

use std::io;

use rustls::{CertificateError, Error, InvalidMessage};

use crate::transport::Refusal;

/// Returns the reason for an error of a handshake.
pub(super) fn reason(error: &io::Error) -> Refusal {
    match cause(error) {
        Some(Error::NoCertificatesPresented) => Refusal::NoCertificate,
        Some(Error::InvalidCertificate(wrong)) => match wrong {
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. } => Refusal::Expired,
            CertificateError::Revoked => Refusal::Revoked,
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Refusal::UnknownAuthority,
            _ => Refusal::Handshake,
        },
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => Refusal::PlainText,
        Some(Error::PeerIncompatible(_)) => Refusal::Version,
        Some(Error::AlertReceived(_)) => Refusal::NotTrusted,
        _ => Refusal::Handshake,
    }
}

/// Returns rustls' error.
fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}
