//! `LISTEN`: follows the change feed of the stored notifications. The feed is the same on every
//! node, so a listener misses nothing in a failover.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;

use aerodb_api_http::error::Problem;
use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::SQL_NOTIFICATIONS;
use aerodb_engine::view::{EventImages, FeedCursor, QueryError};
use aerodb_raft::ReadConsistency;
use aerodb_sql::SqlResult;
use aerodb_sql::base::sqlstate;
use serde::Deserialize;

use crate::errors::build_hinted_error;
use crate::transaction::truncate_name;
use crate::{DatabaseSession, convert_problem};

/// The maximum number of channels that one connection listens to.
const CHANNELS_MAX: usize = 1_000;
/// The maximum number and size of the events that a listener reads from the feed at once.
const PAGE_EVENTS_MAX: usize = 256;
const PAGE_BYTES_MAX: usize = 128 << 10;

/// The channels by name, each with the revision after which its notifications are delivered.
pub(crate) type ListenedChannels = Arc<BTreeMap<String, u64>>;

/// A message of `NOTIFY`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize)]
pub struct ChannelNotification {
    /// The connection that sent it, or 0 if it did not come from a connection.
    pub process_id: i32,
    /// The name of the channel.
    pub channel: String,
    /// The content.
    pub payload: String,
}

/// A session's subscriptions, and its position in the feed of notifications.
#[derive(Default)]
pub(crate) struct NotificationListener {
    pub(crate) channels: ListenedChannels,
    /// Set while there are channels.
    cursor: Option<FeedCursor>,
    pending: VecDeque<ChannelNotification>,
}

impl NotificationListener {
    pub(crate) fn is_listening(&self) -> bool {
        self.cursor.is_some()
    }

    /// Applies the `LISTEN` and `UNLISTEN` statements of a committed transaction. The cursor never
    /// moves back, so no notification is delivered twice.
    pub(crate) fn replace_channels(&mut self, channels: ListenedChannels) {
        let earliest = channels.values().min().map(|revision| FeedCursor::after(*revision));
        self.cursor = earliest.map(|start| self.cursor.map_or(start, |cursor| cursor.max(start)));
        self.pending.retain(|notification| channels.contains_key(&notification.channel));
        self.channels = channels;
    }

    /// Reads the feed up to the next page that has a notification for this listener.
    fn read_feed(&mut self, view: &StateView) -> Result<(), QueryError> {
        let Some(collection) = view.system_collection(SQL_NOTIFICATIONS.name) else {
            return Ok(());
        };
        let Some(cursor) = &mut self.cursor else { return Ok(()) };
        while self.pending.is_empty() && cursor.revision < view.revision() {
            if !view.may_have_changed(&collection, cursor.revision) {
                *cursor = FeedCursor::after(view.revision());
                break;
            }
            let images = EventImages::After;
            let (page, next) =
                view.read_feed_part(images, &collection, *cursor, PAGE_EVENTS_MAX, PAGE_BYTES_MAX)?;
            *cursor = next;
            // As in PostgreSQL, equal notifications of one transaction are delivered once.
            let mut seen = HashSet::new();
            for event in &page.items {
                if let Some(body) = &event.after
                    && let Ok(notification) = serde_json::from_slice::<ChannelNotification>(body)
                    && self
                        .channels
                        .get(&notification.channel)
                        .is_some_and(|listened_since| *listened_since < event.revision)
                    && seen.insert((event.revision, notification.clone()))
                {
                    self.pending.push_back(notification);
                }
            }
            if !page.more {
                break;
            }
        }
        Ok(())
    }
}

impl DatabaseSession {
    /// The next notification that is due. There are none inside a transaction. An error ends the
    /// session.
    pub fn take_notification(&mut self) -> SqlResult<Option<ChannelNotification>> {
        if !self.listener.is_listening() || self.transaction.start.is_some() {
            return Ok(None);
        }
        let view = self.view()?;
        self.check_login()?;
        if let Err(error) = self.listener.read_feed(&view) {
            self.is_closed = true;
            let QueryError::Compacted { .. } = error else {
                return Err(convert_problem(&error.into()));
            };
            let seconds = SQL_NOTIFICATIONS.history_seconds;
            let message = format!("the connection is over {seconds} s behind its notifications");
            let hint = "Read them promptly, and keep the transactions of a listener short.";
            return Err(build_hinted_error(sqlstate::PROGRAM_LIMIT_EXCEEDED, message, hint));
        }
        Ok(self.listener.pending.pop_front())
    }

    /// Starts listening to `channel` when the transaction commits.
    pub(crate) async fn listen(&mut self, channel: &str) -> SqlResult<()> {
        // Payloads can come from tables that a read-only key cannot read.
        if !self.caller.can_run_transactions() {
            return Err(self.refuse_write("LISTEN"));
        }
        let mut view = self.read_current().await?;
        if view.system_collection(SQL_NOTIFICATIONS.name).is_none() {
            let created = Box::pin(self.create_notification_store()).await;
            created.map_err(|problem| self.report_write_problem(&problem))?;
            view = self.read_current().await?;
        }
        let channel = truncate_name(channel);
        let channels = self.edit_channels();
        if channels.len() >= CHANNELS_MAX && !channels.contains_key(channel) {
            let message = format!("the connection exceeds channels_max ({CHANNELS_MAX})");
            return Err(build_hinted_error(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                message,
                "Use fewer channels.",
            ));
        }
        channels.entry(channel.to_owned()).or_insert(view.revision());
        Ok(())
    }

    async fn create_notification_store(&self) -> Result<(), Problem> {
        let write = SystemWrite::new().create(&SQL_NOTIFICATIONS)?;
        self.state.write_as_service(write, None).await.map(drop)
    }

    /// Stops listening to one channel, or to all, when the transaction commits.
    pub(crate) fn unlisten(&mut self, channel: Option<&str>) {
        let channel = channel.map(truncate_name);
        self.edit_channels().retain(|name, _| channel.is_some_and(|channel| channel != name));
    }

    /// Returns the transaction's copy of the channels, which takes effect when it commits.
    fn edit_channels(&mut self) -> &mut BTreeMap<String, u64> {
        let staged = &mut self.transaction.effects.channels;
        Arc::make_mut(staged.get_or_insert_with(|| self.listener.channels.clone()))
    }

    /// Lets a listener receive the notifications of its own write before `ReadyForQuery`.
    pub(crate) async fn wait_for_own_notifications(&self, revision: u64) {
        if self.listener.is_listening() || self.transaction.effects.channels.is_some() {
            // If this fails, they only arrive later.
            let _ = Box::pin(self.state.fresh(ReadConsistency::AtLeast { revision })).await;
        }
    }
}
