//! Obtains and renews the cluster's HTTPS certificate through ACME (RFC 8555).
//!
//! All nodes share one certificate, stored in the replicated state with its private key and the
//! ACME account ([`record`]). One node at a time orders a certificate, under a lease; another node
//! takes over when the lease expires ([`orders`]). Any node can respond to the HTTP-01 challenge on
//! port 80 from the replicated state ([`challenges`]).
//!
//! ```ignore
//! let acme = AcmeService::new(options, &registry)?;
//! tokio::spawn(acme.clone().serve(port_80, stop, drain)); // can run during node startup
//! acme.start(state);                                      // once the node serves requests
//! acme.certificate();                                     // the certificate and its renewals
//! ```

// This crate stands outside of what replicas decide: it reads the clock.
#![allow(clippy::disallowed_methods)]

mod challenges;
mod client;
mod failure;
mod orders;
mod record;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::serve::{self, UNREAD_TIME_MAX};
use prometheus::{IntGauge, Registry};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use challenges::ChallengeResponder;
use orders::OrderWorker;
pub use record::ClusterCertificate;

/// How the certificate is ordered.
#[derive(Clone, Debug)]
pub struct AcmeOptions {
    /// The names that the certificate is for, in small letters; at least one.
    pub domains: Vec<String>,
    /// Where the ACME server writes to when something is wrong with the certificate.
    pub email: Option<String>,
    /// The URL of the ACME server's directory.
    pub directory: String,
    /// The port at which clients find this node by HTTPS.
    pub https_port: u16,
    /// Sends requests to the ACME server, and trusts its CA.
    pub http: reqwest::Client,
}

/// Orders and renews the certificate, and answers the ACME server. Cheap to clone.
#[derive(Clone)]
pub struct AcmeService(Arc<AcmeState>);

struct AcmeState {
    options: AcmeOptions,
    /// The cluster, once this node serves.
    cluster: OnceLock<ApiState>,
    /// The certificate in the replicated state, as this node knows it.
    certificate: watch::Sender<Option<Arc<ClusterCertificate>>>,
    /// Orders that failed since the last one that did not.
    failures: IntGauge,
}

impl AcmeService {
    /// A service that does nothing yet.
    ///
    /// # Errors
    /// When the registry has its metric already.
    pub fn new(options: AcmeOptions, registry: &Registry) -> Result<Self, prometheus::Error> {
        let failures = IntGauge::new(
            "aerodb_certificate_order_failures",
            "Number of failed HTTPS certificate orders since the last successful order.",
        )?;
        registry.register(Box::new(failures.clone()))?;
        let (cluster, certificate) = (OnceLock::new(), watch::Sender::new(None));
        Ok(Self(Arc::new(AcmeState { options, cluster, certificate, failures })))
    }

    /// The certificate that clients are to be shown; `None` until there is one.
    pub fn certificate(&self) -> watch::Receiver<Option<Arc<ClusterCertificate>>> {
        self.0.certificate.subscribe()
    }

    /// Answers the ACME server on `listener`, which speaks plain HTTP, and sends everybody else to
    /// HTTPS, until `shutdown` is cancelled.
    pub async fn serve(self, listener: TcpListener, shutdown: CancellationToken, drain: Duration) {
        let responder = ChallengeResponder(self.0);
        // It ends without an error.
        let _ = serve::serve(listener.into(), responder, shutdown, drain, UNREAD_TIME_MAX).await;
    }

    /// Has this node take part in ordering, until it stops.
    pub fn start(&self, cluster: ApiState) {
        // A second one would be the same node's.
        let _ = self.0.cluster.set(cluster.clone());
        let worker = OrderWorker::new(self.0.clone(), cluster.clone());
        tokio::spawn(async move { cluster.shutdown().run_until_cancelled(worker.run()).await });
    }
}
