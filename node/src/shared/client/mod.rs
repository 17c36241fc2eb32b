//! The HTTP client that the commands share: any of several nodes, retries that are safe, errors
//! that can be read.

mod args;
mod call;
mod decode;
mod error;
mod local;
mod nodes;
mod retry;
mod transact;
mod trust;

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use reqwest::redirect::Policy;
use reqwest::{RequestBuilder, Response};
use serde::de::DeserializeOwned;

pub(crate) use args::ConnectArgs;
pub(crate) use call::{ApiRequest, segment};
pub(crate) use decode::decode;
pub(crate) use error::{Error, Problem};
pub(crate) use local::{LocalNode, LocalSettings};
pub(crate) use transact::{
    DocumentAddress, ReadSet, TransactOutcome, resend, transact, transact_with,
};
pub(crate) use trust::TrustedCas;

use crate::shared::exit::UserError;
use crate::shared::secret::{self, Secret};
use nodes::NodeSelector;
use retry::{AttemptFailure, AttemptOutcome, RetryBackoff};

/// How long a connection to one node may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to go on when no node even accepts a connection: enough for a restart, short enough for
/// a waiting user.
const REFUSED_PATIENCE: Duration = Duration::from_secs(2);

/// How to reach a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// Base URLs of nodes, any of them; the first that is ready is used.
    pub(crate) urls: Vec<String>,
    /// The environment variable that supplied the URLs, if one did.
    pub(crate) url_variable: Option<&'static str>,
    /// Credential.
    pub(crate) token: Option<Secret>,
    /// Where hosts in the URLs are that DNS need not know.
    pub(crate) addresses: Vec<(String, SocketAddr)>,
    /// The CAs behind the certificates of nodes.
    pub(crate) cas: TrustedCas,
    /// How long one request may take, with all its attempts.
    pub(crate) timeout: Duration,
    /// How long one attempt may take before another node is tried.
    pub(crate) attempt_timeout: Duration,
    /// How long to try when no node accepts connections.
    pub(crate) refused_timeout: Duration,
}

impl Options {
    /// For nodes that speak HTTP. Requests and their attempts end after `timeout`.
    pub(crate) fn plain(urls: Vec<String>, token: Option<Secret>, timeout: Duration) -> Self {
        let [attempt_timeout, refused_timeout] = [timeout; 2];
        let (addresses, cas) = (Vec::new(), TrustedCas::default());
        Self {
            urls,
            url_variable: None,
            token,
            addresses,
            cas,
            timeout,
            attempt_timeout,
            refused_timeout,
        }
    }

    /// For a node of this machine.
    pub(crate) fn local(node: &LocalNode, token: Option<Secret>, timeout: Duration) -> Self {
        Self {
            addresses: node.address.iter().cloned().collect(),
            cas: node.cas.clone(),
            ..Self::plain(vec![node.url.clone()], token, timeout)
        }
    }

    fn build_http_client(&self) -> Result<reqwest::Client, UserError> {
        let mut http = reqwest::Client::builder();
        for (host, address) in &self.addresses {
            http = http.resolve(host, *address);
        }
        // A proxy or a redirect would reveal the credential to another host.
        http.tls_backend_preconfigured(self.cas.client_config(&["h2", "http/1.1"])?)
            .no_proxy()
            .redirect(Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .user_agent(concat!("aerodb/", env!("CARGO_PKG_VERSION")))
            .build()
            .map_err(|error| {
                UserError::failed("cannot create an HTTP client").why(error.to_string())
            })
    }
}

/// A script or migration is rolled back if its client gives up, so this is only a last resort.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

/// A client of one cluster.
#[derive(Debug)]
pub(crate) struct ClusterClient {
    http: reqwest::Client,
    options: Options,
    nodes: NodeSelector,
    /// How long a node that is alive may work on a script or a migration.
    script_timeout: Duration,
}

/// A successful answer.
#[derive(Clone, Debug)]
pub(crate) struct ApiResponse {
    /// The revision that was written or read at.
    pub(crate) revision: Option<u64>,
    /// The body as it came.
    pub(crate) body: Bytes,
}

impl ApiResponse {
    /// Reads the body as JSON.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.body)
            .map_err(|error| Error::Strange(format!("unexpected response: {error}")))
    }
}

impl ClusterClient {
    /// A client with the given options. Nothing is sent yet.
    pub(crate) fn new(options: Options) -> Result<Self, UserError> {
        if options.urls.is_empty() {
            return Err(UserError::usage("no node URL was specified"));
        }
        if let Some(token) = &options.token
            && !secret::is_header_safe(token.expose())
        {
            return Err(UserError::usage("invalid token")
                .why("the token must contain only printable ASCII characters and no spaces"));
        }
        let nodes = NodeSelector::new(options.build_http_client()?, options.urls.clone());
        Ok(Self {
            http: options.build_http_client()?,
            options,
            nodes,
            script_timeout: SCRIPT_TIMEOUT,
        })
    }

    /// The nodes that this client was told about.
    pub(crate) fn urls(&self) -> &[String] {
        &self.options.urls
    }

    /// Whether there is anything to authenticate with.
    pub(crate) fn has_token(&self) -> bool {
        self.options.token.is_some()
    }

    /// Sends a request to whichever node answers, until it is answered or its time is over.
    ///
    /// Requests that were surely not executed are always retried at another node: no connection,
    /// 503, 429. Requests that may have been executed (the connection broke, 504) are retried only
    /// if the call says that repeating it is safe.
    pub(crate) async fn send(&self, call: &ApiRequest) -> Result<ApiResponse, Error> {
        self.send_with(call, &std::convert::identity::<RequestBuilder>).await
    }

    /// Like [`Self::send`], but `complete` can add a streamed body to the request of each attempt.
    pub(crate) async fn send_with(
        &self,
        call: &ApiRequest,
        complete: &(dyn Fn(RequestBuilder) -> RequestBuilder + Sync),
    ) -> Result<ApiResponse, Error> {
        let begun = Instant::now();
        let timeout = call.timeout.unwrap_or(self.options.timeout);
        let mut pause = RetryBackoff::new(self.options.urls.len());
        let mut tried: Vec<(String, AttemptFailure)> = Vec::new();
        let mut answered = false;
        loop {
            let left = timeout.saturating_sub(begun.elapsed());
            let index = self.nodes.choose().await;
            let url = &self.options.urls[index];
            let attempt_timeout = if call.runs_script {
                self.script_timeout
            } else {
                left.min(self.options.attempt_timeout)
            };
            let request = complete(self.request(url, call)).timeout(attempt_timeout);
            let (why, retry_after, stay) = match self.attempt(index, request).await {
                AttemptOutcome::Done(answer) => return Ok(answer),
                AttemptOutcome::Refused(problem) => return Err(Error::Problem(problem)),
                AttemptOutcome::NotSent(why) => (why, None, false),
                AttemptOutcome::Busy { problem, retry_after } => {
                    answered = true;
                    let stay = problem.status == 429;
                    (AttemptFailure::Busy(problem), retry_after, stay)
                }
                AttemptOutcome::Unknown(why) if call.repeatable => {
                    answered = true;
                    (why, None, false)
                }
                AttemptOutcome::Unknown(why) => {
                    return Err(Error::OutcomeUnknown { url: url.clone(), why: why.to_string() });
                }
            };
            tried.retain(|(known, _)| known != url);
            tried.push((url.clone(), why));
            let wait = pause.after_failure(retry_after, stay);
            let patience = if answered || !pause.has_tried_all() {
                timeout
            } else {
                self.options.refused_timeout.min(timeout)
            };
            if begun.elapsed() + wait >= patience {
                return Err(self.build_unavailable(tried, begun));
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Sends a request whose answer is long, to `url` if there is one and it answers, and gives the
    /// answer as it comes.
    pub(crate) async fn open(
        &self,
        call: &ApiRequest,
        url: Option<&str>,
    ) -> Result<Response, Error> {
        let first = url.and_then(|url| self.options.urls.iter().position(|known| known == url));
        if let Some(first) = first {
            self.nodes.start_at(first);
        }
        let begun = Instant::now();
        let mut pause = RetryBackoff::new(self.options.urls.len());
        let mut tried: Vec<(String, AttemptFailure)> = Vec::new();
        loop {
            let index = self.nodes.choose().await;
            let url = &self.options.urls[index];
            let sending = self.nodes.watch(index, self.request(url, call).send());
            let sent = tokio::time::timeout(self.options.attempt_timeout, sending).await;
            let (why, retry_after) = match sent {
                Ok(Some(Ok(response))) if response.status().is_success() => {
                    self.nodes.prefer(index);
                    return Ok(response);
                }
                Ok(Some(answer)) => match retry::classify(answer).await {
                    AttemptOutcome::Refused(problem) => return Err(Error::Problem(problem)),
                    AttemptOutcome::Busy { problem, retry_after } => {
                        (AttemptFailure::Busy(problem), retry_after)
                    }
                    AttemptOutcome::NotSent(why) | AttemptOutcome::Unknown(why) => (why, None),
                    AttemptOutcome::Done(_) => {
                        (AttemptFailure::Other("no response".to_owned()), None)
                    }
                },
                Ok(None) => (AttemptFailure::Silent, None),
                Err(_) => (AttemptFailure::TimedOut, None),
            };
            tried.retain(|(known, _)| known != url);
            tried.push((url.clone(), why));
            self.nodes.start_at(index + 1);
            let wait = pause.after_failure(retry_after, false);
            let Options { timeout, refused_timeout, .. } = self.options;
            let patience =
                if pause.has_tried_all() { refused_timeout.min(timeout) } else { timeout };
            if begun.elapsed() + wait >= patience {
                return Err(self.build_unavailable(tried, begun));
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Reads the next part of a response from [`Self::open`]. Fails if its node goes silent.
    pub(crate) async fn read_chunk(&self, response: &mut Response) -> io::Result<Option<Bytes>> {
        let is_source = |url: &String| response.url().as_str().starts_with(&format!("{url}/"));
        let source = self.options.urls.iter().position(is_source);
        let chunk = match source {
            Some(index) => self.nodes.watch(index, response.chunk()).await,
            None => Some(response.chunk().await),
        };
        chunk
            .ok_or_else(|| io::Error::new(io::ErrorKind::TimedOut, AttemptFailure::Silent))?
            .map_err(|error| io::Error::new(io::ErrorKind::ConnectionReset, error))
    }

    /// Sends a request once, and returns the response whatever its status is.
    pub(crate) async fn exchange(&self, call: &ApiRequest) -> Result<Response, Error> {
        let (begun, mut tried) = (Instant::now(), Vec::new());
        for _ in &self.options.urls {
            let index = self.nodes.choose().await;
            let url = self.options.urls[index].clone();
            let sending = self.request(&url, call).timeout(self.options.timeout).send();
            let why = match self.nodes.watch(index, sending).await {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(error)) if error.is_connect() => {
                    tried.push((url, AttemptFailure::of_connection(&error)));
                    self.nodes.start_at(index + 1);
                    continue;
                }
                Some(Err(error)) => retry::root_cause(&error),
                None => AttemptFailure::Silent.to_string(),
            };
            return Err(Error::OutcomeUnknown { url, why });
        }
        Err(self.build_unavailable(tried, begun))
    }

    /// Sends a request once, with a body that is read while it is sent.
    pub(crate) async fn upload(
        &self,
        call: &ApiRequest,
        body: reqwest::Body,
    ) -> Result<ApiResponse, Error> {
        let begun = Instant::now();
        let index = self.nodes.choose().await;
        let url = &self.options.urls[index];
        let mut request = self.request(url, call).body(body);
        if let Some(timeout) = call.timeout {
            request = request.timeout(timeout);
        }
        let why = match self.attempt(index, request).await {
            AttemptOutcome::Done(answer) => return Ok(answer),
            AttemptOutcome::Refused(problem) => return Err(Error::Problem(problem)),
            AttemptOutcome::Busy { problem, .. } => AttemptFailure::Busy(problem),
            AttemptOutcome::NotSent(why) | AttemptOutcome::Unknown(why) => why,
        };
        Err(self.build_unavailable(vec![(url.clone(), why)], begun))
    }

    /// Asks one node, once. Used where it matters which node answers.
    pub(crate) async fn probe(
        &self,
        url: &str,
        call: &ApiRequest,
        timeout: Duration,
    ) -> Result<ApiResponse, String> {
        match retry::classify(self.request(url, call).timeout(timeout).send().await).await {
            AttemptOutcome::Done(answer) => Ok(answer),
            AttemptOutcome::Refused(problem) | AttemptOutcome::Busy { problem, .. } => {
                Err(problem.to_string())
            }
            AttemptOutcome::NotSent(why) | AttemptOutcome::Unknown(why) => Err(why.to_string()),
        }
    }

    /// Sends `request` to the node at `index`, and decides whether the next one goes there too.
    async fn attempt(&self, index: usize, request: RequestBuilder) -> AttemptOutcome {
        let exchange = Box::pin(async { retry::classify(request.send().await).await });
        let Some(outcome) = self.nodes.watch(index, exchange).await else {
            return AttemptOutcome::Unknown(AttemptFailure::Silent);
        };
        match &outcome {
            AttemptOutcome::Done(_) | AttemptOutcome::Refused(_) => self.nodes.prefer(index),
            AttemptOutcome::Busy { problem, .. } if problem.status == 429 => {
                self.nodes.prefer(index);
            }
            _ => self.nodes.start_at(index + 1),
        }
        outcome
    }

    fn build_unavailable(&self, tried: Vec<(String, AttemptFailure)>, begun: Instant) -> Error {
        Error::Unavailable {
            tried,
            waited: begun.elapsed(),
            url_variable: self.options.url_variable,
        }
    }

    fn request(&self, url: &str, call: &ApiRequest) -> RequestBuilder {
        let mut request = self.http.request(call.method.clone(), format!("{url}{}", call.path));
        if !call.query.is_empty() {
            request = request.query(&call.query);
        }
        for (name, value) in &call.headers {
            request = request.header(*name, value.as_bytes());
        }
        if let Some(token) = &self.options.token {
            request = request.bearer_auth(token.expose());
        }
        if let Some(body) = &call.body {
            request = request.body(body.clone());
        }
        request
    }
}

#[cfg(test)]
pub(crate) mod tests;
