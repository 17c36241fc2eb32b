//! Channels over all nodes: messages, presence and persistent topics.
//!
//! A connection has one [`EventQueue`], and a [`ChannelMembership`] for each channel that it has
//! joined. Events reach it through the queue. The hubs of all nodes tell each other what happens
//! (`wire`):
//!
//! - A message goes to the members at this node, and to every other node, once. It may be lost.
//! - Presence is owned by the node of each member, and repaired when something was lost
//!   (`presence`, `gossip`).
//! - Messages of persistent topics go through the log instead, and every node delivers them from
//!   there (`kept`).

mod channel;
mod event;
mod gossip;
mod limits;
mod metrics;
mod operator_views;
mod persistent_topics;
mod presence;
mod queue;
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

/// How a member takes part.
#[derive(Clone, Debug, Default)]
pub struct JoinOptions {
    /// It hears its own messages.
    pub own: bool,
    /// It receives presence.
    pub presence: bool,
    /// Messages to replay from a persistent topic.
    pub replay: Option<ReplayRange>,
}

/// Earlier messages of a persistent topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayRange {
    /// All after this revision.
    After(u64),
    /// The last ones, since this time at the earliest.
    Latest {
        /// The earliest time of a message, in milliseconds since the epoch.
        since_ms: u64,
        /// The greatest number of messages.
        limit: usize,
    },
}

/// The channels of this node. Cheap to clone.
#[derive(Clone)]
pub struct ChannelHub(Arc<HubState>);

struct HubState {
    state: ApiState,
    messages: Messages,
    /// Channels with members at this node. Locked after `presence`, and before a channel's members.
    channels: RwLock<HashMap<ChannelId, Arc<ChannelMembers>>>,
    presence: Mutex<PresenceTracker>,
    /// Wakes the task that tells of changes of presence.
    presence_changed: Notify,
    /// Nodes that are being asked for changes of presence that were missed.
    repairing: Mutex<HashSet<u64>>,
    /// Tells this run of the process from others.
    incarnation: u64,
    /// Where this node's clock for presence begins.
    started: Instant,
    members: AtomicU64,
    persistent_topics: persistent_topics::PersistentTopics,
    metrics: Metrics,
    /// The connections of this node.
    clients: OnceLock<Arc<dyn ConnectionControl>>,
}

impl ChannelHub {
    /// Starts the hub of this node. It ends with the node.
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
        gossip::start(&hub);
        hub.spawn(persistent_topics::follow(hub.clone()));
        hub
    }

    /// Starts a task that ends with the node.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.0.state.shutdown().clone().run_until_cancelled_owned(work));
    }

    /// Joins a channel; `queue` hears of it until the member is dropped.
    ///
    /// # Errors
    /// When there cannot be such a channel.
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
            // The state and the changes after it come in their order.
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

    /// Sends a message to the members of a channel on all nodes. Once this returns it has been
    /// handed over; a message of a persistent topic has been committed.
    ///
    /// # Errors
    /// When the message is too long, or could not be committed.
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

    /// Hands a message to the members at this node.
    fn deliver(&self, id: &ChannelId, event: &str, payload: MessagePayload, sender: Option<u64>) {
        let Some(channel) = self.channel(id) else { return };
        let broadcast = ChannelMessage { event: event.to_owned(), payload, log_position: None };
        let missed = channel.broadcast(
            &Arc::new(ChannelEvent::new(id.clone(), ChannelEventKind::Broadcast(broadcast))),
            sender,
        );
        self.0.metrics.missed.inc_by(missed);
    }

    /// Whether messages to the channel are kept.
    pub fn is_persistent(&self, id: &ChannelId) -> bool {
        self.0.persistent_topics.topic_retention_seconds(&id.topic).is_some()
    }

    /// Waits until all nodes that answer know the persistent topics of `revision`.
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

    /// The channel, if it has members at this node.
    fn channel(&self, id: &ChannelId) -> Option<Arc<ChannelMembers>> {
        self.0.channels.read().get(id).cloned()
    }

    /// All channels with members at this node.
    fn channels(&self) -> Vec<Arc<ChannelMembers>> {
        self.0.channels.read().values().cloned().collect()
    }

    /// Milliseconds since this hub was started.
    fn now_ms(&self) -> u64 {
        u64::try_from(self.0.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// How messages of the log name a member of this node.
    fn name(&self, member: u64) -> String {
        format!("{:x}-{member}", self.0.incarnation)
    }

    /// The member of this node that is called `name`.
    fn named(&self, name: Option<&str>) -> Option<u64> {
        let (incarnation, member) = name?.split_once('-')?;
        let is_here = u64::from_str_radix(incarnation, 16) == Ok(self.0.incarnation);
        member.parse().ok().filter(|_| is_here)
    }
}

/// A connection's part in a channel. Dropping it leaves the channel.
pub struct ChannelMembership {
    hub: ChannelHub,
    channel: Arc<ChannelMembers>,
    number: u64,
    /// The reference of what it tells of itself.
    entry: Mutex<Option<String>>,
}

impl ChannelMembership {
    /// Sends a message to the channel, as [`ChannelHub::broadcast`]. The member hears it only if it
    /// joined with `own`.
    ///
    /// # Errors
    /// As [`ChannelHub::broadcast`].
    pub async fn broadcast(&self, event: &str, payload: MessagePayload) -> Result<(), Problem> {
        self.hub.send(&self.channel.id, event, payload, Some(self.number)).await
    }

    /// Tells all members of the channel that this one is there, under `key`. `meta` takes the place
    /// of what it told before.
    ///
    /// # Errors
    /// When it is too long.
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

    /// The member is no longer shown.
    pub(crate) fn untrack(&self) {
        if let Some(reference) = self.entry.lock().take() {
            self.hub.0.presence.lock().untrack(&reference);
            self.hub.0.presence_changed.notify_one();
        }
    }

    /// Whether messages to this channel are kept.
    pub(crate) fn is_persistent(&self) -> bool {
        self.hub.is_persistent(&self.channel.id)
    }

    /// Puts [`ChannelEventKind::CaughtUp`] behind the messages that the queue has. False: the
    /// member has yet to receive earlier ones; ask again later.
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
