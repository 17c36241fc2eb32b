//! The HTTP client that the commands share: any of several nodes, retries that are safe, errors
//! that can be read.

mod args;
mod call;
mod decode;
mod error;
mod local;
mod retry;
mod transact;
mod trust;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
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
use retry::{AttemptFailure, AttemptOutcome, RetryBackoff};

/// How long a connection to one node may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to go on when no node even accepts a connection: enough for a restart, short enough for
/// a waiting user.
const REFUSED_PATIENCE: Duration = Duration::from_secs(2);

/// How to reach a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// Base URLs of nodes, any of them; the first that answers is used.
    pub(crate) urls: Vec<String>,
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
        Self { urls, token, addresses, cas, timeout, attempt_timeout, refused_timeout }
    }

    /// For a node of this machine.
    pub(crate) fn local(node: &LocalNode, token: Option<Secret>, timeout: Duration) -> Self {
        Self {
            addresses: node.address.iter().cloned().collect(),
            cas: node.cas.clone(),
            ..Self::plain(vec![node.url.clone()], token, timeout)
        }
    }
}

/// A client of one cluster.
#[derive(Debug)]
pub(crate) struct ClusterClient {
    http: reqwest::Client,
    options: Options,
    /// Which of the URLs answered last.
    current: AtomicUsize,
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
        // A node is talked to directly: the proxy of a browser has no business with the keys of a
        // database, and a redirect would send them to another address.
        let mut http = reqwest::Client::builder();
        for (host, address) in &options.addresses {
            http = http.resolve(host, *address);
        }
        let http = http
            .tls_backend_preconfigured(options.cas.client_config(&["h2", "http/1.1"])?)
            .no_proxy()
            .redirect(Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .user_agent(concat!("aerodb/", env!("CARGO_PKG_VERSION")))
            .build()
            .map_err(|error| {
                UserError::failed("cannot create an HTTP client").why(error.to_string())
            })?;
        Ok(Self { http, options, current: AtomicUsize::new(0) })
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
        let begun = Instant::now();
        let timeout = call.timeout.unwrap_or(self.options.timeout);
        let mut pause = RetryBackoff::new(self.options.urls.len());
        let mut tried: Vec<(String, AttemptFailure)> = Vec::new();
        let mut answered = false;
        loop {
            let index = self.current.load(Ordering::Relaxed) % self.options.urls.len();
            let url = &self.options.urls[index];
            let left = timeout.saturating_sub(begun.elapsed());
            let (why, retry_after, stay) = match self
                .attempt(url, call, left.min(self.options.attempt_timeout))
                .await
            {
                AttemptOutcome::Done(answer) => return Ok(answer),
                AttemptOutcome::Refused(problem) => return Err(Error::Problem(problem)),
                AttemptOutcome::NotSent(why) => (why, None, false),
                AttemptOutcome::Busy { problem, retry_after } => {
                    answered = true;
                    let stay = problem.status == 429;
                    (AttemptFailure::Other(problem.to_string()), retry_after, stay)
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
            if !stay {
                let next = (index + 1) % self.options.urls.len();
                // If another task has already switched nodes, its choice is kept.
                let _ = self.current.compare_exchange(
                    index,
                    next,
                    Ordering::Relaxed,
                    Ordering::Relaxed,
                );
            }
            let wait = pause.after_failure(retry_after, stay);
            let patience =
                if answered { timeout } else { self.options.refused_timeout.min(timeout) };
            if begun.elapsed() + wait >= patience {
                return Err(Error::Unavailable { tried, waited: begun.elapsed() });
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
            self.current.store(first, Ordering::Relaxed);
        }
        let begun = Instant::now();
        let mut pause = RetryBackoff::new(self.options.urls.len());
        let mut tried: Vec<(String, AttemptFailure)> = Vec::new();
        loop {
            let index = self.current.load(Ordering::Relaxed) % self.options.urls.len();
            let url = &self.options.urls[index];
            let sent =
                tokio::time::timeout(self.options.attempt_timeout, self.request(url, call).send())
                    .await;
            let (why, retry_after) = match sent {
                Ok(Ok(response)) if response.status().is_success() => return Ok(response),
                Ok(answer) => match retry::classify(answer).await {
                    AttemptOutcome::Refused(problem) => return Err(Error::Problem(problem)),
                    AttemptOutcome::Busy { problem, retry_after } => {
                        (AttemptFailure::Other(problem.to_string()), retry_after)
                    }
                    AttemptOutcome::NotSent(why) | AttemptOutcome::Unknown(why) => (why, None),
                    AttemptOutcome::Done(_) => {
                        (AttemptFailure::Other("no response".to_owned()), None)
                    }
                },
                Err(_) => (AttemptFailure::TimedOut, None),
            };
            tried.retain(|(known, _)| known != url);
            tried.push((url.clone(), why));
            self.current.store((index + 1) % self.options.urls.len(), Ordering::Relaxed);
            let wait = pause.after_failure(retry_after, false);
            if begun.elapsed() + wait >= self.options.refused_timeout.min(self.options.timeout) {
                return Err(Error::Unavailable { tried, waited: begun.elapsed() });
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Sends a request once, to the first node that takes connections, and returns its answer.
    pub(crate) async fn exchange(&self, call: &ApiRequest) -> Result<Response, Error> {
        let (begun, mut tried) = (Instant::now(), Vec::new());
        for url in &self.options.urls {
            match self.request(url, call).timeout(self.options.timeout).send().await {
                Ok(answer) => return Ok(answer),
                Err(error) if error.is_connect() => {
                    tried.push((url.clone(), AttemptFailure::Other(retry::root_cause(&error))))
                }
                Err(error) => {
                    return Err(Error::OutcomeUnknown {
                        url: url.clone(),
                        why: retry::root_cause(&error),
                    });
                }
            }
        }
        Err(Error::Unavailable { tried, waited: begun.elapsed() })
    }

    /// Sends a request once, with a body that is read while it is sent.
    pub(crate) async fn upload(
        &self,
        call: &ApiRequest,
        body: reqwest::Body,
    ) -> Result<ApiResponse, Error> {
        let begun = Instant::now();
        let index = self.current.load(Ordering::Relaxed) % self.options.urls.len();
        let url = &self.options.urls[index];
        let mut request = self.request(url, call).body(body);
        if let Some(timeout) = call.timeout {
            request = request.timeout(timeout);
        }
        let why = match retry::classify(request.send().await).await {
            AttemptOutcome::Done(answer) => return Ok(answer),
            AttemptOutcome::Refused(problem) => return Err(Error::Problem(problem)),
            AttemptOutcome::Busy { problem, .. } => AttemptFailure::Other(problem.to_string()),
            AttemptOutcome::NotSent(why) | AttemptOutcome::Unknown(why) => why,
        };
        // The next attempt is another node's.
        self.current.store((index + 1) % self.options.urls.len(), Ordering::Relaxed);
        Err(Error::Unavailable { tried: vec![(url.clone(), why)], waited: begun.elapsed() })
    }

    /// Asks one node, once. Used where it matters which node answers.
    pub(crate) async fn probe(
        &self,
        url: &str,
        call: &ApiRequest,
        timeout: Duration,
    ) -> Result<ApiResponse, String> {
        match self.attempt(url, call, timeout).await {
            AttemptOutcome::Done(answer) => Ok(answer),
            AttemptOutcome::Refused(problem) | AttemptOutcome::Busy { problem, .. } => {
                Err(problem.to_string())
            }
            AttemptOutcome::NotSent(why) | AttemptOutcome::Unknown(why) => Err(why.to_string()),
        }
    }

    async fn attempt(&self, url: &str, call: &ApiRequest, timeout: Duration) -> AttemptOutcome {
        retry::classify(self.request(url, call).timeout(timeout).send().await).await
    }

    fn request(&self, url: &str, call: &ApiRequest) -> RequestBuilder {
        let mut request = self.http.request(call.method.clone(), format!("{url}{}", call.path));
        if !call.query.is_empty() {
            request = request.query(&call.query);
        }
        for (name, value) in &call.headers {
            request = request.header(*name, value);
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
