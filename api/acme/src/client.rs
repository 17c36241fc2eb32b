//! One order at an ACME server: the domains are proven over HTTP (HTTP-01).

use std::pin::Pin;
use std::time::Duration;

use aerodb_api_core::state::ApiState;
use bytes::Bytes;
use http::Request;
use http_body_util::BodyExt;
use instant_acme::{
    Account, AccountCredentials, AuthorizationStatus, BodyWrapper, BytesResponse,
    CertificateIdentifier, ChallengeType, Error as AcmeError, HttpClient, Identifier, NewAccount,
    NewOrder, Order, OrderStatus, RetryPolicy,
};
use serde_json::Value;

use crate::AcmeOptions;
use crate::challenges;
use crate::failure::{OrderFailure, is_account_unknown};
use crate::record::{ClusterCertificate, first_certificate};

/// How often the ACME server is asked whether it is done, and for how long.
const POLLING: RetryPolicy = RetryPolicy::new()
    .initial_delay(Duration::from_millis(500))
    .backoff(1.3)
    .timeout(Duration::from_secs(60));

/// Sends the library's requests.
struct AcmeHttp(reqwest::Client);

impl HttpClient for AcmeHttp {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, AcmeError>> + Send>> {
        let http = self.0.clone();
        let failed = |error: reqwest::Error| AcmeError::Other(Box::new(error));
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let body = match body.collect().await {
                Ok(body) => body.to_bytes(),
                Err(never) => match never {},
            };
            let request =
                reqwest::Request::try_from(Request::from_parts(parts, body)).map_err(failed)?;
            let response = http.execute(request).await.map_err(failed)?;
            Ok(http::Response::<reqwest::Body>::from(response).into())
        })
    }
}

/// An account at the ACME server.
pub(crate) struct AcmeClient<'a> {
    options: &'a AcmeOptions,
    account: Account,
    /// The account as it is kept, with its key.
    pub(crate) credentials: Value,
}

impl<'a> AcmeClient<'a> {
    /// The account that is kept, or a new one.
    pub(crate) async fn open(
        options: &'a AcmeOptions,
        kept: Option<Value>,
    ) -> Result<Self, OrderFailure> {
        let opened = match kept {
            Some(credentials) => Self::restore(options, credentials).await,
            None => Self::create(options).await,
        };
        opened.map_err(|error| OrderFailure::of_acme(&error, options))
    }

    async fn restore(options: &'a AcmeOptions, credentials: Value) -> Result<Self, AcmeError> {
        let kept: AccountCredentials = serde_json::from_value(credentials.clone())?;
        let http = Box::new(AcmeHttp(options.http.clone()));
        let account = Account::builder_with_http(http).from_credentials(kept).await?;
        Ok(Self { options, account, credentials })
    }

    async fn create(options: &'a AcmeOptions) -> Result<Self, AcmeError> {
        let contact = options.email.as_ref().map(|email| format!("mailto:{email}"));
        let contact: Vec<_> = contact.iter().map(String::as_str).collect();
        let wanted = NewAccount {
            contact: &contact,
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let http = Box::new(AcmeHttp(options.http.clone()));
        let (account, credentials) = Account::builder_with_http(http)
            .create(&wanted, options.directory.clone(), None)
            .await?;
        Ok(Self { options, account, credentials: serde_json::to_value(&credentials)? })
    }

    /// Orders a certificate, in the place of `former` if there is one.
    pub(crate) async fn order(
        &mut self,
        cluster: &ApiState,
        former: Option<&ClusterCertificate>,
    ) -> Result<ClusterCertificate, OrderFailure> {
        let order = match self.place(former).await {
            // A server that has lost its data, or removed the account.
            Err(error) if is_account_unknown(&error) => {
                let created = Self::create(self.options).await;
                *self = created.map_err(|error| self.failure(&error))?;
                self.place(None).await
            }
            placed => placed,
        };
        let mut order = order.map_err(|error| self.failure(&error))?;
        self.prove(cluster, &mut order).await?;
        self.finish(&mut order).await.map_err(|error| self.failure(&error))
    }

    fn failure(&self, error: &AcmeError) -> OrderFailure {
        OrderFailure::of_acme(error, self.options)
    }

    async fn place(&self, former: Option<&ClusterCertificate>) -> Result<Order, AcmeError> {
        let domains = self.options.domains.iter();
        let domains: Vec<_> = domains.map(|name| Identifier::Dns(name.clone())).collect();
        let former = former.and_then(|former| first_certificate(&former.chain));
        let former =
            former.as_ref().and_then(|former| CertificateIdentifier::try_from(former).ok());
        if let Some(former) = former {
            // Renewals that say so have rate limits of their own. Servers that know nothing of
            // that, or think that the former one was replaced already, get a plain order.
            let renewal = NewOrder::new(&domains).replaces(former);
            if let Ok(order) = self.account.new_order(&renewal).await {
                return Ok(order);
            }
        }
        self.account.new_order(&NewOrder::new(&domains)).await
    }

    /// Proves that the domains lead to this cluster.
    async fn prove(&self, cluster: &ApiState, order: &mut Order) -> Result<(), OrderFailure> {
        let failure = |error| self.failure(&error);
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization.map_err(failure)?;
            // The server may remember an earlier proof.
            if authorization.status == AuthorizationStatus::Valid {
                continue;
            }
            let Some(mut challenge) = authorization.challenge(ChallengeType::Http01) else {
                return Err(OrderFailure::new(format!(
                    "the ACME server {} does not offer the HTTP-01 challenge; set acme_directory \
                     to a server that does",
                    self.options.directory
                )));
            };
            challenges::publish(cluster, &challenge.token, challenge.key_authorization().as_str())
                .await
                .map_err(|problem| OrderFailure::of_cluster(&problem))?;
            challenge.set_ready().await.map_err(failure)?;
        }
        match order.poll_ready(&POLLING).await.map_err(failure)? {
            OrderStatus::Invalid => Err(self.failure(&refusal(order).await)),
            _ => Ok(()),
        }
    }

    async fn finish(&self, order: &mut Order) -> Result<ClusterCertificate, AcmeError> {
        let key = order.finalize().await?;
        Ok(ClusterCertificate { chain: order.poll_certificate(&POLLING).await?, key })
    }

    /// When the ACME server wants a certificate to be renewed (ARI, RFC 9773), milliseconds since
    /// the epoch; `None` if it does not say. `fraction` is a place in the time that it suggests,
    /// from 0 to 1.
    pub(crate) async fn renewal_ms(
        &self,
        certificate: &ClusterCertificate,
        fraction: f64,
    ) -> Option<u64> {
        let certificate = first_certificate(&certificate.chain)?;
        let id = CertificateIdentifier::try_from(&certificate).ok()?;
        let (info, _) = self.account.renewal_info(&id).await.ok()?;
        let window = info.suggested_window;
        let [begin, end] = [window.start, window.end].map(|time| time.unix_timestamp() as f64);
        Some(((begin + (end - begin).max(0.0) * fraction) * 1_000.0) as u64)
    }
}

/// Why an order became invalid: the server says it of the proof that it did not get.
async fn refusal(order: &mut Order) -> AcmeError {
    let mut authorizations = order.authorizations();
    while let Some(Ok(mut authorization)) = authorizations.next().await {
        let Ok(state) = authorization.refresh().await else { continue };
        let mut errors = state.challenges.iter().filter_map(|challenge| challenge.error.clone());
        if let Some(problem) = errors.next() {
            return AcmeError::Api(problem);
        }
    }
    AcmeError::Str(
        "the ACME server marked the certificate order as invalid without giving a reason",
    )
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use axum::{Json, Router};
    use base64::Engine;
    use base64::prelude::BASE64_URL_SAFE_NO_PAD;
    use instant_acme::Key;
    use rcgen::{CertificateParams, Issuer, KeyPair};
    use serde_json::json;

    use super::*;

    /// A certificate that names its CA, as those of ACME servers do.
    fn certificate() -> ClusterCertificate {
        let ca_key = KeyPair::generate().unwrap();
        let ca = Issuer::new(CertificateParams::new(["ca".to_owned()]).unwrap(), ca_key);
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(["db.example".to_owned()]).unwrap();
        params.use_authority_key_identifier_extension = true;
        let chain = params.signed_by(&key, &ca).unwrap().pem();
        ClusterCertificate { chain, key: key.serialize_pem() }
    }

    #[tokio::test]
    async fn acme_server_suggests_when_to_renew() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let directory = json!({
            "newNonce": url, "newAccount": url, "newOrder": url, "renewalInfo": format!("{url}/info"),
        });
        let window = json!({"start": "1970-01-01T00:01:00Z", "end": "1970-01-01T00:03:00Z"});
        let routes = Router::new().route("/directory", get(async move || Json(directory))).route(
            "/info/{certificate}",
            get(async move || ([("retry-after", "60")], Json(json!({"suggestedWindow": window})))),
        );
        tokio::spawn(async move { axum::serve(listener, routes).await });

        aerodb_api_http::outgoing::install_tls_provider();
        let options = AcmeOptions {
            domains: vec!["db.example".to_owned()],
            email: None,
            directory: format!("{url}/directory"),
            https_port: 443,
            http: reqwest::Client::builder().no_proxy().build().unwrap(),
        };
        let (_, key) = Key::generate_pkcs8().unwrap();
        let key = BASE64_URL_SAFE_NO_PAD.encode(key.secret_pkcs8_der());
        let account = json!({"id": url, "key_pkcs8": key, "directory": options.directory});
        let client = AcmeClient::open(&options, Some(account)).await.unwrap();
        for (fraction, seconds) in [(0.0, 60), (0.5, 120), (1.0, 180)] {
            let renewal = client.renewal_ms(&certificate(), fraction).await;
            assert_eq!(renewal, Some(seconds * 1_000), "{fraction}");
        }
    }
}
