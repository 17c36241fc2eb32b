//! The CAs behind the certificates that a client accepts of nodes.

use std::path::Path;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, RootCertStore};

use crate::shared::exit::UserError;
use crate::shared::tls::{WatchedFile, certificates, provider};

/// CAs that a client trusts.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrustedCas {
    named: Vec<CertificateDer<'static>>,
    /// Those that this machine trusts, too.
    of_machine: bool,
}

impl TrustedCas {
    /// The CAs that this machine trusts.
    pub(crate) fn of_machine() -> Self {
        Self { named: Vec::new(), of_machine: true }
    }

    /// These CAs only.
    pub(crate) fn only(named: Vec<CertificateDer<'static>>) -> Self {
        Self { named, of_machine: false }
    }

    /// The CAs in a file only.
    pub(crate) fn in_file(path: &Path) -> Result<Self, UserError> {
        let named = certificates(&WatchedFile::read(path.to_owned())?)?;
        let trusted = Self::only(named);
        trusted.roots().map_err(|error| {
            UserError::usage(format!("cannot use {}", path.display())).why(error.to_string())
        })?;
        Ok(trusted)
    }

    /// These CAs, too.
    pub(crate) fn and(mut self, more: Vec<CertificateDer<'static>>) -> Self {
        self.named.extend(more);
        self
    }

    /// Whether one of the named CAs has signed a server's certificate. What else may be wrong with
    /// it shows when it is used.
    pub(crate) fn have_signed(&self, chain: &[CertificateDer<'_>], name: &ServerName<'_>) -> bool {
        let (Some((own, between)), Ok(roots)) = (chain.split_first(), self.roots()) else {
            return false;
        };
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider());
        let Ok(verifier) = verifier.build() else { return false };
        !matches!(
            verifier.verify_server_cert(own, between, name, &[], UnixTime::now()),
            Err(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer))
        )
    }

    /// TLS of connections to nodes, for every client of this program. `protocols` are offered in
    /// this order.
    pub(crate) fn client_config(&self, protocols: &[&str]) -> Result<ClientConfig, UserError> {
        let failed = |error: rustls::Error| {
            UserError::failed("cannot initialize TLS").why(error.to_string())
        };
        let mut roots = self.roots().map_err(failed)?;
        if self.of_machine {
            let found = rustls_native_certs::load_native_certs();
            roots.add_parsable_certificates(found.certs);
            if roots.is_empty() {
                let why = found.errors.first().map(ToString::to_string);
                return Err(UserError::failed("cannot load the system trust store")
                    .why(why.unwrap_or_else(|| "no CA certificates are installed".to_owned()))
                    .remedy("specify the nodes' CA with --ca"));
            }
        }
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(failed)?;
        let mut config = config.with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        Ok(config)
    }

    fn roots(&self) -> Result<RootCertStore, rustls::Error> {
        let mut roots = RootCertStore::empty();
        self.named.iter().try_for_each(|certificate| roots.add(certificate.clone()))?;
        Ok(roots)
    }
}
