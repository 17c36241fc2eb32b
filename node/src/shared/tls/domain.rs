//! HTTPS for clients where the cluster orders its certificate itself.
//!
//! Who asks for the domain is shown the ordered certificate. Commands on the node's machine ask for
//! a name of their own ([`LOCAL_NAME`]), and its certificate is in the data folder: so they work
//! before there is another one. Other names are those of the node, by which its certificate for the
//! other nodes is known.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::clients::{ClientTls, server_config};
use super::{CertificateDetails, PeerTls, ReloadableValue};
use crate::shared::exit::UserError;

/// The file in the data folder with the certificate for commands of this machine, and its key.
pub(crate) const LOCAL_CERTIFICATE_FILE: &str = "local-https.pem";
/// What commands of this machine call the node. DNS knows no such name.
const LOCAL_NAME: &str = "node.aerodb.internal";
/// How often the log says that clients ask for a certificate that is not there.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// The certificates of a node whose cluster orders the one for its domains.
pub(crate) struct DomainTls {
    domains: Vec<String>,
    /// For the domains; none before the first order has succeeded.
    ordered: ArcSwapOption<ClientTls>,
    /// For the names of the node itself.
    peers: Option<Arc<ReloadableValue<PeerTls>>>,
    /// For commands of this machine.
    local: Arc<CertifiedKey>,
    /// When the log last said that there is no certificate.
    warned: Mutex<Option<Instant>>,
}

impl DomainTls {
    /// Certificates for everything but the domains. Tells commands of this machine of theirs in
    /// `data_dir`.
    pub(crate) fn new(
        domains: Vec<String>,
        peers: Option<Arc<ReloadableValue<PeerTls>>>,
        data_dir: &Path,
    ) -> Result<Self, UserError> {
        let local = local_certificate(&data_dir.join(LOCAL_CERTIFICATE_FILE))?;
        let (ordered, warned) = (ArcSwapOption::empty(), Mutex::default());
        Ok(Self { domains, ordered, peers, local, warned })
    }

    /// Takes a certificate of the cluster into use, for new connections.
    pub(crate) fn set_ordered(&self, chain: &str, key: &str) -> Result<(), UserError> {
        let ordered = ClientTls::of_pem(chain, key)?;
        self.ordered.store(Some(Arc::new(ordered)));
        Ok(())
    }

    /// Fields of the certificate for the domains.
    pub(crate) fn details(&self) -> Option<CertificateDetails> {
        self.ordered.load().as_ref().map(|ordered| ordered.details.clone())
    }

    /// TLS configuration for clients' connections.
    pub(crate) fn server(self: &Arc<Self>) -> Result<Arc<ServerConfig>, UserError> {
        server_config(Arc::new(DomainResolver(self.clone())))
    }

    /// The certificate for clients that ask for `name`; `None`: they ask by address.
    fn find(&self, name: Option<&str>) -> Option<Arc<CertifiedKey>> {
        let ordered = || self.ordered.load().as_ref().map(|ordered| ordered.key());
        match name.map(str::to_lowercase) {
            Some(name) if name == LOCAL_NAME => Some(self.local.clone()),
            Some(name) if self.domains.contains(&name) => ordered().or_else(|| {
                self.warn_of_missing(&name);
                None
            }),
            _ => match &self.peers {
                Some(peers) => Some(peers.current().own()),
                None => ordered(),
            },
        }
    }

    fn warn_of_missing(&self, domain: &str) {
        let mut warned = self.warned.lock();
        if warned.is_none_or(|warned| warned.elapsed() >= WARN_INTERVAL) {
            *warned = Some(Instant::now());
            tracing::warn!(
                "clients are requesting https://{domain}, but the cluster has no certificate for \
                 it yet; see the other log entries for the cause"
            );
        }
    }
}

struct DomainResolver(Arc<DomainTls>);

impl std::fmt::Debug for DomainResolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Domains").field(&self.0.domains).finish()
    }
}

impl ResolvesServerCert for DomainResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.find(hello.server_name())
    }
}

/// The certificate in `path`, or a new one. It stays for good: a command may have read it before
/// the node was started anew.
fn local_certificate(path: &Path) -> Result<Arc<CertifiedKey>, UserError> {
    let read = |text: &str| ClientTls::of_pem(text, text).map(|kept| kept.key());
    if let Some(kept) = std::fs::read_to_string(path).ok().and_then(|text| read(&text).ok()) {
        return Ok(kept);
    }
    let made = rcgen::generate_simple_self_signed([LOCAL_NAME.to_owned()])
        .map_err(|error| UserError::failed("cannot initialize TLS").why(error.to_string()))?;
    let text = made.cert.pem() + &made.signing_key.serialize_pem();
    if let Err(error) = replace_file(path, &text) {
        tracing::warn!(%error, "cannot write the local certificate; commands on this machine need --url and --ca");
    }
    read(&text)
}

/// Writes a file whole or not at all, for its owner only: commands may read it at any time.
fn replace_file(path: &Path, text: &str) -> std::io::Result<()> {
    let folder = path.parent().unwrap_or(Path::new("."));
    std::fs::create_dir_all(folder)?;
    let mut new = tempfile::NamedTempFile::new_in(folder)?;
    new.write_all(text.as_bytes())?;
    new.persist(path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::tls::authority::Authority;

    #[test]
    fn certificate_follows_the_name_that_a_client_asks_for() {
        let folder = tempfile::tempdir().unwrap();
        let subject = "db1=10.0.0.1".parse().unwrap();
        let node = Authority::create(folder.path(), 10).unwrap();
        let node = node.issue(folder.path(), &subject, 5).unwrap();
        let peers = Arc::new(PeerTls::load(&node).unwrap());
        let domains = vec!["db.example".to_owned()];
        let tls = DomainTls::new(domains, Some(peers), folder.path()).unwrap();
        let shown = |name: Option<&str>| {
            let found = tls.find(name)?;
            Some(CertificateDetails::of(&found.cert[0]).unwrap().name)
        };
        assert_eq!(shown(Some("db.example")), None, "there is none yet");
        assert_eq!(shown(Some(LOCAL_NAME)).as_deref(), Some(LOCAL_NAME));
        assert_eq!(shown(Some("db1")).as_deref(), Some("db1"));
        assert_eq!(shown(None).as_deref(), Some("db1"), "clients that ask by address");
        let again = DomainTls::new(Vec::new(), None, folder.path()).unwrap();
        assert_eq!(
            again.local.cert, tls.local.cert,
            "commands go on when the node is started anew"
        );

        let ordered = rcgen::generate_simple_self_signed(["db.example".to_owned()]).unwrap();
        let key = ordered.signing_key.serialize_pem();
        tls.set_ordered(&ordered.cert.pem(), &key).unwrap();
        assert_eq!(shown(Some("DB.example")).as_deref(), Some("db.example"));
        assert!(tls.set_ordered("damaged", &key).is_err());
        assert_eq!(shown(Some("db.example")).as_deref(), Some("db.example"), "it stays in use");
    }
}
