//! TLS: mutual between nodes, and for clients.
//!
//! Between nodes each side shows a certificate of the cluster's own CA ([`PeerTls`],
//! [`TlsConnector`]). For clients a node shows a certificate that they trust ([`ClientTls`]).
//! Both are read from files, and read again when these change ([`ReloadableValue`]). Or the cluster
//! orders the certificate for clients itself ([`DomainTls`]).

pub(crate) mod authority;
mod clients;
mod connector;
mod domain;
mod files;
mod peers;
mod pem;
mod reason;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

pub(crate) use clients::ClientTls;
pub(crate) use connector::TlsConnector;
pub(crate) use domain::{DomainTls, LOCAL_CERTIFICATE_FILE};
pub(crate) use files::{ReloadableValue, WatchedFile};
pub(crate) use peers::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, OWN_CA, PeerTls};
pub(crate) use pem::{CertificateDetails, certificates};

/// Makes this program's choice of cryptography that of libraries which do not ask, such as reqwest.
pub(crate) fn install() {
    // The first choice stays.
    let _ = Arc::unwrap_or_clone(provider()).install_default();
}

/// The cryptography of all TLS here.
#[expect(deprecated, reason = "the alternative, aws-lc-rs, compiles for minutes")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
