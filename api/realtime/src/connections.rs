//! The registry of this node's WebSockets, through which admins list and close them.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::Notify;

use super::access_checks;
use super::channel::PREFIX;
use super::hub::{ChannelHub, ConnectionControl};
use super::metrics::Metrics;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::metrics::GaugeGuard;

/// This node's WebSockets and their shared state. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ConnectionRegistry(Arc<RegistryState>);

struct RegistryState {
    state: ApiState,
    hub: ChannelHub,
    metrics: Option<Metrics>,
    open: Mutex<HashMap<String, Arc<ConnectionEntry>>>,
}

/// The part of a connection that other tasks can access.
pub(super) struct ConnectionEntry {
    id: String,
    pub(super) address: Option<IpAddr>,
    user_agent: Option<String>,
    since_ms: u64,
    /// Wakes the connection's task.
    pub(super) woken: Arc<Notify>,
    known: Mutex<WebSocketState>,
    /// Pending commands for the connection's task.
    orders: Mutex<Vec<ConnectionCommand>>,
    pub(super) sent: AtomicU64,
    pub(super) received: AtomicU64,
    /// Whether it has joined a channel since the last access check.
    pub(super) has_joined: AtomicBool,
}

struct WebSocketState {
    /// The caller that opened the connection.
    caller: Caller,
    channels: Vec<ChannelEntry>,
}

impl WebSocketState {
    /// The caller to show in the connection list. Apps open the socket with a publishable key, so
    /// the user is known only from a channel's token.
    fn shown_caller(&self) -> &Caller {
        let mut users = self.channels.iter().map(|channel| &channel.caller);
        let user = users.find(|caller| caller.user_id().is_some());
        user.filter(|_| self.caller.is_anonymous()).unwrap_or(&self.caller)
    }
}

/// A channel of a connection.
#[derive(Clone)]
pub(super) struct ChannelEntry {
    pub(super) topic: String,
    pub(super) private: bool,
    pub(super) since_ms: u64,
    pub(super) caller: Caller,
    /// Whether any document change can affect the caller's access.
    pub(super) may_change: bool,
    /// The channel's database change filters, as the client sent them.
    pub(super) changes: Vec<Value>,
}

/// A command from another task to a connection.
pub(super) enum ConnectionCommand {
    /// Close the connection.
    Disconnect,
    /// Send a message to the client, on one channel or on all.
    Send { topic: Option<String>, event: String, payload: Value },
    /// The caller of a channel or of the connection has changed or is no longer authorized.
    Renew { topic: Option<String>, caller: Result<Caller, Problem> },
    /// Collections or policies have changed.
    Follow,
}

impl ConnectionRegistry {
    /// Creates an empty registry and starts the periodic access checks.
    pub(crate) fn start(state: ApiState, hub: ChannelHub) -> Self {
        // Tests can create a second API on the same registry. It runs without metrics.
        let metrics = Metrics::new(state.front().registry()).ok();
        let connections =
            Self(Arc::new(RegistryState { state, hub, metrics, open: Mutex::default() }));
        connections.0.hub.attach(Arc::new(RegistryControl(Arc::downgrade(&connections.0))));
        access_checks::start(connections.clone());
        connections
    }

    pub(super) fn state(&self) -> &ApiState {
        &self.0.state
    }

    pub(super) fn hub(&self) -> &ChannelHub {
        &self.0.hub
    }

    /// Updates a metric, if metrics are enabled.
    pub(super) fn count(&self, count: impl FnOnce(&Metrics)) {
        if let Some(metrics) = &self.0.metrics {
            count(metrics);
        }
    }

    /// Registers a connection until the returned guard is dropped.
    pub(super) fn add(
        &self,
        caller: Caller,
        address: Option<IpAddr>,
        user_agent: Option<String>,
    ) -> ConnectionGuard {
        let entry = Arc::new(ConnectionEntry {
            id: uuid::Uuid::now_v7().simple().to_string(),
            address,
            user_agent,
            since_ms: self.0.state.now_ms(),
            woken: Arc::default(),
            known: Mutex::new(WebSocketState { caller, channels: Vec::new() }),
            orders: Mutex::default(),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
            has_joined: AtomicBool::new(false),
        });
        self.0.open.lock().insert(entry.id.clone(), entry.clone());
        let _counted =
            self.0.metrics.as_ref().map(|metrics| GaugeGuard::new(metrics.connections.clone()));
        ConnectionGuard { connections: self.clone(), entry, _counted }
    }

    pub(super) fn all(&self) -> Vec<Arc<ConnectionEntry>> {
        self.0.open.lock().values().cloned().collect()
    }
}

/// Gives the hub access to this node's connections, for admin requests from any node.
struct RegistryControl(Weak<RegistryState>);

impl ConnectionControl for RegistryControl {
    fn list(&self) -> Vec<Value> {
        let Some(shared) = self.0.upgrade() else { return Vec::new() };
        let mut all = ConnectionRegistry(shared).all();
        // IDs start with their creation time.
        all.sort_by(|a, b| a.id.cmp(&b.id));
        all.iter().map(|entry| entry.to_json()).collect()
    }

    fn disconnect(&self, id: &str) -> bool {
        self.send_command(id, |_| Some(ConnectionCommand::Disconnect))
    }

    fn send(&self, id: &str, topic: Option<&str>, event: &str, payload: Value) -> bool {
        self.send_command(id, |entry| {
            let has_joined = topic.is_none_or(|topic| {
                entry.known.lock().channels.iter().any(|one| one.name() == topic)
            });
            has_joined.then(|| ConnectionCommand::Send {
                topic: topic.map(str::to_owned),
                event: event.to_owned(),
                payload,
            })
        })
    }
}

impl RegistryControl {
    /// Sends a command to a connection. Returns false if it does not exist or the command does not
    /// apply.
    fn send_command(
        &self,
        id: &str,
        order: impl FnOnce(&ConnectionEntry) -> Option<ConnectionCommand>,
    ) -> bool {
        let entry = self.0.upgrade().and_then(|shared| shared.open.lock().get(id).cloned());
        let order = entry.as_ref().and_then(|entry| order(entry));
        match (entry, order) {
            (Some(entry), Some(order)) => {
                entry.send_command(order);
                true
            }
            _ => false,
        }
    }
}

impl ChannelEntry {
    /// The channel's name.
    fn name(&self) -> &str {
        self.topic.strip_prefix(PREFIX).unwrap_or(&self.topic)
    }
}

impl ConnectionEntry {
    pub(super) fn send_command(&self, order: ConnectionCommand) {
        self.orders.lock().push(order);
        self.woken.notify_one();
    }

    pub(super) fn take_commands(&self) -> Vec<ConnectionCommand> {
        std::mem::take(&mut *self.orders.lock())
    }

    /// Returns the caller of the connection and of each channel.
    pub(super) fn callers(&self) -> Vec<(Option<String>, Caller)> {
        let known = self.known.lock();
        let channels = known
            .channels
            .iter()
            .map(|channel| (Some(channel.topic.clone()), channel.caller.clone()));
        std::iter::once((None, known.caller.clone())).chain(channels).collect()
    }

    /// Whether it subscribes to database changes or has joined a private channel.
    pub(super) fn depends_on_policies(&self) -> bool {
        self.known
            .lock()
            .channels
            .iter()
            .any(|channel| channel.private || !channel.changes.is_empty())
    }

    /// Whether any document change can affect its access.
    pub(super) fn may_change(&self) -> bool {
        self.known.lock().channels.iter().any(|channel| channel.may_change)
    }

    pub(super) fn set_caller(&self, caller: Caller) {
        self.known.lock().caller = caller;
    }

    /// Adds a channel, replacing any with the same topic.
    pub(super) fn join(&self, channel: ChannelEntry) {
        let mut known = self.known.lock();
        known.channels.retain(|other| other.topic != channel.topic);
        known.channels.push(channel);
    }

    pub(super) fn leave(&self, topic: &str) {
        self.known.lock().channels.retain(|channel| channel.topic != topic);
    }

    fn to_json(&self) -> Value {
        let known = self.known.lock();
        let caller = known.shown_caller();
        let time = |ms: u64| {
            jiff::Timestamp::from_millisecond(i64::try_from(ms).unwrap_or(0)).unwrap_or_default()
        };
        let channel = |channel: &ChannelEntry| {
            json!({
                "topic": channel.name(),
                "private": channel.private,
                "since": time(channel.since_ms).to_string(),
                "user": channel.caller.id(),
                "role": channel.caller.role(),
                "changes": channel.changes,
            })
        };
        json!({
            "id": self.id,
            "address": self.address,
            "user_agent": self.user_agent,
            "since": time(self.since_ms).to_string(),
            "user": caller.id(),
            "role": caller.role(),
            "messages_sent": self.sent.load(Ordering::Relaxed),
            "messages_received": self.received.load(Ordering::Relaxed),
            "channels": known.channels.iter().map(channel).collect::<Vec<_>>(),
        })
    }
}

/// Keeps a connection registered until dropped.
pub(super) struct ConnectionGuard {
    pub(super) connections: ConnectionRegistry,
    pub(super) entry: Arc<ConnectionEntry>,
    _counted: Option<GaugeGuard>,
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.connections.0.open.lock().remove(&self.entry.id);
    }
}
