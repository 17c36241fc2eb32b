//! The changes that a trigger follows.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::credential::USERS;
use aerodb_engine::view::{EventImages, FeedCursor, FeedEvent};
use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::triggers::{Trigger, parsed};
use aerodb_api_core::access::{ChangesRequest, SystemDocuments, subscribe};
use aerodb_api_core::caller::{Caller, RouteAccess};
use aerodb_api_core::feed::Subscription;
use aerodb_api_core::state::{ApiState, FreshnessMode};
use aerodb_api_http::error::Problem;

/// Changes of users that are read at a time.
const USERS_READ_MAX: usize = 100;
const USERS_READ_BYTES_MAX: usize = 1 << 20;
/// How often it is looked for new users at most.
const USERS_READ: Duration = Duration::from_millis(100);

// A new leader goes on from the position of the last one, which may be some time ago.
const _: () = assert!(USERS.history_seconds >= 600, "sign-ups are missed when the leader changes");

/// Where changes come from.
pub(super) enum ChangeSource {
    Documents(Subscription),
    Users(UserFeed),
}

/// Reads the changes of users, which no subscription shows.
pub(super) struct UserFeed {
    state: ApiState,
    /// Everything before this position was read.
    cursor: FeedCursor,
    changed: watch::Receiver<u64>,
    pace: Interval,
}

impl ChangeSource {
    /// The changes that `trigger` follows behind the revision `since`.
    pub(super) async fn open(
        state: &ApiState,
        trigger: &Trigger,
        since: u64,
    ) -> Result<Self, Problem> {
        let Trigger::Database { collection, filter, .. } = trigger else {
            let mut pace = interval(USERS_READ);
            pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
            return Ok(Self::Users(UserFeed {
                state: state.clone(),
                cursor: FeedCursor::after(since),
                changed: state.changed(),
                pace,
            }));
        };
        let caller = Caller::authorized(state.service_caller()?, RouteAccess::default())?;
        let wanted = ChangesRequest {
            mode: FreshnessMode::Stale { max_staleness: None },
            since,
            filter: parsed(filter.as_ref(), aerodb_engine::filter::Filter::parse_stored)?,
            images: EventImages::Both,
            follows: true,
            limit: None,
        };
        Ok(Self::Documents(subscribe(state, caller, collection, wanted).await?.1))
    }

    /// The next changes, and the revision up to which all are read; `None` once the node stops.
    /// A caller that gives up waiting loses nothing.
    pub(super) async fn next(&mut self) -> Result<Option<(Vec<Arc<FeedEvent>>, u64)>, Problem> {
        match self {
            Self::Documents(changes) => {
                let part = changes.next().await?;
                Ok(part.map(|part| {
                    (part.changes.into_iter().map(|told| told.change).collect(), part.revision)
                }))
            }
            Self::Users(users) => users.next().await,
        }
    }
}

impl UserFeed {
    async fn next(&mut self) -> Result<Option<(Vec<Arc<FeedEvent>>, u64)>, Problem> {
        while self.state.local()?.revision() <= self.cursor.revision {
            if self.changed.changed().await.is_err() {
                return Ok(None);
            }
        }
        if self.cursor.resume_at.is_none() {
            self.pace.tick().await;
        }
        let users = SystemDocuments::on_this_node(&self.state, &USERS)?;
        let (found, next) =
            users.changes(self.cursor, USERS_READ_MAX, USERS_READ_BYTES_MAX).await?;
        self.cursor = next;
        Ok(Some((found.items.into_iter().map(Arc::new).collect(), next.revision)))
    }
}
