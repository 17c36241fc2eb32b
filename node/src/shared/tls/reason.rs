//! Explains TLS failures to an operator, for both peer certificates and this node's own.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

/// Why a handshake failed; `None` when the other side only went away.
pub(crate) fn handshake_reason(error: &io::Error) -> Option<String> {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    tls.map(reason)
}

/// Explains `error`.
pub(crate) fn reason(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(certificate) => about_certificate(certificate),
        Error::NoCertificatesPresented => "the peer presented no certificate".to_owned(),
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the peer is not using TLS: configure certificates on all nodes".to_owned()
        }
        Error::AlertReceived(alert) => match alert {
            AlertDescription::CertificateExpired => {
                "the peer reports that this node's certificate has expired".to_owned()
            }
            AlertDescription::UnknownCA => {
                "the peer does not trust the CA of this node's certificate".to_owned()
            }
            AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
                "the peer rejected this node's certificate".to_owned()
            }
            other => format!("the peer aborted the handshake ({other:?})"),
        },
        other => other.to_string(),
    }
}

/// Whether a certificate is refused for its dates alone.
pub(super) fn is_about_time(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(
            CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. }
        )
    )
}

fn about_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the certificate has expired".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the certificate is not valid yet: check the clocks of both machines".to_owned()
        }
        CertificateError::UnknownIssuer => {
            "the certificate is not signed by a CA in ca.crt".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            // They come as `DnsName("db1")`.
            let bare = |name: &String| {
                let inner = name.split_once('(').map_or(name.as_str(), |(_, inner)| inner);
                inner.trim_end_matches(')').trim_matches('"').to_owned()
            };
            let presented: Vec<_> = presented.iter().map(bare).collect();
            format!(
                "the certificate is for {}, not for {}",
                presented.join(", "),
                expected.to_str()
            )
        }
        other => format!("the certificate was rejected: {other}"),
    }
}
