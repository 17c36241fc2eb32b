//! Certificates between nodes: the node's own, and the trusted CAs.

use std::path::Path;
use std::sync::Arc;

use rustls::client::{Resumption, verify_server_name};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use aerodb_raft::Traffic;

use super::pem::{certificates, certified_key};
use super::reason::{is_about_time, reason};
use super::{CertificateDetails, ReloadableValue, WatchedFile, provider};
use crate::shared::exit::UserError;

/// The certificates of all CAs that are trusted, in a node's certificate folder.
pub(crate) const CA_FILE: &str = "ca.crt";
/// How the names of CAs begin that `aerodb cert` makes, each for one cluster.
pub(crate) const OWN_CA: &str = "AeroDB CA ";
/// The node's certificate.
pub(crate) const CERTIFICATE_FILE: &str = "node.crt";
/// The node's private key.
pub(crate) const KEY_FILE: &str = "node.key";

/// How connections say in the handshake what they carry (ALPN).
const RAFT: &[u8] = b"aerodb-raft";
const OTHER: &[u8] = b"aerodb-other";

/// The two ends of mutual TLS between nodes.
pub(crate) struct PeerTls {
    pub(crate) server: Arc<ServerConfig>,
    raft: Arc<ClientConfig>,
    other: Arc<ClientConfig>,
    /// This node's certificate and its key.
    own: Arc<CertifiedKey>,
    pub(crate) details: CertificateDetails,
    /// A trusted CA was not made by `aerodb cert`: it may sign for others than this cluster.
    pub(crate) is_ca_shared: bool,
}

impl PeerTls {
    /// Reads a node's certificate folder.
    pub(crate) fn load(folder: &Path) -> Result<ReloadableValue<Self>, UserError> {
        let paths = [CA_FILE, CERTIFICATE_FILE, KEY_FILE].map(|name| folder.join(name));
        let loaded = ReloadableValue::load(paths, Self::at_start, Self::new);
        loaded.map_err(|error| match error.has_remedy() {
            true => error,
            false => error.remedy(format!(
                "`aerodb cert node` creates a directory for each node; copy this node's \
                 directory to {}",
                folder.display()
            )),
        })
    }

    /// The name of the node to which a certificate folder belongs, if that can be read.
    pub(crate) fn name_in(folder: &Path) -> Option<String> {
        let file = WatchedFile::read(folder.join(CERTIFICATE_FILE)).ok()?;
        let found = certificates(&file).ok()?;
        CertificateDetails::of(found.first()?).ok().map(|details| details.name)
    }

    /// A node starts with a certificate that has expired, or is not valid yet. The others refuse
    /// it, and it goes on trying: a new file is enough, or the right time.
    fn at_start(files: &[WatchedFile]) -> Result<Self, UserError> {
        Self::make(files, |error| {
            let is_about_time = is_about_time(error);
            if is_about_time {
                tracing::error!(
                    "other nodes will reject this node: {}; renew its certificate (no restart is \
                     required)",
                    reason(error)
                );
            }
            is_about_time
        })
    }

    fn new(files: &[WatchedFile]) -> Result<Self, UserError> {
        Self::make(files, |_| false)
    }

    /// `accepts`: whether the certificate is used in spite of what the other nodes will find.
    fn make(
        files: &[WatchedFile],
        accepts: impl Fn(&rustls::Error) -> bool,
    ) -> Result<Self, UserError> {
        let [ca, certificate, key] = files else { unreachable!("a node's folder has three files") };
        let mut roots = RootCertStore::empty();
        let mut is_ca_shared = false;
        for root in certificates(ca)? {
            let named = CertificateDetails::of(&root).map_err(UserError::usage)?.name;
            is_ca_shared |= !named.starts_with(&OWN_CA.to_lowercase());
            let wrong = |error: rustls::Error| {
                UserError::usage(format!(
                    "{} contains an invalid CA certificate",
                    ca.path.display()
                ))
                .why(error.to_string())
            };
            roots.add(root).map_err(wrong)?;
        }
        let roots = Arc::new(roots);
        let own = Arc::new(certified_key(certificate, key)?);
        let details = CertificateDetails::of(&own.cert[0]).map_err(UserError::usage)?;
        let broken = |error: &dyn std::fmt::Display| {
            UserError::failed("cannot initialize TLS").why(error.to_string())
        };
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider());
        let verifier = verifier.build().map_err(|error| broken(&error))?;
        // The others would refuse it without a word to this node.
        let verified =
            verifier.verify_client_cert(&own.cert[0], &own.cert[1..], UnixTime::now()).map(drop);
        if let Some(error) = verified.err().filter(|error| !accepts(error)) {
            return Err(UserError::usage(format!(
                "other nodes would reject the certificate {}",
                certificate.path.display()
            ))
            .why(reason(&error))
            .remedy(format!(
                "create a new one with `aerodb cert node`, and copy its directory here, \
                 including {CA_FILE}"
            )));
        }
        let server = server(verifier, &own).map_err(|error| broken(&error))?;
        let client = |traffic: &[u8]| client(&roots, &own, traffic).map_err(|error| broken(&error));
        Ok(Self { server, raft: client(RAFT)?, other: client(OTHER)?, own, details, is_ca_shared })
    }

    /// TLS configuration of a connection for `traffic`.
    pub(crate) fn client(&self, traffic: Traffic) -> Arc<ClientConfig> {
        match traffic {
            Traffic::Raft => self.raft.clone(),
            Traffic::Other => self.other.clone(),
        }
    }

    /// This node's certificate and its key.
    pub(super) fn own(&self) -> Arc<CertifiedKey> {
        self.own.clone()
    }

    /// Kind of traffic for the negotiated `protocol`.
    pub(crate) fn traffic(protocol: Option<&[u8]>) -> Traffic {
        if protocol == Some(RAFT) { Traffic::Raft } else { Traffic::Other }
    }

    /// Whether others that dial `host` find this node's certificate right.
    pub(crate) fn is_for(&self, host: &str) -> bool {
        let name = ServerName::try_from(host.to_owned());
        let certificate = ParsedCertificate::try_from(&self.own.cert[0]);
        name.is_ok_and(|name| certificate.is_ok_and(|own| verify_server_name(&own, &name).is_ok()))
    }
}

/// Sessions are never resumed, on either side: each connection checks both certificates.
fn server(
    verifier: Arc<dyn ClientCertVerifier>,
    own: &Arc<CertifiedKey>,
) -> Result<Arc<ServerConfig>, rustls::Error> {
    let builder =
        ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
    let resolver = SingleCertAndKey::from(own.clone());
    let mut config =
        builder.with_client_cert_verifier(verifier).with_cert_resolver(Arc::new(resolver));
    config.alpn_protocols = vec![RAFT.to_vec(), OTHER.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn client(
    roots: &Arc<RootCertStore>,
    own: &Arc<CertifiedKey>,
    traffic: &[u8],
) -> Result<Arc<ClientConfig>, rustls::Error> {
    let builder =
        ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
    let resolver = SingleCertAndKey::from(own.clone());
    let mut config =
        builder.with_root_certificates(roots.clone()).with_client_cert_resolver(Arc::new(resolver));
    config.alpn_protocols = vec![traffic.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}
