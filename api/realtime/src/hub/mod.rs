//! Cluster-wide channels: broadcast, presence and persistent topics.
//!
//! A connection has one [`EventQueue`], through which it receives events, and a
//! [`ChannelMembership`] for each joined channel. The hubs on different nodes exchange the messages
//! in `wire`:
//!
//! - A broadcast goes to local members and once to every other node. Delivery is best-effort.
//! - Each node owns the presence of its members, and other nodes repair their copies after message
//!   loss (`presence`, `gossip`).
//! - Persistent messages go through the Raft log instead, and every node delivers them from its own
//!   state (`persistent_topics`).

mod channel;
mod event;
mod gossip;
mod limits;
mod metrics;
mod operator_views;
pub(crate) mod persistent_topics;
mod presence;
mod queue;
pub(crate) mod sql_broadcasts;
mod wire;

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use aerodb_raft::Messages;
use bytes::Bytes;
use futures::future::join;
use parking_lot::{Mutex, RwLock};
use serde_json::{Map, Value};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use channel::{ChannelListener, ChannelMembers, TopicProgress};
pub use event::{
    ChannelEvent, ChannelEventKind, ChannelId, ChannelMessage, MessagePayload, MessagePosition,
};
pub(super) use limits::TOPICS_MAX;
use limits::{ANSWER_TIME_MAX, PRESENCE_BYTES_MAX, PRESENCE_KEY_BYTES_MAX};
pub use limits::{
    EVENT_BYTES_MAX, PAYLOAD_BYTES_MAX, REQUEST_BYTES_MAX, REQUEST_MESSAGES_MAX, TOPIC_BYTES_MAX,
};
use metrics::Metrics;
pub use operator_views::ConnectionControl;
pub(super) use persistent_topics::{MESSAGES, TOPICS};
use presence::{PresenceEntry, PresenceTracker};
pub use queue::{EventQueue, QueueSender, queue};
use wire::HubMessage;
pub(super) use wire::{ConnectionAction, DirectMessage, OperatorQuery};

/// A member's options.
#[derive(Clone, Debug, Default)]
pub struct JoinOptions {
    /// Whether the member receives its own messages.
    pub own: bool,
    /// Whether the member receives presence events.
    pub presence: bool,
    /// Messages to replay from a persistent topic.
    pub replay: Option<ReplayRange>,
}

/// Earlier messages of a persistent topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayRange {
    /// All messages after this revision.
    After(u64),
    /// The most recent messages, no older than a given time.
    Latest {
        /// The earliest time of a message, in milliseconds since the epoch.
        since_ms: u64,
        /// The maximum number of messages.
        limit: usize,
    },
}

/// The channels of this node. Cheap to clone.
#[derive(Clone)]
pub struct ChannelHub(Arc<HubState>);

struct HubState {
    state: ApiState,
    messages: Messages,
    /// Channels with members on this node. Lock order: `presence`, this, then a channel's members.
    channels: RwLock<HashMap<ChannelId, Arc<ChannelMembers>>>,
    presence: Mutex<PresenceTracker>,
    /// Wakes the task that publishes presence changes.
    presence_changed: Notify,
    /// Nodes from which missed presence changes are being fetched.
    repairing: Mutex<HashSet<u64>>,
    /// Distinguishes this run of the process from earlier ones.
    incarnation: u64,
    /// The origin of this node's presence clock.
    started: Instant,
    members: AtomicU64,
    persistent_topics: persistent_topics::PersistentTopics,
    metrics: Metrics,
    /// The connections of this node.
    clients: OnceLock<Arc<dyn ConnectionControl>>,
}

impl ChannelHub {
    /// Starts this node's hub, which runs until shutdown.
    pub fn start(state: ApiState) -> Self {
        // Names and labels are constants.
        let metrics =
            Metrics::new(state.front().registry()).unwrap_or_else(|error| unreachable!("{error}"));
        let incarnation = rand::random();
        let hub = Self(Arc::new(HubState {
            messages: state.messages(),
            channels: RwLock::default(),
            presence: Mutex::new(PresenceTracker::new(incarnation)),
            presence_changed: Notify::new(),
            repairing: Mutex::default(),
            incarnation,
            started: Instant::now(),
            members: AtomicU64::new(0),
            persistent_topics: persistent_topics::PersistentTopics::default(),
            metrics,
            clients: OnceLock::new(),
            state,
        }));
        sql_broadcasts::register_hub(&hub);
        gossip::start(&hub);
        hub.spawn(persistent_topics::follow(hub.clone()));
        hub
    }

    /// Spawns a task that is cancelled on shutdown.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.0.state.shutdown().clone().run_until_cancelled_owned(work));
    }

    /// Joins a channel. `queue` receives its events until the membership is dropped.
    ///
    /// # Errors
    /// If the topic name is empty or too long.
    pub fn join(
        &self,
        id: ChannelId,
        options: &JoinOptions,
        queue: &QueueSender,
    ) -> Result<ChannelMembership, Problem> {
        check_name("the topic name", &id.topic, TOPIC_BYTES_MAX)?;
        let number = self.0.members.fetch_add(1, Ordering::Relaxed);
        let progress = options.replay.map_or(TopicProgress::Live(0), |_| TopicProgress::Behind(0));
        let listener = ChannelListener::new(queue.clone(), options.own, options.presence, progress);
        let channel = {
            // Hold the presence lock, so that the initial state precedes all later diffs.
            let mut presence = self.0.presence.lock();
            let mut channels = self.0.channels.write();
            let channel = channels
                .entry(id.clone())
                .or_insert_with(|| Arc::new(ChannelMembers::new(id.clone())))
                .clone();
            if options.presence {
                channel.show_presence(listener, number, presence.state(&id));
            } else {
                channel.join(number, listener);
            }
            channel
        };
        self.0.metrics.members.inc();
        if let Some(replay) = options.replay {
            self.spawn(persistent_topics::replay(
                self.clone(),
                channel.clone(),
                number,
                Some(replay),
            ));
        }
        Ok(ChannelMembership { hub: self.clone(), channel, number, entry: Mutex::default() })
    }

    /// Sends a message to a channel's members on all nodes. Returns once the message has been
    /// forwarded or, on a persistent topic, committed.
    ///
    /// # Errors
    /// If the message is too large or could not be committed.
    pub async fn broadcast(
        &self,
        id: &ChannelId,
        event: &str,
        payload: MessagePayload,
    ) -> Result<(), Problem> {
        check_name("the topic name", &id.topic, TOPIC_BYTES_MAX)?;
        self.send(id, event, payload, None).await
    }

    async fn send(
        &self,
        id: &ChannelId,
        event: &str,
        payload: MessagePayload,
        sender: Option<u64>,
    ) -> Result<(), Problem> {
        check_name("the event name", event, EVENT_BYTES_MAX)?;
        check_length("the message payload", payload.bytes().len(), PAYLOAD_BYTES_MAX)?;
        self.0.metrics.sent.inc();
        if let Some(seconds) = self.0.persistent_topics.topic_retention_seconds(&id.topic) {
            return persistent_topics::write(self, id, event, payload, sender, seconds).await;
        }
        let binary = matches!(payload, MessagePayload::Binary(_));
        let told = HubMessage::Broadcast { channel: id.clone(), event: event.to_owned(), binary };
        // Unreachable nodes miss it.
        let _ = self.0.messages.send_to_others(wire::TOPIC, told.encode_with(payload.bytes()));
        self.deliver(id, event, payload, sender);
        Ok(())
    }

    /// Queues a message for the members on this node.
    fn deliver(&self, id: &ChannelId, event: &str, payload: MessagePayload, sender: Option<u64>) {
        let Some(channel) = self.channel(id) else { return };
        let broadcast = ChannelMessage { event: event.to_owned(), payload, log_position: None };
        let missed = channel.broadcast(
            &Arc::new(ChannelEvent::new(id.clone(), ChannelEventKind::Broadcast(broadcast))),
            sender,
        );
        self.0.metrics.missed.inc_by(missed);
    }

    /// Whether the channel's topic is persistent.
    pub fn is_persistent(&self, id: &ChannelId) -> bool {
        self.0.persistent_topics.topic_retention_seconds(&id.topic).is_some()
    }

    /// Waits until all responding nodes have loaded the persistent topic configuration at
    /// `revision`.
    pub async fn know_topics(&self, revision: u64) {
        let question = HubMessage::KnowTopics(revision).encode();
        let others = self.0.messages.ask_others(wire::TOPIC, question, ANSWER_TIME_MAX);
        let _ = timeout(
            ANSWER_TIME_MAX,
            join(self.0.persistent_topics.wait_for_revision(revision), others),
        )
        .await;
    }

    /// The payload of `presence_state` for a channel.
    pub(super) fn presence(&self, id: &ChannelId) -> Bytes {
        self.0.presence.lock().state(id)
    }

    /// Returns the channel if it has members on this node.
    fn channel(&self, id: &ChannelId) -> Option<Arc<ChannelMembers>> {
        self.0.channels.read().get(id).cloned()
    }

    /// Returns all channels with members on this node.
    fn channels(&self) -> Vec<Arc<ChannelMembers>> {
        self.0.channels.read().values().cloned().collect()
    }

    /// Milliseconds since this hub was started.
    fn now_ms(&self) -> u64 {
        u64::try_from(self.0.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Formats a local member as the sender ID that is stored with persistent messages.
    fn format_sender_id(&self, member: u64) -> String {
        format!("{:x}-{member}", self.0.incarnation)
    }

    /// Parses a sender ID, if it refers to a member on this node.
    fn parse_sender_id(&self, name: Option<&str>) -> Option<u64> {
        let (incarnation, member) = name?.split_once('-')?;
        let is_here = u64::from_str_radix(incarnation, 16) == Ok(self.0.incarnation);
        member.parse().ok().filter(|_| is_here)
    }
}

/// A connection's membership in a channel. Dropping it leaves the channel.
pub struct ChannelMembership {
    hub: ChannelHub,
    channel: Arc<ChannelMembers>,
    number: u64,
    /// The reference of the member's presence entry.
    entry: Mutex<Option<String>>,
}

impl ChannelMembership {
    /// Like [`ChannelHub::broadcast`]. The sender receives the message only if it joined with
    /// `own`.
    ///
    /// # Errors
    /// As [`ChannelHub::broadcast`].
    pub async fn broadcast(&self, event: &str, payload: MessagePayload) -> Result<(), Problem> {
        self.hub.send(&self.channel.id, event, payload, Some(self.number)).await
    }

    /// Publishes this member's presence under `key`. `meta` replaces its previous state.
    ///
    /// # Errors
    /// If the key is empty, or the key or state is too large.
    pub fn track(&self, key: &str, meta: Map<String, Value>) -> Result<(), Problem> {
        check_name("the presence key", key, PRESENCE_KEY_BYTES_MAX)?;
        let reference = Uuid::now_v7().simple().to_string();
        let entry = PresenceEntry::new(reference.clone(), self.channel.id.clone(), key, meta);
        check_length("the presence state", entry.bytes(), PRESENCE_BYTES_MAX)?;
        let former = self.entry.lock().replace(reference);
        {
            let mut presence = self.hub.0.presence.lock();
            former.iter().for_each(|former| presence.untrack(former));
            presence.track(entry);
        }
        self.hub.0.presence_changed.notify_one();
        Ok(())
    }

    /// Removes this member's presence.
    pub(crate) fn untrack(&self) {
        if let Some(reference) = self.entry.lock().take() {
            self.hub.0.presence.lock().untrack(&reference);
            self.hub.0.presence_changed.notify_one();
        }
    }

    /// Whether the channel's topic is persistent.
    pub(crate) fn is_persistent(&self) -> bool {
        self.hub.is_persistent(&self.channel.id)
    }

    /// Queues a [`ChannelEventKind::CaughtUp`] marker. Returns false if the member has not received
    /// all earlier messages yet; retry later.
    pub fn mark(&self) -> bool {
        self.channel.mark(self.number, self.hub.0.persistent_topics.delivered())
    }
}

impl Drop for ChannelMembership {
    fn drop(&mut self) {
        self.untrack();
        self.hub.0.metrics.members.dec();
        let mut channels = self.hub.0.channels.write();
        if !self.channel.leave(self.number) {
            channels.remove(&self.channel.id);
        }
    }
}

fn check_name(what: &str, name: &str, bytes_max: usize) -> Result<(), Problem> {
    if name.is_empty() {
        return Err(Problem::new(Code::InvalidParameter, format!("{what} must not be empty")));
    }
    check_length(what, name.len(), bytes_max)
}

fn check_length(what: &str, bytes: usize, bytes_max: usize) -> Result<(), Problem> {
    match bytes > bytes_max {
        true => Err(Problem::new(
            Code::BodyTooLarge,
            format!("{what} is {bytes} bytes, which exceeds the limit of {bytes_max} bytes"),
        )),
        false => Ok(()),
    }
}
