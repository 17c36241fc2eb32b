//! A single subscription and its position in the feed.

use std::sync::Arc;

use aerodb_engine::view::QueryError;
use bytes::Bytes;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::change_cache::CacheLookup;
use super::filter_work::shared_thread_meter;
use super::page::{ChangeBatch, matching_changes, read_changes};
use super::{FeedHandle, SubscriptionRequest};
use aerodb_api_http::budget::{LARGE_RESPONSE_BYTES, MemoryBudgets, isolate_handler};
use aerodb_api_http::error::Problem;
use aerodb_api_http::metrics::GaugeGuard;
use aerodb_api_http::panics;

/// Delivers a collection's changes in batches. It holds only its position and the batch being read.
pub struct Subscription {
    feed: FeedHandle,
    wanted: Arc<SubscriptionRequest>,
    /// All changes up to this revision have been delivered.
    since: u64,
    /// The resume position within the next revision, if that revision was partly delivered.
    resume_at: Option<u32>,
    /// The approximate number of changes left to deliver.
    left: usize,
    doing: SubscriptionState,
    /// Signals new changes. `None` until the subscription first has to wait.
    news: Option<watch::Receiver<()>>,
    /// The disk read in progress. It runs as a task that survives cancellation of `next`, because a
    /// waiter that is no longer polled would block the queue for permits.
    reading: Option<AbortOnDropHandle<Result<ChangeBatch, Problem>>>,
    _counted: GaugeGuard,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SubscriptionState {
    /// The cache may be incomplete, so only a disk read can confirm that it has caught up.
    CatchingUp,
    /// It is reading from the cache.
    KeepingUp,
    /// It has delivered all changes.
    Waiting,
    Ended,
}

impl Subscription {
    pub(super) fn new(feed: FeedHandle, wanted: SubscriptionRequest, since: u64) -> Self {
        let _counted = GaugeGuard::new(feed.0.metrics.subscriptions.clone());
        let left = wanted.end.map_or(usize::MAX, |end| end.changes);
        let (wanted, doing) = (Arc::new(wanted), SubscriptionState::CatchingUp);
        Self {
            feed,
            wanted,
            since,
            resume_at: None,
            left,
            doing,
            news: None,
            reading: None,
            _counted,
        }
    }

    /// Returns the next batch, waiting for new changes if necessary. The first call never waits.
    /// Returns `None` when the subscription has ended, or has caught up and the node is stopping.
    ///
    /// This method is cancellation safe.
    ///
    /// # Errors
    /// When the next changes are no longer retained, the credential is no longer valid,
    /// the collection was dropped, or storage failed.
    pub async fn next(&mut self) -> Result<Option<ChangeBatch>, Problem> {
        if self.reading.is_none() {
            let goes_on = match self.doing {
                SubscriptionState::CatchingUp | SubscriptionState::KeepingUp => true,
                SubscriptionState::Waiting => self.wait().await,
                SubscriptionState::Ended => false,
            };
            if !goes_on {
                return Ok(None);
            }
            if let Some(part) = self.take_recent()? {
                return Ok(Some(part));
            }
            self.doing = SubscriptionState::CatchingUp;
        }
        let read = || {
            let from = (self.since, self.resume_at.unwrap_or(0));
            // Finish a partly delivered revision, even if that exceeds the limit.
            let left = if self.resume_at.is_some() { self.left.max(1) } else { self.left };
            let reading = read_changes(self.feed.clone(), self.wanted.clone(), from, left);
            AbortOnDropHandle::new(panics::spawn(reading))
        };
        let part = self.reading.get_or_insert_with(read).await;
        self.reading = None;
        let part = part.map_err(Problem::from_join_error)??;
        (self.since, self.resume_at) = (part.revision, part.resume_at);
        self.left = self.left.saturating_sub(part.changes.len());
        self.doing = match (part.last, part.more) {
            (true, _) => SubscriptionState::Ended,
            (false, true) => SubscriptionState::CatchingUp,
            (false, false) => SubscriptionState::Waiting,
        };
        Ok(Some(part))
    }

    /// The first batch, for a response. A large one needs a build slot, and is read again if the
    /// request has to wait for it.
    ///
    /// # Errors
    /// As [`Self::next`], and when the request gets no build slot.
    pub async fn read_first(
        &mut self,
        budgets: &MemoryBudgets,
    ) -> Result<Option<ChangeBatch>, Problem> {
        let start = (self.since, self.resume_at, self.left, self.doing);
        while let Some(batch) = self.next().await? {
            let changes = batch.changes.iter().map(|delivered| &delivered.change);
            let images = changes.flat_map(|change| change.before.iter().chain(&change.after));
            let bytes = images.map(Bytes::len).sum();
            if let Some(batch) = budgets.admit_read(batch, bytes).await? {
                if bytes > LARGE_RESPONSE_BYTES {
                    isolate_handler().await;
                }
                return Ok(Some(batch));
            }
            (self.since, self.resume_at, self.left, self.doing) = start;
        }
        Ok(None)
    }

    /// Fails if the subscriber is no longer valid.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub fn confirm(&self) -> Result<(), Problem> {
        self.wanted.confirm(&*self.feed.0.node.local_view()?)
    }

    /// Whether it has delivered only a part of a revision so far.
    pub fn is_within_revision(&self) -> bool {
        self.resume_at.is_some()
    }

    /// The revision up to which all changes were delivered, and whether more are available.
    pub fn progress(&mut self) -> (u64, bool) {
        let waits = self.doing == SubscriptionState::Waiting;
        // Changes in other collections do not wake the subscription, but its position advances.
        if waits
            && let Some(CacheLookup { batch: None, to, .. }) =
                self.feed.0.recent.after(self.wanted.place(), self.since)
        {
            self.since = to;
        }
        (self.since, !waits)
    }

    /// Waits until there may be new changes. Returns false if the feed has stopped.
    async fn wait(&mut self) -> bool {
        let Some(news) = &mut self.news else {
            let recent = &self.feed.0.recent;
            self.news =
                Some(recent.follow(self.wanted.place(), &self.wanted.collection, self.since));
            // Changes that arrived just before this are not signalled again.
            return true;
        };
        let is_followed = tokio::select! {
            biased;
            () = self.feed.0.stopped.cancelled() => return false,
            changed = news.changed() => changed.is_ok(),
        };
        if !is_followed {
            self.news = None;
        }
        true
    }

    /// The next batch, if it can be built from memory.
    fn take_recent(&mut self) -> Result<Option<ChangeBatch>, Problem> {
        // The end revision may be newer than the cache. Reading from disk also makes the batches
        // identical on all nodes.
        if self.wanted.end.is_some() || self.resume_at.is_some() {
            return Ok(None);
        }
        // Reset before the lookup, so that later changes wake the subscription again.
        if let Some(news) = &mut self.news {
            news.mark_unchanged();
        }
        let feed = &self.feed.0;
        let Some(found) = feed.recent.after(self.wanted.place(), self.since) else {
            return Ok(None);
        };
        if found.batch.is_none() && self.doing != SubscriptionState::Waiting {
            return Ok(None);
        }
        if found.batch.as_ref().is_some_and(|batch| batch.bytes > feed.options.split_bytes()) {
            // Read it from disk in parts, or every client would serialize all of it at once.
            return Ok(None);
        }
        // Take the view after the lookup, so that it is at least as recent as the cached changes.
        let view = feed.node.local_view()?;
        self.wanted.confirm(&view)?;
        let (caller, collection) = (&self.wanted.caller, &self.wanted.collection);
        if caller.is_bound_by_policies()
            && (view.policies_have_lookups(collection)
                || caller.who(&view).is_ok_and(|who| view.policies_run_sql(collection, &who)))
        {
            return Ok(None);
        }
        let access = self.wanted.access(&view)?;
        let fields = self.wanted.readable_fields(&view, self.since)?;
        feed.metrics.from_memory.inc();
        let changes = found.batch.as_ref().map_or(&[][..], |batch| batch.changes.as_slice());
        let new = changes.iter().filter(|change| change.revision > self.since).cloned();
        let is_visible_now =
            |id: &str| view.admits_latest_from_memory(&access, &self.wanted.collection, id);
        let filter = self.wanted.filter.as_ref();
        let meter = shared_thread_meter();
        let changes = match matching_changes(new, &access, filter, &meter, is_visible_now) {
            Ok(Some(changes)) => changes,
            Ok(None) | Err(QueryError::TooExpensive(_)) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        self.since = found.to;
        self.doing = match (self.doing, found.more) {
            (SubscriptionState::CatchingUp, _) => SubscriptionState::CatchingUp,
            (_, true) => SubscriptionState::KeepingUp,
            (_, false) => SubscriptionState::Waiting,
        };
        let more = self.doing != SubscriptionState::Waiting;
        let batch = ChangeBatch { changes, revision: found.to, more, last: false, resume_at: None };
        Ok(Some(batch.mask(&fields)))
    }
}
