//! The work of each node: it takes over new certificates, and orders the next one when that is due
//! and no other node does.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use sha2::{Digest, Sha256};
use tokio::time::{sleep, timeout};

use crate::client::AcmeClient;
use crate::failure::OrderFailure;
use crate::record::{self, CertificateRecord, ClusterCertificate};
use crate::{AcmeOptions, AcmeState};

/// How often a node looks at the record.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How long nodes that do not lead leave a due order to the leader, which may lack the settings.
const LEFT_TO_LEADER: Duration = Duration::from_secs(5);
/// How long an order may take: less than its lease.
const ORDER_TIME_MAX: Duration = Duration::from_secs(150);
/// How often the ACME server is asked when it wants the certificate to be renewed.
const RENEWAL_INFO_INTERVAL: Duration = Duration::from_secs(6 * 3_600);
const RENEWAL_INFO_TIME_MAX: Duration = Duration::from_secs(20);
/// The pause between attempts to write an order's end.
const WRITE_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct OrderWorker {
    acme: Arc<AcmeState>,
    cluster: ApiState,
    /// Since when this node has known that an order is due.
    due_since: Option<Instant>,
    /// When the ACME server was last asked about renewal.
    renewal_asked: Option<Instant>,
    /// Whether the log says that orders are suspended.
    has_logged_suspension: bool,
    /// Why another node's last order failed, as it was logged here.
    error: Option<String>,
}

impl OrderWorker {
    pub(crate) fn new(acme: Arc<AcmeState>, cluster: ApiState) -> Self {
        Self {
            acme,
            cluster,
            due_since: None,
            renewal_asked: None,
            has_logged_suspension: false,
            error: None,
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            // Without a majority, or a state that can be read, it looks again.
            if let Err(problem) = self.look().await {
                tracing::debug!(
                    detail = problem.detail(),
                    "cannot use the stored certificate record"
                );
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    async fn look(&mut self) -> Result<(), Problem> {
        let acme = self.acme.clone();
        let view = self.cluster.local()?;
        let record = CertificateRecord::read(&view, &acme.options)?;
        acme.failures.set(i64::from(record.failures));
        let certificate = match &record.certificate {
            Some(certificate) => Some(certificate.clone()),
            None => record::former_certificate(&view, &acme.options)?,
        };
        acme.certificate.send_if_modified(|current| {
            let is_new = current.as_deref() != certificate.as_ref();
            if is_new {
                *current = certificate.map(Arc::new);
            }
            is_new
        });
        self.log_failure_elsewhere(&record);
        let handle = self.cluster.handle();
        let (is_leader, now_ms) = (handle.is_leader(), self.cluster.now_ms());
        // A restored cluster is a copy of another one, which has the domain.
        let is_suspended = handle.are_side_effects_suspended();
        if record.due_ms() > now_ms {
            self.due_since = None;
            if is_leader && !is_suspended {
                self.ask_for_renewal(record).await?;
            }
            return Ok(());
        }
        let waited = self.due_since.get_or_insert_with(Instant::now).elapsed();
        if is_suspended {
            if !self.has_logged_suspension {
                self.has_logged_suspension = true;
                tracing::warn!(
                    "certificate orders are suspended because this cluster was restored from a \
                     backup; run `aerodb cluster release` to resume them"
                );
            }
            return Ok(());
        }
        if !may_order(is_leader, waited) {
            return Ok(());
        }
        let node = self.cluster.node_id();
        // Another node may have the lease.
        let Ok(leased) = record.leased(node, now_ms).write(&self.cluster, &acme.options).await
        else {
            return Ok(());
        };
        self.due_since = None;
        self.order(&acme.options, leased).await;
        Ok(())
    }

    /// The log of each node tells why there is no certificate.
    fn log_failure_elsewhere(&mut self, record: &CertificateRecord) {
        if self.error == record.error {
            return;
        }
        self.error.clone_from(&record.error);
        if let Some(error) = record.error.as_ref().filter(|_| record.node != self.cluster.node_id())
        {
            tracing::warn!(node = record.node, "certificate order failed on another node: {error}");
        }
    }

    /// Orders a certificate under the lease that `record` has.
    async fn order(&self, options: &AcmeOptions, mut record: CertificateRecord) {
        let domains = options.domains.join(", ");
        tracing::info!(domains, directory = options.directory, "ordering a certificate");
        let ordered = timeout(ORDER_TIME_MAX, obtain(&self.cluster, options, &mut record)).await;
        let ordered = ordered.unwrap_or_else(|_| {
            Err(OrderFailure::new(
                "the certificate order timed out; check that this node can reach the ACME server",
            ))
        });
        let (now_ms, lease_end_ms) = (self.cluster.now_ms(), record.next_order_ms);
        let record = match ordered {
            Ok(certificate) => {
                tracing::info!(domains, "certificate issued");
                record.renewed(certificate, now_ms)
            }
            Err(failure) => {
                let record = record.failed(&failure, now_ms);
                let next_in_s = record.next_order_ms.saturating_sub(now_ms) / 1_000;
                tracing::error!(
                    domains,
                    failures = record.failures,
                    next_in_s,
                    "certificate order failed: {}",
                    failure.message
                );
                record
            }
        };
        // A certificate that nobody knows of would count against the server's limits all the same.
        while let Err(problem) = record.clone().write(&self.cluster, options).await {
            // An attempt before has written it, or the lease is over and another node has it.
            if problem.code() == Code::Conflict || self.cluster.now_ms() > lease_end_ms {
                return;
            }
            sleep(WRITE_PAUSE).await;
        }
    }

    /// Renews earlier or later than planned where the ACME server asks for that.
    async fn ask_for_renewal(&mut self, record: CertificateRecord) -> Result<(), Problem> {
        let is_recent =
            self.renewal_asked.is_some_and(|asked| asked.elapsed() < RENEWAL_INFO_INTERVAL);
        let (Some(certificate), false) = (&record.certificate, is_recent) else { return Ok(()) };
        self.renewal_asked = Some(Instant::now());
        let options = &self.acme.options;
        let asking = async {
            let client = AcmeClient::open(options, Some(record.account.clone()?)).await.ok()?;
            client.renewal_ms(certificate, place_in_window(certificate)).await
        };
        match timeout(RENEWAL_INFO_TIME_MAX, asking).await {
            Ok(Some(renew_at_ms)) if renew_at_ms != record.renew_at_ms => {
                record.with_renewal_at(renew_at_ms).write(&self.cluster, options).await.map(drop)
            }
            _ => Ok(()),
        }
    }
}

/// Whether a node orders that has known for `waited` that an order is due.
fn may_order(is_leader: bool, waited: Duration) -> bool {
    is_leader || waited >= LEFT_TO_LEADER
}

/// A place in the time that a server suggests, by chance but always the same for a certificate.
fn place_in_window(certificate: &ClusterCertificate) -> f64 {
    f64::from(Sha256::digest(&certificate.chain)[0]) / f64::from(u8::MAX)
}

/// The certificate. A new account is kept in `record`, also where the order fails.
async fn obtain(
    cluster: &ApiState,
    options: &AcmeOptions,
    record: &mut CertificateRecord,
) -> Result<ClusterCertificate, OrderFailure> {
    let mut client = AcmeClient::open(options, record.account.clone()).await?;
    let ordered = client.order(cluster, record.certificate.as_ref()).await;
    record.account = Some(client.credentials);
    ordered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_orders_at_once_and_others_what_it_leaves() {
        assert!(may_order(true, Duration::ZERO));
        assert!(!may_order(false, LEFT_TO_LEADER / 2));
        assert!(may_order(false, LEFT_TO_LEADER));
    }
}
