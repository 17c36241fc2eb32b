//! Persistent topics. Their messages go through the Raft log, so they have the same order on every
//! node, are retained for a configured time and can be replayed.
//!
//! Each node reads new messages once and delivers them to its members in order. A member that is
//! too slow or requests a replay reads stored messages separately until it has caught up.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aerodb_engine::filter::Filter;
use aerodb_engine::order::SortOrder;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::projection::Projection;
use aerodb_engine::view::{FeedCursor, ListQuery};
use aerodb_engine::{json, rfc3339};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::sync::watch;
use tokio::time::sleep;
use uuid::Uuid;

use super::channel::ChannelMembers;
use super::event::{
    ChannelEvent, ChannelEventKind, ChannelId, ChannelMessage, MessagePayload, MessagePosition,
};
use super::limits::{
    KEPT_PAYLOAD_BYTES_MAX, REPLAY_MESSAGES_MAX, REPLAY_PAGE_BYTES, REPLAY_PAGE_MESSAGES,
    TAIL_PAGE_BYTES, TAIL_PAGE_MESSAGES, TOPICS_MAX,
};
use super::{ChannelHub, ReplayRange, check_length};
use aerodb_api_core::access::SystemDocuments;
use aerodb_api_core::outbox::QueueWatch;
use aerodb_api_http::budget::BacklogItem;
use aerodb_api_http::error::{Code, Problem};

/// The persistent topics. A name that ends in `*` matches all topics with that prefix.
pub(crate) const TOPICS: SystemCollection =
    SystemCollection { name: "_topics", indexes: &[], history_seconds: 0 };

/// The messages of persistent topics.
pub(crate) const MESSAGES: SystemCollection = SystemCollection {
    name: "_messages",
    indexes: &[
        r#"{"name":"place","fields":["topic","private","_revision"]}"#,
        r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#,
    ],
    // If a node falls further behind than this, its members catch up individually.
    history_seconds: 600,
};

/// How long the delivery task waits to batch new messages.
const GATHER: Duration = Duration::from_millis(2);
/// The delay while there are no persistent topics. Creating one ends it.
const GATHER_IDLE: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(1);

/// The configuration of a persistent topic.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TopicConfig {
    /// The topic name, or a prefix followed by `*`.
    #[serde(skip_serializing)]
    pub(crate) id: String,
    /// How long messages are kept.
    pub(crate) keep_seconds: u64,
}

/// A stored message.
#[derive(Debug, Serialize, Deserialize)]
struct StoredMessage {
    #[serde(default, skip_serializing)]
    id: String,
    #[serde(rename = "_revision", default, skip_serializing)]
    revision: u64,
    topic: String,
    private: bool,
    /// Always `broadcast`. Stored so that policies can test it.
    extension: String,
    event: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    payload: Option<Box<RawValue>>,
    /// A payload that is not JSON, as base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    binary: Option<String>,
    /// The sender ID, which only the sender's node can resolve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sender: Option<String>,
    expires_at: String,
}

/// Persistent topics known to this node.
#[derive(Debug, Default)]
pub(super) struct PersistentTopics {
    configured: RwLock<BTreeMap<String, u64>>,
    /// The revision at which `configured` was last current.
    known: watch::Sender<u64>,
    /// Delivery has started for messages up to this revision.
    begun: AtomicU64,
    /// Delivery has finished for messages up to this revision.
    delivered: AtomicU64,
}

impl PersistentTopics {
    /// Returns a topic's retention period, or `None` if it is not persistent.
    pub(super) fn topic_retention_seconds(&self, topic: &str) -> Option<u64> {
        find_retention(&self.configured.read(), topic)
    }

    /// Waits until this node has loaded the topic configuration at `revision`.
    pub(super) async fn wait_for_revision(&self, revision: u64) {
        // The sender lives as long as `self`, so this cannot fail.
        let _ = self.known.subscribe().wait_for(|known| *known >= revision).await;
    }

    /// The revision up to which all messages have been delivered.
    pub(super) fn delivered(&self) -> u64 {
        self.delivered.load(Ordering::SeqCst)
    }
}

/// Looks up the retention period by exact name, and then by longest prefix.
fn find_retention(configured: &BTreeMap<String, u64>, topic: &str) -> Option<u64> {
    if let Some(seconds) = configured.get(topic) {
        return Some(*seconds);
    }
    let patterns =
        configured.iter().filter_map(|(name, seconds)| Some((name.strip_suffix('*')?, seconds)));
    let matching = patterns.filter(|(beginning, _)| topic.starts_with(beginning));
    matching.max_by_key(|(beginning, _)| beginning.len()).map(|(_, seconds)| *seconds)
}

/// Commits a message. Every node delivers it when it applies the revision.
pub(super) async fn write(
    hub: &ChannelHub,
    channel: &ChannelId,
    event: &str,
    payload: MessagePayload,
    sender: Option<u64>,
    keep_seconds: u64,
) -> Result<(), Problem> {
    check_length(
        "the payload of a persistent message",
        payload.bytes().len(),
        KEPT_PAYLOAD_BYTES_MAX,
    )?;
    let (payload, binary) = match payload {
        MessagePayload::Json(text) => {
            let text = serde_json::from_slice(&text);
            (
                Some(text.map_err(|error| {
                    Problem::new(
                        Code::InvalidJson,
                        format!("the payload is not valid JSON: {error}"),
                    )
                })?),
                None,
            )
        }
        MessagePayload::Binary(bytes) => (None, Some(STANDARD.encode(bytes))),
    };
    let stored = StoredMessage {
        id: String::new(),
        revision: 0,
        topic: channel.topic.clone(),
        private: channel.private,
        extension: "broadcast".to_owned(),
        event: event.to_owned(),
        payload,
        binary,
        sender: sender.map(|member| hub.format_sender_id(member)),
        expires_at: rfc3339(hub.0.state.now_ms() + keep_seconds * 1_000),
    };
    let write = SystemWrite::new().insert(&MESSAGES, &Uuid::now_v7().to_string(), &stored)?;
    hub.0.state.write_as_service(write, None).await.map(drop)
}

impl StoredMessage {
    fn channel(&self) -> ChannelId {
        ChannelId { topic: self.topic.clone(), private: self.private }
    }

    /// Converts the message into a channel event.
    fn into_event(self, replayed: bool) -> Arc<ChannelEvent> {
        let channel = self.channel();
        let payload = match (self.payload, self.binary) {
            (_, Some(binary)) => {
                MessagePayload::Binary(STANDARD.decode(binary).unwrap_or_default().into())
            }
            (Some(payload), None) => {
                MessagePayload::Json(Bytes::from(String::from(Box::<str>::from(payload))))
            }
            (None, None) => MessagePayload::Json(Bytes::from_static(b"null")),
        };
        let kept = Some(MessagePosition { id: self.id, revision: self.revision, replayed });
        Arc::new(ChannelEvent::new(
            channel,
            ChannelEventKind::Broadcast(ChannelMessage {
                event: self.event,
                payload,
                log_position: kept,
            }),
        ))
    }
}

/// Delivers newly committed persistent messages to this node's members.
pub(super) async fn follow(hub: ChannelHub) {
    let mut changed = hub.0.state.changed();
    let mut marks = TopicMarks::default();
    loop {
        // Mark before reading, so that no later write is missed.
        changed.mark_unchanged();
        let topics = QueueWatch::begin(&hub.0.state, &TOPICS);
        if let Err(problem) = poll_changes(&hub, &mut marks).await {
            tracing::warn!(
                error = problem.cause().unwrap_or(problem.detail()),
                "failed to read persistent topics"
            );
            sleep(RETRY).await;
            continue;
        }
        if changed.changed().await.is_err() {
            return;
        }
        if hub.0.persistent_topics.configured.read().is_empty() {
            topics.wait(GATHER_IDLE).await;
        } else {
            sleep(GATHER).await;
        }
    }
}

/// The write counters of the two collections at the last poll.
#[derive(Default)]
struct TopicMarks {
    topics: u64,
    messages: Option<u64>,
}

async fn poll_changes(hub: &ChannelHub, marks: &mut TopicMarks) -> Result<(), Problem> {
    let topics = SystemDocuments::on_this_node(&hub.0.state, &TOPICS)?;
    let mark = topics.write_counter()?;
    if mark != marks.topics {
        let items = topics.list(ListQuery::of(TOPICS_MAX)).await?.items;
        let read =
            |item: &Bytes| serde_json::from_slice::<TopicConfig>(item).map_err(Problem::internal);
        let configured =
            items.iter().map(|item| read(item).map(|topic| (topic.id, topic.keep_seconds)));
        *hub.0.persistent_topics.configured.write() = configured.collect::<Result<_, _>>()?;
        marks.topics = mark;
    }
    hub.0.persistent_topics.known.send_replace(topics.revision());
    let messages = SystemDocuments::on_this_node(&hub.0.state, &MESSAGES)?;
    let (mark, revision) = (messages.write_counter()?, messages.revision());
    let delivered = hub.0.persistent_topics.delivered();
    // On the first poll and after a cluster restore, start at the current revision.
    let begins = marks.messages.is_none() || revision < delivered;
    if !begins && marks.messages != Some(mark) {
        hub.0.persistent_topics.begun.store(revision, Ordering::SeqCst);
        deliver(hub, &messages, delivered).await?;
    }
    hub.0.persistent_topics.delivered.store(revision, Ordering::SeqCst);
    marks.messages = Some(mark);
    Ok(())
}

/// Delivers the messages after `since` to this node's members.
async fn deliver(
    hub: &ChannelHub,
    messages: &SystemDocuments<'_>,
    since: u64,
) -> Result<(), Problem> {
    let mut cursor = FeedCursor::after(since);
    loop {
        let (page, next) = match messages.changes(cursor, TAIL_PAGE_MESSAGES, TAIL_PAGE_BYTES).await
        {
            Err(problem) if problem.code() == Code::Compacted => {
                for channel in
                    hub.channels().into_iter().filter(|channel| hub.is_persistent(&channel.id))
                {
                    for member in channel.fall_behind(cursor.revision) {
                        hub.spawn(replay(hub.clone(), channel.clone(), member, None));
                    }
                }
                return Ok(());
            }
            page => page?,
        };
        cursor = next;
        for change in page.items {
            // The deletion of an expired message has no document.
            let Some(text) = change.after else { continue };
            let stored: StoredMessage = serde_json::from_slice(&text).map_err(Problem::internal)?;
            let Some(channel) = hub.channel(&stored.channel()) else { continue };
            let (revision, sender) =
                (stored.revision, hub.parse_sender_id(stored.sender.as_deref()));
            for member in channel.deliver(&stored.into_event(false), revision, sender) {
                hub.spawn(replay(hub.clone(), channel.clone(), member, None));
            }
        }
        if !page.more {
            return Ok(());
        }
    }
}

/// Replays stored messages to a member until it has caught up. `wanted` is set if it has just
/// joined.
pub(super) async fn replay(
    hub: ChannelHub,
    channel: Arc<ChannelMembers>,
    member: u64,
    wanted: Option<ReplayRange>,
) {
    let replayed = wanted.is_some();
    let mut begins = wanted;
    loop {
        let read = match begins {
            Some(ReplayRange::After(revision)) => Ok(revision),
            Some(ReplayRange::Latest { since_ms, limit }) => {
                find_replay_start(&hub, &channel.id, since_ms, limit).await
            }
            None => match replay_page(&hub, &channel, member, replayed).await {
                Ok(true) => return,
                Ok(false) => continue,
                Err(problem) => Err(problem),
            },
        };
        match read {
            Ok(revision) => {
                channel.record_progress(member, revision);
                begins = None;
            }
            Err(problem) => {
                let error = problem.cause().unwrap_or(problem.detail());
                tracing::warn!(
                    topic = channel.id.topic,
                    error,
                    "failed to replay persistent messages"
                );
                sleep(RETRY).await;
            }
        }
    }
}

/// Replays one page to a member. Returns true if it has caught up or left.
async fn replay_page(
    hub: &ChannelHub,
    channel: &Arc<ChannelMembers>,
    member: u64,
    replayed: bool,
) -> Result<bool, Problem> {
    let Some(reader) = channel.reader(member) else { return Ok(true) };
    let turn = reader.queue.begin_replay_read().await;
    if channel.reader(member).is_none() {
        return Ok(true);
    }
    let messages = SystemDocuments::on_this_node(&hub.0.state, &MESSAGES)?;
    let range = vec![("$gt".to_owned(), reader.after.into())];
    let query = build_query(&channel.id, ("_revision", range), "_revision", REPLAY_PAGE_MESSAGES)?;
    let page = messages.list(ListQuery { bytes_max: REPLAY_PAGE_BYTES, ..query }).await?;
    let bytes = page.items.iter().map(Bytes::len).sum();
    let Some(_hold) = reader.queue.backlog().try_hold(BacklogItem::of(&*page.items, bytes)) else {
        return Ok(false);
    };
    drop(turn);
    for item in &page.items {
        let stored: StoredMessage = serde_json::from_slice(item).map_err(Problem::internal)?;
        let revision = stored.revision;
        let is_wanted = reader.own || hub.parse_sender_id(stored.sender.as_deref()) != Some(member);
        if is_wanted && !reader.queue.deliver(&stored.into_event(replayed)).await {
            return Ok(true);
        }
        channel.record_progress(member, revision);
    }
    Ok(page.next_cursor.is_none()
        && channel.go_live(member, page.revision, &hub.0.persistent_topics.begun))
}

/// Returns the revision before the last `limit` messages since `since_ms`.
async fn find_replay_start(
    hub: &ChannelHub,
    channel: &ChannelId,
    since_ms: u64,
    limit: usize,
) -> Result<u64, Problem> {
    let messages = SystemDocuments::on_this_node(&hub.0.state, &MESSAGES)?;
    let range = vec![("$gte".to_owned(), rfc3339(since_ms).into())];
    let query = build_query(
        channel,
        ("_created_at", range),
        "_revision.desc",
        limit.clamp(1, REPLAY_MESSAGES_MAX),
    )?;
    let select = Some(Projection::parse("_revision")?);
    let page = messages.list(ListQuery { select, ..query }).await?;
    let Some(first) = page.items.last().filter(|_| limit > 0) else { return Ok(page.revision) };
    let first: serde_json::Value = serde_json::from_slice(first).map_err(Problem::internal)?;
    let revision = first["_revision"].as_u64();
    Ok(revision.ok_or_else(|| Problem::internal("a stored message has no revision"))? - 1)
}

fn build_query(
    channel: &ChannelId,
    (field, range): (&str, Vec<(String, json::Value)>),
    order: &str,
    limit: usize,
) -> Result<ListQuery, Problem> {
    let filter = json::Value::Object(vec![
        ("topic".to_owned(), channel.topic.as_str().into()),
        ("private".to_owned(), json::Value::Bool(channel.private)),
        (field.to_owned(), json::Value::Object(range)),
    ]);
    Ok(ListQuery {
        filter: Some(Filter::parse(&filter).map_err(Problem::internal)?),
        order: SortOrder::parse(order).map_err(Problem::internal)?,
        ..ListQuery::of(limit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_config_of_the_longest_prefix_applies() {
        let configured = [("room:*", 1), ("room:vip:*", 2), ("room:vip:x", 3), ("log", 4)];
        let configured = configured.map(|(name, seconds)| (name.to_owned(), seconds)).into();
        for (topic, seconds) in [
            ("room:a", Some(1)),
            ("room:vip:a", Some(2)),
            ("room:vip:x", Some(3)),
            ("room", None),
            ("log", Some(4)),
            ("logs", None),
        ] {
            assert_eq!(find_retention(&configured, topic), seconds, "{topic}");
        }
    }
}
