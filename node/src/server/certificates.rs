//! The certificates of a running node: read at the start, read again when their files change, and
//! measured by the days that they have left.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prometheus::{IntGaugeVec, Opts, Registry};

use super::ServerConfig;
use crate::shared::address;
use crate::shared::exit::UserError;
use crate::shared::tls::{
    CERTIFICATE_FILE, CertificateDetails, ClientTls, DomainTls, PeerTls, ReloadableValue,
};

/// How often the files are looked at.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// From so many days before the end on, the log says each day that a certificate expires.
const WARN_DAYS: i64 = 30;

/// The certificate for clients.
#[derive(Clone)]
pub(super) enum ClientCertificate {
    /// From files.
    Files(Arc<ReloadableValue<ClientTls>>),
    /// From the cluster, which orders it.
    Ordered(Arc<DomainTls>),
}

impl ClientCertificate {
    fn load(
        config: &ServerConfig,
        peers: Option<&Arc<ReloadableValue<PeerTls>>>,
    ) -> Result<Option<Self>, UserError> {
        if let Some(acme) = &config.acme {
            let tls = DomainTls::new(acme.domains.clone(), peers.cloned(), &config.data_dir)?;
            return Ok(Some(Self::Ordered(Arc::new(tls))));
        }
        let (Some(certificate), Some(key)) = (&config.https_cert, &config.https_key) else {
            return Ok(None);
        };
        let files = ClientTls::load(certificate.clone(), key.clone())?;
        Ok(Some(Self::Files(Arc::new(files))))
    }

    /// TLS configuration for clients' connections.
    pub(super) fn server(&self) -> Result<Arc<rustls::ServerConfig>, UserError> {
        match self {
            Self::Files(files) => ClientTls::server(files.clone()),
            Self::Ordered(tls) => tls.server(),
        }
    }

    /// `None` until the first order has succeeded.
    fn details(&self) -> Option<CertificateDetails> {
        match self {
            Self::Files(files) => Some(files.current().details.clone()),
            Self::Ordered(tls) => tls.details(),
        }
    }
}

/// The certificates of a node.
#[derive(Clone)]
pub(super) struct Certificates {
    /// For the other nodes; `None`: loopback addresses only.
    pub(super) peers: Option<Arc<ReloadableValue<PeerTls>>>,
    /// For clients; `None`: they speak plain HTTP.
    pub(super) clients: Option<ClientCertificate>,
    /// Where the other nodes find this one.
    host: String,
    days_left: IntGaugeVec,
    /// When the certificate for clients expires, milliseconds since the epoch, for the other nodes;
    /// 0 without one.
    pub(super) https_expires_ms: Arc<AtomicU64>,
}

impl Certificates {
    /// Reads the certificates that `config` names.
    pub(super) fn load(config: &ServerConfig, registry: &Registry) -> anyhow::Result<Self> {
        let (host, _) = address::split(&config.advertise_peer).map_err(UserError::usage)?;
        let peers = config.cert_dir.as_deref().map(PeerTls::load).transpose()?;
        let own = peers.as_ref().map(ReloadableValue::current).filter(|own| !own.is_for(host));
        if let (Some(folder), Some(own)) = (&config.cert_dir, own) {
            let (name, file) = (&own.details.name, folder.join(CERTIFICATE_FILE));
            let what =
                format!("this node's certificate is not valid for its advertised host {host}");
            return Err(UserError::usage(what)
                .why(format!("{} is valid for {}", file.display(), own.details.names.join(", ")))
                .remedy(format!(
                    "install this node's own certificate directory, or create it with `aerodb \
                     cert node {name}={host}`"
                ))
                .into());
        }
        let peers = peers.map(Arc::new);
        let clients = ClientCertificate::load(config, peers.as_ref())?;
        let help = "Days until this node's certificate expires, by audience: nodes or clients.";
        let days_left =
            IntGaugeVec::new(Opts::new("aerodb_certificate_days_left", help), &["for"])?;
        registry.register(Box::new(days_left.clone()))?;
        let (host, https_expires_ms) = (host.to_owned(), Arc::default());
        let certificates = Self { peers, clients, host, days_left, https_expires_ms };
        certificates.measure();
        Ok(certificates)
    }

    /// Takes over changed files, as long as the node runs.
    pub(super) async fn watch(self) {
        if self.peers.is_none() && self.clients.is_none() {
            return;
        }
        let mut warned = Vec::new();
        loop {
            let certificates = self.clone();
            // Files may lie on a slow network.
            let _ = tokio::task::spawn_blocking(move || certificates.refresh()).await;
            let soon: Vec<_> =
                self.measure().into_iter().filter(|one| self.is_to_renew(one)).collect();
            if soon != warned {
                for (whom, days, on) in &soon {
                    match *days {
                        0.. => tracing::warn!(
                            "this node's certificate for {whom} expires on {on}, in {days} days: \
                             renew it"
                        ),
                        _ => tracing::error!(
                            "this node's certificate for {whom} expired on {on} and is rejected \
                             until you renew it; no restart is required"
                        ),
                    }
                }
                warned = soon;
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// Whether somebody has to renew a certificate. The cluster renews its own, and says why where
    /// it cannot.
    fn is_to_renew(&self, (whom, days_left, _): &(&'static str, i64, String)) -> bool {
        let is_ordered = matches!(self.clients, Some(ClientCertificate::Ordered(_)));
        *days_left < WARN_DAYS && !(is_ordered && *whom == "clients")
    }

    fn refresh(&self) {
        if let Some(peers) = &self.peers {
            let changed = peers.refresh();
            let own = peers.current();
            if matches!(changed, Ok(true)) && !own.is_for(&self.host) {
                let names = own.details.names.join(", ");
                tracing::error!(
                    "the new certificate is valid for {names}, but other nodes connect to {}",
                    self.host
                );
            }
            report("nodes", changed, &own.details);
        }
        if let Some(ClientCertificate::Files(files)) = &self.clients {
            report("clients", files.refresh(), &files.current().details);
        }
    }

    /// Each certificate: its users (nodes or clients), the days that it has left, and its last day.
    fn measure(&self) -> Vec<(&'static str, i64, String)> {
        let now =
            SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as i64);
        let peers = self.peers.iter().map(|tls| ("nodes", tls.current().details.clone()));
        let clients = self.clients.as_ref().and_then(ClientCertificate::details);
        if let Some(clients) = &clients {
            let expires = u64::try_from(clients.expires).unwrap_or(0);
            self.https_expires_ms.store(expires * 1_000, Ordering::Relaxed);
        }
        let measured = peers
            .chain(clients.map(|details| ("clients", details)))
            .map(|(whom, details)| (whom, details.days_left(now), details.expires_on));
        let measured: Vec<_> = measured.collect();
        for (whom, days, _) in &measured {
            self.days_left.with_label_values(&[whom]).set(*days);
        }
        measured
    }
}

fn report(whom: &str, changed: Result<bool, UserError>, details: &CertificateDetails) {
    match changed {
        Ok(false) => {}
        Ok(true) => {
            tracing::info!(expires = details.expires_on, "loaded the new certificate for {whom}")
        }
        Err(error) => tracing::error!("cannot load the new certificate for {whom}: {error}"),
    }
}
