//! What the replicated state holds of a certificate, and when the next one is ordered.

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::rfc3339;
use aerodb_engine::view::{ListQuery, StateView};
use aerodb_proto::precondition::Kind as Condition;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::AcmeOptions;
use crate::failure::OrderFailure;

/// Certificates with their keys: in a collection of their own, so that no answer can have them.
const CERTIFICATES: SystemCollection = SystemCollection {
    name: "_certificates",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};

/// Records that are looked at together: one for each change of the settings within months.
const RECORDS_MAX: usize = 100;
/// For how long a node has an order to itself.
pub(crate) const LEASE_MS: u64 = 180_000;
/// The wait after the first failure; each triples it. So no more than five orders fail within an
/// hour, which is what Let's Encrypt allows.
const RETRY_MS_MIN: u64 = 60_000;
const RETRY_MS_MAX: u64 = 3_600_000;
/// Consecutive failures, about three days' worth, after which orders are retried only daily.
/// Let's Encrypt pauses a domain after 1,152 consecutive failures, and forgives one per day.
const FREQUENT_RETRIES_MAX: u32 = 72;
const DAILY_RETRY_MS: u64 = 86_400_000;
/// The least wait when the ACME server says that there were too many orders.
const RATE_LIMITED_MS_MIN: u64 = 3_600_000;
/// How long a record stays after its certificate has expired, or its last order has failed.
const KEPT_MS: u64 = 60 * 86_400_000;

/// A certificate with its private key. It has no `Debug`: nothing may print it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterCertificate {
    /// The certificate and those between it and its CA, as PEM.
    pub chain: String,
    /// Its private key, as PEM.
    pub key: String,
}

/// The certificate for some domains of one ACME server, and the state of its orders.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CertificateRecord {
    #[serde(rename = "_revision", skip_serializing)]
    revision: u64,
    /// The names that it is for.
    domains: Vec<String>,
    /// What is in use; `None` before the first order has succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) certificate: Option<ClusterCertificate>,
    /// The account at the ACME server, with its key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) account: Option<Value>,
    /// When the certificate is to be renewed.
    pub(crate) renew_at_ms: u64,
    /// No node orders before: one does it already, or an order has failed.
    pub(crate) next_order_ms: u64,
    /// The node that ordered last.
    pub(crate) node: u64,
    /// Orders that failed since the last good one.
    pub(crate) failures: u32,
    /// Why the last order failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
    /// When the record goes, if nobody renews the certificate any more.
    expires_at: String,
}

impl CertificateRecord {
    /// The record of `options`; an empty one where there is none.
    pub(crate) fn read(view: &StateView, options: &AcmeOptions) -> Result<Self, Problem> {
        let id = record_id(&options.directory, &options.domains);
        Ok(CERTIFICATES.get(view, &id)?.unwrap_or_default())
    }

    /// Writes the record if it has not changed since it was read.
    pub(crate) async fn write(
        mut self,
        cluster: &ApiState,
        options: &AcmeOptions,
    ) -> Result<Self, Problem> {
        self.domains.clone_from(&options.domains);
        let unchanged = match self.revision {
            0 => Condition::IfAbsent(true),
            revision => Condition::IfRevision(revision),
        };
        let write = SystemWrite::new().put(
            &CERTIFICATES,
            &record_id(&options.directory, &options.domains),
            &self,
        )?;
        self.revision = cluster.write_as_service(write.when(unchanged), None).await?.revision;
        Ok(self)
    }

    /// When the next order is due; 0: at once.
    pub(crate) fn due_ms(&self) -> u64 {
        let renewal_ms = if self.certificate.is_some() { self.renew_at_ms } else { 0 };
        renewal_ms.max(self.next_order_ms)
    }

    /// The record while `node` orders.
    pub(crate) fn leased(self, node: u64, now_ms: u64) -> Self {
        let expires_at = self.expiry(now_ms);
        Self { node, next_order_ms: now_ms + LEASE_MS, expires_at, ..self }
    }

    /// The record after a good order.
    pub(crate) fn renewed(self, certificate: ClusterCertificate, now_ms: u64) -> Self {
        let validity = CertificateValidity::of(&certificate.chain);
        let renew_at_ms = validity.map_or(now_ms + RETRY_MS_MAX, |validity| validity.renew_at_ms());
        let (certificate, next_order_ms, failures) = (Some(certificate), 0, 0);
        let renewed =
            Self { certificate, renew_at_ms, next_order_ms, failures, error: None, ..self };
        Self { expires_at: renewed.expiry(now_ms), ..renewed }
    }

    /// The record with another time for the renewal.
    pub(crate) fn with_renewal_at(self, renew_at_ms: u64) -> Self {
        Self { renew_at_ms, ..self }
    }

    /// The record after an order that failed. The certificate stays in use.
    pub(crate) fn failed(self, failure: &OrderFailure, now_ms: u64) -> Self {
        let wait_ms = RETRY_MS_MIN.saturating_mul(3_u64.saturating_pow(self.failures));
        let least_ms = if failure.is_rate_limited { RATE_LIMITED_MS_MIN } else { 0 };
        let wait_ms = if self.failures < FREQUENT_RETRIES_MAX {
            wait_ms.clamp(least_ms, RETRY_MS_MAX)
        } else {
            DAILY_RETRY_MS
        };
        Self {
            next_order_ms: now_ms + wait_ms,
            failures: self.failures + 1,
            error: Some(failure.message.clone()),
            expires_at: self.expiry(now_ms),
            ..self
        }
    }

    fn expiry(&self, now_ms: u64) -> String {
        let certificate = self.certificate.as_ref();
        let validity =
            certificate.and_then(|certificate| CertificateValidity::of(&certificate.chain));
        rfc3339(validity.map_or(0, |validity| validity.end_ms).max(now_ms) + KEPT_MS)
    }
}

/// The certificate that a node shows until the first order for its settings has succeeded: the last
/// one that was ordered with other settings, for one of its domains.
pub(crate) fn former_certificate(
    view: &StateView,
    options: &AcmeOptions,
) -> Result<Option<ClusterCertificate>, Problem> {
    let records: Vec<CertificateRecord> = CERTIFICATES.list(view, &ListQuery::of(RECORDS_MAX))?;
    let of_domain = records
        .into_iter()
        .filter(|record| record.domains.iter().any(|name| options.domains.contains(name)));
    let last = of_domain
        .filter(|record| record.certificate.is_some())
        .max_by_key(|record| record.renew_at_ms);
    Ok(last.and_then(|record| record.certificate))
}

/// Certificates for other domains, or of another ACME server, do not replace each other: nodes get
/// a new configuration one after the other.
fn record_id(directory: &str, domains: &[String]) -> String {
    let mut domains = domains.to_vec();
    domains.sort_unstable();
    let digest = Sha256::digest(format!("{directory} {}", domains.join(",")));
    hex::encode(digest)
}

/// The time in which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CertificateValidity {
    pub(crate) begin_ms: u64,
    pub(crate) end_ms: u64,
}

impl CertificateValidity {
    /// That of the first certificate of a chain.
    fn of(chain: &str) -> Option<Self> {
        let first = first_certificate(chain)?;
        let (_, certificate) = X509Certificate::from_der(&first).ok()?;
        let ms = |seconds: i64| u64::try_from(seconds).unwrap_or(0) * 1_000;
        let validity = certificate.validity();
        Some(Self {
            begin_ms: ms(validity.not_before.timestamp()),
            end_ms: ms(validity.not_after.timestamp()),
        })
    }

    /// At two thirds.
    pub(crate) fn renew_at_ms(self) -> u64 {
        self.begin_ms + self.end_ms.saturating_sub(self.begin_ms) / 3 * 2
    }
}

/// The certificate itself, of a chain in PEM form.
pub(crate) fn first_certificate(chain: &str) -> Option<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(chain.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: u64 = 60_000;

    #[test]
    fn certificate_is_renewed_at_two_thirds_of_its_life() {
        let validity = CertificateValidity { begin_ms: 1_000, end_ms: 91_000 };
        assert_eq!(validity.renew_at_ms(), 61_000);
        let certificate = Some(ClusterCertificate { chain: String::new(), key: String::new() });
        let record = CertificateRecord { certificate, renew_at_ms: 61_000, ..Default::default() };
        assert_eq!(record.due_ms(), 61_000);
        assert_eq!(CertificateRecord::default().due_ms(), 0, "the first one is due at once");
    }

    #[test]
    fn one_node_orders_until_its_lease_is_over() {
        let leased = CertificateRecord::default().leased(2, 5_000);
        assert_eq!((leased.node, leased.due_ms()), (2, 5_000 + LEASE_MS));
    }

    #[test]
    fn failed_orders_are_repeated_five_times_within_an_hour_at_most() {
        let failure = OrderFailure { message: "no".into(), ..OrderFailure::default() };
        let (mut record, mut now_ms, mut orders) = (CertificateRecord::default(), 0, 0);
        while now_ms < 60 * MINUTE_MS {
            (record, orders) = (record.failed(&failure, now_ms), orders + 1);
            now_ms = record.due_ms();
        }
        assert_eq!((orders, record.failures, record.error.as_deref()), (5, 5, Some("no")));
        while record.failures < FREQUENT_RETRIES_MAX {
            record = record.failed(&failure, 0);
        }
        assert_eq!(record.due_ms(), RETRY_MS_MAX);
        for _ in 0..100 {
            record = record.failed(&failure, 0);
            assert_eq!(record.due_ms(), 24 * 60 * MINUTE_MS);
        }
        let limited = OrderFailure { is_rate_limited: true, ..failure };
        let record = CertificateRecord::default().failed(&limited, 0);
        assert_eq!(record.due_ms(), RATE_LIMITED_MS_MIN);
    }

    #[test]
    fn records_are_told_apart_by_domains_and_server() {
        let id = |directory: &str, domains: &[&str]| {
            record_id(directory, &domains.iter().map(|&name| name.to_owned()).collect::<Vec<_>>())
        };
        let first = id("https://x/dir", &["a.example", "b.example"]);
        assert_eq!(first, id("https://x/dir", &["b.example", "a.example"]));
        assert_ne!(first, id("https://x/dir", &["a.example"]));
        assert_ne!(first, id("https://y/dir", &["a.example", "b.example"]));
    }
}
