//! Chooses the node for a request, and detects a node that goes silent.
//!
//! A frozen or powered-off machine does not close its sockets, and a request timeout cannot
//! distinguish it from a long query. The client therefore sends health checks while it waits. They
//! carry no credentials, and are not sent if the client has only one URL.

use std::time::{Duration, Instant};

use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;

/// How long a node is used without a health check after it has responded.
const RESPONSE_AGE_MAX: Duration = Duration::from_secs(1);
/// How long a health check may take before another node is preferred.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between health checks while a request is pending.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// How long a health check may take before a pending request is abandoned.
const SILENCE_MAX: Duration = Duration::from_millis(2_500);

/// The result of a health check.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NodeHealth {
    Ready,
    NotReady,
    /// The connection failed. A node that is shutting down still finishes its requests.
    Closed,
    /// The check timed out.
    Silent,
}

/// The node that gets the next request.
#[derive(Clone, Copy, Debug, Default)]
struct PreferredNode {
    /// The index of its URL.
    index: usize,
    /// When it last handled a request.
    responded_at: Option<Instant>,
}

/// The nodes of a client, identified by the index of their URL.
#[derive(Debug)]
pub(super) struct NodeSelector {
    /// Has its own connections, so that a check never waits behind an upload.
    http: reqwest::Client,
    urls: Vec<String>,
    preferred: Mutex<PreferredNode>,
}

impl NodeSelector {
    pub(super) fn new(http: reqwest::Client, urls: Vec<String>) -> Self {
        Self { http, urls, preferred: Mutex::default() }
    }

    /// Returns the first ready node, starting at the preferred one, or else the first that
    /// responds. The check happens before the request is sent, because most writes cannot safely be
    /// retried on another node.
    pub(super) async fn choose(&self) -> usize {
        let PreferredNode { index, responded_at } = *self.preferred.lock();
        if self.urls.len() == 1 || responded_at.is_some_and(|at| at.elapsed() < RESPONSE_AGE_MAX) {
            return index;
        }
        let health = self.check(index, CHECK_TIMEOUT).await;
        if health == NodeHealth::Ready {
            return index;
        }
        match self.find_other(index).boxed().await {
            Some((other, NodeHealth::Ready)) => other,
            // No node is ready. Switch only if the preferred one has not responded at all.
            Some((other, _)) if health != NodeHealth::NotReady => other,
            _ => index,
        }
    }

    /// Sends the next requests to a node that has just responded.
    pub(super) fn prefer(&self, index: usize) {
        *self.preferred.lock() = PreferredNode { index, responded_at: Some(Instant::now()) };
    }

    /// Makes the next call of `choose` start with a health check of the node `index`.
    pub(super) fn start_at(&self, index: usize) {
        let index = index % self.urls.len();
        *self.preferred.lock() = PreferredNode { index, responded_at: None };
    }

    /// Runs `request`. Returns `None` if its node goes silent while another one responds.
    pub(super) async fn watch<T>(
        &self,
        index: usize,
        request: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            result = request => Some(result),
            // Boxed, so that the checks do not enlarge the future of every command.
            other = self.wait_for_silence(index).boxed(), if self.urls.len() > 1 => {
                self.start_at(other);
                None
            }
        }
    }

    /// Waits until the node `index` is silent and another node responds, and returns that other
    /// node.
    async fn wait_for_silence(&self, index: usize) -> usize {
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            if self.check(index, SILENCE_MAX).await == NodeHealth::Silent
                && let Some((other, _)) = self.find_other(index).await
            {
                return other;
            }
        }
    }

    /// Returns the first ready node after `index`, or else the first that responds.
    async fn find_other(&self, index: usize) -> Option<(usize, NodeHealth)> {
        let mut checks = FuturesOrdered::new();
        for other in (index + 1..self.urls.len()).chain(0..index) {
            checks.push_back(async move { (other, self.check(other, CHECK_TIMEOUT).await) });
        }
        let mut responsive = None;
        while let Some((other, health)) = checks.next().await {
            match health {
                NodeHealth::Ready => return Some((other, health)),
                NodeHealth::NotReady => responsive = responsive.or(Some((other, health))),
                NodeHealth::Closed | NodeHealth::Silent => {}
            }
        }
        responsive
    }

    async fn check(&self, index: usize, timeout: Duration) -> NodeHealth {
        let url = format!("{}/health/ready", self.urls[index]);
        match self.http.get(url).timeout(timeout).send().await {
            Ok(response) if response.status().is_success() => NodeHealth::Ready,
            Ok(_) => NodeHealth::NotReady,
            Err(error) if error.is_timeout() => NodeHealth::Silent,
            Err(_) => NodeHealth::Closed,
        }
    }
}
