//! HTTPS for clients.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::pem::certified_key;
use super::{CertificateDetails, ReloadableValue, WatchedFile, provider};
use crate::shared::exit::UserError;

/// The certificate that clients are shown.
#[derive(Debug)]
pub(crate) struct ClientTls {
    key: Arc<CertifiedKey>,
    pub(crate) details: CertificateDetails,
}

impl ClientTls {
    /// Reads a certificate and its key.
    pub(crate) fn load(
        certificate: PathBuf,
        key: PathBuf,
    ) -> Result<ReloadableValue<Self>, UserError> {
        ReloadableValue::load([certificate, key], Self::at_start, Self::new)
    }

    /// Takes the place of another certificate only if clients accept it.
    fn new(files: &[WatchedFile]) -> Result<Self, UserError> {
        let made = Self::at_start(files)?;
        let now = UnixTime::now().as_secs() as i64;
        match made.details.expires < now {
            true => Err(UserError::usage(format!(
                "the certificate {} expired on {}",
                files[0].path.display(),
                made.details.expires_on
            ))
            .remedy("renew it and replace the files")),
            false => Ok(made),
        }
    }

    /// A node starts with whatever certificate there is: one that has expired keeps clients away,
    /// and not the other nodes.
    fn at_start(files: &[WatchedFile]) -> Result<Self, UserError> {
        let [certificate, key] = files else { unreachable!("a certificate and its key") };
        let key = certified_key(certificate, key)?;
        let details = CertificateDetails::of(&key.cert[0]).map_err(UserError::usage)?;
        Ok(Self { key: Arc::new(key), details })
    }

    /// A certificate and its key that are in no files.
    pub(crate) fn of_pem(certificate: &str, key: &str) -> Result<Self, UserError> {
        let named = |name: &str, text: &str| WatchedFile {
            path: PathBuf::from(name),
            bytes: text.as_bytes().to_vec(),
        };
        Self::at_start(&[
            named("the cluster's certificate", certificate),
            named("the key of the cluster's certificate", key),
        ])
    }

    /// What a handshake needs.
    pub(super) fn key(&self) -> Arc<CertifiedKey> {
        self.key.clone()
    }

    /// TLS configuration for clients' connections, with the current certificate.
    pub(crate) fn server(
        current: Arc<ReloadableValue<Self>>,
    ) -> Result<Arc<ServerConfig>, UserError> {
        server_config(Arc::new(CertificateResolver(current)))
    }
}

/// TLS configuration for clients' connections.
pub(super) fn server_config(
    certificates: Arc<dyn ResolvesServerCert>,
) -> Result<Arc<ServerConfig>, UserError> {
    let builder =
        ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let builder = builder
        .map_err(|error| UserError::failed("cannot initialize TLS").why(error.to_string()))?;
    let mut config = builder.with_no_client_auth().with_cert_resolver(certificates);
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

struct CertificateResolver(Arc<ReloadableValue<ClientTls>>);

impl std::fmt::Debug for CertificateResolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Current").field(&self.0.current().details.name).finish()
    }
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.current().key())
    }
}
